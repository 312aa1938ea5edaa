//! The floors inside the engine and the API: a module names only modules of its own floor and of those below.

use std::collections::BTreeSet;

use crate::tree::{code_lines, is_test, read, report, sources_in};

/// From the bottom. The modules that are not listed lie above all these.
const ENGINE: [&str; 3] = [
    "clock cluster_port control_topics disk_watch fatal ids metrics moves protocol scheduler stored strikes visit_budget",
    "entrance events link proposer router",
    "account queues streams",
];

/// From the bottom, with one module on each floor. So there is no circle.
const API: &str = "time config node event_row replicated reply error rate api http openapi endpoints cluster dashboard \
    resources router client";

/// The first names behind `crate::`, also inside braces.
fn named_modules(code: &str) -> BTreeSet<&str> {
    let mut found = BTreeSet::new();
    for rest in code.split("crate::").skip(1) {
        let (mut depth, mut starts) = (0, vec![0]);
        for (at, character) in rest.char_indices() {
            depth += i32::from(character == '{') - i32::from(character == '}');
            match (depth, character) {
                (..=0, _) => break,
                (1, '{' | ',') => starts.push(at + 1),
                _ => {}
            }
        }
        let is_other = |it: char| !it.is_alphanumeric() && it != '_';
        let words = starts.iter().map(|at| rest[*at..].trim_start());
        found.extend(words.filter_map(|it| it.split(is_other).next()));
    }
    found.remove("");
    found
}

/// Each name of a module above the floor of its user, as `user -> module`, with one file that has it.
fn upward_names(folder: &str, floors: &[&str]) -> Vec<(String, String)> {
    let floor_of = |module: &str| {
        let has = |floor: &&str| floor.split(' ').any(|it| it == module);
        floors.iter().position(has).unwrap_or(floors.len())
    };
    let mut found = Vec::new();
    for file in sources_in(folder).filter(|file| !is_test(file)) {
        let path = file.strip_prefix(folder).expect("a source");
        let path = path.to_string_lossy();
        let user = path.split(['/', '.']).next().unwrap_or_default();
        let text = read(&file);
        let code = Vec::from_iter(code_lines(&text).into_iter().map(|(_, line)| line)).join("\n");
        let above = named_modules(&code).into_iter();
        let above = above.filter(|module| floor_of(module) > floor_of(user));
        found.extend(above.map(|module| (format!("{user} -> {module}"), path.to_string())));
    }
    found
}

#[test]
fn the_engine_has_floors() {
    let mut found = upward_names("broker/engine/src", &ENGINE);
    // The highest of these floors reads the shared state, but does not know the shards.
    let may = Vec::from_iter(ENGINE[2].split(' ').map(|it| format!("{it} -> engine")));
    found.retain(|(name, _)| !may.contains(name));
    let faults = found.iter().map(|(name, file)| format!("{file}: {name}"));
    report("a name from a higher floor", &Vec::from_iter(faults));
}

#[test]
fn the_folders_of_the_api_have_an_order() {
    let found = upward_names("api/src", &Vec::from_iter(API.split(' ')));
    let faults = found.iter().map(|(name, file)| format!("{file}: {name}"));
    report("a name from a higher floor", &Vec::from_iter(faults));
}

#[test]
fn a_module_is_found_in_each_form() {
    let code = "use crate::{\n    a::{x, y},\n    b,\n};\nfn f() { crate::c::g(1, z) }";
    assert_eq!(named_modules(code), BTreeSet::from(["a", "b", "c"]));
    assert!(!upward_names("broker/engine/src", &["shard"]).is_empty());
}
