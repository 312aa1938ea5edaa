//! The order of the modules in `broker/engine/src`: a module imports only from those below it, types included.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use crate::tree::{code_lines, is_test, read, report, sources_in};

const ENGINE: &str = "broker/engine/src";

/// From the bottom. A file belongs to the longest path that it begins with.
const ORDER: &str = "node node/ids node/clock node/fatal node/stored node/strikes node/visit_budget node/control_topics \
    node/disk_watch node/moves node/entrance node/account_news node/draining node/metrics node/events node/proposer \
    node/router node/link node/queue_news node/mailbox node/engine node/agreement node/common_settings \
    access session observe \
    shard shard/policy shard/proposals shard/deliver shard/disconnect shard/publish shard/subscribe shard/connection \
    streams revoke durable jobs connect admin \
    runtime runtime/event_loop runtime/table_observer runtime/drain runtime/delayed \
    runtime/leader_duties runtime/lifecycle";

/// The imports against the order: in each line the user, the module with the items that it may name, and the reason.
const EXCEPTIONS: &str = include_str!("upward_imports.txt");

/// Only ever lower it.
const EXCEPTIONS_MAX: usize = 15;

/// The fields of `Engine` that a feature uses. `shard`, `connect` and `runtime` serve whole requests, and may use all.
const ENGINE_PARTS: [(&str, &str); 8] = [
    ("access", "extensions settings_report store"),
    ("session", "budget entrance events mailboxes node_id store"),
    ("observe", "node_id store"),
    (
        "streams",
        "budget extensions node_id proposer store streaming",
    ),
    (
        "revoke",
        "extensions lease mailboxes node_id observed proposer stopping store",
    ),
    (
        "durable",
        "budget counters ended events extensions gauges lease listeners mailboxes node_id queue_duties settings store \
         streaming strikes",
    ),
    ("jobs", "lease mailboxes node_id settings store"),
    (
        "admin",
        "counters entrance events extensions mailboxes node_id proposer settings store",
    ),
];

/// A source file, without comments and tests.
struct Source {
    /// The path of its module, with slashes.
    module: String,
    code: String,
}

impl Source {
    /// `file` is relative to [`ENGINE`].
    fn new(file: &str, text: &str) -> Source {
        let lines = code_lines(text).into_iter().map(|(_, line)| line);
        Source {
            module: file.trim_end_matches(".rs").trim_end_matches("/mod").into(),
            code: Vec::from_iter(lines).join("\n"),
        }
    }

    /// The first lines of the methods that this file adds to `Shard` and `Turn`.
    fn methods_of_shard(&self) -> impl Iterator<Item = &str> {
        let heads = ["impl Shard {", "impl Turn<'_> {"].into_iter();
        let blocks = heads.flat_map(|head| self.code.split(head).skip(1));
        let lines = blocks.flat_map(|block| block.lines().take_while(|line| *line != "}"));
        lines.filter(|line| line.contains(" fn "))
    }

    /// All paths in the code, from the crate's root. A path of another crate ends up below this module.
    fn paths(&self) -> Vec<String> {
        let absolute = |path: String| {
            let mut parts = Vec::from_iter(self.module.split('/'));
            for name in path.split("::") {
                match name {
                    "crate" => parts.clear(),
                    "super" => _ = parts.pop(),
                    "self" => {}
                    _ => parts.push(name),
                }
            }
            parts.join("/")
        };
        paths_in(&self.code).into_iter().map(absolute).collect()
    }
}

fn lends_handler(head: &str) -> bool {
    head.contains("(&mut self) -> ") && head.ends_with("<'_> {")
}

/// The paths with at least two names. Each entry between braces is a path of its own.
fn paths_in(code: &str) -> Vec<String> {
    let (mut found, mut path) = (Vec::new(), String::new());
    // The path before each open brace of an import.
    let mut prefixes = Vec::<String>::new();
    for character in code.chars() {
        if character.is_alphanumeric() || "_:".contains(character) {
            path.push(character);
            continue;
        }
        let whole = prefixes.last().cloned().unwrap_or_default() + &path;
        if character == '{' && path.ends_with("::") {
            prefixes.push(whole);
        } else if whole.contains("::") && !path.is_empty() {
            found.push(whole);
        }
        if character == '}' {
            prefixes.pop();
        }
        path.clear();
    }
    found
}

