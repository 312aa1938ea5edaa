//! A newer compiler must not stop a user's build. Its lints gain cases with each release, so no manifest or source
//! denies one. Clippy is no part of that build, and the meaning of `unsafe_code` is fixed.

use std::sync::LazyLock;

use regex::Regex;

use crate::all_sources;
use crate::tree::{manifest, members, read, report};

/// An attribute that denies or forbids, also inside `cfg_attr`. The group is its list of lints.
static DENIAL: LazyLock<Regex> = LazyLock::new(|| {
    Regex::new(r"(?m)^\s*#!?\[(?:cfg_attr\([^\]]*?)?(?:deny|forbid)\(([^)]*)\)").expect("a pattern")
});

fn may_be_denied(lint: &str) -> bool {
    lint == "unsafe_code" || lint.starts_with("clippy::")
}

fn denied_in(source: &str) -> Vec<&str> {
    let mut lints = Vec::new();
    for denial in DENIAL.captures_iter(source) {
        let (_, [list]) = denial.extract();
        let entries = list.split(',').map(str::trim);
        lints.extend(entries.take_while(|entry| !entry.is_empty() && !entry.starts_with("reason")));
    }
    lints
}

#[test]
fn every_crate_has_the_lints_of_the_workspace() {
    for folder in &members() {
        let inherited = manifest(folder)["lints"]["workspace"].as_bool();
        assert_eq!(inherited, Some(true), "{folder}");
    }
}

#[test]
fn the_manifest_denies_no_lint_of_the_compiler_or_of_cargo() {
    let manifest = manifest("");
    let tools = manifest["workspace"]["lints"].as_table().expect("a table");
    let mut faults = Vec::new();
    for (tool, lints) in tools {
        for (lint, setting) in lints.as_table().expect("a table") {
            let level = setting.get("level").unwrap_or(setting);
            let is_denied = matches!(level.as_str(), Some("deny" | "forbid"));
            if is_denied && tool != "clippy" && !may_be_denied(lint) {
                faults.push(format!("{tool}: {lint}"));
            }
        }
    }
    report("a denied lint; scripts/test denies all warnings", &faults);
}

#[test]
fn no_source_denies_a_lint_of_the_compiler() {
    let mut faults = Vec::new();
    for file in all_sources() {
        for lint in denied_in(&read(&file)) {
            if !may_be_denied(lint) {
                faults.push(format!("{}: {lint}", file.display()));
            }
        }
    }
    report("a denied lint; scripts/test denies all warnings", &faults);
}

#[test]
fn each_form_of_a_denial_is_found() {
    let attributes = [
        "#![deny(warnings)]",
        "#[forbid(\n    a,\n    b,\n    reason = \"c, d\"\n)]",
        "#[cfg_attr(not(test), deny(e))]",
        "#[warn(f)]",
        "// #[deny(g)]",
    ];
    let source = attributes.join("\n");
    assert_eq!(denied_in(&source), ["warnings", "a", "b", "e"]);
}
