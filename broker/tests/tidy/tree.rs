//! Reads the source tree. All paths are relative to the root of the repository.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

pub(crate) fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..")
}

/// A file of the repository, by its path from the root.
pub(crate) fn read(file: &Path) -> String {
    fs::read_to_string(root().join(file))
        .unwrap_or_else(|error| panic!("{}: {error}", file.display()))
}

pub(crate) fn manifest(folder: &str) -> toml::Table {
    let text = read(&Path::new(folder).join("Cargo.toml"));
    text.parse().expect("Cargo reads it, too")
}

/// The folders of the workspace's crates, in the order of the manifest.
pub(crate) fn members() -> Vec<String> {
    let members = manifest("")["workspace"]["members"].clone();
    members.try_into().expect("a list of folders")
}

pub(crate) const ALL_TABLES: [&str; 3] = ["dependencies", "dev-dependencies", "build-dependencies"];

/// The names of a crate's dependencies in the given manifest tables.
pub(crate) fn dependencies(folder: &str, tables: &[&str]) -> BTreeSet<String> {
    let manifest = manifest(folder);
    assert!(
        !manifest.contains_key("target"),
        "{folder}: dependencies bound to a target are not read here"
    );
    tables
        .iter()
        .filter_map(|table| manifest.get(*table)?.as_table())
        .flat_map(|table| table.keys().cloned())
        .collect()
}

pub(crate) fn sources_in(place: &str) -> impl Iterator<Item = PathBuf> + use<> {
    files_in(place, "rs")
}

/// All files with this extension, by their paths from the root, in order.
pub(crate) fn files_in(place: &str, extension: &str) -> impl Iterator<Item = PathBuf> + use<> {
    let mut found = Vec::new();
    let mut folders = vec![PathBuf::from(place)];
    while let Some(folder) = folders.pop() {
        let entries = fs::read_dir(root().join(&folder))
            .unwrap_or_else(|error| panic!("{}: {error}", folder.display()));
        for entry in entries {
            let entry = entry.expect("a folder that can be read");
            let path = folder.join(entry.file_name());
            let is_hidden = entry.file_name().to_string_lossy().starts_with('.');
            if entry.file_type().expect("a type").is_dir() {
                if !is_hidden && entry.file_name() != "target" {
                    folders.push(path);
                }
            } else if path.extension().is_some_and(|own| own == extension) {
                found.push(path);
            }
        }
    }
    found.sort();
    found.into_iter()
}

/// Whether the file contains only tests.
pub(crate) fn is_test(file: &Path) -> bool {
    let in_folder = file.iter().any(|part| part == "tests");
    in_folder
        || file
            .file_name()
            .is_some_and(|name| name == "tests.rs" || name == "testing.rs")
}

/// The text before the file's test module.
pub(crate) fn without_tests(text: &str) -> &str {
    match text.find("\n#[cfg(test)]\nmod tests {") {
        Some(end) => &text[..end],
        None => text,
    }
}

/// Lines with their numbers, without comments and tests.
pub(crate) fn code_lines(text: &str) -> Vec<(usize, &str)> {
    let lines = without_tests(text).lines().enumerate();
    lines
        .map(|(index, line)| (index + 1, line))
        .filter(|(_, line)| !line.trim_start().starts_with("//"))
        .collect()
}

pub(crate) fn report(what: &str, faults: &[String]) {
    assert!(faults.is_empty(), "{what}:\n  {}", faults.join("\n  "));
}
