//! The order of the parts in `broker/engine/src/shard`: a part calls only the parts below it.
//!
//! A handler can reach only what it has borrowed, which the compiler checks. But a task holds the whole shard, and a
//! free function needs no handler. So the test finds the methods of `Shard` that lend a handler, and the free functions
//! of each part, and searches the other parts for calls to them. Every part may name every type.

use std::collections::BTreeSet;
use std::path::Path;

use crate::tree::{code_lines, is_test, read, report, sources_in};

const SHARD: &str = "broker/engine/src/shard";

/// Folders and single files, from the top to the bottom.
const ORDER: [&str; 16] = [
    "event_loop",
    "admin",
    "connect",
    "connection",
    "subscribe",
    "stream_readers",
    "publish",
    "disconnect",
    "proposals",
    "deliver",
    "policy",
    "report",
    "output",
    "records",
    "sessions",
    "handle",
];

/// Calls against the order, one in each line, with the reason after ` # `. Remove a line when its call is gone, and
/// never add one: return the work to the caller instead.
const EXCEPTIONS: &str = include_str!("upward_calls.txt");

/// The number of exceptions. Only ever lower it.
const EXCEPTIONS_COUNT: usize = 3;

/// A source file, without comments and tests.
struct Source {
    /// The index of its part in [`ORDER`].
    level: usize,
    module: String,
    code: String,
}

impl Source {
    /// `file` is relative to the folder of the shard.
    fn new(file: &str, text: &str) -> Source {
        let path = file.trim_end_matches(".rs").trim_end_matches("/mod");
        let part = path.split('/').next().unwrap_or(path);
        let level = ORDER.iter().position(|known| *known == part);
        let lines: Vec<_> = code_lines(text).into_iter().map(|(_, line)| line).collect();
        Source {
            level: level.unwrap_or_else(|| panic!("{SHARD}/{part} is missing in ORDER")),
            module: path.rsplit('/').next().unwrap_or(path).to_owned(),
            code: lines.join("\n"),
        }
    }

    /// The lines of this file's `impl` blocks for `Shard` and `Turn`.
    fn shard_lines(&self) -> impl Iterator<Item = &str> {
        let heads = ["impl Shard {", "impl Turn<'_> {"].into_iter();
        let blocks = heads.flat_map(|head| self.code.split(head).skip(1));
        blocks.flat_map(|block| block.lines().take_while(|line| *line != "}"))
    }

    /// The methods of `Shard` and `Turn` in this file that are not private.
    fn methods(&self) -> impl Iterator<Item = &str> {
        self.shard_lines()
            .filter_map(|line| exported_function(line.trim_start()))
    }

    /// The methods of `Shard` and `Turn` in this file that do more than lend a handler.
    fn methods_with_work(&self) -> impl Iterator<Item = &str> {
        let heads = self.shard_lines().filter(|line| line.contains(" fn "));
        heads.filter(|head| !(head.contains("(&mut self) -> ") && head.ends_with("<'_> {")))
    }

    /// The free functions in this file that are not private.
    fn functions(&self) -> impl Iterator<Item = &str> {
        self.code.lines().filter_map(exported_function)
    }

    fn calls_method(&self, name: &str) -> bool {
        let receivers = ["self", "shard", "lock()", "enter(shard)", "enter(&shard)"];
        self.code
            .match_indices(&format!(".{name}("))
            .any(|(at, _)| {
                let before = self.code[..at].trim_end();
                receivers.iter().any(|receiver| before.ends_with(receiver))
            })
    }

    /// Whether the file names the function by its module, or imports it.
    fn calls_function(&self, module: &str, name: &str) -> bool {
        let imports = self.code.split("use ").skip(1);
        let imports = imports.filter_map(|rest| rest.split(';').next());
        let mut items = imports.flat_map(|import| import.split([',', '}']));
        let is_imported = items.any(|item| item.rsplit([':', '{', ' ']).next() == Some(name));
        self.code.contains(&format!("{module}::{name}("))
            || (is_imported && self.code.contains(&format!("{name}(")))
    }
}

