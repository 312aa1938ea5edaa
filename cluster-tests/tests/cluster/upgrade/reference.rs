//! The interface of the last release, as a list of entries that must all still exist.
//!
//! Each list in its folder of `tests/released` is an indented tree, which keeps long lists small. A line and its ancestors
//! form a path. With `RAFTMQ_WRITE_REFERENCE=<folder>` the tests write the files for the program under test into that
//! folder instead of comparing.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

/// The folders of the released versions.
pub fn versions() -> Vec<PathBuf> {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/released");
    let entries = std::fs::read_dir(folder).expect("released versions");
    let paths = entries.map(|entry| entry.expect("an entry").path());
    let mut versions: Vec<_> = paths.filter(|path| path.is_dir()).collect();
    versions.sort();
    assert!(!versions.is_empty(), "no released version");
    versions
}

/// The folder of the release whose interface must stay.
pub fn last_release() -> PathBuf {
    versions().pop().expect("a released version")
}

/// The archives of this name, of each released version that has one.
pub fn archives(name: &str) -> Vec<PathBuf> {
    let file = |version: PathBuf| version.join(format!("{name}.tar.gz"));
    let mut archives: Vec<_> = versions().into_iter().map(file).collect();
    archives.retain(|archive| archive.exists());
    assert!(!archives.is_empty(), "no released version has {name}");
    archives
}

/// The folder into which the tests write their lists, if they do.
fn folder_to_write() -> Option<PathBuf> {
    std::env::var_os("RAFTMQ_WRITE_REFERENCE").map(PathBuf::from)
}

/// Checks that all paths of the file `name` of the last release are among the present ones.
///
/// # Panics
/// When some are missing; the message has a line for each.
pub fn all_still_there(name: &str, present: &BTreeSet<Vec<String>>) {
    if let Some(folder) = folder_to_write() {
        std::fs::write(folder.join(name), folded(present)).expect("the file is written");
        return;
    }
    let file = last_release().join(name);
    let text = std::fs::read_to_string(&file).expect("a reference file");
    let released = unfolded(&text);
    assert!(!released.is_empty(), "{name} is empty");
    let missing = released.difference(present);
    let missing = missing.filter(|path| !is_any_value_taken(path, present));
    let missing = missing.filter(|path| !is_null_in_answer(path));
    let missing: Vec<_> = missing.map(|path| path.join(" ")).collect();
    assert!(
        missing.is_empty(),
        "these entries of {} are missing now:\n{}",
        file.display(),
        missing.join("\n")
    );
}

/// Whether a path says that a field of an answer can be null. No client breaks if it never is.
fn is_null_in_answer(path: &[String]) -> bool {
    let is_answer = path.get(1).is_some_and(|step| step.parse::<u16>().is_ok());
    is_answer && path.last().is_some_and(|step| step == "null")
}

/// Whether a path ends with a constant where any value of its type is now accepted.
fn is_any_value_taken(path: &[String], present: &BTreeSet<Vec<String>>) -> bool {
    let Some((last, place)) = path.split_last() else {
        return false;
    };
    let constant = last.strip_prefix("= ").map(serde_json::from_str);
    let kind = match constant {
        Some(Ok(serde_json::Value::String(_))) => "string",
        Some(Ok(serde_json::Value::Null)) => "null",
        _ => return false,
    };
    present.contains(&[place, &[kind.to_owned()]].concat())
}

/// Formats paths as a tree, omitting the prefix that each shares with the previous one.
fn folded(paths: &BTreeSet<Vec<String>>) -> String {
    let mut text = String::new();
    let mut above: &[String] = &[];
    for path in paths {
        let shared = path.iter().zip(above).take_while(|(a, b)| a == b).count();
        for (depth, step) in path.iter().enumerate().skip(shared) {
            text += &format!("{}{step}\n", " ".repeat(depth));
        }
        above = path;
    }
    text
}

/// The paths from the root to each line.
fn unfolded(text: &str) -> BTreeSet<Vec<String>> {
    let mut path: Vec<String> = Vec::new();
    let mut paths = BTreeSet::new();
    for line in text.lines() {
        let step = line.trim_start_matches(' ');
        path.truncate(line.len() - step.len());
        path.push(step.to_owned());
        paths.insert(path.clone());
    }
    paths
}

/// The paths and all their prefixes.
pub fn with_beginnings(paths: impl IntoIterator<Item = Vec<String>>) -> BTreeSet<Vec<String>> {
    let mut all = BTreeSet::new();
    for mut path in paths {
        while !path.is_empty() && all.insert(path.clone()) {
            path.pop();
        }
    }
    all
}

#[test]
fn folding_and_unfolding_round_trips() {
    let path = |text: &str| text.split(' ').map(str::to_owned).collect::<Vec<_>>();
    let paths = with_beginnings(["a b c", "a b d", "e"].map(path));
    let text = folded(&paths);
    assert_eq!(text, "a\n b\n  c\n  d\ne\n");
    assert_eq!(unfolded(&text), paths);
}
