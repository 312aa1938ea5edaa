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

/// The text of a file, without a byte order mark. Comments in old files are often not UTF-8, so U+FFFD replaces
/// such bytes. Each converter stops at a name or value that has it.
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

/// Like [`locate`], without that stop. A path of a container or of Windows is also searched beside `main`, by its last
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
    let parts: Vec<_> = written
        .split(['/', '\\'])
        .filter(|part| !part.is_empty())
        .collect();
    let beside = (0..parts.len()).find_map(|from| existing(folder.join(parts[from..].join("/"))));
    if let Some(path) = existing(folder.join(written)).or_else(|| existing(written.into())) {
        name_if_outside(main, &path, place, report);
        if let Some(beside) = beside {
            stop_if_ambiguous(main, &path, &beside, place, report);
        }
        return Some(path);
    }
    let path = beside?;
    report.look(
        place,
        format!("{written} does not exist, so {} is used", path.display()),
    );
    name_if_outside(main, &path, place, report);
    Some(path)
}

/// The real path, if it is not below the folder of `main`.
fn outside(main: &Path, path: &Path) -> Option<PathBuf> {
    let folder = std::path::absolute(main)
        .ok()?
        .parent()?
        .canonicalize()
        .ok()?;
    path.canonicalize()
        .ok()
        .filter(|path| !path.starts_with(folder))
}

/// Such an input may belong to this machine, whereas `main` comes from a container or from another machine.
pub(super) fn name_if_outside(main: &Path, path: &Path, place: &Place, report: &mut Report) {
    if let Some(path) = outside(main, path) {
        let path = path.display();
        report.look(
            place,
            format!("{path} is used, which is outside the folder of the main file"),
        );
    }
}

/// Stops if `used` is outside the folder of `main`, and the configuration may as well mean a different input `beside` it.
pub(super) fn stop_if_ambiguous(
    main: &Path,
    used: &Path,
    beside: &Path,
    place: &Place,
    report: &mut Report,
) {
    if outside(main, used).is_some() && differ(used, beside) {
        let used = used.display();
        let beside = beside.display();
        report.stop(
            place,
            format!(
                "both {used} and {beside} fit, and they differ. Write the path of the second, or move the second away. \
                 With --force, the first is used"
            ),
        );
    }
}

/// Directories differ by their configuration files, and by the other files of `beside`. A README does not count.
fn differ(used: &Path, beside: &Path) -> bool {
    let files_differ = |used: &Path, beside: &Path| {
        let content = |path: &Path| path.is_file().then(|| bytes(path).ok());
        content(used) != content(beside)
    };
    if !used.is_dir() || !beside.is_dir() {
        return !used.is_dir() && !beside.is_dir() && files_differ(used, beside);
    }
    let mut files = entries(used).unwrap_or_default();
    files.retain(|file| {
        file.extension()
            .is_some_and(|end| end == "conf" || end == "toml")
    });
    files.extend(entries(beside).unwrap_or_default());
    let mut names = files.iter().filter_map(|file| file.file_name());
    names.any(|name| name != "README" && files_differ(&used.join(name), &beside.join(name)))
}
