//! The user-facing benchmark, `scripts/bench`: the report of a very short run, and cleanup after Ctrl-C.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use raftmq_cluster_tests::{
    SOON, eventually, needed_program, profile_folder, raftmq_binary, within,
};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;
use tokio::process::{Child, Command};

const RUN_MAX: Duration = Duration::from_secs(120);
/// The length of one measurement. A stall of this length gives a rate of zero.
const SECONDS: &str = "0.4";

#[tokio::test]
#[ignore = "long: scripts/test --long runs it"]
async fn a_short_run_measures_every_part_and_loses_nothing() {
    let folder = tempfile::tempdir().expect("a folder");
    let bench = bench(folder.path(), &["--clients", "50", "--kills", "1"]);
    let output = within("the end", RUN_MAX, bench.wait_with_output()).await;
    let output = output.expect("the run ends");
    let told = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{told}");

    let results = std::fs::read(folder.path().join("results.json")).expect("results");
    let results: Value = serde_json::from_slice(&results).expect("JSON");
    assert_eq!(results["faults"], serde_json::json!([]));
    let measurements = results["measurements"].as_array().expect("a list");
    let mut parts = BTreeSet::new();
    for measurement in measurements {
        let figures = measurement["figures"].as_object().expect("figures");
        assert!(!figures.is_empty(), "{measurement}");
        parts.insert(measurement["part"].as_str().expect("a part"));
    }
    let expected = [
        "clients",
        "failover",
        "latency",
        "one-node",
        "persistent",
        "three-nodes",
    ];
    assert_eq!(parts, expected.into());
    let traffic = measurements
        .iter()
        .filter(|found| found["part"] == "one-node");
    for found in traffic {
        let rate = found["figures"]["delivered_per_s"]["median"].as_f64();
        assert!(rate > Some(0.0), "{found}");
    }

    for name in [
        "puback_p50_us",
        "puback_p99_us",
        "suback_p99_ms",
        "puback_pause_ms",
    ] {
        let mut persistent = measurements
            .iter()
            .filter(|found| found["part"] == "persistent");
        let median = persistent.find_map(|found| found["figures"][name]["median"].as_f64());
        assert!(median > Some(0.0), "{name}: {median:?}");
    }
    let table = std::fs::read_to_string(folder.path().join("results.md")).expect("tables");
    for part in [
        "| publishers → subscribers | wirelimit | RaftMQ |",
        "| publishers → subscribers | wirelimit | RaftMQ, 3 nodes |",
        "\nOne node, ",
        "\nFrom node 1 to nodes 2 and 3, ",
    ] {
        assert!(table.contains(part), "{part}: {table}");
    }
    let plot = std::fs::read_to_string(folder.path().join("benchmarks.svg")).expect("a plot");
    assert!(
        plot.starts_with("<svg ") && plot.contains("RaftMQ"),
        "{plot}"
    );
}

#[tokio::test]
#[ignore = "long: scripts/test --long runs it"]
async fn growth_has_every_curve() {
    let folder = tempfile::tempdir().expect("a folder");
    let arguments = ["--only", "growth", "--clients", "50", "--seconds", "0.1"];
    let bench = bench(folder.path(), &arguments);
    let output = within("the end", RUN_MAX, bench.wait_with_output()).await;
    let output = output.expect("the run ends");
    let told = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{told}");

    let read = |name| std::fs::read_to_string(folder.path().join(name)).expect(name);
    let (page, plot) = (read("results.md"), read("scaling.svg"));
    for curve in [
        "Connections",
        "Other subscriptions",
        "Fan-out",
        "Payload",
        "Nodes",
    ] {
        assert!(page.contains(&format!("### {curve}\n")), "{curve}: {page}");
        assert!(plot.contains(&format!(">{curve}<")), "{curve}: {plot}");
    }
}

