//! Changes one line of a password file. The file is replaced atomically, so a concurrent reader or a power cut sees
//! either the old or the new version.

use super::file::{self, Line};
use std::{
    fs::{self, File, OpenOptions},
    io::{self, Write},
    os::unix::fs::{MetadataExt, OpenOptionsExt, PermissionsExt, fchown},
    path::Path,
};

/// Only the owner can read a new file.
const MODE: u32 = 0o600;
/// Stays in a file whose last user is deleted, because a running node takes an empty file for an accident.
const COMMENT: &str = "# user:hash, one on each line\n";

/// Whether the user existed before the edit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Before {
    Known,
    Unknown,
}

/// The text with the user's line replaced, added, or left out (`hash` is `None`). Other lines keep their bytes, in any
/// encoding.
pub(super) fn edited(text: &[u8], user: &str, hash: Option<&str>) -> (Vec<u8>, Before) {
    let mut edited = Vec::with_capacity(text.len() + user.len() + 128);
    let mut new_line = hash.map(|hash| format!("{user}:{hash}\n"));
    let mut before = Before::Unknown;
    for line in text.split_inclusive(|byte| *byte == b'\n') {
        let line = line.trim_suffix(b"\n").trim_suffix(b"\r");
        // Ignore whitespace around a name, as the parser does.
        let is_users = matches!(file::line(line), Ok(Line::User(name, _)) if name == user || name.trim() == user);
        if is_users {
            before = Before::Known;
            edited.extend(new_line.take().unwrap_or_default().bytes());
        } else {
            edited.extend(line);
            edited.push(b'\n');
        }
    }
    edited.extend(new_line.unwrap_or_default().bytes());
    if edited.trim_ascii().is_empty() {
        edited.extend(COMMENT.bytes());
    }
    (edited, before)
}

/// The text of the file, which is empty if the file does not exist.
pub(super) fn text_or_nothing(path: &Path) -> io::Result<Vec<u8>> {
    match file::bytes(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
        other => other,
    }
}

/// Replaces the file atomically, and keeps its owner and mode.
///
/// # Errors
/// The file cannot be written, and keeps its content.
pub fn replace(path: &Path, text: impl AsRef<[u8]>) -> io::Result<()> {
    // Replace the target of a symbolic link, not the link.
    let path = &fs::canonicalize(path).unwrap_or_else(|_| path.to_owned());
    let name = path.file_name().ok_or(io::ErrorKind::InvalidInput)?;
    let mut beside = std::ffi::OsString::from(".");
    beside.push(name);
    beside.push(".new");
    let beside = path.with_file_name(beside);
    let written = write(&beside, path, text.as_ref()).and_then(|()| fs::rename(&beside, path));
    if let Err(error) = written {
        let _ = fs::remove_file(&beside);
        return Err(error);
    }
    let folder = path.parent().filter(|p| !p.as_os_str().is_empty());
    File::open(folder.unwrap_or(Path::new(".")))?.sync_all()
}

fn write(beside: &Path, path: &Path, text: &[u8]) -> io::Result<()> {
    // Remove the temporary file of an interrupted change.
    match fs::remove_file(beside) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
        _ => {}
    }
    let mut options = OpenOptions::new();
    let mut file = options
        .write(true)
        .create_new(true)
        .mode(MODE)
        .open(beside)?;
    if let Ok(old) = fs::metadata(path) {
        // Only root may change the owner. Any other user who edits the file already owns it.
        let _ = fchown(&file, Some(old.uid()), Some(old.gid()));
        file.set_permissions(fs::Permissions::from_mode(old.mode() & 0o777))?;
    }
    file.write_all(text)?;
    file.sync_all()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn edited(text: &str, user: &str, hash: Option<&str>) -> (String, Before) {
        let (bytes, before) = super::edited(text.as_bytes(), user, hash);
        (String::from_utf8(bytes).expect("a text"), before)
    }

    #[test]
    fn lines_in_another_encoding_keep_their_bytes() {
        let (bytes, _) = super::edited(b"# K\xfcche\nb\xf6b:1\nann:2\n", "ann", Some("3"));
        assert_eq!(bytes, b"# K\xfcche\nb\xf6b:1\nann:3\n");
    }

    #[test]
    fn one_line_changes_and_the_others_stay() {
        let text = "# ours\nann:1\nbob:2\n";
        let (added, before) = edited(text, "eve", Some("3"));
        assert_eq!(
            (&*added, before),
            ("# ours\nann:1\nbob:2\neve:3\n", Before::Unknown)
        );
        let (changed, before) = edited(text, "ann", Some("9"));
        assert_eq!(
            (&*changed, before),
            ("# ours\nann:9\nbob:2\n", Before::Known)
        );
        let (less, before) = edited(text, "bob", None);
        assert_eq!((&*less, before), ("# ours\nann:1\n", Before::Known));
        let (same, before) = edited(text, "eve", None);
        assert_eq!((&*same, before), (text, Before::Unknown));
        assert_eq!(edited("", "ann", Some("1")).0, "ann:1\n");
        assert_eq!(edited("ann:1\n", "ann", None).0, COMMENT);
        assert_eq!(edited("bob:2", "ann", Some("1")).0, "bob:2\nann:1\n");
        assert_eq!(edited("ann:1\nann:2\n", "ann", Some("3")).0, "ann:3\n");
        assert_eq!(edited(" ann : 1\r\nbob:2\r\n", "ann", None).0, "bob:2\n");
    }

    #[test]
    fn a_new_file_is_private_and_an_existing_one_keeps_its_mode() {
        let folder = tempfile::tempdir().expect("a folder");
        let path = folder.path().join("passwords");
        let mode = || fs::metadata(&path).expect("it").permissions().mode() & 0o777;
        replace(&path, "ann:1\n").expect("written");
        assert_eq!(mode(), 0o600);
        fs::set_permissions(&path, fs::Permissions::from_mode(0o640)).expect("a mode");
        fs::write(folder.path().join(".passwords.new"), "left behind").expect("a file");
        replace(&path, "ann:2\n").expect("written");
        assert_eq!(mode(), 0o640);
        assert_eq!(fs::read_to_string(&path).expect("it"), "ann:2\n");
        let files = fs::read_dir(folder.path()).expect("the folder").count();
        assert_eq!(files, 1);
    }
}
