//! Checks that the record of versions and formats in `formats.toml` matches the code, and keeps the rules of
//! `docs/internals/formats.md`.

use std::path::Path;

use raftmq_proto::versions::VERSIONS;
use regex::Regex;

use crate::tree::{read, root};

/// The last release that has several new numbers, and no name of its own.
const LAST_WITHOUT_RULE: &str = "127ce49f";

/// The key of each format, the source file that defines its version, and the pattern that precedes the number.
const FORMATS: [(&str, &str, &str); 16] = [
    (
        "client_history",
        "broker/src/node/history/client_files.rs",
        "raftmq client history ",
    ),
    (
        "bridge_entries",
        "broker/connectors/mqtt/src/handover/file.rs",
        r"const FORMAT_VERSION: u32 = ",
    ),
    (
        "timeline",
        "broker/src/node/history/timeline.rs",
        "raftmq timeline ",
    ),
    (
        "unsent_events",
        "broker/engine/src/runtime/lifecycle/unsent_events.rs",
        "raftmq unsent events ",
    ),
    (
        "clock",
        "raft-store/src/time/file.rs",
        r"const FORMAT_VERSION: u32 = ",
    ),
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
        "broker/legacy/src/journal.rs",
        r"const FORMAT: Format = Format \{[^}]+version: ",
    ),
    (
        "table_snapshot",
        "raft-store/state/src/table/snapshot_format.rs",
        r"const FORMAT_VERSION: u32 = ",
    ),
    (
        "queues",
        "raft-store/state/src/queues/formats.rs",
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

/// Describes each way in which `next` may not follow the release `before`. A missing format counts as number 0.
fn wrong_steps(before: &toml::Value, next: &toml::Value) -> Vec<String> {
    let program = next["program"].as_str().expect("a version of the program");
    let mut wrong = Vec::new();
    if before["program"] == next["program"] {
        wrong.push(format!("two releases call themselves {program}"));
    }
    for (key, ..) in FORMATS {
        let [from, to] = [before, next].map(|version| {
            let number = version["formats"].get(key);
            number.map_or(0, |number| number.as_integer().expect("a number"))
        });
        if to != from && to != from + 1 {
            wrong.push(format!("{program} takes {key} from {from} to {to}"));
        }
    }
    wrong
}

#[test]
fn a_release_has_its_own_name_and_at_most_one_new_number_for_each_format() {
    let recorded = recorded();
    let commit = toml::Value::from(LAST_WITHOUT_RULE);
    let start = recorded
        .iter()
        .position(|version| version.get("commit") == Some(&commit));
    let pairs = recorded[start.expect("the release is recorded")..].windows(2);
    let wrong: Vec<_> = pairs
        .flat_map(|pair| wrong_steps(&pair[0], &pair[1]))
        .collect();
    assert!(
        wrong.is_empty(),
        "all changes between two releases share one number: {wrong:#?}"
    );
}

#[test]
fn a_second_new_number_a_lower_one_and_a_repeated_name_are_wrong() {
    let version = |program: &str, formats: &str| {
        let text = format!("program = {program:?}\nformats = {{ {formats} }}");
        toml::Value::Table(text.parse().expect("TOML"))
    };
    let before = version("1.0.0", "protocol = 14, queues = 7");
    let after = |program, formats| wrong_steps(&before, &version(program, formats));
    assert!(after("1.1.0", "protocol = 14, queues = 7").is_empty());
    assert!(after("1.1.0", "protocol = 15, queues = 8, backup = 1").is_empty());
    assert_eq!(
        after("1.0.0", "protocol = 16, queues = 6, backup = 2"),
        [
            "two releases call themselves 1.0.0",
            "1.0.0 takes protocol from 14 to 16",
            "1.0.0 takes queues from 7 to 6",
            "1.0.0 takes backup from 0 to 2",
        ]
    );
}

#[test]
fn each_version_but_the_last_is_a_release_with_recorded_data() {
    let mut releases = recorded();
    let unreleased = releases.pop().expect("a version");
    assert_eq!(unreleased.get("commit"), None, "add the next version");
    for release in releases {
        let [program, commit] = ["program", "commit"].map(|key| {
            let text = release.get(key).and_then(toml::Value::as_str);
            text.unwrap_or_else(|| panic!("{release:?} has no {key}"))
        });
        let folder = format!("cluster-tests/tests/released/{program}-{commit}");
        assert!(root().join(&folder).is_dir(), "{folder} is missing");
    }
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
