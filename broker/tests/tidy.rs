//! Checks the structure that ARCHITECTURE.md describes: dependencies between crates, names that a module must not use,
//! and conventions for source files. The tests read manifests and sources as text. Exceptions are listed here, with
//! their reasons.

#[path = "tidy/architecture.rs"]
mod architecture;
#[path = "tidy/cargo_defaults.rs"]
mod cargo_defaults;
#[path = "tidy/crate_order.rs"]
mod crate_order;
#[path = "tidy/engine_order.rs"]
mod engine_order;
#[path = "tidy/floors.rs"]
mod floors;
#[path = "tidy/formats.rs"]
mod formats;
#[path = "tidy/links.rs"]
mod links;
#[path = "tidy/lints.rs"]
mod lints;
#[path = "tidy/tree.rs"]
mod tree;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use tree::{code_lines, dependencies, is_test, members, read, report, sources_in, without_tests};

/// Dependencies that a crate needs although none of its sources names them.
const UNNAMED_DEPENDENCIES: [(&str, &str); 5] = [
    // The manifest only sets their features.
    ("broker", "idna"),
    ("broker", "num-traits"),
    // `build.rs` writes the code that uses them.
    ("proto", "bytes"),
    ("proto", "prost"),
    ("proto", "tonic-prost"),
];

/// A folder or file of sources and names that must not occur in its code.
const NOT_NAMED: [(&str, &[&str]); 9] = [
    (
        "broker/access/src",
        &[
            "std::env",
            "std::fs",
            "std::thread",
            "Mutex",
            "::now",
            "tokio",
            "tracing",
        ],
    ),
    (
        "broker/mqtt/src",
        &[
            "std::env",
            "std::fs",
            "std::net",
            "std::process",
            "std::sync::Mutex",
            "std::thread",
            "std::time",
            "Instant::now",
            "SystemTime",
        ],
    ),
    // Applying the log is a function of (state, entry).
    (
        "raft-store/state/src",
        &[
            "std::env",
            "std::fs",
            "std::thread",
            "std::time",
            "Instant::now",
            "SystemTime",
        ],
    ),
    // To the queues, a message is opaque bytes.
    (
        "raft-store/state/src/queues",
        &["parking_lot", "raftmq_mqtt"],
    ),
    ("raft-store/src", &["raftmq_mqtt::{", "raftmq_mqtt as"]),
    (
        "raft-store/state/src",
        &["raftmq_mqtt::{", "raftmq_mqtt as"],
    ),
    ("api/src", &["raftmq_mqtt::{", "raftmq_mqtt as"]),
    // An authentication is decided by its messages alone.
    (
        "broker/plugins/src/scram",
        &[
            "tokio",
            "rand::",
            "std::time",
            "SystemTime",
            "raftmq_mqtt",
            "raftmq_plugin_api",
        ],
    ),
    // Routing reads only from memory and never waits.
    (
        "broker/engine/src/node/router",
        &["tokio", "tonic", "link::", ".await"],
    ),
];

/// These crates may use only the modules `topic`, `stream_filter`, `share`, `budget`, `text`, `client_id` and `consent` of the core.
const TOPIC_RULES_ONLY: [&str; 3] = ["raft-store/src", "raft-store/state/src", "api/src"];

/// Maximum number of lines in a source file, without its tests.
const FILE_LINES_MAX: usize = 500;

/// Files that may be longer, with their limits.
const LONGER_FILES: [(&str, usize); 1] = [
    // One function per command of the replicated table: they are read, and reviewed, side by side.
    ("raft-store/state/src/table/apply.rs", 560),
];

/// Files without a module doc, because the doc comment of their only type describes them.
const WITHOUT_MODULE_DOC: [&str; 5] = [
    "broker/telemetry/src/counters/metric.rs",
    "broker/telemetry/src/counters/stat.rs",
    "raft-store/state/src/table/counts.rs",
    "raft-store/state/src/table/ids.rs",
    "raft-store/state/src/table/outcome.rs",
];

