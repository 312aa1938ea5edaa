//! Checks that every protocol change has a version. `fingerprint.txt` has a checksum of each declaration in the
//! `.proto` files of the latest version; comments do not count.
//!
//! After a change this test fails. If the latest version in `src/versions.rs` is released, add the next one. Then update
//! the file:
//!
//!     UPDATE_GOLDEN=1 cargo test -p raftmq-proto

use std::collections::BTreeMap;
use std::fmt::Write;
use std::fs;
use std::path::{Path, PathBuf};

use raftmq_proto::versions::{VERSIONS, Version};

const FINGERPRINT: &str = "fingerprint.txt";
/// The version of the program. It is raised right after each release, so it is never a released one.
const UNRELEASED: &str = env!("CARGO_PKG_VERSION");

fn path(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join(name)
}

fn latest() -> &'static Version {
    VERSIONS.last().expect("a version")
}

/// Each declaration of a file, from its name to its closing brace, without comments and indentation.
fn declarations(text: &str) -> BTreeMap<String, String> {
    let (mut found, mut name) = (BTreeMap::new(), None);
    for line in text.lines() {
        let code = line.split("//").next().unwrap_or_default();
        if let Some((begun, _)) = code.split_once(" {")
            && !code.starts_with(' ')
        {
            name = Some(begun.to_owned());
        }
        if let Some(name) = &name {
            let body: &mut String = found.entry(name.clone()).or_default();
            body.extend(code.split_whitespace());
        }
        if code.starts_with('}') {
            name = None;
        }
    }
    found
}

/// The content of `fingerprint.txt`: the version, then a line for each declaration.
fn fingerprint(version: &Version) -> String {
    let files = fs::read_dir(path("raftmq/v1")).expect("the folder of the .proto files");
    let texts = files.map(|file| fs::read_to_string(file.expect("a file").path()));
    let all: BTreeMap<_, _> = texts
        .flat_map(|text| declarations(&text.expect("a .proto file")))
        .collect();
    let mut lines = format!("version {}\n", version.number);
    for (name, body) in all {
        let _ = writeln!(lines, "{name} {:08x}", crc32fast::hash(body.as_bytes()));
    }
    lines
}

/// Whether a released program speaks this version. Its fingerprint never changes again.
fn is_released(version: &Version) -> bool {
    version.since != UNRELEASED
}

/// Declarations that appear in only one of the two fingerprints.
fn differences(known: &str, present: &str) -> Vec<String> {
    let only = |one: &str, other: &str, sign: char| -> Vec<String> {
        let lines = one
            .lines()
            .filter(|line| !other.lines().any(|l| l == *line));
        lines.map(|line| format!("{sign} {line}")).collect()
    };
    [only(known, present, '-'), only(present, known, '+')].concat()
}

#[test]
fn a_change_of_the_protocol_has_a_version() {
    let known = fs::read_to_string(path(FINGERPRINT)).unwrap_or_default();
    let present = fingerprint(latest());
    if known == present {
        return;
    }
    let number = latest().number;
    assert!(
        !is_released(latest()),
        "version {number} is released: add version {} to src/versions.rs, since {UNRELEASED}\n{:#?}",
        number + 1,
        differences(&known, &present)
    );
    let renews = std::env::var("UPDATE_GOLDEN").is_ok_and(|value| value == "1");
    assert!(
        renews,
        "version {number} has changed: describe that in src/versions.rs, and run UPDATE_GOLDEN=1 cargo test -p raftmq-proto\n{:#?}",
        differences(&known, &present)
    );
    fs::write(path(FINGERPRINT), present).expect("the file is written");
}

#[test]
fn the_fingerprint_covers_fields_and_ignores_comments() {
    let one = "// Says hello.\nmessage Hello {\n  // Who.\n  uint64 id = 1;\n}\nmessage Bye {}\n";
    let other = "message Hello {\n  uint64 id = 1; // The node.\n}\n\nmessage Bye {}\n";
    assert_eq!(declarations(one), declarations(other));
    assert_eq!(declarations(one).len(), 2);
    let changed = other.replace("uint64 id", "string id");
    assert_ne!(declarations(one), declarations(&changed));
}

#[test]
fn only_the_version_of_the_unreleased_program_can_change() {
    assert!(is_released(&VERSIONS[0]));
    let next = Version {
        since: UNRELEASED,
        ..*latest()
    };
    assert!(!is_released(&next));
}
