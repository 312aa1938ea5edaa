//! Finds and reads the files of the other broker.

use super::report::{Place, Report};
use raftmq_config::text_file;
use std::{
    fs::File,
    path::{Path, PathBuf},
};

const FILE_BYTES_MAX: u64 = 64 << 20;

/// The bytes of a file. The error names the file.
pub(super) fn bytes(path: &Path) -> Result<Vec<u8>, String> {
    text_file::raw(File::open(path), FILE_BYTES_MAX)
        .map_err(|why| format!("{} {why}", path.display()))
}

/// The text of a file, without a byte order mark. Comments in old files are often not UTF-8, so such bytes are replaced.
pub(super) fn text(path: &Path) -> Result<String, String> {
    let bytes = text_file::bytes(path, FILE_BYTES_MAX);
    let bytes = bytes.map_err(|why| format!("{} {why}", path.display()))?;
    if bytes.contains(&0) {
        return Err(format!(
            "{} is binary or UTF-16: save it as UTF-8",
            path.display()
        ));
    }
    // Such a file would be one line, and often one comment.
    if !bytes.trim_ascii().contains(&b'\n') && bytes.trim_ascii().contains(&b'\r') {
        return Err(format!(
            "{} has CR alone as line end: save it with LF or CRLF",
            path.display()
        ));
    }
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}

/// The paths in a directory, sorted.
pub(super) fn entries(folder: &Path) -> Result<Vec<PathBuf>, String> {
    let wrong = |error: std::io::Error| format!("{} cannot be read: {error}", folder.display());
    let mut paths = Vec::new();
    for entry in std::fs::read_dir(folder).map_err(wrong)? {
        paths.push(entry.map_err(wrong)?.path());
    }
    paths.sort();
    Ok(paths)
}

/// Finds the file or directory that `main` names, and returns its absolute path. Reports a stop if there is none.
pub(super) fn locate(
    main: &Path,
    written: &str,
    place: &Place,
    report: &mut Report,
) -> Option<PathBuf> {
    let found = search(main, written, place, report);
    if found.is_none() {
        let remedy = "Correct the path, or put the file beside the configuration";
        report.stop(place, format!("{written} does not exist. {remedy}"));
    }
    found
}

/// Like [`locate`], without the stop. A path of a container or of Windows is also searched beside `main`, by its last
/// components.
pub(super) fn search(
    main: &Path,
    written: &str,
    place: &Place,
    report: &mut Report,
) -> Option<PathBuf> {
    let folder = main.parent().unwrap_or(Path::new(""));
    // A path that cannot be examined counts as found: reading it names the cause, and no other file takes its place.
    let existing = |path: PathBuf| {
        std::path::absolute(path)
            .ok()
            .filter(|path| path.try_exists().unwrap_or(true))
    };
    if let Some(path) = existing(folder.join(written)).or_else(|| existing(written.into())) {
        return Some(path);
    }
    let parts: Vec<_> = written
        .split(['/', '\\'])
        .filter(|part| !part.is_empty())
        .collect();
    let path = (0..parts.len()).find_map(|from| existing(folder.join(parts[from..].join("/"))))?;
    report.look(
        place,
        format!("{written} does not exist, so {} is used", path.display()),
    );
    Some(path)
}
