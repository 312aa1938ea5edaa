//! Measures how the cost of a delivery grows with connections, subscriptions, fan-out, payload and nodes.
//!
//! RaftMQ and `wirelimit` grow side by side, each with its own `mqload`, and take turns at every step. So both see the
//! machine in the same state, and neither has to be filled more than once.

mod curves;
mod generator;
mod page;
mod plot;
mod readers;

use rustix::process::{Resource, getrlimit};

pub(super) use page::{sections, summary};
pub(super) use plot::curves as plot;

use super::broker::Broker;
use super::report::Part;
use super::rounds::{Bench, CLIENTS, TRAFFIC, WINDOW_BYTES, across_nodes, in_turn};
use super::{Failure, Options};
use crate::load::Quantity;
use curves::{CONNECTIONS, CPU, CURVES, Curve, MEMORY, NODES, RAFTMQ};
use generator::Generator;

/// The subscriptions of a client, when its cost to a cluster is measured.
const SUBSCRIPTIONS_PER_CLIENT: usize = 4;
/// Open files that a process needs beside its connections.
const OTHER_FILES: usize = 500;

pub(super) async fn measure(bench: &mut Bench<'_>) -> Result<(), Failure> {
    let connections = CONNECTIONS.sizes(bench.options).iter().max();
    let needed = (connections.unwrap_or(&0) + OTHER_FILES) as u64;
    if let Some(limit) = getrlimit(Resource::Nofile).current
        && limit < needed
    {
        return Err(
            format!("growth needs {needed} open files, `ulimit -Hn` allows {limit}").into(),
        );
    }
    for curve in CURVES {
        match curve.quantity {
            Some(quantity) => grow(bench, curve, quantity).await?,
            None => clusters(bench).await?,
        }
    }
    readers::measure(bench).await
}

/// The arguments of `mqload` for a curve.
fn flow(curve: &Curve, options: &Options) -> Vec<String> {
    let (seconds, pause) = (
        options.duration.as_secs_f64(),
        options.duration.as_secs_f64() / 5.0,
    );
    let line = format!(
        "flow {} --window-bytes {WINDOW_BYTES} --seconds {seconds} --warm-up {pause} --settle {pause}",
        curve.arguments
    );
    line.split(' ').map(str::to_owned).collect()
}

/// Measures a curve with one process of each broker.
async fn grow(bench: &mut Bench<'_>, curve: &Curve, quantity: Quantity) -> Result<(), Failure> {
    let options = bench.options;
    let mut arguments = flow(curve, options);
    arguments.extend(["--grow".into(), quantity.name().into()]);
    let mut loaded = Vec::new();
    for broker in [bench.wire_limit(), bench.single_node()] {
        let running = broker.start().await?;
        let (node, process) = (running.mqtt()[0], running.processes()[0]);
        let generator = Generator::start(&bench.programs.mqload, &arguments, node, process)?;
        loaded.push((broker.name(), generator, running));
    }
    for &size in curve.sizes(options) {
        let scenario = curve.scenario(size);
        for round in 0..options.rounds {
            for (name, generator, _) in in_turn(loaded.iter_mut().collect(), round) {
                eprintln!(
                    "growth, round {} of {}: {scenario}: {name}",
                    round + 1,
                    options.rounds
                );
                let figures = generator.step(size).await;
                let figures = figures.map_err(|reason| format!("{scenario}: {name}: {reason}"))?;
                let value = |name| Some((name, figures[name].as_f64()?));
                let values = [CPU, MEMORY, "delivered_per_s"]
                    .into_iter()
                    .filter_map(value);
                bench.report.add((Part::Growth, &scenario, name), values);
            }
        }
    }
    Ok(())
}

/// Measures deliveries and the cost of clients in clusters of each size.
async fn clusters(bench: &mut Bench<'_>) -> Result<(), Failure> {
    let options = bench.options;
    let baseline = bench.wire_limit();
    let baseline = (baseline.name(), baseline.start().await?);
    for &nodes in NODES.sizes(options) {
        let cluster = Broker::RaftMq(bench.programs.raftmq.clone(), u16::try_from(nodes)?);
        // The scenario names the nodes, so that all points of the curve belong to one broker.
        let name = RAFTMQ.to_owned();
        let key = |name: &str| (Part::Growth, NODES.scenario(nodes), name.to_owned());

        // Memory is measured in processes that have freed none yet.
        let running = cluster.start().await?;
        let line = format!(
            "clients --wildcards --clients {} --filters {SUBSCRIPTIONS_PER_CLIENT}",
            options.clients
        );
        let arguments = line.split(' ').map(str::to_owned).collect();
        bench
            .load(key(&name), CLIENTS, &running, arguments, 0)
            .await?;
        drop(running);

        let cluster = (name, cluster.start().await?);
        for round in 0..options.rounds {
            for (name, running) in in_turn(vec![&baseline, &cluster], round) {
                let mut arguments = flow(&NODES, options);
                arguments.extend(across_nodes(running));
                bench
                    .load(key(name), TRAFFIC, running, arguments, round)
                    .await?;
            }
        }
    }
    Ok(())
}

#[cfg(test)]
pub(super) mod tests {
    use super::super::report::Report;
    use super::super::report::tests::example;
    use super::*;

    /// A report with only the part `growth`.
    pub(in super::super) fn grown() -> Report {
        let mut report = example();
        report.measurements.clear();
        report.is_whole = false;
        let mut add = |scenario: &str, cpu_us, more: &[(&'static str, f64)]| {
            report.add((Part::Growth, scenario, "wirelimit"), [(CPU, cpu_us / 2.0)]);
            let figures = more.iter().copied().chain([(CPU, cpu_us)]);
            report.add((Part::Growth, scenario, "RaftMQ"), figures);
        };
        add("connections 100", 8.0, &[(MEMORY, 50e6)]);
        add("connections 10100", 12.0, &[(MEMORY, 80e6)]);
        add("subscriptions 0", 1.0, &[(MEMORY, 50e6)]);
        add("subscriptions 1000000", 1.0, &[(MEMORY, 1_050e6)]);
        add("payload 0", 1.0, &[]);
        add("payload 100", 10.0, &[]);
        add("payload 10000", 100.0, &[]);
        for nodes in [1.0, 3.0, 5.0] {
            let clients = [
                ("bytes_per_connection", 2_000.0 + 400.0 * nodes),
                ("bytes_per_subscription", 500.0 + 400.0 * nodes),
                ("cpu_us_per_connect", 60.0 * nodes),
                ("cpu_us_per_subscribe", 10.0 * nodes),
                ("connects_per_s", 10_000.0),
                ("subscribes_per_s", 80_000.0),
            ];
            add(&format!("nodes {nodes}"), nodes, &clients);
        }
        report
    }
}
