//! The recorded counts of the release build in `tests/cost`, one file for each scenario.

use std::path::{Path, PathBuf};
use std::process::Command;

use raftmq_cluster_tests::{Cost, leave_out};

/// The file with the counts of a scenario.
fn file_of(scenario: &str) -> PathBuf {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/cost");
    folder.join(format!("{scenario}.txt"))
}

/// The value of the line `name` in a file of counts.
fn value<'a>(text: &'a str, name: &str) -> &'a str {
    let mut lines = text.lines().filter_map(|line| line.split_once(": "));
    let (_, value) = lines.find(|(key, _)| *key == name).expect("a line for it");
    value
}

/// Whether this run records its counts instead of comparing them.
pub fn writes_anew() -> bool {
    std::env::var_os("RAFTMQ_WRITE_COST").is_some()
}

/// Whether the file was written with this machine's compiler, or will be. Otherwise the test is skipped.
pub fn is_of_this_compiler(scenario: &str) -> bool {
    if writes_anew() {
        return true;
    }
    let text = std::fs::read_to_string(file_of(scenario)).expect("the file of this scenario");
    let (then, now) = (value(&text, "compiler"), compiler());
    let is_same = then == now;
    if !is_same {
        leave_out(&format!(
            "the counts were written with {then}, this is {now}; RAFTMQ_WRITE_COST=1 writes them anew"
        ));
    }
    is_same
}

/// Compares a cost with the file, and describes each count that has grown by more than its margin.
pub fn compare(
    scenario: &str,
    cost: Cost,
    deliveries: usize,
    margins_percent: [f64; 2],
) -> Vec<String> {
    let counts = [
        ("instructions", cost.instructions),
        ("system calls", cost.system_calls),
    ];
    compare_counts(scenario, &counts, deliveries, &margins_percent)
}

/// Like [`compare`], for any counts.
pub fn compare_counts(
    scenario: &str,
    counts: &[(&str, u64)],
    deliveries: usize,
    margins_percent: &[f64],
) -> Vec<String> {
    let of_each = counts
        .iter()
        .map(|(name, count)| (name, *count as f64 / deliveries as f64));
    let now = Vec::from_iter(of_each);
    let file = file_of(scenario);
    println!("{scenario}, for each of {deliveries} deliveries: {now:?}");
    if writes_anew() {
        let lines = now
            .iter()
            .map(|(name, count)| format!("{name}: {count:.4}\n"));
        let text = format!("{}compiler: {}\n", String::from_iter(lines), compiler());
        std::fs::write(file, text).expect("the file is written");
        return Vec::new();
    }
    let text = std::fs::read_to_string(&file).expect("the file of this scenario");
    let mut worse = Vec::new();
    for ((name, count), &worse_max_percent) in now.into_iter().zip(margins_percent) {
        let allowed: f64 = value(&text, name).parse().expect("a number");
        let percent = (count / allowed - 1.0) * 100.0;
        println!("{name}: {percent:+.2} %");
        if percent > worse_max_percent {
            worse.push(format!(
                "{scenario}: {count:.3} {name} for each delivery, {percent:+.1} % more than {allowed}"
            ));
        }
    }
    worse
}

fn compiler() -> String {
    let output = Command::new("rustc").arg("--version").output();
    let output = output.expect("rustc runs").stdout;
    String::from_utf8_lossy(&output).trim().to_owned()
}
