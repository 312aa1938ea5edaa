//! Measures a backlog that is many times larger than the nodes' memory: its cost, a restart with it, and its drain.
//!
//! RaftMQ keeps it for an offline persistent session, and nats-server in a stream with a durable consumer.

use std::cell::Cell;
use std::time::{Duration, Instant};

use tokio::net::TcpStream;

use super::broker::{Broker, Running};
use super::client::Client;
use super::flow::{Load, Publisher, Reader};
use super::markdown::{Column, grid, measured_on};
use super::numbers::{precise, rounded};
use super::report::{Part, Report};
use super::rounds::{Bench, CLUSTER_NODES};
use super::streams::{REST, SPARE_BYTES, check_space};
use super::{Failure, nats};
use crate::usage::Usage;

const SCENARIO: &str = "absent consumer";
const CONSUMER: &str = "consumer";
/// `node.max_memory`.
const BUDGET: &str = "256MB";
const LOAD: Load = Load {
    payload_bytes: 200,
    window: 1_000,
};
/// An upper bound for a message in a file, with its topic and headers.
const STORED_BYTES: u64 = 300;
/// Memory is first read after this part of the messages.
const EARLY_PARTS: u64 = 10;
/// The new messages during the drain.
const ARRIVALS_PER_S: f64 = 5_000.0;
const ARRIVAL_PAUSE: Duration = Duration::from_millis(10);

const ROWS: &[Column] = &[
    ("messages", "messages", rounded),
    ("stored per second", "stored_per_s", rounded),
    ("memory after a tenth of them, MB", "early_bytes", megabytes),
    ("memory after the last, MB", "resident_bytes", megabytes),
    ("start of a killed follower, s", "start_s", precise),
    ("drained per second", "delivered_per_s", rounded),
    (
        "new messages per second meanwhile",
        "arrived_per_s",
        rounded,
    ),
];

type Figures = Vec<(&'static str, f64)>;

pub(super) async fn measure(bench: &mut Bench<'_>) -> Result<(), Failure> {
    let count = bench.options.backlog_messages;
    check_space(Part::Backlog, count * STORED_BYTES, "--backlog")?;
    let mut brokers = vec![bench.cluster()];
    let nats = bench.programs.nats.clone();
    brokers.extend(nats.map(|nats| Broker::Nats(nats, CLUSTER_NODES)));
    for round in 1..=bench.options.rounds {
        for broker in &brokers {
            let name = broker.name();
            eprintln!("backlog, round {round} of {}: {name}", bench.options.rounds);
            let mut trial = Trial::start(broker, count).await?;
            let mut figures = trial.fill().await?;
            figures.push(("start_s", trial.restart_follower().await?.as_secs_f64()));
            figures.extend(trial.drain().await?);
            bench.report.add((Part::Backlog, SCENARIO, &name), figures);
        }
    }
    Ok(())
}

/// One cluster and its backlog. The order of the calls is `start`, `fill`, `restart_follower`, `drain`.
struct Trial<'a> {
    broker: &'a Broker,
    running: Running,
    /// The index of the node that has the clients.
    leader: usize,
    count: u64,
}

impl<'a> Trial<'a> {
    /// Starts the cluster, with a consumer that is absent.
    async fn start(broker: &'a Broker, count: u64) -> Result<Self, Failure> {
        let (running, leader) = match broker {
            Broker::RaftMq(program, nodes) => {
                let mut running = Running::new()?;
                // `auto` would depend on the free space of the machine.
                let disk_bytes = 2 * count * STORED_BYTES + SPARE_BYTES;
                for node in 0..*nodes {
                    let mut command = running.node(program, node, *nodes);
                    command.env("RAFTMQ_NODE_MAX_MEMORY", BUDGET);
                    command.env("RAFTMQ_MQTT_MAX_QUEUED_DISK", disk_bytes.to_string());
                    running.start(command)?;
                }
                running.serves().await?;
                let leader = running.leader().await?;
                let mut consumer = Client::open(running.mqtt()[leader]).await?;
                consumer.connect_persistent(CONSUMER).await?;
                consumer.subscribe(nats::NAME).await?;
                (running, leader)
            }
            _ => {
                let mut running = broker.start().await?;
                let address = nats::add_stream(&mut running).await?;
                nats::add_consumer(&mut running, CONSUMER).await?;
                let leader = running.mqtt().iter().position(|node| *node == address);
                (running, leader.ok_or("an unknown server leads")?)
            }
        };
        Ok(Self {
            broker,
            running,
            leader,
            count,
        })
    }

