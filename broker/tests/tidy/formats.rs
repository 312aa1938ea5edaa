//! Checks that the table of versions and formats in ARCHITECTURE.md matches the code.

use std::path::Path;

use raftmq_proto::versions::VERSIONS;
use regex::Regex;

use crate::tree::read;

const TABLE: &str = "| since | protocol between nodes |";

/// Each column of the table, the source file that defines its version, and the pattern that precedes the number.
const FORMATS: [(&str, &str, &str); 9] = [
    (
        "protocol between nodes",
        "proto/src/versions.rs",
        r"pub const OWN: Self = Self \{\s+oldest: \d+,\s+newest: ",
    ),
    (
        "Raft log",
        "raft-store/src/storage/log/disk.rs",
        r"const FORMAT: Format = Format \{[^}]+version: ",
    ),
    (
        "journal of sessions (read only since 0.2.0)",
        "broker/src/upgrade/journal.rs",
        r"const FORMAT: Format = Format \{[^}]+version: ",
    ),
    (
        "snapshot of the table",
        "raft-store/src/table/snapshot_format.rs",
        r"const FORMAT_VERSION: u32 = ",
    ),
    (
        "queues",
        "raft-store/src/queues/snapshot.rs",
        r"const QUEUES_FORMAT: u16 = ",
    ),
    (
        "frame of a publication",
        "broker/mqtt/src/publication.rs",
        r"const FRAME_VERSION: u32 = ",
    ),
    (
        "identity",
        "raft-store/src/storage/identity.rs",
        r"\nconst FORMAT_VERSION: u32 = ",
    ),
    (
        "plugins' commands",
        "broker/src/plugin/host/commands.rs",
        r"const FORMAT_VERSION: u32 = ",
    ),
    (
        "history of counters",
        "broker/src/node/history/file.rs",
        "raftmq history ",
    ),
];

fn cells(row: &str) -> Vec<&str> {
    row.trim_matches('|').split('|').map(str::trim).collect()
}

fn number(file: &str, before: &str) -> String {
    let pattern = Regex::new(&format!(r"{before}(\d+)")).expect("a pattern");
    let source = read(Path::new(file));
    let found = pattern.captures(&source);
    let found = found.unwrap_or_else(|| panic!("{file} has no number after {before:?}"));
    found[1].to_owned()
}

#[test]
fn the_last_row_of_the_table_of_formats_has_the_numbers_of_the_code() {
    let text = read(Path::new("ARCHITECTURE.md"));
    let mut rows = text.lines().skip_while(|line| !line.starts_with(TABLE));
    let titles = cells(rows.next().expect("the table of formats"));
    let last = rows.take_while(|line| line.starts_with('|')).last();
    let last = cells(last.expect("a row"));
    let mut expected = vec![env!("CARGO_PKG_VERSION").to_owned()];
    for title in &titles[1..] {
        let known = FORMATS.iter().find(|(column, ..)| column == title);
        let (_, file, before) =
            known.unwrap_or_else(|| panic!("where is the number of {title:?}?"));
        expected.push(number(file, before));
    }
    assert_eq!(titles.len(), FORMATS.len() + 1, "a column for each format");
    assert_eq!(
        last, expected,
        "{titles:?}: write a row for a new version of the program"
    );
}

#[test]
fn the_table_has_a_row_for_each_version_of_the_protocol() {
    let text = read(Path::new("ARCHITECTURE.md"));
    let rows = text.lines().skip_while(|line| !line.starts_with(TABLE));
    let rows: Vec<_> = rows.take_while(|line| line.starts_with('|')).collect();
    for version in VERSIONS {
        let is_its_row = |row: &&str| {
            let cells = cells(row);
            cells[0].starts_with(version.since) && cells[1] == version.number.to_string()
        };
        assert!(rows.iter().any(is_its_row), "{version:?}");
    }
}
