//! Measures a fleet that is away: the cost of its backlogs, and their drain after a kill of all nodes.
//!
//! nats-server has a Raft group for each persistent MQTT session, so the comparison has a small fleet. It repeats
//! unacknowledged messages only behind newer ones, so no device of that fleet vanishes.

mod devices;
mod page;

use std::time::Instant;

use self::devices::{Commands, Fleet, Topics};
pub(super) use self::page::section;
use super::Failure;
use super::broker::{Broker, Running};
use super::client::Client;
use super::files::{disk_bytes, forget_cached};
use super::report::Part;
use super::rounds::{Bench, CLUSTER_NODES};
use super::streams::{REST, SPARE_BYTES, check_space};
use crate::usage::Usage;

const LARGE: &str = "large fleet";
const SMALL: &str = "small fleet";
const ONE_TOPIC: &str = "one topic";

/// `node.max_memory` of compose on a machine with 2 GiB.
const BUDGET: &str = "614MiB";
const COMMANDS: Commands = Commands {
    count: 100,
    bytes: 200,
};
/// An upper bound for a command in a file, with its topic and its part of the lists.
const STORED_BYTES: u64 = 400;
const SMALL_DEVICES: u64 = 200;
/// So many devices return one by one, before the page cache has any file.
const COLD_DEVICES: u64 = 50;

const SUBSCRIBERS: u64 = 1_000;
/// With this budget, nearly all of the [`BROADCASTS`] are on disk.
const SMALL_BUDGET: &str = "64MiB";
const BROADCASTS: Commands = Commands {
    count: 8_000,
    bytes: 16_000,
};

type Figures = Vec<(&'static str, f64)>;

pub(super) async fn measure(bench: &mut Bench<'_>) -> Result<(), Failure> {
    let devices = bench.options.absent_devices;
    check_space(
        Part::Absent,
        devices * COMMANDS.count * STORED_BYTES,
        "--absent",
    )?;
    let cluster = bench.cluster();
    let mut trials = vec![(LARGE, cluster.clone(), devices)];
    if let Some(nats) = bench.programs.nats.clone() {
        let devices = devices.min(SMALL_DEVICES);
        trials.push((SMALL, cluster.clone(), devices));
        trials.push((SMALL, Broker::NatsMqtt(nats, CLUSTER_NODES), devices));
    }
    for round in 1..=bench.options.rounds {
        for (scenario, broker, devices) in &trials {
            let name = broker.name();
            eprintln!("absent, round {round}: {name}, {devices} devices");
            let figures = Box::pin(own_topics(broker, *devices, *scenario == LARGE)).await?;
            bench.report.add((Part::Absent, *scenario, &name), figures);
        }
        eprintln!("absent, round {round}: one topic");
        let figures = one_topic(&cluster).await?;
        bench
            .report
            .add((Part::Absent, ONE_TOPIC, &cluster.name()), figures);
    }
    Ok(())
}

async fn start(broker: &Broker, budget: &str, file_bytes: u64) -> Result<Running, Failure> {
    let Broker::RaftMq(program, nodes) = broker else {
        return broker.start().await;
    };
    let mut running = Running::new()?;
    for node in 0..*nodes {
        let mut command = running.node(program, node, *nodes);
        command.env("RAFTMQ_NODE_MAX_MEMORY", budget);
        // `auto` would depend on the free space of the machine.
        let limit_bytes = 2 * file_bytes + SPARE_BYTES;
        command.env("RAFTMQ_MQTT_MAX_QUEUED_DISK", limit_bytes.to_string());
        running.start(command)?;
    }
    running.serves().await?;
    Ok(running)
}

async fn own_topics(broker: &Broker, devices: u64, vanishes: bool) -> Result<Figures, Failure> {
    let messages = devices * COMMANDS.count;
    let mut running = start(broker, BUDGET, messages * STORED_BYTES).await?;
    let fleet = Fleet {
        nodes: running.mqtt().into(),
        topics: Topics::Own,
        commands: COMMANDS,
        vanishes,
    };
    fleet.subscribe(0..devices).await?;
    let begun = Instant::now();
    fleet.publish(devices).await?;
    let stored_per_s = messages as f64 / begun.elapsed().as_secs_f64();
    tokio::time::sleep(REST).await;
    let stored_bytes = largest_memory_bytes(&running)?;
    let data_bytes = disk_bytes(&running.data_dir(0))?;

    let begun = Instant::now();
    kill_all_and_restart(broker, &mut running).await?;
    let start_s = begun.elapsed().as_secs_f64();
    forget_cached(running.folder())?;
    let cold_devices = COLD_DEVICES.min(devices / 2);
    let mut connacks_s = Vec::new();
    for device in 0..cold_devices {
        connacks_s.push(fleet.drain_one(device).await?.as_secs_f64());
    }
    connacks_s.sort_by(f64::total_cmp);
    let begun = Instant::now();
    fleet.drain(cold_devices..devices).await?;
    let drained = (devices - cold_devices) * COMMANDS.count;
    let connack_ms = |at: usize| connacks_s.get(at).map_or(0.0, |seconds| seconds * 1e3);
    Ok(vec![
        ("devices", devices as f64),
        ("stored_per_s", stored_per_s),
        ("stored_bytes", stored_bytes as f64),
        ("disk_bytes", data_bytes as f64),
        ("start_s", start_s),
        ("connack_ms", connack_ms(connacks_s.len() / 2)),
        (
            "slowest_connack_ms",
            connack_ms(connacks_s.len().saturating_sub(1)),
        ),
        (
            "drained_per_s",
            drained as f64 / begun.elapsed().as_secs_f64(),
        ),
        ("drained_bytes", largest_memory_bytes(&running)? as f64),
    ])
}

async fn one_topic(broker: &Broker) -> Result<Figures, Failure> {
    let body_bytes = BROADCASTS.count * BROADCASTS.bytes as u64;
    let running = start(broker, SMALL_BUDGET, body_bytes).await?;
    let fleet = Fleet {
        nodes: running.mqtt().into(),
        topics: Topics::Shared,
        commands: BROADCASTS,
        vanishes: true,
    };
    fleet.subscribe(0..SUBSCRIBERS).await?;
    fleet.publish(1).await?;
    tokio::time::sleep(REST).await;
    let file_bytes = disk_bytes(&running.data_dir(0).join("streams"))?;
    fleet.drain(0..2).await?;
    Ok(vec![
        ("body_bytes", body_bytes as f64),
        ("deliveries", (SUBSCRIBERS * BROADCASTS.count) as f64),
        ("file_bytes", file_bytes as f64),
    ])
}

async fn kill_all_and_restart(broker: &Broker, running: &mut Running) -> Result<(), Failure> {
    let nodes = running.mqtt();
    (0..nodes.len()).try_for_each(|node| running.kill(node))?;
    (0..nodes.len()).try_for_each(|node| running.restart_without_waiting(node))?;
    if let Broker::RaftMq(..) = broker {
        running.serves().await?;
    }
    for node in nodes {
        let id = format!("probe-{}", node.port());
        let accepts = async || Client::open(node).await?.connect_persistent(&id).await;
        running.until(accepts).await?;
    }
    Ok(())
}

fn largest_memory_bytes(running: &Running) -> Result<u64, Failure> {
    let mut largest = 0;
    for process in running.processes() {
        largest = largest.max(Usage::of(&[process])?.resident_bytes);
    }
    Ok(largest)
}
