//! Cargo lets a crate name only its dependencies, and refuses a circle. These tests keep the manifests from gaining a
//! dependency that the map of ARCHITECTURE.md rules out.

use std::collections::BTreeSet;

use crate::tree::{ALL_TABLES, dependencies, manifest, members, report};

/// Packages that a crate must not use, not even through others.
const KEPT_APART: [(&str, &[&str]); 14] = [
    (
        "broker/plugins",
        &["raftmq-state", "raftmq-engine", "raftmq-api"],
    ),
    (
        "broker/connectors/mqtt",
        &["raftmq-state", "raftmq-engine", "raftmq-api"],
    ),
    (
        "broker/engine",
        &["raftmq-api", "raftmq-plugins", "raftmq-connector-mqtt"],
    ),
    (
        "broker/connectors/postgres",
        &["raftmq-state", "raftmq-api"],
    ),
    ("broker/connectors/kafka", &["raftmq-state", "raftmq-api"]),
    ("broker/connectors/nats", &["raftmq-state", "raftmq-api"]),
    ("broker/connectors/http", &["raftmq-state", "raftmq-api"]),
    (
        "broker/connectors/runner",
        &[
            "raftmq-api",
            "raftmq-connector-postgres",
            "raftmq-connector-kafka",
            "raftmq-connector-nats",
            "raftmq-connector-http",
        ],
    ),
    ("broker/accounts", &["raftmq-store"]),
    ("api", &["raftmq-engine"]),
    ("broker/tools", &["raftmq-engine"]),
    // Cluster tests treat the program as a black box.
    (
        "cluster-tests",
        &["raftmq-mqtt", "raftmq-proto", "raftmq-tls"],
    ),
    (
        "cluster-tests/bench",
        &["raftmq-mqtt", "raftmq-proto", "raftmq-tls"],
    ),
    (
        "raft-store/state",
        &["raftmq-telemetry", "raftmq-tls", "tokio", "rand"],
    ),
];

/// Third-party crates that only one member may use, so that replacing one affects only that member.
const KEPT_TO: [(&str, &str); 5] = [
    ("openraft", "raft-store"),
    ("sled", "raft-store"),
    ("axum", "api"),
    ("hyper", "api"),
    ("protox", "proto"),
];

pub(crate) fn package(folder: &str) -> String {
    let name = manifest(folder)["package"]["name"].clone();
    name.try_into().expect("a name")
}

/// The packages that the crate depends on, itself or through other members. One pass finds them all, because each
/// member uses only earlier ones.
pub(crate) fn reached_from(folder: &str) -> BTreeSet<String> {
    let mut reached = dependencies(folder, &["dependencies"]);
    for member in members().iter().rev() {
        if reached.contains(&package(member)) {
            reached.extend(dependencies(member, &["dependencies"]));
        }
    }
    reached
}

#[test]
fn the_workspace_lists_each_crate_after_those_that_it_uses() {
    let members = members();
    let mut faults = Vec::new();
    for (place, folder) in members.iter().enumerate() {
        let used = dependencies(folder, &ALL_TABLES);
        let later = members[place + 1..].iter();
        let later = later.filter(|later| used.contains(&package(later)));
        faults.extend(later.map(|later| format!("{folder} depends on {later}")));
    }
    report("a dependency against the order", &faults);
}

#[test]
fn plugins_engine_and_api_stay_apart() {
    assert!(reached_from("broker").contains("openraft"));
    let mut faults = Vec::new();
    for (folder, packages) in KEPT_APART {
        let all = reached_from(folder);
        let reached = packages.iter().filter(|used| all.contains(**used));
        faults.extend(reached.map(|used| format!("{folder} depends on {used}")));
    }
    report("a dependency that the map rules out", &faults);
}

#[test]
fn the_core_depends_on_nothing_that_has_a_clock_a_socket_or_a_disk() {
    let found = dependencies("broker/mqtt", &["dependencies", "build-dependencies"]);
    let allowed = ["jiff", "rustc-hash", "thiserror"];
    assert_eq!(found, allowed.map(str::to_owned).into());
    // jiff's clock and time zones need its feature "std". The fuzz targets build the core without that.
    let jiff = &manifest("broker/mqtt")["dependencies"]["jiff"];
    assert_eq!(jiff["default-features"].as_bool(), Some(false));
    assert_eq!(jiff["features"], vec!["alloc"].into());
}

#[test]
fn a_restricted_dependency_is_used_by_one_crate_only() {
    for (dependency, owner) in KEPT_TO {
        let mut users = members();
        users.retain(|folder| dependencies(folder, &ALL_TABLES).contains(dependency));
        assert_eq!(users, [owner], "{dependency}");
    }
}
