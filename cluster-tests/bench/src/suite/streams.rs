//! Measures streams on three nodes. Each figure has a partner from the same run: without a stream, or another broker.

mod page;

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use serde_json::{Value, json};

pub(super) use page::{section, summary};

use super::broker::{Broker, Running};
use super::client::Client;
use super::flow::{Load, Publisher, Reader};
use super::report::Part;
use super::rounds::{Bench, CLUSTER_NODES, TRAFFIC, across_nodes, in_turn, ten_pairs};
use super::{Failure, Options, http, nats};
use crate::times::Times;
use crate::usage::Usage;

// The scenarios of the report.
const STORING: &str = "storing";
const READING: &str = "reading";
const PUBACK: &str = "PUBACK of another client";
const OTHER_TOPICS: &str = "other topics";
const LARGE_STREAM: &str = "large stream";

// The rows of the scenarios.
const NO_STREAM: &str = "no stream";
const WITH_STREAM: &str = "with a stream";
const SESSION: &str = "RaftMQ, persistent session";
const STREAM: &str = "RaftMQ, stream";
const LIVE: &str = "live delivery";
const REPLAY: &str = "replay";
const SMALL_REPLAY: &str = "replay of small messages";
const LARGE_REPLAY: &str = "replay of the large stream";

const SMALL: Load = Load {
    payload_bytes: 64,
    window: 1_000,
};
const LARGE: Load = Load {
    payload_bytes: 256 << 10,
    window: 16,
};
/// Small messages for each second of `--seconds`. Three nodes on two cores store about this many in a second.
const MESSAGES_PER_SECOND: f64 = 100_000.0;
/// The space that a node needs beside its stream, for log and snapshots.
pub(super) const SPARE_BYTES: u64 = 1 << 30;
/// The pause before memory is read. A node frees its idle buffers once a second.
pub(super) const REST: Duration = Duration::from_secs(2);

pub(super) async fn measure(bench: &mut Bench<'_>) -> Result<(), Failure> {
    check_space(Part::Streams, bench.options.stream_bytes, "--stream-mb")?;
    small_messages(bench).await?;
    large_stream(bench).await
}

/// An error unless each node has space for `bytes`. `flag` is the option that lowers them.
pub(super) fn check_space(part: Part, bytes: u64, flag: &str) -> Result<(), Failure> {
    let folder = std::env::temp_dir();
    let disk = rustix::fs::statvfs(&folder)?;
    let free = disk.f_bavail * disk.f_frsize;
    let needed = u64::from(CLUSTER_NODES) * (bytes + SPARE_BYTES);
    if free >= needed {
        return Ok(());
    }
    let (needed, free) = (needed / 1_000_000, free / 1_000_000);
    let folder = folder.display();
    let part = part.name();
    Err(format!(
        "{part} needs {needed} MB in {folder}, which has {free} MB: lower {flag}, or set TMPDIR"
    )
    .into())
}

async fn small_messages(bench: &mut Bench<'_>) -> Result<(), Failure> {
    let options = bench.options;
    let count = (options.duration.as_secs_f64() * MESSAGES_PER_SECOND) as u64;
    let mut plain = bench.cluster().start().await?;
    let mut streamed = bench.cluster().start().await?;
    add_stream(&streamed, "idle", options).await?;
    for round in 0..options.rounds {
        let clusters = vec![(NO_STREAM, &plain), (WITH_STREAM, &streamed)];
        for (row, running) in in_turn(clusters, round) {
            let mut arguments = ten_pairs("flow", options);
            arguments.extend(across_nodes(running));
            let key = (Part::Streams, OTHER_TOPICS.to_owned(), row.to_owned());
            bench.load(key, TRAFFIC, running, arguments, round).await?;
        }
    }
    for round in 0..options.rounds {
        eprintln!("streams, round {} of {}", round + 1, options.rounds);
        let name = format!("small-{round}");
        let figures = to_session(&mut plain, &name, count).await?;
        bench.report.add((Part::Streams, STORING, SESSION), figures);
        add_stream(&streamed, &name, options).await?;
        let figures = to_stream(&mut streamed, &name, SMALL, count).await?;
        bench.report.add((Part::Streams, STORING, STREAM), figures);
        if let Some(nats) = bench.programs.nats.clone() {
            let broker = Broker::Nats(nats, CLUSTER_NODES);
            let figures = to_jetstream(&mut broker.start().await?, count).await?;
            let key = (Part::Streams, STORING, &*broker.name());
            bench.report.add(key, figures);
        }
        read(bench, &streamed, &name, count).await?;
    }
    let replayed = (SMALL_REPLAY, "small-0", count);
    time_pubacks(bench, &streamed, replayed).await
}