#[tokio::test]
#[ignore = "long: scripts/test --long runs it"]
async fn streams_have_every_table() {
    if needed_program("nats-server").is_none() {
        return;
    }
    let folder = tempfile::tempdir().expect("a folder");
    let arguments = ["--only", "streams", "--stream-mb", "1", "--seconds", "0.1"];
    let bench = bench(folder.path(), &arguments);
    let output = within("the end", RUN_MAX, bench.wait_with_output()).await;
    let output = output.expect("the run ends");
    let told = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{told}");

    let page = std::fs::read_to_string(folder.path().join("results.md")).expect("tables");
    for row in [
        "| RaftMQ, persistent session |",
        "| nats-server ",
        "| replay |",
        "| replay of small messages |",
        "| replay of the large stream |",
        "| with a stream |",
    ] {
        let line = page.lines().find(|line| line.starts_with(row));
        assert!(
            line.is_some_and(|line| line.ends_with("×) |")),
            "{row}: {page}"
        );
    }
}

#[tokio::test]
#[ignore = "long: scripts/test --long runs it"]
async fn a_small_fleet_has_every_figure_and_is_kept_for_the_next_run() {
    let folder = tempfile::tempdir().expect("a folder");
    let kept = folder.path().join("kept");
    // At its low priority the generator would starve beside other tests.
    let sizes = "--only fleet --devices 300 --clients 50 --storm 50 --nice 0 --seconds 0.2 --keep";
    let run = async |more: &[&str]| {
        let mut arguments: Vec<_> = sizes.split(' ').collect();
        arguments.push(kept.to_str().expect("UTF-8"));
        arguments.extend(more);
        let bench = bench(folder.path(), &arguments);
        let output = within("the end", RUN_MAX, bench.wait_with_output()).await;
        let output = output.expect("the run ends");
        let told = String::from_utf8_lossy(&output.stderr).into_owned();
        assert!(output.status.success(), "{told}");
        told
    };
    let building = "creating 300 sessions";
    // The step `snapshot` writes about 500 MB.
    let steps = "quiet,visits,connections,retained,storm,memory,restart,dashboard,copy,backlog,expiry,\
        sweep,shortage,cluster-storm,snapshot";
    assert!(run(&["--step", steps]).await.contains(building));
    let again = run(&["--step", "broadcast"]).await;
    assert!(
        again.contains("wait during a broadcast") && !again.contains(building),
        "{again}"
    );

    let page = std::fs::read_to_string(folder.path().join("results.md")).expect("tables");
    for part in [
        "| devices | 300 |",
        "TLS 1.3 with X25519 and RSA 2048",
        "| one node: CPU µs |",
        "| at once: devices connected at the end | 50 |",
        "| restart of one node, s |",
        "| pages that failed | 0 |",
    ] {
        assert!(page.contains(part), "{part}: {page}");
    }
    // Two in each storm, and the others with the offline sessions.
    let waits = page
        .lines()
        .filter(|line| line.starts_with('|') && line.contains("**wait**"));
    assert_eq!(waits.count(), 15, "{page}");
}

#[tokio::test]
#[ignore = "long: scripts/test --long runs it"]
async fn the_everyday_load_reaches_every_destination() {
    if needed_program("nats-server").is_none() {
        return;
    }
    let page = page_of("--only everyday --rates 200 --nodes 3").await;
    for (row, count) in [
        ("| 3 | 200 | RaftMQ |", 3),
        ("| 3 | 200 | nats-server ", 2),
        ("| 1 | 200 | wirelimit |", 1),
        ("| 3 | 0 | RaftMQ |", 1),
    ] {
        assert_eq!(page.matches(row).count(), count, "{row}: {page}");
    }
}

#[tokio::test]
#[ignore = "long: scripts/test --long runs it"]
async fn distant_nodes_have_every_figure_and_a_puback_takes_a_round_trip() {
    let page = page_of("--only distance --layout equal --round-trips 30 --storm 50").await;
    assert!(!page.contains("| – |"), "{page}");
    let row = "| PUBACK for a stream, ms | ";
    let cell = page.lines().find_map(|line| line.strip_prefix(row));
    let ms = cell.and_then(|cell| cell.trim_end_matches(" |").parse::<f64>().ok());
    assert!(ms >= Some(30.0), "{page}");
}