fn exported_function(line: &str) -> Option<&str> {
    let (_, signature) = line.strip_prefix("pub")?.split_once(" fn ")?;
    signature.split(['(', '<']).next()
}

fn upward_calls(sources: &[Source]) -> BTreeSet<String> {
    let mut calls = BTreeSet::new();
    for callee in sources {
        for caller in sources.iter().filter(|caller| caller.level > callee.level) {
            let methods = callee.methods().filter(|name| caller.calls_method(name));
            let functions = callee
                .functions()
                .filter(|name| caller.calls_function(&callee.module, name));
            let (from, to) = (ORDER[caller.level], ORDER[callee.level]);
            calls.extend(
                methods
                    .chain(functions)
                    .map(|name| format!("{from} -> {to}::{name}")),
            );
        }
    }
    calls
}

/// All files of the shard except its `mod.rs`, which builds the parts.
fn shard_sources() -> Vec<Source> {
    let files = sources_in(SHARD).filter(|file| !is_test(file));
    let sources = files.filter_map(|file| {
        let name = file.strip_prefix(SHARD).ok()?.to_str()?;
        (name != "mod.rs").then(|| Source::new(name, &read(&file)))
    });
    sources.collect()
}

#[test]
fn parts_of_the_shard_call_only_parts_below_them() {
    let found = upward_calls(&shard_sources());
    let exceptions = EXCEPTIONS
        .lines()
        .map(|line| line.split_once(" # ").expect("a reason"));
    let allowed: BTreeSet<_> = exceptions.map(|(call, _)| call.to_owned()).collect();
    let new: Vec<_> = found.difference(&allowed).cloned().collect();
    report("a call to a part above the caller", &new);
    let gone: Vec<_> = allowed.difference(&found).cloned().collect();
    report("an exception to remove from upward_calls.txt", &gone);
    assert_eq!(
        allowed.len(),
        EXCEPTIONS_COUNT,
        "the list may only get shorter"
    );
}

#[test]
fn only_the_event_loop_works_on_the_whole_shard() {
    let sources = shard_sources();
    let parts = sources.iter().filter(|source| source.level > 0);
    let found = parts.flat_map(|source| {
        let part = ORDER[source.level];
        source
            .methods_with_work()
            .map(move |head| format!("{part}: {}", head.trim()))
    });
    report(
        "a method of `Shard` that belongs to a handler",
        &Vec::from_iter(found),
    );
}

#[test]
fn a_method_that_lends_a_handler_is_told_from_one_that_works() {
    let code = "impl Shard {\n    fn writer(&mut self) -> Writer<'_> {\n    }\n    fn write(&mut self) {\n    }\n}";
    let source = Source::new("connection/write.rs", code);
    assert_eq!(
        Vec::from_iter(source.methods_with_work()),
        ["    fn write(&mut self) {"]
    );
}

#[test]
fn the_documentation_of_the_shard_lists_its_parts_in_order() {
    let text = read(&Path::new(SHARD).join("mod.rs"));
    let rows = text
        .lines()
        .filter_map(|line| line.strip_prefix("//! | [`"));
    let listed: Vec<_> = rows.filter_map(|row| row.split('`').next()).collect();
    assert_eq!(listed, ORDER);
}

#[test]
fn an_upward_call_is_found_in_each_form() {
    let callee = "impl Shard {\n    pub(super) fn route(&self) {}\n}\npub(crate) fn fits<T>() {}";
    let calls = |file, code| {
        let sources = [
            Source::new("publish/routing.rs", callee),
            Source::new(file, code),
        ];
        Vec::from_iter(upward_calls(&sources))
    };
    for code in ["self.route()", "shard\n.lock()\n.route()"] {
        assert_eq!(calls("output.rs", code), ["output -> publish::route"]);
        assert!(calls("connect/claim.rs", code).is_empty());
    }
    for code in ["routing::fits()", "use routing::{Route, fits};\nfits()"] {
        assert_eq!(calls("output.rs", code), ["output -> publish::fits"]);
    }
    for code in ["// self.route()", "self.cache.route()", "packet.fits()"] {
        assert!(calls("output.rs", code).is_empty(), "{code}");
    }
}
