//! Compiles the few lines of C that a test needs, because this workspace has no `unsafe`.

use std::path::Path;
use std::process::Command;

/// Compiles `source` into the file `output`.
///
/// # Panics
/// The compiler fails.
pub fn compile_c(compiler: &Path, source: &str, options: &[&str], output: &Path) {
    let file = output.with_extension("c");
    std::fs::write(&file, source).expect("a file");
    let mut compile = Command::new(compiler);
    // A library must follow the file that needs it.
    compile.arg("-o").arg(output).arg(&file).args(options);
    assert!(compile.status().expect("cc runs").success());
}
