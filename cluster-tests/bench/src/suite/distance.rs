//! Measures three nodes that are far apart: answers at rest, the durable rate, a reconnect storm, and failovers.

mod line;
mod page;
mod sites;

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use tokio::task::JoinSet;

pub(super) use page::{section, summary};

use super::client::Client;
use super::flow::{Load, Publisher};
use super::report::Part;
use super::rounds::Bench;
use super::{Failure, streams};
use crate::arguments::Arguments;
use sites::{Layout, Outage, Sites};

// Topics, named after their destinations.
const STREAM: &str = "stream";
const BULK_STREAM: &str = "bulk";
const QUEUE: &str = "queue";
const ORDINARY: &str = "ordinary";

const PAYLOAD: &[u8] = &[b'x'; 64];
/// 2 MiB in transit fill four batches of a node, so the publisher is not the limit.
const BULK: Load = Load {
    payload_bytes: 4 << 10,
    window: 512,
};
/// The fewest samples of each answer.
const SAMPLES_MIN: u64 = 3;

type Figures = Vec<(&'static str, f64)>;

/// The arguments that only the part `distance` reads.
#[derive(Debug, Clone)]
pub(super) struct Options {
    layouts: Vec<Layout>,
    round_trips_ms: Vec<u64>,
}

impl Options {
    pub(super) fn read(arguments: &Arguments) -> Result<Self, String> {
        Ok(Self {
            layouts: arguments.chosen("layout", &Layout::ALL, Layout::name)?,
            round_trips_ms: arguments.numbers("round-trips", 0..=1_000, &[2, 30, 80])?,
        })
    }
}

pub(super) async fn measure(bench: &mut Bench<'_>) -> Result<(), Failure> {
    let options = bench.options;
    for _ in 0..options.rounds {
        for &layout in &options.distance.layouts {
            for &ms in &options.distance.round_trips_ms {
                let scenario = format!("{} {ms} ms", layout.name());
                eprintln!("distance: {scenario}");
                let (round_trip, mut figures) = (Duration::from_millis(ms), Vec::new());
                if let Err(reason) = one_cluster(bench, layout, round_trip, &mut figures).await {
                    bench
                        .report
                        .faults
                        .push(format!("distance: {scenario}: {reason}"));
                }
                bench
                    .report
                    .add((Part::Distance, &scenario, "RaftMQ"), figures);
            }
        }
    }
    Ok(())
}

/// After an error, `figures` has those of the completed steps.
async fn one_cluster(
    bench: &Bench<'_>,
    layout: Layout,
    round_trip: Duration,
    figures: &mut Figures,
) -> Result<(), Failure> {
    let (options, devices) = (bench.options, bench.options.fleet.storm);
    let mut sites = Sites::start(&bench.programs.raftmq).await?;
    sites.arrange(layout, Duration::ZERO).await?;
    storm(sites.followers()[1], devices).await?;
    for name in [STREAM, BULK_STREAM] {
        streams::add_stream(&sites.running, name, options).await?;
    }
    let mut probe = Probe::connect(sites.followers()).await?;
    sites.arrange(layout, round_trip).await?;
    let term = sites.term().await?;

    let begun = Instant::now();
    while probe.samples < SAMPLES_MIN || begun.elapsed() < options.duration {
        figures.extend(probe.sample(round_trip).await?);
    }
    let storm_s = storm(sites.followers()[0], devices).await?.as_secs_f64();
    figures.extend([("storm_devices", devices as f64), ("storm_s", storm_s)]);
    let mut publisher = Publisher::mqtt(sites.followers()[0], BULK_STREAM, BULK).await?;
    let begun = Instant::now();
    let count = publisher.publish_for(options.duration / 2).await?;
    let megabytes = count as f64 * BULK.payload_bytes as f64 / 1e6;
    figures.push((
        "durable_mb_per_s",
        megabytes / begun.elapsed().as_secs_f64(),
    ));
    streams::await_stored(&mut sites.running, BULK_STREAM, count).await?;
    figures.push(("elections", sites.term().await? - term));

    let outages = [Outage::Killed, Outage::Silent];
    for outage in outages {
        sites.arrange(layout, round_trip).await?;
        figures.extend(failover(&mut sites, outage).await?);
        sites.repair().await?;
    }
    let acknowledged = probe.samples + 2 * outages.len() as u64;
    streams::await_stored(&mut sites.running, STREAM, acknowledged).await
}

/// Times the answers of a cluster at rest, one request at a time.
struct Probe {
    followers: [SocketAddr; 2],
    samples: u64,
    /// The clients stay connected, because a disconnect would delay the next answer by its commit.
    clients: Vec<Client>,
    _subscriber: JoinSet<Option<()>>,
}

impl Probe {
    async fn connect(followers: [SocketAddr; 2]) -> Result<Self, Failure> {
        let mut offline = Client::open(followers[1]).await?;
        offline.connect_persistent(QUEUE).await?;
        offline.subscribe(QUEUE).await?;
        drop(offline);
        let mut ordinary = connected(followers[1], ORDINARY).await?;
        ordinary.subscribe(ORDINARY).await?;
        let mut subscriber = JoinSet::new();
        subscriber.spawn(ordinary.receive(|_| ()));
        Ok(Self {
            followers,
            samples: 0,
            clients: Vec::new(),
            _subscriber: subscriber,
        })
    }

    async fn sample(&mut self, pause: Duration) -> Result<Figures, Failure> {
        self.samples += 1;
        let [id, new, moved] =
            ["clean", "new", "moved"].map(|kind| format!("{kind}-{}", self.samples));
        let [own, other] = self.followers;
        let (mut client, mut fresh) = (Client::open(own).await?, Client::open(own).await?);
        let (mut before, mut after) = (Client::open(other).await?, Client::open(own).await?);
        before.connect_persistent(&moved).await?;
        let message = |topic| Client::message(topic, PAYLOAD);
        let retained = Client::retained("retained", PAYLOAD);
        let times = [
            ("connack_ms", after_pause(pause, client.connect(&id)).await?),
            (
                "suback_ms",
                after_pause(pause, client.subscribe(&id)).await?,
            ),
            (
                "queue_ms",
                after_pause(pause, client.publish(&message(QUEUE))).await?,
            ),
            (
                "ordinary_ms",
                after_pause(pause, client.publish(&message(ORDINARY))).await?,
            ),
            (
                "stream_ms",
                after_pause(pause, client.publish(&message(STREAM))).await?,
            ),
            (
                "retained_ms",
                after_pause(pause, client.publish(&retained)).await?,
            ),
            (
                "persistent_ms",
                after_pause(pause, fresh.connect_persistent(&new)).await?,
            ),
            (
                "moved_ms",
                after_pause(pause, after.connect_persistent(&moved)).await?,
            ),
        ];
        self.clients.extend([client, fresh, after]);
        Ok(times
            .map(|(name, time)| (name, time.as_secs_f64() * 1e3))
            .into())
    }
}

/// The replication of a request goes on after its answer, and would delay a request that follows at once.
async fn after_pause<T>(pause: Duration, request: impl Future<Output = T>) -> T {
    tokio::time::sleep(pause).await;
    request.await
}

async fn connected(node: SocketAddr, id: &str) -> Result<Client, Failure> {
    let mut client = Client::open(node).await?;
    client.connect(id).await?;
    Ok(client)
}

/// Devices with persistent sessions send CONNECT at once. Returns the time until the last CONNACK; then all disconnect.
async fn storm(node: SocketAddr, devices: u64) -> Result<Duration, Failure> {
    let mut clients = Vec::new();
    for _ in 0..devices {
        clients.push(Client::open(node).await?);
    }
    let (begun, mut connects) = (Instant::now(), JoinSet::new());
    for (number, mut client) in clients.into_iter().enumerate() {
        connects.spawn(async move {
            let answer = client.connect_persistent(&format!("device-{number}")).await;
            answer.map(|_| client)
        });
    }
    let answers = connects.join_all().await;
    let duration = begun.elapsed();
    match answers.into_iter().find_map(Result::err) {
        Some(reason) => Err(format!("a device of the storm: {reason}").into()),
        None => Ok(duration),
    }
}

/// Times a PUBLISH and a SUBSCRIBE that follow the leader's failure at once. Adds two messages to the stream.
async fn failover(sites: &mut Sites, outage: Outage) -> Result<Figures, Failure> {
    let names = match outage {
        Outage::Killed => ["killed_puback_ms", "killed_suback_ms"],
        Outage::Silent => ["silent_puback_ms", "silent_suback_ms"],
    };
    let (node, message) = (sites.followers()[0], Client::message(STREAM, PAYLOAD));
    let mut publisher = connected(node, names[0]).await?;
    let mut subscriber = connected(node, names[1]).await?;
    publisher.publish(&message).await?;
    let begun = Instant::now();
    sites.fail_leader(outage).await?;
    let failing = begun.elapsed();
    let (puback, suback) = tokio::try_join!(
        publisher.publish(&message),
        subscriber.subscribe("failover")
    )?;
    let times_ms = [puback, suback].map(|time| (failing + time).as_secs_f64() * 1e3);
    Ok(names.into_iter().zip(times_ms).collect())
}