fn is_in(path: &str, module: &str) -> bool {
    path.strip_prefix(module)
        .is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}

/// The place in [`ORDER`], and the name, of the module that has this path.
fn place_of(path: &str) -> Option<(usize, &'static str)> {
    let modules = ORDER.split(' ').enumerate();
    let around = modules.filter(|(_, module)| is_in(path, module));
    around.max_by_key(|(_, module)| module.len())
}

/// The items that each `user -> module` names against the order.
fn upward_imports(sources: &[Source]) -> BTreeMap<String, BTreeSet<String>> {
    let mut found = BTreeMap::<_, BTreeSet<_>>::new();
    for source in sources {
        let (own, user) =
            place_of(&source.module).unwrap_or_else(|| panic!("add {} to ORDER", source.module));
        for path in source.paths() {
            let is_crate = ["scheduler", "cluster_port"]
                .iter()
                .any(|name| is_in(&path, name));
            // The root exports items of all modules, so it lies above them.
            let (place, module) = place_of(&path).unwrap_or((usize::MAX, "the root"));
            if place > own && !is_crate && !path.is_empty() {
                let mut names = path.split('/');
                let item = names
                    .clone()
                    .find(|name| name.starts_with(char::is_uppercase));
                let items = found.entry(format!("{user} -> {module}")).or_default();
                items.extend(item.or(names.next_back()).map(String::from));
            }
        }
    }
    found
}

/// All files but `lib.rs`.
fn sources() -> Vec<Source> {
    let files = sources_in(ENGINE).filter(|file| !is_test(file));
    let sources = files.filter_map(|file| {
        let name = file.strip_prefix(ENGINE).ok()?.to_str()?;
        (name != "lib.rs").then(|| Source::new(name, &read(&file)))
    });
    sources.collect()
}

#[test]
fn imports_point_down() {
    let found = upward_imports(&sources()).into_iter();
    let found = found.map(|(pair, items)| format!("{pair}: {}", Vec::from_iter(items).join(" ")));
    let found = BTreeSet::from_iter(found);
    let lines = EXCEPTIONS.lines();
    let allowed = lines.map(|line| line.split_once(" # ").expect("a reason").0.to_owned());
    let allowed = BTreeSet::from_iter(allowed);
    let new = Vec::from_iter(found.difference(&allowed).cloned());
    report("an import from a higher module", &new);
    let gone = Vec::from_iter(allowed.difference(&found).cloned());
    report("an exception to remove from upward_imports.txt", &gone);
    assert!(allowed.len() <= EXCEPTIONS_MAX);
}

#[test]
fn an_upward_import_is_found_in_each_form() {
    let found = |file, code| {
        let found = upward_imports(&[Source::new(file, code)]).into_iter();
        Vec::from_iter(found.map(|(pair, items)| format!("{pair} {items:?}")))
    };
    for code in [
        "use crate::{node::ids, shard::{\n    publish::{self as a, route::Route},\n}};",
        "fn f() { super::super::publish::route::Route::new(); super::super::publish::a() }",
    ] {
        let found = found("shard/deliver/lose.rs", code);
        assert!(
            found[0].starts_with("shard/deliver -> shard/publish {\"Route\""),
            "{found:?}"
        );
    }
    assert_eq!(
        found("shard/mod.rs", "routes: publish::Routes,"),
        ["shard -> shard/publish {\"Routes\"}"]
    );
    assert_eq!(
        found("jobs/mod.rs", "use crate::Engine;"),
        ["jobs -> the root {\"Engine\"}"]
    );
    for code in [
        "// crate::jobs::a()",
        "use crate::{scheduler, session::a};",
        "std::mem::take(a)",
    ] {
        assert!(found("shard/deliver/lose.rs", code).is_empty(), "{code}");
    }
}

#[test]
fn a_feature_uses_only_its_parts_of_the_engine() {
    let engine = read(&Path::new(ENGINE).join("node/engine.rs"));
    let (_, fields) = engine.split_once("pub struct Engine {").expect("Engine");
    let fields = fields.lines().take_while(|line| *line != "}");
    let fields = fields.filter_map(|line| line.strip_prefix("    pub")?.split([' ', ':']).nth(1));
    let (fields, sources) = (BTreeSet::from_iter(fields), sources());
    for (feature, parts) in ENGINE_PARTS {
        let mut used = BTreeSet::new();
        for source in sources
            .iter()
            .filter(|source| is_in(&source.module, feature))
        {
            let code = source.code.replace([' ', '\n'], "");
            let names = code.split("engine.").skip(1);
            let names =
                names.filter_map(|rest| rest.split(|c: char| !c.is_lowercase() && c != '_').next());
            used.extend(names.filter_map(|name| fields.get(name).copied()));
        }
        assert_eq!(used, parts.split(' ').collect(), "{feature}");
    }
}

