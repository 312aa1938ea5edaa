//! The prerequisites of the tests that count instructions.

use std::process::Command;

/// The reason why this test program cannot compare its instructions with the limits, if there is one.
pub fn missing_prerequisite() -> Option<&'static str> {
    // Only the folder tells a test its profile. Without optimisation, the counts are several times as high.
    let program = std::env::current_exe().expect("a path");
    if !program.ancestors().any(|path| path.ends_with("ci/build")) {
        return Some("the limits of instructions are for the profile ci");
    }
    let valgrind = Command::new("valgrind").arg("--version").output();
    valgrind.is_err().then_some("valgrind is not installed")
}
