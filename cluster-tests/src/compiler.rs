//! Compiles the few lines of C that a test needs, because this workspace has no `unsafe`.

use std::path::Path;
use std::process::Command;

/// Compiles `source` into the file `output`.
pub(crate) fn compile_c(compiler: &Path, source: &str, options: &[&str], output: &Path) {
    let file = output.with_extension("c");
    std::fs::write(&file, source).expect("a file");
    let mut compile = Command::new(compiler);
    compile.args(options).arg("-o").arg(output).arg(&file);
    assert!(compile.status().expect("cc runs").success());
}