#[tokio::test]
#[ignore = "long: scripts/test --long runs it"]
async fn each_replicated_load_has_a_floor() {
    let page = page_of("--only replicated").await;
    let is_complete = |row: &&str| row.contains("| RaftMQ, 3 nodes |") && !row.contains("| – |");
    assert_eq!(page.lines().filter(is_complete).count(), 3, "{page}");
}

#[tokio::test]
#[ignore = "long: scripts/test --long runs it"]
async fn ctrl_c_ends_all_processes() {
    let folder = tempfile::tempdir().expect("a folder");
    let mut bench = bench(folder.path(), &["--only", "three-nodes"]);
    let own = bench.id().expect("a process");
    let children = eventually("three nodes and a signal handler", SOON, async || {
        let children = children(own);
        let count = children.len();
        // The fourth process is `wirelimit`.
        (count >= 4 && handles_sigint(own))
            .then_some(children)
            .ok_or(format!("{count} processes"))
    })
    .await;
    let pid = Pid::from_raw(own.cast_signed()).expect("a process number");
    kill_process(pid, Signal::INT).expect("the signal is sent");
    let status = within("the end", SOON, bench.wait()).await;
    // 130 is the shell's exit status for SIGINT.
    assert_eq!(status.expect("a status").code(), Some(130));
    let left = children.iter().filter(|child| parent(child).is_some());
    assert_eq!(left.collect::<Vec<_>>(), [] as [&PathBuf; 0]);
}

/// The tables of a successful run.
async fn page_of(arguments: &str) -> String {
    let folder = tempfile::tempdir().expect("a folder");
    let arguments: Vec<_> = arguments.split(' ').collect();
    let bench = bench(folder.path(), &arguments);
    let output = within("the end", RUN_MAX, bench.wait_with_output()).await;
    let output = output.expect("the run ends");
    let told = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{told}");
    std::fs::read_to_string(folder.path().join("results.md")).expect("tables")
}

/// Starts the command with the programs of this build.
fn bench(output: &Path, arguments: &[&str]) -> Child {
    let raftmq = raftmq_binary();
    let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("../scripts/bench");
    Command::new(script)
        .env("RAFTMQ_BENCH_PROGRAMS", profile_folder())
        .args(["--quick", "--rounds", "1", "--seconds", SECONDS])
        .args(arguments)
        .arg("--raftmq")
        .arg(raftmq)
        .arg("--output")
        .arg(output)
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(Stdio::piped())
        .kill_on_drop(true)
        .spawn()
        .expect("scripts/bench starts")
}

/// Whether a process has installed a handler for SIGINT.
fn handles_sigint(process: u32) -> bool {
    let status = std::fs::read_to_string(format!("/proc/{process}/status")).unwrap_or_default();
    let caught = status.lines().find_map(|line| line.strip_prefix("SigCgt:"));
    let caught = caught.and_then(|mask| u64::from_str_radix(mask.trim(), 16).ok());
    // SIGINT is signal 2, and signal 1 is the lowest bit.
    caught.is_some_and(|mask| mask & 0b10 != 0)
}

/// The folders in `/proc` of a process's children.
fn children(own: u32) -> Vec<PathBuf> {
    let processes = std::fs::read_dir("/proc").expect("all processes");
    let processes = processes.map(|entry| entry.expect("a process").path());
    processes
        .filter(|process| parent(process) == Some(own))
        .collect()
}

/// The parent process id, or `None` if the process has ended. It is the fourth field of `/proc/N/stat`; the second is a
/// name in parentheses.
fn parent(process: &Path) -> Option<u32> {
    let stat = std::fs::read_to_string(process.join("stat")).ok()?;
    let (_, after_name) = stat.rsplit_once(')')?;
    after_name.split_whitespace().nth(1)?.parse().ok()
}
