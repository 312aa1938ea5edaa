//! How many instructions it takes to apply a command to the replicated table, counted by valgrind's callgrind.
//!
//! The counts are for the profile `ci`, and are higher than in a release build. They are deterministic, so they show
//! the effect of a code change regardless of machine load. Another compiler may need other limits.

mod callgrind;
mod crowd;

use std::process::Command;

use crowd::Crowd;

/// The broker's allocator.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Names the command that is counted, in the process that valgrind runs.
const COUNTED: &str = "RAFTMQ_COUNTED_COMMAND";
const CLIENTS: usize = 1_000;
const FILTERS: usize = 20;
const TOPICS: usize = 10;

/// Instructions for each command.
const CONNECT_MAX: usize = 6_600;
const SUBSCRIBE_MAX: usize = 5_050;
const RETAIN_MAX: usize = 2_500;

#[test]
fn applying_a_command_takes_few_instructions() {
    if let Ok(command) = std::env::var(COUNTED) {
        return run(&command);
    }
    if let Some(reason) = callgrind::missing_prerequisite() {
        return println!("LEFT OUT: {reason}");
    }
    let [connect, subscribe, retain] = ["connect", "subscribe", "retain"].map(instructions);
    let costs = [
        ("CONNECT", connect / CLIENTS, CONNECT_MAX),
        // The clients connect first.
        (
            "SUBSCRIBE",
            (subscribe - connect) / (CLIENTS * FILTERS),
            SUBSCRIBE_MAX,
        ),
        ("a retained message", retain / CLIENTS, RETAIN_MAX),
    ];
    println!("{costs:?}");
    let is_worse = |(_, instructions, max): &&(&str, usize, usize)| instructions > max;
    let worse: Vec<_> = costs.iter().filter(is_worse).collect();
    assert!(
        worse.is_empty(),
        "more instructions than allowed: {worse:?}"
    );
}

/// Runs this test under callgrind, which counts while the table applies an entry.
fn instructions(command: &str) -> usize {
    let program = std::env::current_exe().expect("a path");
    let output = Command::new("valgrind")
        .args(["--tool=callgrind", "--callgrind-out-file=/dev/null"])
        .arg("--toggle-collect=*crowd*apply*")
        .arg(program)
        .args(["--exact", "applying_a_command_takes_few_instructions"])
        .env(COUNTED, command)
        // The allocator's timed purging would make the counts vary.
        .env("MIMALLOC_PURGE_DELAY", "-1")
        .output()
        .expect("valgrind runs");
    let told = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{told}");
    let mut lines = told
        .lines()
        .filter_map(|line| line.split_once("Collected : "));
    let collected = lines
        .next()
        .and_then(|(_, count)| count.trim().parse().ok());
    collected.unwrap_or_else(|| panic!("no count: {told}"))
}

fn run(command: &str) {
    let mut crowd = Crowd::new();
    let connect = |crowd: &mut Crowd| (0..CLIENTS).for_each(|client| crowd.connect(client));
    match command {
        "connect" => connect(&mut crowd),
        // Most retained messages replace an earlier one on their topic.
        "retain" => (0..CLIENTS).for_each(|number| crowd.retain(number % TOPICS)),
        _ => {
            connect(&mut crowd);
            for client in 0..CLIENTS {
                (0..FILTERS).for_each(|number| crowd.subscribe(client, number, "state"));
            }
        }
    }
}
