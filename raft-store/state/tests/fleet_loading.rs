//! Loading the snapshots of a fleet: the indexes are right, and the work grows in proportion to the devices.

mod callgrind;
mod fleet;

use std::path::Path;
use std::process::Command;

use fleet::Fleet;
use raftmq_proto::v1::{Tick, op::Kind};
use raftmq_state::{queues::Queues, table::Table};

/// The broker's allocator.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Names the file to load, in the process that valgrind runs.
const FILE: &str = "RAFTMQ_LOADED_FILE";
const COUNTING_TEST: &str = "ten_times_the_devices_take_ten_times_the_instructions";
/// For each device, in the profile `ci`.
const INSTRUCTIONS_MAX: u64 = 30_000;

/// The devices leave in another order than that of their identifiers.
fn fleet_of(devices: u64) -> Fleet {
    let mut fleet = Fleet::of_three_nodes();
    (0..devices).for_each(|step| _ = fleet.visit(100_000 + step * 7_919 % devices));
    fleet
}

fn snapshots(fleet: &Fleet) -> Vec<u8> {
    let mut file = Vec::new();
    fleet.table.freeze().write_to(&mut file).expect("written");
    fleet.queues.write_to(&mut file).expect("written");
    file
}

/// Callgrind counts the instructions inside this function.
#[inline(never)]
fn load_both(mut file: &[u8]) -> Fleet {
    Fleet {
        table: Table::read_from(&mut file).expect("a table"),
        queues: Queues::read_from(&mut file).expect("queues"),
    }
}

#[test]
fn loaded_sessions_expire_like_the_original_ones() {
    let original = fleet_of(1_000);
    let mut both = [load_both(&snapshots(&original)), original];
    for fleet in &mut both {
        (100_000..100_100).for_each(|device| _ = fleet.visit(device));
    }
    let mut ticks = 0;
    while let Some(due_ms) = both[1].table.next_due_ms() {
        assert_eq!(both[0].table.next_due_ms(), Some(due_ms));
        for fleet in &mut both {
            fleet.run(
                1,
                Kind::Tick(Tick {
                    now_ms: due_ms,
                    ..Default::default()
                }),
            );
        }
        ticks += 1;
    }
    assert_eq!(ticks, 1_000);
    assert_eq!(both[0].table.hash(), both[1].table.hash());
}

#[test]
fn ten_times_the_devices_take_ten_times_the_instructions() {
    if let Some(path) = std::env::var_os(FILE) {
        return drop(load_both(&std::fs::read(path).expect("a file")));
    }
    if let Some(reason) = callgrind::missing_prerequisite() {
        return println!("LEFT OUT: {reason}");
    }
    let [few, many] = [3_000, 30_000].map(|devices| instructions(devices) / devices);
    println!("{few} instructions for each of few devices, and {many} for each of many");
    assert!((1..INSTRUCTIONS_MAX).contains(&few));
    // The tree of the filters gains a level.
    assert!(many * 100 < few * 110);
}

fn instructions(devices: u64) -> u64 {
    let name = format!("fleet-{}", std::process::id());
    let path = Path::new(env!("CARGO_TARGET_TMPDIR")).join(name);
    std::fs::write(&path, snapshots(&fleet_of(devices))).expect("a file");
    let output = Command::new("valgrind")
        .args(["--tool=callgrind", "--callgrind-out-file=/dev/null"])
        .arg("--toggle-collect=*load_both*")
        .arg(std::env::current_exe().expect("a path"))
        .args(["--exact", COUNTING_TEST])
        .env(FILE, &path)
        // The allocator's timed purging would make the counts vary.
        .env("MIMALLOC_PURGE_DELAY", "-1")
        .output()
        .expect("valgrind runs");
    std::fs::remove_file(path).expect("removed");
    let told = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{told}");
    let count = told
        .lines()
        .find_map(|line| line.split_once("Collected : "));
    let count = count.and_then(|(_, count)| count.trim().parse().ok());
    count.unwrap_or_else(|| panic!("no count: {told}"))
}