/// File names that do not describe their content.
const EMPTY_NAMES: [&str; 9] = [
    "common", "context", "data", "helper", "helpers", "info", "manager", "misc", "utils",
];

#[test]
fn every_dependency_is_used() {
    let mut faults = Vec::new();
    for folder in &members() {
        let own = ["src", "tests", "build.rs"].map(|part| Path::new(folder).join(part));
        let text: String = sources_in(folder)
            .filter(|file| own.iter().any(|part| file.starts_with(part)))
            .map(|file| read(&file))
            .collect();
        for dependency in dependencies(folder, &tree::ALL_TABLES) {
            let is_excepted = UNNAMED_DEPENDENCIES.contains(&(folder.as_str(), &dependency));
            if !is_excepted && !names_crate(&text, &dependency.replace('-', "_")) {
                faults.push(format!("{folder}: {dependency}"));
            }
        }
    }
    report("a dependency that no source names", &faults);
}

/// Whether the code has a path that begins with this crate.
fn names_crate(text: &str, name: &str) -> bool {
    let is_inside_name = |before: &str| before.ends_with(|c: char| c.is_alphanumeric() || c == '_');
    let mut lines = text
        .lines()
        .filter(|line| !line.trim_start().starts_with("//"));
    lines.any(|line| {
        let mut paths = line.match_indices(name);
        paths.any(|(start, _)| {
            let (before, after) = (&line[..start], &line[start + name.len()..]);
            !is_inside_name(before) && (after.starts_with("::") || before.ends_with("use "))
        })
    })
}

#[test]
fn a_crate_is_named_by_a_path_only() {
    for used in ["use rand::Rng;", "let dice = rand::rng();", "use rand;"] {
        assert!(names_crate(used, "rand"), "{used}");
    }
    for other in ["// rand::rng()", "use operand::Side;", "let rand = 1;"] {
        assert!(!names_crate(other, "rand"), "{other}");
    }
}

#[test]
fn no_module_uses_a_name_that_is_forbidden_there() {
    let mut faults = Vec::new();
    for (place, names) in NOT_NAMED {
        let sources: Vec<_> = sources_in(place).filter(|file| !is_test(file)).collect();
        assert!(!sources.is_empty(), "{place} has no sources");
        for file in sources {
            for (number, line) in code_lines(&read(&file)) {
                for name in names.iter().filter(|name| line.contains(**name)) {
                    faults.push(format!("{}:{number}: {name}", file.display()));
                }
            }
        }
    }
    report("a name that is forbidden in its module", &faults);
}

/// The compiler would notice these names only in a build for another system.
#[test]
fn only_the_platform_crate_makes_calls_that_need_linux() {
    let names = [
        "std::os::linux",
        "ClockId::Boottime",
        "OFlags::DIRECT",
        "SendFlags::NOSIGNAL",
        "fadvise(",
        "statx(",
        "set_tcp_notsent_lowat(",
        "set_tcp_user_timeout(",
    ];
    let exempt = ["broker/platform/src/os", "broker/sim", "cluster-tests"];
    let is_exempt = |file: &Path| exempt.iter().any(|place| file.starts_with(place));
    let mut faults = Vec::new();
    for file in all_sources().filter(|file| !is_test(file) && !is_exempt(file)) {
        for (number, line) in code_lines(&read(&file)) {
            let used = names.iter().filter(|name| line.contains(**name));
            faults.extend(used.map(|name| format!("{}:{number}: {name}", file.display())));
        }
    }
    report("use raftmq_platform::os", &faults);
}

