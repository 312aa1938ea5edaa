//! Prerequisites of tests: external programs and privileges.
//!
//! A test that lacks a prerequisite calls [`leave_out`], and `scripts/test` then does not count it as passed.

use std::ffi::OsStr;
use std::path::PathBuf;

/// Folders of system services. They are missing in the `PATH` of ordinary users.
const SYSTEM_FOLDERS: [&str; 2] = ["/usr/sbin", "/sbin"];

/// The file of a program, from `PATH` or the folders of system services.
#[must_use]
pub fn program_file(name: &str) -> Option<PathBuf> {
    let path = std::env::var_os("PATH").unwrap_or_default();
    find(name, &path)
}

fn find(name: &str, path: &OsStr) -> Option<PathBuf> {
    let folders = std::env::split_paths(path).chain(SYSTEM_FOLDERS.map(PathBuf::from));
    let mut files = folders.map(|folder| folder.join(name));
    files.find(|file| file.is_file())
}

/// The path of a program that the calling test requires. `None` if it is missing; the test must then return.
#[must_use]
pub fn needed_program(name: &str) -> Option<PathBuf> {
    let file = program_file(name);
    if file.is_none() {
        leave_out(&format!("{name} is not installed"));
    }
    file
}

/// Reports that the calling test is left out. The test must then return. The report groups tests by their reason, so the
/// reason must not contain test-specific paths.
pub fn leave_out(reason: &str) {
    println!("LEFT OUT: {reason}");
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;

    #[test]
    fn programs_are_found_in_the_path_first() {
        let folder = tempfile::tempdir().expect("a folder");
        let own = folder.path().join("sh");
        std::fs::write(&own, "").expect("a file");
        let path = std::env::join_paths([folder.path(), Path::new("/bin")]).expect("a PATH");
        assert_eq!(find("sh", &path), Some(own));
        assert_eq!(find("no-such-program", &path), None);
    }
}
