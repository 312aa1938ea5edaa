//! Keeps the files in the data directory from other users of the machine, because they hold messages.
//!
//! The directory itself keeps its mode: the operator may have put a socket or other files there.

use rustix::fs::Mode;
use std::{fs, io, os::unix::fs::PermissionsExt, path::Path};

/// The beginnings of the names of a node's entries, which also cover their temporary and former copies.
const OURS: [&str; 9] = [
    "acked",
    "before-recovery-",
    "bridge-entries-",
    "history",
    "identity",
    "origin",
    "plugin-commands",
    "sessions.",
    "timeline",
];
/// Further entries, whose names are also the beginnings of unrelated ones.
const OURS_EXACTLY: [&str; 8] = [
    "lock",
    "log",
    "raft",
    "raft.new",
    "recovery",
    "safe-defaults",
    "sessions",
    "snapshots",
];

/// Makes all files private that this process creates from now on, including those of libraries. Unix sockets of
/// listeners must be open by then, because the operator's umask decides who may use them.
pub(crate) fn create_only_private_files() {
    rustix::process::umask(Mode::RWXG | Mode::RWXO);
}

/// Makes the existing files of a node private. A failure is only logged: some file systems have no modes.
pub(super) fn protect(data_dir: &Path) {
    let is_ours =
        |name: &str| OURS_EXACTLY.contains(&name) || OURS.iter().any(|ours| name.starts_with(ours));
    let mut failure = None;
    let entries = data_dir.read_dir().into_iter().flatten().flatten();
    for entry in entries.filter(|entry| is_ours(&entry.file_name().to_string_lossy())) {
        failure = protect_all(&entry.path()).err().or(failure);
    }
    if let Some(error) = failure {
        let why = "other users may be able to read files in the data directory: give the directory mode 0700";
        tracing::warn!(?data_dir, %error, "{why}");
    }
}

/// Follows `path` if it is a link, as to a log on another disk, but no link below it.
fn protect_all(path: &Path) -> io::Result<()> {
    let found = path.metadata()?;
    let mode = if found.is_dir() { 0o700 } else { 0o600 };
    if found.permissions().mode() & 0o777 != mode {
        fs::set_permissions(path, fs::Permissions::from_mode(mode))?;
    }
    if found.is_dir() {
        for entry in path.read_dir()? {
            let entry = entry?;
            if !entry.file_type()?.is_symlink() {
                protect_all(&entry.path())?;
            }
        }
    }
    Ok(())
}