    async fn publisher(&self) -> Result<Publisher, Failure> {
        let node = self.running.mqtt()[self.leader];
        match self.broker {
            Broker::RaftMq(..) => Publisher::mqtt(node, nats::NAME, LOAD).await,
            _ => Publisher::nats(node, nats::NAME, LOAD).await,
        }
    }

    async fn fill(&self) -> Result<Figures, Failure> {
        let mut publisher = self.publisher().await?;
        let mut figures = vec![("messages", self.count as f64)];
        let mut storing = Duration::ZERO;
        let early = self.count / EARLY_PARTS;
        for (name, count) in [("early_bytes", early), ("resident_bytes", self.count)] {
            let begun = Instant::now();
            publisher.publish(count).await?;
            storing += begun.elapsed();
            tokio::time::sleep(REST).await;
            let mut largest = 0;
            for process in self.running.processes() {
                largest = largest.max(Usage::of(&[process])?.resident_bytes);
            }
            figures.push((name, largest as f64));
        }
        figures.push(("stored_per_s", self.count as f64 / storing.as_secs_f64()));
        Ok(figures)
    }

    /// Kills a follower, and returns the time from its start until it serves.
    async fn restart_follower(&mut self) -> Result<Duration, Failure> {
        // The first node stays, because it answers the probes.
        let node = if self.leader == 1 { 2 } else { 1 };
        let running = &mut self.running;
        running.kill(node)?;
        let begun = Instant::now();
        if let Broker::RaftMq(..) = self.broker {
            running.restart(node).await?;
        } else {
            running.restart_without_waiting(node)?;
            let server = running.mqtt()[node];
            let accepts = async || Ok(TcpStream::connect(server).await?);
            running.until(accepts).await?;
            nats::await_stored(running, self.count).await?;
        }
        Ok(begun.elapsed())
    }

    /// Lets the consumer return while new messages arrive. It must get the old and the new ones, each once and in order.
    async fn drain(self) -> Result<Figures, Failure> {
        let (node, count) = (self.running.mqtt()[self.leader], self.count);
        let mut publisher = self.publisher().await?.starting_at(count);
        let begun = Instant::now();
        let mut reader = match self.broker {
            Broker::RaftMq(..) => Reader::resume(node, CONSUMER).await?,
            _ => Reader::of_consumer(node, CONSUMER).await?,
        };
        let is_drained = Cell::new(false);
        let draining = async {
            reader.read_to(count).await?;
            is_drained.set(true);
            Ok::<_, Failure>(begun.elapsed().as_secs_f64())
        };
        let arriving = async {
            let mut arrived = 0;
            while !is_drained.get() {
                tokio::time::sleep(ARRIVAL_PAUSE).await;
                let due = (begun.elapsed().as_secs_f64() * ARRIVALS_PER_S) as u64;
                arrived = due.min(arrived + LOAD.window);
                publisher.publish(count + arrived).await?;
            }
            Ok((arrived, begun.elapsed().as_secs_f64()))
        };
        let (drain_s, (arrived, arrival_s)) = tokio::try_join!(draining, arriving)?;
        reader.read_to(count + arrived).await?;
        Ok(vec![
            ("delivered_per_s", count as f64 / drain_s),
            ("arrived_per_s", arrived as f64 / arrival_s),
        ])
    }
}

fn megabytes(bytes: f64) -> String {
    rounded(bytes / 1e6)
}

/// The section of the part `backlog`; empty if it was not measured.
pub(super) fn section(report: &Report) -> String {
    let brokers = report.brokers(Part::Backlog);
    if brokers.is_empty() {
        return String::new();
    }
    let rows = ROWS.iter().map(|&(heading, name, format)| {
        let cells = brokers.iter().map(|broker| {
            let median = report.median(Part::Backlog, SCENARIO, broker, name);
            median.map_or("–".into(), format)
        });
        std::iter::once(heading.to_owned()).chain(cells).collect()
    });
    let jetstream = match brokers.len() {
        1 => "nats-server was not installed.",
        _ => {
            "JetStream has three replicas in files, and a durable consumer that acknowledges each message. By default, nats-server\n\
             acknowledges a message before it flushes."
        }
    };
    format!(
        "## A large backlog\n\n    scripts/bench --only backlog\n\n{}\n\n\
         Three nodes with `node.max_memory = \"{BUDGET}\"` keep QoS 1 messages of {} bytes for an offline session. Memory is that of the\n\
         largest node. Then a follower is killed and started. Then the consumer returns, while up to {} new messages arrive in a second.\n\
         Both clients use the leader's node.\n\n{}\n{jetstream}\n",
        measured_on(report),
        LOAD.payload_bytes,
        rounded(ARRIVALS_PER_S),
        grid(&[&[""], &brokers[..]].concat(), rows),
    )
}
