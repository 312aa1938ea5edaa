//! Keeps the plain commands of Cargo useful: `cargo run` finds the program, and `cargo test` runs the tests of the
//! whole product, but no long one, with the crates that `cargo run` has compiled.

use std::collections::BTreeSet;
use std::path::Path;
use std::process::Command;

use crate::all_sources;
use crate::crate_order::{package, reached_from};
use crate::tree::{manifest, members, read, report, root};

/// The line after `#[test]` in a module `long`.
const LONG: &str = r#"#[ignore = "long: scripts/test --long runs it"]"#;

fn default_members() -> Vec<String> {
    let members = manifest("")["workspace"]["default-members"].clone();
    members.try_into().expect("a list of folders")
}

#[test]
fn the_default_members_are_the_crates_of_the_program() {
    let used = reached_from("broker");
    let mut product = members();
    product.retain(|folder| folder == "broker" || used.contains(&package(folder)));
    assert_eq!(default_members(), product);
}

#[test]
fn the_default_members_have_one_program() {
    let mut programs = Vec::new();
    for folder in default_members() {
        programs.extend(["src/main.rs", "src/bin"].map(|place| format!("{folder}/{place}")));
    }
    programs.retain(|path| root().join(path).exists());
    assert_eq!(programs, ["broker/src/main.rs"]);
}

/// Each crate that the default members reach by these kinds of dependencies, with its features.
fn crates_with_features(edges: &str) -> BTreeSet<String> {
    let output = Command::new(env!("CARGO"))
        .args(["tree", "--locked", "--color=never", "--prefix=none"])
        .args(["--format={p} [{f}]", "--edges", edges])
        // Without a target, the tree merges the copy of a crate for build scripts with that for the program.
        .arg("--target=host-tuple")
        .current_dir(root())
        .output()
        .expect("cargo runs");
    assert!(output.status.success(), "{output:?}");
    String::from_utf8_lossy(&output.stdout)
        .lines()
        .map(|line| line.trim_end_matches(" (*)").to_owned())
        .collect()
}

/// With one more feature, Cargo compiles a crate again, and all crates that depend on it.
#[test]
fn the_tests_add_no_feature_to_a_crate_of_the_program() {
    // Macros and build scripts have their own copies of crates, which could hide a change in the program's copy.
    for edges in ["normal,no-proc-macro", "normal,build"] {
        let for_program = crates_with_features(edges);
        let for_tests = crates_with_features(&format!("{edges},dev"));
        let changed = Vec::from_iter(for_program.difference(&for_tests).cloned());
        let rule = "a dev-dependency adds a feature; avoid that, or set it in broker/Cargo.toml if it changes no behaviour";
        report(rule, &changed);
    }
}

/// The line numbers of tests that lack [`LONG`] in a module `long`, or have it elsewhere, where nothing would run them.
fn wrongly_marked(file: &Path, text: &str) -> Vec<usize> {
    let is_long_file = file.with_extension("").iter().any(|part| part == "long");
    let mut module_end = None;
    let mut numbers = Vec::new();
    for (index, (line, next)) in text.lines().zip(text.lines().skip(1)).enumerate() {
        let code = line.trim_start();
        if code.ends_with("mod long {") {
            module_end = Some(line.replace(code, "}"));
        } else if module_end.as_deref() == Some(line) {
            module_end = None;
        }
        let is_test = code == "#[test]" || code.starts_with("#[tokio::test");
        let is_long = is_long_file || module_end.is_some();
        if is_test && is_long != (next.trim_start() == LONG) {
            numbers.push(index + 1);
        }
    }
    numbers
}

#[test]
fn exactly_the_tests_in_a_module_long_are_ignored_as_long() {
    let mut faults = Vec::new();
    for file in all_sources() {
        let numbers = wrongly_marked(&file, &read(&file)).into_iter();
        faults.extend(numbers.map(|number| format!("{}:{number}", file.display())));
    }
    let rule = format!("in a module `long`, and only there, the next line must be {LONG}");
    report(&rule, &faults);
}

#[test]
fn a_missing_and_a_misplaced_mark_are_found() {
    let text = format!("mod long {{\n    #[test]\n    fn a() {{}}\n}}\n#[test]\n{LONG}\n");
    assert_eq!(wrongly_marked(Path::new("tests/a.rs"), &text), [2, 5]);
    for file in ["tests/long.rs", "tests/long/a.rs"] {
        assert_eq!(wrongly_marked(Path::new(file), &text), [2]);
    }
}
