//! The floors inside API and store: a module names only modules of its own floor and of those below.

use std::collections::BTreeSet;
use std::path::Path;

use crate::tree::{code_lines, is_test, read, report, sources_in};

/// From the bottom, with one module on each floor. So there is no circle.
const API: &str = "time config node event_row replicated reply error rate api http openapi endpoints cluster dashboard \
    resources router client";

/// From the bottom, with one module on each floor. The first three are those of `raftmq-state`. The other names that
/// `lib.rs` exports are not listed, so no module can reach an item through them.
const STORE: &str = "health table queues streams \
    clock status types audit storage stream_files \
    dialer config error network node \
    raft \
    commands stream_copy queue_log operation_errors \
    time migration liveness membership rollback compaction \
    stopped service store fixtures";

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

/// The text of a source file without comments and tests.
fn code_of(file: &Path) -> String {
    let text = read(file);
    Vec::from_iter(code_lines(&text).into_iter().map(|(_, line)| line)).join("\n")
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
        let code = code_of(&file);
        let above = named_modules(&code).into_iter();
        let above = above.filter(|module| floor_of(module) > floor_of(user));
        found.extend(above.map(|module| (format!("{user} -> {module}"), path.to_string())));
    }
    found
}

/// Whether the code of a file, given by its path in `src`, reaches the crate's root in a way that [`named_modules`]
/// does not see.
fn has_hidden_root_path(file: &Path, code: &str) -> bool {
    let depth = file.iter().count() - usize::from(file.ends_with("mod.rs"));
    let code = code.replace([' ', '\n', '{'], "");
    let to_root = vec!["super"; depth].join("::");
    ["crate", &to_root]
        .iter()
        .any(|root| code.contains(&format!("use{root}as")))
        || code.contains(&format!("{to_root}::"))
        || code.contains("crate::*")
}

#[test]
fn the_folders_of_the_api_have_an_order() {
    let found = upward_names("api/src", &Vec::from_iter(API.split(' ')));
    let faults = found.iter().map(|(name, file)| format!("{file}: {name}"));
    report("a name from a higher floor", &Vec::from_iter(faults));
}

#[test]
fn the_modules_of_the_store_have_an_order() {
    let folder = "raft-store/src";
    let floors = Vec::from_iter(STORE.split(' '));
    let found = upward_names(folder, &floors);
    let mut faults = Vec::from_iter(found.iter().map(|(name, file)| format!("{file}: {name}")));
    for file in sources_in(folder).filter(|file| !is_test(file) && !file.ends_with("src/lib.rs")) {
        let path = file.strip_prefix(folder).expect("a source");
        if !floors
            .iter()
            .any(|floor| path.with_extension("").starts_with(floor))
        {
            faults.push(format!("{}: add its module to STORE", path.display()));
        }
        if has_hidden_root_path(path, &code_of(&file)) {
            faults.push(format!("{}: write crate::MODULE", path.display()));
        }
    }
    report(
        "a name from a higher floor, or from the crate's root",
        &faults,
    );
}

#[test]
fn a_hidden_path_to_the_root_is_found() {
    let is_found = |file, code| has_hidden_root_path(Path::new(file), code);
    assert!(is_found("a.rs", "use super::b;"));
    assert!(is_found("a/mod.rs", "super::b::f()"));
    assert!(is_found("a/b.rs", "use super::{\n    super::c,\n};"));
    assert!(is_found("a/b.rs", "use crate::*;"));
    assert!(is_found("a/b.rs", "use crate as root;"));
    assert!(!is_found("a/b.rs", "use super::c;"));
    assert!(!is_found("a/b/c.rs", "use super::super::d;"));
}

#[test]
fn a_module_is_found_in_each_form() {
    let code = "use crate::{\n    a::{x, y},\n    b,\n};\nfn f() { crate::c::g(1, z) }";
    assert_eq!(named_modules(code), BTreeSet::from(["a", "b", "c"]));
    assert!(!upward_names("api/src", &["router"]).is_empty());
}
