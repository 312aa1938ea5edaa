//! Measures QoS 1 messages to persistent sessions: their cost, the time to PUBACK, and its pause during an election.

use std::ops::Range;
use std::time::{Duration, Instant};

use super::broker::{Broker, Running};
use super::client::Client;
use super::failover::LEADER_KILLED;
use super::report::Part;
use super::rounds::{Bench, Figures, LIGHT_LOAD, TRAFFIC, list, ten_pairs};
use super::{Failure, suback};

const PUBACK: &Figures = &[
    ("puback_p50_us", "/puback_us/p50"),
    ("puback_p99_us", "/puback_us/p99"),
];
const BEFORE_KILL: Duration = Duration::from_millis(100);
/// Long enough to include a second pause, when leadership is handed over after the election.
const AFTER_KILL: Duration = Duration::from_secs(2);
const TOPIC: &str = "persistent";

/// A name, a broker, and the indexes of the subscribers' nodes. Publishers use the first node.
type Placement = (&'static str, Broker, Range<usize>);

pub(super) async fn measure(bench: &mut Bench<'_>) -> Result<(), Failure> {
    let placements = [
        ("one node", bench.single_node(), 0..1),
        (
            "three nodes, subscribers on the publishers' node",
            bench.cluster(),
            0..1,
        ),
        (
            "three nodes, subscribers on the other nodes",
            bench.cluster(),
            1..3,
        ),
    ];
    let skipped = if bench.options.is_quick { 2 } else { 0 };
    for round in 0..bench.options.rounds {
        for placement in &placements[skipped..] {
            traffic(bench, placement, round).await?;
        }
    }
    kills(bench).await
}

async fn traffic(
    bench: &mut Bench<'_>,
    (scenario, broker, subscribers): &Placement,
    round: usize,
) -> Result<(), Failure> {
    let running = broker.start().await?;
    let (options, nodes, name) = (bench.options, running.mqtt(), broker.name());
    let key = || (Part::Persistent, (*scenario).to_owned(), name.clone());
    let subscribers = list(&nodes[subscribers.clone()]);
    // Each run has its own prefix, because the sessions of the earlier ones still exist.
    let arguments = |kind: &str, prefix: &str| {
        let mut arguments = ten_pairs(kind, options);
        arguments.extend(
            [
                "--durable",
                "--prefix",
                prefix,
                "--subscriber-brokers",
                subscribers.as_str(),
            ]
            .map(str::to_owned),
        );
        arguments
    };
    bench
        .load(key(), TRAFFIC, &running, arguments("flow", "full"), round)
        .await?;

    let full = bench
        .report
        .figure(Part::Persistent, scenario, &name, "delivered_per_s");
    let rate = full.map_or(0.0, |full| full.median * LIGHT_LOAD).max(1.0);
    let mut light = arguments("latency", "light");
    light.extend(["--rate".to_owned(), rate.to_string()]);
    bench.load(key(), PUBACK, &running, light, round).await?;

    let loading = bench.load(key(), &[], &running, arguments("flow", "beside"), round);
    let subscribing = async {
        // `mqload` connects, rests and warms up first.
        tokio::time::sleep(options.duration / 2).await;
        suback::subscribe(nodes[0], options.duration).await
    };
    let ((), subacks) = tokio::try_join!(loading, subscribing)?;
    bench
        .report
        .add((Part::Persistent, *scenario, name.as_str()), subacks);
    Ok(())
}

async fn kills(bench: &mut Bench<'_>) -> Result<(), Failure> {
    let broker = bench.cluster();
    let mut running = broker.start().await?;
    let mut subscriber = Client::open(running.mqtt()[0]).await?;
    subscriber.connect_persistent("subscriber").await?;
    subscriber.subscribe(TOPIC).await?;
    drop(subscriber);
    for round in 0..bench.options.kills {
        eprintln!("persistent: kill {} of {}", round + 1, bench.options.kills);
        let pause = without_leader(&mut running).await?;
        bench.report.add(
            (Part::Persistent, LEADER_KILLED, broker.name().as_str()),
            [("puback_pause_ms", pause.as_secs_f64() * 1_000.0)],
        );
    }
    Ok(())
}

/// Kills the leader while a client on each follower publishes. Returns the longest wait for a PUBACK.
async fn without_leader(running: &mut Running) -> Result<Duration, Failure> {
    let leader = running.leader().await?;
    let mut followers = running.mqtt();
    followers.remove(leader);
    let mut clients = Vec::new();
    for node in followers {
        let mut client = Client::open(node).await?;
        client
            .connect(&format!("publisher-{}", node.port()))
            .await?;
        clients.push(client);
    }
    let end = Instant::now() + BEFORE_KILL + AFTER_KILL;
    let mut publishers = tokio::task::JoinSet::new();
    for client in clients {
        publishers.spawn(longest_wait(client, end));
    }
    tokio::time::sleep(BEFORE_KILL).await;
    running.kill(leader)?;
    let mut longest = Duration::ZERO;
    for wait in publishers.join_all().await {
        longest = longest.max(wait?);
    }
    running.restart(leader).await?;
    Ok(longest)
}

async fn longest_wait(mut client: Client, end: Instant) -> Result<Duration, Failure> {
    let packet = Client::message(TOPIC, &[b'x'; 64]);
    let mut longest = Duration::ZERO;
    while Instant::now() < end {
        longest = longest.max(client.publish(&packet).await?);
    }
    Ok(longest)
}
