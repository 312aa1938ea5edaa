//! Passes the compiler's version to the program.

use std::process::Command;

fn main() {
    println!("cargo::rerun-if-env-changed=RUSTC");
    println!("cargo::rerun-if-changed=build.rs");
    let compiler = std::env::var_os("RUSTC").unwrap_or_else(|| "rustc".into());
    let output = Command::new(compiler).arg("--version").output();
    let text = output.map(|output| String::from_utf8_lossy(&output.stdout).into_owned());
    // "rustc 1.88.0 (...)"
    let text = text.unwrap_or_default();
    let version = text.split_whitespace().nth(1).unwrap_or_default();
    // `cargo run` passes it to the program, too, which refuses unknown variables with its own prefix.
    println!("cargo::rustc-env=BUILT_WITH_RUSTC={version}");
}