#[test]
fn the_store_and_the_api_use_only_topics_shares_and_the_budget_of_the_core() {
    let mut faults = Vec::new();
    for file in TOPIC_RULES_ONLY.iter().flat_map(|place| sources_in(place)) {
        for (number, line) in code_lines(&read(&file)) {
            for used in line.split("raftmq_mqtt::").skip(1) {
                // The API shows the messages of streams, which the store keeps as frames.
                let decodes = file.starts_with("api/src/resources/streams")
                    && (used.starts_with("publication") || used.starts_with("user_properties"));
                let allowed = [
                    "topic",
                    "stream_filter",
                    "share",
                    "budget",
                    "text",
                    "client_id",
                    "consent",
                ];
                if !decodes && !allowed.iter().any(|name| used.starts_with(name)) {
                    faults.push(format!("{}:{number}: {}", file.display(), line.trim()));
                }
            }
        }
    }
    report(
        "a use of the core beyond `topic`, `stream_filter`, `share`, `budget`, `text`, `client_id` and `consent`",
        &faults,
    );
}

#[test]
fn every_source_file_has_a_module_doc() {
    let silent: BTreeSet<_> = all_sources()
        .filter(|file| !is_test(file))
        .filter(|file| !read(file).starts_with("//!"))
        .map(|file| file.display().to_string())
        .collect();
    // Compare for equality, so that an obsolete exception fails too.
    assert_eq!(silent, WITHOUT_MODULE_DOC.map(str::to_owned).into());
}

#[test]
fn no_source_file_is_too_long() {
    let mut faults = Vec::new();
    for file in all_sources().filter(|file| !is_test(file)) {
        let lines = without_tests(&read(&file)).lines().count();
        let longer = LONGER_FILES
            .iter()
            .find(|(name, _)| Path::new(name) == file);
        if lines > longer.map_or(FILE_LINES_MAX, |(_, most)| *most) {
            faults.push(format!("{}: {lines} lines", file.display()));
        }
    }
    report("a file to be split", &faults);
}

#[test]
fn no_source_has_a_marker_of_unfinished_work() {
    // Built from pieces, so that this file does not match.
    let macros = ["todo", "unimplemented", "dbg"].map(|name| format!("{name}!("));
    let words = [concat!("TO", "DO"), concat!("FIX", "ME")];
    let marks: Vec<_> = macros.iter().map(String::as_str).chain(words).collect();
    let mut faults = Vec::new();
    for file in all_sources() {
        for (number, line) in read(&file).lines().enumerate() {
            if marks.iter().any(|mark| line.contains(mark)) {
                faults.push(format!(
                    "{}:{}: {}",
                    file.display(),
                    number + 1,
                    line.trim()
                ));
            }
        }
    }
    report("something unfinished", &faults);
}

#[test]
fn no_file_has_a_generic_name() {
    let empty: Vec<_> = all_sources()
        .filter(|file| {
            let parts = file.with_extension("");
            let mut parts = parts.iter().filter_map(|part| part.to_str());
            parts.any(|part| EMPTY_NAMES.contains(&part))
        })
        .map(|file| file.display().to_string())
        .collect();
    report("a name that says nothing", &empty);
}

/// All Rust sources of the workspace, by their paths from the root, in order.
fn all_sources() -> impl Iterator<Item = PathBuf> {
    let mut sources: BTreeSet<PathBuf> = BTreeSet::new();
    for folder in &members() {
        sources.extend(sources_in(folder));
    }
    sources.into_iter()
}

/// A clock that is ahead at boot would end sessions and retained messages for good.
#[test]
fn the_unit_file_starts_a_node_after_the_clock_is_set() {
    let unit = read(Path::new("deploy/raftmq.service"));
    for key in ["After=", "Wants="] {
        let units = unit.lines().filter_map(|line| line.strip_prefix(key));
        let mut units = units.flat_map(str::split_whitespace);
        assert!(units.any(|unit| unit == "time-sync.target"), "{key}");
    }
}

/// `cargo run` passes the variables of a build script to the program, which would take them for misspelled settings.
#[test]
fn the_build_script_sets_no_variable_that_looks_like_a_setting() {
    let script = read(Path::new("broker/build.rs"));
    assert!(!script.contains("rustc-env=RAFTMQ_"));
}
