//! Locates and builds the program under test.
//!
//! Tests must never run against a stale binary, and only cargo knows whether it is up to date. Cargo runs once for all
//! tests of a run: nextest starts a process for each test, and even a no-op build takes half a second.

use std::fs::File;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::OnceLock;

use rustix::fs::{FlockOperation, flock};

/// The `raftmq` binary: `RAFTMQ_BIN`, or what cargo builds into the target folder and with the
/// profile of the running test.
///
/// # Panics
/// When it cannot be built or is not where it should be.
pub fn raftmq_binary() -> &'static Path {
    static BINARY: OnceLock<PathBuf> = OnceLock::new();
    BINARY.get_or_init(|| match std::env::var_os("RAFTMQ_BIN") {
        Some(path) => PathBuf::from(path),
        None => build_once_per_run(&profile_folder()),
    })
}

/// The `raftmq` binary for measurements: `RAFTMQ_BIN`, or what `cargo build --release` builds.
///
/// # Panics
/// When it cannot be built.
#[must_use]
pub fn release_binary() -> PathBuf {
    if let Some(path) = std::env::var_os("RAFTMQ_BIN") {
        return path.into();
    }
    let folder = profile_folder().with_file_name("release");
    build(&folder, &["--package", "raftmq"]);
    folder.join("raftmq")
}

/// Cargo and nextest tell an integration test where the programs of its package are. The place of the test itself is
/// cargo's own affair.
const LENDER_VARIABLE: &str = "CARGO_BIN_EXE_lender";

fn is_test() -> bool {
    std::env::var_os(LENDER_VARIABLE).is_some()
}

/// The folder with the programs of this build, `target/<profile>`.
///
/// # Panics
/// When the system does not tell the path of the running program.
#[must_use]
pub fn profile_folder() -> PathBuf {
    let program = match std::env::var_os(LENDER_VARIABLE) {
        Some(lender) => PathBuf::from(lender),
        None => std::env::current_exe().expect("the path of this program"),
    };
    program.parent().expect("a folder around it").into()
}

fn build_once_per_run(profile_folder: &Path) -> PathBuf {
    let stamp = profile_folder.join("raftmq-cluster-tests.run");
    let lock = File::create(profile_folder.join("raftmq-cluster-tests.lock")).expect("a lock file");
    flock(&lock, FlockOperation::LockExclusive).expect("the lock");
    let binary = profile_folder.join("raftmq");
    let run = std::env::var("NEXTEST_RUN_ID").ok();
    let built_in = std::fs::read_to_string(&stamp).ok();
    if run.is_none() || run != built_in || !binary.exists() {
        // Select the same targets as the build of the running program. Another selection changes the features of
        // dependencies and rebuilds everything.
        let mut targets = vec!["--workspace", "--bins"];
        targets.extend(is_test().then_some("--tests"));
        build(profile_folder, &targets);
        assert!(binary.exists(), "cargo built no {}", binary.display());
        let mut file = File::create(&stamp).expect("a stamp file");
        file.write_all(run.unwrap_or_default().as_bytes())
            .expect("the stamp");
    }
    binary
}

fn build(profile_folder: &Path, targets: &[&str]) {
    let folder = profile_folder
        .file_name()
        .and_then(|name| name.to_str())
        .expect("a profile");
    let profile = if folder == "debug" { "dev" } else { folder };
    let target = profile_folder.parent().expect("the target folder");
    let cargo = std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into());
    let mut build = Command::new(cargo);
    // A test inherits the cargo variables of its package. They would trigger ring's build script and recompile
    // everything that depends on TLS, now and in the next build outside of tests.
    let of_package =
        |name: &str| name.starts_with("CARGO_PKG_") || name.starts_with("CARGO_MANIFEST_");
    for (name, _) in std::env::vars_os() {
        if name.to_str().is_some_and(of_package) {
            build.env_remove(name);
        }
    }
    // `scripts/testing/cargo` sets the wrapper for the profile `ci`. A measured program is built as users build it.
    if profile == "release" {
        build.env_remove("RUSTC_WORKSPACE_WRAPPER");
    }
    let status = build
        .arg("build")
        .args(targets)
        .args(["--profile", profile])
        .arg("--target-dir")
        .arg(target)
        .current_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join(".."))
        .status()
        .expect("cargo runs");
    assert!(status.success(), "cargo could not build raftmq");
}
