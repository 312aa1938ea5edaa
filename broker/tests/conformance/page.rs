//! The table of `docs/internals/conformance.md`.

use super::{
    Shown, is_shown,
    statements::{Bound, Key, Statement, Version},
};
use std::{collections::BTreeMap, fmt::Write, path::Path};

const HEAD: &str = "\
# Conformance

Every normative statement of MQTT 5.0 and MQTT 3.1.1, by its id and in our own words, with the code that implements it
and the tests that would fail without it. Generated from the sources: `UPDATE_CONFORMANCE=1 cargo test -p raftmq --test
conformance`; the same test without it fails when a statement that binds the server has no code or no test, unless
`broker/tests/conformance/not-shown.txt` names it with the reason.

*client* in place of a test: the statement binds clients only, and a server cannot break it; code and tests are named
where the broker checks it all the same, or keeps to it itself. *does not arise*: it binds servers that do what this one
never does. An id means one thing in 5.0 and another in 3.1.1. No statement concerns the reader of a standard only.

RaftMQ deviates in five cases, so that a [client library](../tasks/client-libraries.md) can resume its session:

| case | the standard | RaftMQ |
| --- | --- | --- |
| A client sets a topic alias that it was not offered | DISCONNECT 0x94 (§3.3.2.3.4) | accepts it, up to `mqtt.topic_alias_max` |
| Without Clean Start, a PUBLISH with DUP has no topic and an unknown alias | DISCONNECT 0x82 or 0x94 (§3.3.4) | refuses only that message, with 0x80. A QoS 2 message that it has already succeeds |
| On a later connection, a QoS 2 PUBLISH has an unreleased identifier, but another topic or payload | PUBREC, and no delivery (4.3.3-10; 4.3.3-2 of MQTT 3.1.1) | delivers it as a [new message](../reference/guarantees.md#a-publisher-reuses-a-qos-2-identifier) |
| A resumed session sends PUBREL for an unknown identifier | PUBCOMP 0x92 (§3.7.2.1) | Success |
| A QoS 2 delivery [cannot be resent](../reference/guarantees.md#other-limits) | resend it (4.4.0-1), and send PUBREL only after PUBREC (4.3.3-4) | waits for PUBREC. After a minute, or on a further connection, PUBREL frees the identifier without it |
";

/// The whole page.
pub fn render(
    statements: &[Statement],
    shown: &BTreeMap<Key, Shown>,
    not_shown: &BTreeMap<Key, String>,
) -> String {
    let mut page = HEAD.to_owned();
    summary(&mut page, statements, shown);
    for version in [Version::V5, Version::V3_1_1] {
        write!(
            page,
            "\n## MQTT {}\n\n| id | what it says | code | tests |\n| --- | --- | --- | --- |\n",
            name(version)
        )
        .expect(STRING);
        for statement in statements.iter().filter(|s| s.key.version == version) {
            page.push_str(&row(
                statement,
                shown.get(&statement.key),
                not_shown.get(&statement.key),
            ));
        }
    }
    page
}

/// Writing into a `String` cannot fail.
const STRING: &str = "a String takes every write";

fn name(version: Version) -> &'static str {
    match version {
        Version::V5 => "5.0",
        Version::V3_1_1 => "3.1.1",
    }
}

fn summary(page: &mut String, statements: &[Statement], shown: &BTreeMap<Key, Shown>) {
    page.push_str("\n| | statements | bind the server | shown | not shown yet | bind clients only | do not arise |\n| --- | --- | --- | --- | --- | --- | --- |\n");
    for version in [Version::V5, Version::V3_1_1] {
        let of = || statements.iter().filter(|s| s.key.version == version);
        let server = of().filter(|s| s.bound.binds_server()).count();
        let done = of().filter(|s| s.bound.binds_server() && is_shown(s, shown));
        let done = done.count();
        let clients = of().filter(|s| s.bound == Bound::Client).count();
        let moot = of().filter(|s| s.bound == Bound::Moot).count();
        assert_eq!(server + clients + moot, of().count(), "the columns add up");
        writeln!(
            page,
            "| MQTT {} | {} | {server} | {done} | {} | {clients} | {moot} |",
            name(version),
            of().count(),
            server - done
        )
        .expect(STRING);
    }
}

fn row(statement: &Statement, shown: Option<&Shown>, reason: Option<&String>) -> String {
    let code = shown.into_iter().flat_map(|shown| &shown.code);
    let code: Vec<_> = code.map(|file| link(file)).collect();
    let tests = shown.into_iter().flat_map(|shown| &shown.tests);
    let mut tests: Vec<_> = tests.map(|(file, name)| test(file, name)).collect();
    match (statement.bound, reason) {
        (Bound::Client, _) => tests.insert(0, "*client*".to_owned()),
        (Bound::Moot, _) => tests.insert(0, "*does not arise*".to_owned()),
        (_, Some(reason)) => tests.insert(0, format!("**not shown yet**: {reason}")),
        (_, None) => {}
    }
    let (code, tests) = (code.join(", "), tests.join(", "));
    format!(
        "| {} | {} | {code} | {tests} |\n",
        statement.key.id, statement.clause
    )
}

fn test(file: &Path, name: &str) -> String {
    format!("[{name}](../../{})", file.display())
}

/// A link labelled with the last two components of the path, because many files are named `mod.rs` or `tests.rs`.
fn link(file: &Path) -> String {
    let parts: Vec<_> = file.iter().map(|part| part.to_string_lossy()).collect();
    let last = parts[parts.len().saturating_sub(2)..].join("/");
    format!("[{last}](../../{})", file.display())
}
