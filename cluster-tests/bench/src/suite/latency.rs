//! Measures the time from publisher to subscriber at a part of RaftMQ's full rate, on one node and across nodes.

use super::Failure;
use super::broker::Broker;
use super::report::Part;
use super::rounds::{Bench, Figures, LIGHT_LOAD, across_nodes, in_turn, ten_pairs};

/// The scenarios.
pub(super) const ONE_NODE: &str = "one node";
pub(super) const ACROSS_NODES: &str = "across nodes";

/// The figure of RaftMQ's rate in a flow.
pub(super) const FULL_RATE: &str = "full_rate_per_s";
const LATENCY: &Figures = &[
    ("delivered_per_s", "/delivered_per_s"),
    ("p50_us", "/latency_us/p50"),
    ("p99_us", "/latency_us/p99"),
    ("p999_us", "/latency_us/p999"),
];

pub(super) async fn measure(bench: &mut Bench<'_>) -> Result<(), Failure> {
    let (single, cluster) = (bench.single_node(), bench.cluster());
    compare(bench, ONE_NODE, &single, Broker::single(&bench.programs)).await?;
    let brokers = vec![bench.wire_limit(), bench.wire_limits(), cluster.clone()];
    compare(bench, ACROSS_NODES, &cluster, brokers).await
}

/// Finds the full rate of `raftmq`, and then times all brokers at the same part of it.
async fn compare(
    bench: &mut Bench<'_>,
    scenario: &str,
    raftmq: &Broker,
    brokers: Vec<Broker>,
) -> Result<(), Failure> {
    let options = bench.options;
    let key = |broker: &Broker| (Part::Latency, scenario.to_owned(), broker.name());
    for round in 0..options.rounds {
        let running = raftmq.start().await?;
        let mut arguments = ten_pairs("flow", options);
        arguments.extend(across_nodes(&running));
        let figures = &[(FULL_RATE, "/delivered_per_s")];
        bench
            .load(key(raftmq), figures, &running, arguments, round)
            .await?;
    }
    let full = bench
        .report
        .median(Part::Latency, scenario, &raftmq.name(), FULL_RATE);
    // Without a rate the report has the fault that explains it.
    let Some(full) = full else { return Ok(()) };
    let rate = (full * LIGHT_LOAD).max(1.0);
    for round in 0..options.rounds {
        for broker in in_turn(brokers.clone(), round) {
            let running = broker.start().await?;
            let mut arguments = ten_pairs("latency", options);
            arguments.extend(across_nodes(&running));
            arguments.extend(["--rate".into(), rate.to_string()]);
            bench
                .load(key(&broker), LATENCY, &running, arguments, round)
                .await?;
        }
    }
    Ok(())
}
