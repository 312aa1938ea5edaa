//! The cost of a delivery: instructions and system calls of the message path, compared with `tests/cost`.
//!
//! On a single node the same program gives the same counts within about one percent, also on a busy machine, because the
//! traffic runs in lock step. So a change that costs 2 % is noticed.
//!
//! | run | program | fails if |
//! | --- | --- | --- |
//! | with `RAFTMQ_LONG` | the release build, or `RAFTMQ_BIN` | a count exceeds the recorded one by its scenario's margin |
//! | without | the build of the tests | system calls double; they do not depend on the optimiser |
//!
//! After an improvement or a justified regression, regenerate the files on a machine that does nothing else:
//! `RAFTMQ_WRITE_COST=1 cargo nextest run --cargo-profile ci -P long --run-ignored all --workspace --locked -E 'test(cost::instructions)'`

mod recorded;
mod traffic;

use std::path::{Path, PathBuf};

use raftmq_cluster_tests::{Cost, CountedNodes, needed_program, raftmq_binary, release_binary};

use traffic::{Scenario, Traffic};

/// Rounds before counting starts, so that buffers and caches reach their final size.
const WARM_UP: usize = 2;
/// A short run plays this part of a scenario's rounds.
const SHORT_ROUNDS_DIVISOR: usize = 2;
/// The allowed increase of system calls in a short run. It is far above their noise. A shard that wrote each message of
/// a burst separately would exceed it several times.
const SHORT_WORSE_MAX_PERCENT: f64 = 100.0;

/// The build that is counted.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Build {
    Release,
    /// The build of the other tests. Its instructions say nothing about the program that users run.
    Test,
}

impl Build {
    fn chosen() -> Self {
        match std::env::var_os("RAFTMQ_LONG").is_some() || recorded::writes_anew() {
            true => Self::Release,
            false => Self::Test,
        }
    }

    fn program(self) -> PathBuf {
        match self {
            Self::Release => release_binary(),
            Self::Test => raftmq_binary().into(),
        }
    }

    /// The scenario with the length and the margins for this build.
    fn adapt(self, scenario: Scenario) -> Scenario {
        match self {
            Self::Release => scenario,
            Self::Test => Scenario {
                rounds: scenario.rounds / SHORT_ROUNDS_DIVISOR,
                worse_max_percent: [f64::INFINITY, SHORT_WORSE_MAX_PERCENT],
                ..scenario
            },
        }
    }
}

const PAIRS: Scenario = Scenario {
    name: "pairs-qos-0",
    publishers: 10,
    subscribers: 10,
    qos: 0,
    payload_bytes: 64,
    burst: 16,
    is_persistent: false,
    rounds: 40,
    samples: 1,
    worse_max_percent: [2.0, 5.0],
};

#[tokio::test]
async fn clients_of_one_node() {
    // Once a second the node frees the buffers of idle connections. Their regrowth varies the count by
    // a percent with 50 subscribers, and would by several with 500.
    let fan_out = Scenario {
        name: "fan-out-qos-0",
        publishers: 1,
        subscribers: 50,
        rounds: 100,
        worse_max_percent: [4.0, 5.0],
        ..PAIRS
    };
    let scenarios = [
        PAIRS,
        Scenario {
            name: "pairs-qos-1",
            qos: 1,
            ..PAIRS
        },
        Scenario {
            name: "pairs-qos-2",
            qos: 2,
            ..PAIRS
        },
        fan_out,
        Scenario {
            name: "fan-out-qos-1",
            qos: 1,
            rounds: 20,
            ..fan_out
        },
        Scenario {
            name: "fan-in-qos-0",
            publishers: 100,
            subscribers: 1,
            rounds: 8,
            // The ticks of timers share the wake-ups of a node that was suspended.
            worse_max_percent: [3.0, 15.0],
            ..PAIRS
        },
        Scenario {
            name: "pairs-4-kib",
            payload_bytes: 4 << 10,
            burst: 4,
            // Runs give one of two counts, 3 % apart. The node frees its buffers once a second, and a run is shorter.
            worse_max_percent: [5.0, 5.0],
            ..PAIRS
        },
        Scenario {
            name: "pairs-256-kib",
            publishers: 2,
            subscribers: 2,
            payload_bytes: 256 << 10,
            burst: 1,
            // A patrol of the node's connections falls into the count, or does not. Many rounds make that matter little.
            rounds: 32,
            // The buffer of a packet grows in place if the memory behind it is free. Otherwise half of it is copied.
            worse_max_percent: [12.0, 10.0],
            ..PAIRS
        },
    ];
    check(CountedNodes::single, &scenarios).await;
}