/// Any other module gets a handler, which can reach only what it has borrowed.
#[test]
fn only_the_runtime_works_on_the_whole_shard() {
    let mut found = Vec::new();
    for source in sources() {
        let methods = source
            .methods_of_shard()
            .filter(|head| !lends_handler(head));
        if source.module != "shard" && !is_in(&source.module, "runtime") {
            found.extend(methods.map(|head| format!("{}: {}", source.module, head.trim())));
        }
    }
    report("a method of `Shard` that belongs to a handler", &found);
}

/// A task holds the whole shard, so it could take the handler of a higher module without importing anything.
#[test]
fn a_task_takes_no_handler_of_a_higher_module() {
    let sources = sources();
    let place = |source: &Source| place_of(&source.module).map(|(place, _)| place);
    let (mut handlers, mut found) = (0, Vec::new());
    for lender in &sources {
        let heads = lender.methods_of_shard().filter(|head| lends_handler(head));
        for name in heads.filter_map(|head| head.split_once(" fn ")?.1.split('(').next()) {
            handlers += 1;
            let calls =
                ["shard.", "lock().", "shard)."].map(|receiver| format!("{receiver}{name}()"));
            for user in sources.iter().filter(|user| place(user) < place(lender)) {
                let code = user.code.replace([' ', '\n'], "");
                if calls.iter().any(|call| code.contains(call)) {
                    found.push(format!("{}: {name}", user.module));
                }
            }
        }
    }
    assert!(handlers > 10, "{handlers}");
    // This task reassigns the jobs of a member, in a later turn, when the table has released its session.
    assert_eq!(found, ["shard/disconnect/end: publishing"]);
}

#[test]
fn each_feature_lists_its_files() {
    let mut faults = Vec::new();
    for source in sources() {
        let Some((feature, name)) = source.module.split_once('/') else {
            continue;
        };
        let page = read(&Path::new(ENGINE).join(feature).join("mod.rs"));
        let mut rows = page.lines().filter(|line| line.starts_with("//! |"));
        if !name.contains('/') && !rows.any(|row| row.contains(&format!("`{name}`"))) {
            faults.push(source.module);
        }
    }
    report("a file that the table in its mod.rs lacks", &faults);
}

#[test]
fn the_documentation_lists_the_features_in_order() {
    let text = read(&Path::new(ENGINE).join("lib.rs"));
    let rows = text.lines().filter_map(|line| line.strip_prefix("//! | `"));
    let listed = Vec::from_iter(rows.filter_map(|row| row.split('`').next()).rev());
    let features = ORDER.split(' ').filter(|module| !module.contains('/'));
    assert_eq!(listed, Vec::from_iter(features));
}

/// A task of tokio would run beside the shard's own tasks, and tokio's yield would not wait for the sockets.
#[test]
fn code_that_can_lock_a_shard_uses_only_its_scheduler() {
    let ways_in = [
        "Shard",
        "ShardRef",
        "Mail::Run",
        "Deliverer",
        "Publishing",
        "Subscriptions",
        "Feeder",
    ];
    let spawns = ["tokio::spawn", "task::spawn(", "task::yield_now", "JoinSet"];
    let mut faults = Vec::new();
    for Source { module, code } in sources() {
        let is_in_shard = [
            "shard",
            "session",
            "access",
            "observe",
            "runtime/event_loop",
        ]
        .iter()
        .any(|folder| is_in(&module, folder));
        let mut words = code.split(|c: char| !c.is_alphanumeric() && c != ':');
        let can_lock = words.any(|word| ways_in.iter().any(|way| word.ends_with(way)));
        if (is_in_shard || can_lock) && spawns.iter().any(|spawn| code.contains(spawn)) {
            faults.push(module);
        }
    }
    report("use scheduler::spawn or scheduler::yield_now", &faults);
}