/// Processor time and duration, from its creation on.
struct Meter {
    processes: Vec<u32>,
    begun: Instant,
    cpu_s: f64,
}

type TwoFigures = [(&'static str, f64); 2];

impl Meter {
    fn start(running: &Running) -> Result<Self, Failure> {
        let processes = running.processes();
        Ok(Self {
            cpu_s: Usage::of(&processes)?.cpu_s,
            begun: Instant::now(),
            processes,
        })
    }

    fn rates(&self, count: u64) -> Result<TwoFigures, Failure> {
        let cpu_s = Usage::of(&self.processes)?.cpu_s - self.cpu_s;
        let count = count as f64;
        Ok([
            (
                "delivered_per_s",
                count / self.begun.elapsed().as_secs_f64(),
            ),
            ("cpu_us_per_delivery", cpu_s * 1e6 / count),
        ])
    }
}

/// Adds a stream for the topic of the same name. No measurement reaches its limit.
pub(super) async fn add_stream(
    running: &Running,
    name: &str,
    options: &Options,
) -> Result<(), Failure> {
    let max_bytes = 2 * options.stream_bytes + 16 * SPARE_BYTES;
    let stream = json!({"name": name, "topics": [name], "max_bytes": max_bytes});
    http::post(running.http()[0], "/api/v1/streams", &stream).await?;
    Ok(())
}

/// Waits until each node can read the last of exactly `count` messages.
pub(super) async fn await_stored(
    running: &mut Running,
    name: &str,
    count: u64,
) -> Result<(), Failure> {
    let path = format!("/api/v1/streams/{name}/messages?from={count}");
    for node in running.http() {
        let has_last = async || {
            let page: Value = serde_json::from_str(&http::get(node, &path).await?)?;
            match page["items"].as_array().map(Vec::as_slice) {
                Some([last]) if last["sequence"] == count => Ok(()),
                _ => Err(format!("the stream {name} does not end with message {count}").into()),
            }
        };
        running.until(has_last).await?;
    }
    Ok(())
}

async fn to_session(running: &mut Running, topic: &str, count: u64) -> Result<TwoFigures, Failure> {
    let leader = running.leader().await?;
    let node = running.mqtt()[leader];
    let mut reader = Reader::persistent(node, topic).await?;
    let mut publisher = Publisher::mqtt(node, topic, SMALL).await?;
    let meter = Meter::start(running)?;
    publisher.deliver(count, &mut reader).await?;
    meter.rates(count)
}

async fn to_stream(
    running: &mut Running,
    name: &str,
    load: Load,
    count: u64,
) -> Result<TwoFigures, Failure> {
    let leader = running.leader().await?;
    let mut publisher = Publisher::mqtt(running.mqtt()[leader], name, load).await?;
    let meter = Meter::start(running)?;
    publisher.publish(count).await?;
    await_stored(running, name, count).await?;
    meter.rates(count)
}

async fn to_jetstream(running: &mut Running, count: u64) -> Result<TwoFigures, Failure> {
    let leader = nats::add_stream(running).await?;
    let mut publisher = Publisher::nats(leader, nats::NAME, SMALL).await?;
    let meter = Meter::start(running)?;
    publisher.publish(count).await?;
    nats::await_stored(running, count).await?;
    meter.rates(count)
}

/// Replays the `count` messages of a stream, and delivers as many from a publisher on the reader's node.
async fn read(
    bench: &mut Bench<'_>,
    running: &Running,
    name: &str,
    count: u64,
) -> Result<(), Failure> {
    let node = running.mqtt()[0];
    let meter = Meter::start(running)?;
    let mut reader = Reader::of_stream(node, name, 0).await?;
    reader.read_to(count).await?;
    let key = (Part::Streams, READING, REPLAY);
    bench.report.add(key, meter.rates(count)?);

    let topic = format!("live-{name}");
    let mut reader = Reader::ordinary(node, &topic).await?;
    let mut publisher = Publisher::mqtt(node, &topic, SMALL).await?;
    let meter = Meter::start(running)?;
    publisher.deliver(count, &mut reader).await?;
    let key = (Part::Streams, READING, LIVE);
    bench.report.add(key, meter.rates(count)?);
    Ok(())
}

/// Times the PUBACKs of a client while another one replays a stream from the same node, and without a replay.
async fn time_pubacks(
    bench: &mut Bench<'_>,
    running: &Running,
    (row, name, count): (&str, &str, u64),
) -> Result<(), Failure> {
    let (options, node) = (bench.options, running.mqtt()[0]);
    add_stream(running, PUBACK_TOPIC, options).await?;
    for round in 0..options.rounds {
        let quiet = pubacks(node, options.duration).await?;
        // Each round begins at another place, which no earlier round has brought into the page cache.
        let first = count * round as u64 / options.rounds as u64;
        let mut reader = Reader::of_stream(node, name, first).await?;
        reader.read_to(first + 1).await?;
        let replay = async {
            loop {
                reader.read_to(count).await?;
                reader = Reader::of_stream(node, name, 0).await?;
            }
        };
        let busy: Result<u64, Failure> = tokio::select! {
            busy = pubacks(node, options.duration) => busy,
            failure = replay => failure,
        };
        let figures = [
            ("before_p99_us", quiet as f64),
            ("during_p99_us", busy? as f64),
        ];
        bench.report.add((Part::Streams, PUBACK, row), figures);
    }
    Ok(())
}

/// The topic of the timed client. It has a stream, so each PUBACK waits for the disks.
const PUBACK_TOPIC: &str = "timed";

/// The p99 of PUBACK in microseconds. The client has a thread of its own, so that no reader delays it.
async fn pubacks(node: SocketAddr, duration: Duration) -> Result<u64, Failure> {
    let timed = async move {
        let mut client = Client::open(node).await?;
        client.connect(PUBACK_TOPIC).await?;
        let packet = Client::message(PUBACK_TOPIC, &[b'x'; SMALL.payload_bytes]);
        let (mut times, end) = (Times::default(), Instant::now() + duration);
        while Instant::now() < end {
            times.add(client.publish(&packet).await?.as_micros() as u64);
        }
        Ok::<_, Failure>(times.percentile_us(0.99))
    };
    let thread = tokio::task::spawn_blocking(move || {
        let mut runtime = tokio::runtime::Builder::new_current_thread();
        runtime.enable_all().build()?.block_on(timed)
    });
    thread.await?
}

async fn large_stream(bench: &mut Bench<'_>) -> Result<(), Failure> {
    const NAME: &str = "large";
    let options = bench.options;
    let count = options.stream_bytes.div_ceil(LARGE.payload_bytes as u64);
    let mut plain = bench.cluster().start().await?;
    let mut filled = bench.cluster().start().await?;
    eprintln!("streams: storing {} MB", options.stream_bytes / 1_000_000);
    add_stream(&filled, NAME, options).await?;
    let [(_, rate), _] = to_stream(&mut filled, NAME, LARGE, count).await?;
    let fill = [
        ("stream_bytes", options.stream_bytes as f64),
        ("fill_bytes_per_s", rate * LARGE.payload_bytes as f64),
    ];
    let key = |row| (Part::Streams, LARGE_STREAM, row);
    bench.report.add(key(WITH_STREAM), fill);
    tokio::time::sleep(REST).await;
    for (row, running) in [(NO_STREAM, &plain), (WITH_STREAM, &filled)] {
        let mut largest = 0;
        for process in running.processes() {
            largest = largest.max(Usage::of(&[process])?.resident_bytes);
        }
        let memory = [("resident_bytes", largest as f64)];
        bench.report.add(key(row), memory);
    }
    time_pubacks(bench, &filled, (LARGE_REPLAY, NAME, count)).await?;
    for _ in 0..options.rounds {
        let (_, figures) = restart_follower(&mut plain).await?;
        bench.report.add(key(NO_STREAM), figures);
        let (node, figures) = restart_follower(&mut filled).await?;
        bench.report.add(key(WITH_STREAM), figures);
        for number in [0, count / 2, count - 1] {
            let mut reader = Reader::of_stream(node, NAME, number).await?;
            reader.read_to(number + 1).await?;
        }
    }
    Ok(())
}

/// Kills a follower and starts it again. Returns its MQTT address, and the figures of the start.
async fn restart_follower(running: &mut Running) -> Result<(SocketAddr, TwoFigures), Failure> {
    let node = (running.leader().await? + 1) % usize::from(CLUSTER_NODES);
    running.kill(node)?;
    let begun = Instant::now();
    running.restart(node).await?;
    let start_s = begun.elapsed().as_secs_f64();
    let memory = Usage::of(&[running.processes()[node]])?.resident_bytes;
    let figures = [("start_s", start_s), ("started_bytes", memory as f64)];
    Ok((running.mqtt()[node], figures))
}