/// Counts the scenarios one after the other. They share the nodes, because a start under valgrind takes seconds.
async fn check(start: impl AsyncFnOnce(&Path) -> CountedNodes, scenarios: &[Scenario]) {
    let build = Build::chosen();
    let is_comparable =
        |one: &Scenario| build == Build::Test || recorded::is_of_this_compiler(one.name);
    if needed_program("valgrind").is_none() || !scenarios.iter().all(is_comparable) {
        return;
    }
    let scenarios: Vec<_> = scenarios.iter().map(|&one| build.adapt(one)).collect();
    let program = build.program();
    let mut nodes = start(&program).await;
    // All clients stay connected, so that no disconnect falls into a later count.
    let mut all = Vec::new();
    for &scenario in &scenarios {
        all.push(Traffic::connect(&nodes, scenario).await);
    }
    nodes.instrument().await;
    let mut worse = Vec::new();
    for (scenario, traffic) in scenarios.iter().zip(&mut all) {
        traffic.play(&nodes, WARM_UP).await;
        let (cost, deliveries) = median_cost(&mut nodes, traffic, scenario).await;
        worse.extend(recorded::compare(
            scenario.name,
            cost,
            deliveries,
            scenario.worse_max_percent,
        ));
    }
    assert!(
        worse.is_empty(),
        "{}\nRAFTMQ_WRITE_COST=1 writes the files anew.",
        worse.join("\n")
    );
}

/// The median cost of a scenario's samples, and the deliveries of one sample.
async fn median_cost(
    nodes: &mut CountedNodes,
    traffic: &mut Traffic,
    scenario: &Scenario,
) -> (Cost, usize) {
    let (mut costs, mut deliveries) = (Vec::new(), 0);
    for _ in 0..scenario.samples {
        if scenario.samples > 1 {
            // Otherwise all samples would share the error of one estimate.
            nodes.forget_idle_cost();
        }
        nodes.begin().await;
        deliveries = traffic.play(nodes, scenario.rounds).await;
        costs.push(nodes.end().await);
    }
    let mut median_by = |count: fn(&Cost) -> u64| {
        costs.sort_by_key(count);
        costs[costs.len() / 2]
    };
    let cost = Cost {
        system_calls: median_by(|cost| cost.system_calls).system_calls,
        ..median_by(|cost| cost.instructions)
    };
    (cost, deliveries)
}

mod long {
    mod access_server;
    mod accounts;
    mod commit;
    mod streams;

    use super::*;

    /// QoS 2 between persistent sessions, so that each step is written to disk.
    #[tokio::test]
    #[ignore = "long: scripts/test --long runs it"]
    async fn publishers_to_persistent_sessions() {
        let scenario = Scenario {
            name: "lasting-qos-2",
            publishers: 4,
            subscribers: 4,
            qos: 2,
            is_persistent: true,
            rounds: 150,
            // The thread of Raft delivers these messages, and its work depends on the size of the commits.
            worse_max_percent: [10.0, 20.0],
            ..PAIRS
        };
        check(CountedNodes::single, &[scenario]).await;
    }

    #[tokio::test]
    #[ignore = "long: scripts/test --long runs it"]
    async fn publishers_to_subscribers_on_another_node() {
        let across = Scenario {
            name: "across-nodes-qos-0",
            rounds: 30,
            // The threads of the links do not run in lock step, and the work of their timers is an estimate.
            samples: 5,
            worse_max_percent: [10.0, 20.0],
            ..PAIRS
        };
        let scenarios = [
            across,
            Scenario {
                name: "across-nodes-qos-1",
                qos: 1,
                ..across
            },
            Scenario {
                name: "across-nodes-4-kib",
                payload_bytes: 4 << 10,
                burst: 4,
                ..across
            },
            Scenario {
                name: "across-nodes-256-kib",
                publishers: 2,
                subscribers: 2,
                payload_bytes: 256 << 10,
                burst: 1,
                ..across
            },
        ];
        check(CountedNodes::two_of_three, &scenarios).await;
    }
}
