//! Checks that the record of versions and formats in `formats.toml` matches the code.

use std::path::Path;

use raftmq_proto::versions::VERSIONS;
use regex::Regex;

use crate::tree::read;

/// The key of each format, the source file that defines its version, and the pattern that precedes the number.
const FORMATS: [(&str, &str, &str); 11] = [
    (
        "protocol",
        "proto/src/versions.rs",
        r"pub const OWN: Self = Self \{\s+oldest: \d+,\s+newest: ",
    ),
    (
        "raft_log",
        "raft-store/src/storage/log/disk.rs",
        r"const FORMAT: Format = Format \{[^}]+version: ",
    ),
    (
        "journal",
        "broker/engine/src/upgrade/journal.rs",
        r"const FORMAT: Format = Format \{[^}]+version: ",
    ),
    (
        "table_snapshot",
        "raft-store/state/src/table/snapshot_format.rs",
        r"const FORMAT_VERSION: u32 = ",
    ),
    (
        "queues",
        "raft-store/state/src/queues/snapshot.rs",
        r"const QUEUES_FORMAT: u16 = ",
    ),
    (
        "stream_segment",
        "raft-store/src/stream_files/folder.rs",
        r"const STREAM_SEGMENT_FORMAT: u32 = ",
    ),
    (
        "frame",
        "broker/mqtt/src/publication.rs",
        r"const FRAME_VERSION: u32 = ",
    ),
    (
        "identity",
        "raft-store/src/storage/identity.rs",
        r"\nconst FORMAT_VERSION: u32 = ",
    ),
    (
        "plugin_commands",
        "broker/plugins/src/loader/commands.rs",
        r"const FORMAT_VERSION: u32 = ",
    ),
    (
        "counter_history",
        "broker/src/node/history/file.rs",
        "raftmq history ",
    ),
    (
        "backup",
        "broker/tools/src/backup/file.rs",
        r"const FORMAT_VERSION: u32 = ",
    ),
];

/// The recorded versions of the program, the oldest first.
fn recorded() -> Vec<toml::Value> {
    let text = read(Path::new("broker/tests/tidy/formats.toml"));
    let file: toml::Table = text.parse().expect("a TOML file");
    file["version"].as_array().expect("a list").clone()
}

fn number(file: &str, before: &str) -> i64 {
    let pattern = Regex::new(&format!(r"{before}(\d+)")).expect("a pattern");
    let source = read(Path::new(file));
    let found = pattern.captures(&source);
    let found = found.unwrap_or_else(|| panic!("{file} has no number after {before:?}"));
    found[1].parse().expect("a number")
}

#[test]
fn the_last_recorded_version_has_the_numbers_of_the_code() {
    let last = recorded().pop().expect("a version");
    assert_eq!(
        last["program"].as_str(),
        Some(env!("CARGO_PKG_VERSION")),
        "add this version of the program to formats.toml"
    );
    let mut in_code = toml::Table::new();
    for (key, file, before) in FORMATS {
        in_code.insert(key.to_owned(), toml::Value::Integer(number(file, before)));
    }
    assert_eq!(last["formats"].as_table(), Some(&in_code));
}

#[test]
fn each_protocol_version_names_the_first_program_that_reaches_it() {
    let recorded = recorded();
    for version in VERSIONS {
        let number = Some(i64::from(version.number));
        let first = recorded
            .iter()
            .find(|entry| entry["formats"]["protocol"].as_integer() >= number);
        let program = first.and_then(|entry| entry["program"].as_str());
        assert_eq!(program, Some(version.since), "{version:?}");
    }
}
