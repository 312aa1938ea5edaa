//! The real state machine of the queues in a simulated cluster.
//!
//! Six clients publish, subscribe and move between nodes, which crash, pause, and lose links and disks. `Queues`,
//! `Batches` and their encodings are the product's. Raft, the table and the broker around them are models.
//!
//! One seed determines a run. `RAFTMQ_SEED=<number>` repeats it and prints its events. `RAFTMQ_FUZZ_SECONDS=<seconds>`
//! runs fresh seeds for that long.

mod client;
mod cluster;
mod group;
mod judge;
mod leadership;
mod ledger;
mod node;
mod random;
mod rules;
mod schedule;
mod table;
mod workload;

use std::collections::BTreeMap;
use std::time::{Instant, UNIX_EPOCH};

use cluster::Setup;

/// The most seeds that are tried to replace the known seed of a rule.
const SEARCH_SEEDS: u64 = 2_000;

fn variable(name: &str) -> Option<u64> {
    let text = std::env::var(name).ok()?;
    Some(
        text.trim()
            .parse()
            .unwrap_or_else(|_| panic!("{name} must be a number")),
    )
}

fn seeds(count: u64) -> Box<dyn Iterator<Item = u64>> {
    match (variable("RAFTMQ_SEED"), variable("RAFTMQ_FUZZ_SECONDS")) {
        (Some(seed), _) => Box::new(seed..=seed),
        (None, Some(seconds)) => {
            let (start, first) = (
                Instant::now(),
                UNIX_EPOCH.elapsed().expect("after 1970").as_micros() as u64,
            );
            Box::new((first..).take_while(move |_| start.elapsed().as_secs() < seconds))
        }
        (None, None) => Box::new(0..count),
    }
}

/// Returns how often each notable situation occurred.
fn play(nodes: usize, seeds: impl Iterator<Item = u64>) -> BTreeMap<&'static str, u64> {
    play_with(nodes, None, seeds)
}

fn play_with(
    nodes: usize,
    room_bytes: Option<u64>,
    seeds: impl Iterator<Item = u64>,
) -> BTreeMap<&'static str, u64> {
    let setup = Setup {
        nodes,
        without: None,
        room_bytes,
        traces: variable("RAFTMQ_SEED").is_some(),
    };
    let mut situations = BTreeMap::new();
    for seed in seeds {
        let ledger = std::panic::catch_unwind(|| schedule::run(setup, seed))
            .unwrap_or_else(|_| panic!("RAFTMQ_SEED={seed} panicked"));
        if let Some(failure) = ledger.failure {
            panic!("RAFTMQ_SEED={seed}: {failure}");
        }
        for (situation, count) in ledger.situations.into_iter().chain([("run", 1)]) {
            *situations.entry(situation).or_default() += count;
        }
    }
    println!("nodes: {nodes}, {situations:?}");
    situations
}

#[test]
fn one_node_keeps_the_guarantees() {
    play(1, seeds(100));
}

/// [MQTT-4.3.3-7] [MQTT-4.3.3-10] [MQTT-4.8.2-5]
#[test]
fn three_nodes_keep_the_guarantees() {
    play(3, seeds(400));
}

#[test]
fn five_nodes_keep_the_guarantees() {
    play(5, seeds(100));
}

#[test]
fn queues_that_share_a_small_room_keep_the_guarantees() {
    let situations = play_with(3, Some(3_000), seeds(100));
    assert!(situations.contains_key("no room") || variable("RAFTMQ_SEED").is_some());
}

#[test]
fn purges_expiry_and_moves_keep_the_guarantees() {
    let situations = play_with(3, Some(ledger::AMPLE_BYTES), seeds(100));
    for situation in ["purged", "expired in a queue", "job is to move"] {
        assert!(
            situations.contains_key(situation) || variable("RAFTMQ_SEED").is_some(),
            "{situation}"
        );
    }
}

#[test]
fn the_runs_reach_the_rare_situations() {
    let situations = play(3, 0..50);
    for situation in [
        "lost disk",
        "snapshot",
        "full queue",
        "orphan",
        "refused QoS 2 of an ordinary publisher",
        "connection ends between the two commits",
        "expired message is resent",
        "identifiers wrap around an unacknowledged message",
    ] {
        assert!(situations.contains_key(situation), "{situation}");
    }
}

#[test]
fn each_rule_that_is_left_out_is_noticed() {
    let mut unnoticed = Vec::new();
    for &(rule, known_seed, expected) in rules::RULES {
        let failure = |without, seed| {
            schedule::run(
                Setup {
                    nodes: 3,
                    without,
                    traces: false,
                    room_bytes: None,
                },
                seed,
            )
            .failure
        };
        let shows_it = |seed| {
            failure(Some(rule), seed).is_some_and(|text| text.contains(expected))
                && failure(None, seed).is_none()
        };
        if !shows_it(known_seed) {
            unnoticed.push((rule, (0..SEARCH_SEEDS).find(|seed| shows_it(*seed))));
        }
    }
    assert!(
        unnoticed.is_empty(),
        "the seeds in rules.rs do not show these rules; seeds that do: {unnoticed:?}"
    );
}
