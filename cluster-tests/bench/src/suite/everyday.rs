//! Measures low rates from independent devices, at which few messages share a commit, and nodes without any load.

mod arrivals;
mod devices;
mod meter;
mod page;

use serde_json::json;

pub(super) use page::{section, summary};

use super::broker::{Broker, NATS, Running, WIRE_LIMIT};
use super::flow::Protocol;
use super::report::Part;
use super::rounds::{Bench, CLUSTER_NODES, in_turn};
use super::{Failure, http, nats, streams};
use crate::arguments::Arguments;
use arrivals::Arrivals;
use devices::Devices;
use meter::Meter;

/// The topic of all messages, and the name of the stream or connector.
const TOPIC: &str = nats::NAME;
const OWN: &str = "RaftMQ";
const BASELINE: &str = "baseline";
const SINK_PORT: u16 = 25_000;
/// Messages before the first measurement, which open files and connections.
const WARM_UP_MESSAGES: u64 = 100;
const WARM_UP_PER_S: u64 = 500;

type Figures = Vec<(&'static str, f64)>;

/// The destination of the messages, if there are any.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Load {
    Subscriber,
    Stream,
    Connector,
    Quiet,
}

impl Load {
    const ALL: [Self; 4] = [Self::Subscriber, Self::Stream, Self::Connector, Self::Quiet];

    fn name(self) -> &'static str {
        match self {
            Self::Subscriber => "subscriber",
            Self::Stream => "stream",
            Self::Connector => "connector",
            Self::Quiet => "quiet",
        }
    }

    fn scenario(self, nodes: u16, rate: u64) -> String {
        format!("{}, nodes {nodes}, rate {rate}", self.name())
    }
}

/// The arguments that only the part `everyday` reads.
#[derive(Debug, Clone)]
pub(super) struct Options {
    loads: Vec<Load>,
    /// Messages a second, of all devices together.
    rates: Vec<u64>,
    nodes: Vec<u16>,
    others: Vec<&'static str>,
}

impl Options {
    pub(super) fn read(arguments: &Arguments) -> Result<Self, String> {
        let digit = |nodes| if nodes == 1 { "1" } else { "3" };
        Ok(Self {
            loads: arguments.chosen("load", &Load::ALL, Load::name)?,
            rates: arguments.numbers("rates", 1..=50_000, &[50, 500, 5_000])?,
            nodes: arguments.chosen("nodes", &[1, CLUSTER_NODES], digit)?,
            others: arguments.chosen("beside", &[WIRE_LIMIT, NATS, "none"], |name| name)?,
        })
    }
}

pub(super) async fn measure(bench: &mut Bench<'_>) -> Result<(), Failure> {
    let options = &bench.options.everyday;
    for round in 0..bench.options.rounds {
        for &load in &options.loads {
            for &nodes in &options.nodes {
                for (name, broker) in in_turn(brokers(bench, load, nodes), round) {
                    let title = format!("everyday: {}, nodes {nodes}, {name}", load.name());
                    eprintln!("{title}");
                    if let Err(reason) = one_broker(bench, (&name, &broker), load, nodes).await {
                        bench.report.faults.push(format!("{title}: {reason}"));
                    }
                }
            }
        }
    }
    Ok(())
}

/// The brokers that can take this load, with their names in the tables.
fn brokers(bench: &Bench<'_>, load: Load, nodes: u16) -> Vec<(String, Broker)> {
    let (programs, options) = (&bench.programs, &bench.options.everyday);
    let mut brokers = vec![(OWN.into(), Broker::RaftMq(programs.raftmq.clone(), nodes))];
    if let Some(program) = &programs.baseline {
        brokers.push((BASELINE.into(), Broker::RaftMq(program.clone(), nodes)));
    }
    if let Some(nats) = programs
        .nats
        .clone()
        .filter(|_| options.others.contains(&NATS))
    {
        let name = format!("{NATS} {}", nats.version);
        match load {
            Load::Subscriber => brokers.push((name, Broker::NatsMqtt(nats, nodes))),
            Load::Stream | Load::Quiet => brokers.push((name, Broker::Nats(nats, nodes))),
            Load::Connector => {}
        }
    }
    // It is always one process, so one measurement is enough.
    if load == Load::Subscriber && nodes == options.nodes[0] && options.others.contains(&WIRE_LIMIT)
    {
        brokers.push((WIRE_LIMIT.into(), bench.wire_limit()));
    }
    brokers
}

async fn one_broker(
    bench: &mut Bench<'_>,
    (name, broker): (&str, &Broker),
    load: Load,
    nodes: u16,
) -> Result<(), Failure> {
    let options = bench.options;
    let mut running = broker.start().await?;
    let processes = running.processes().len() as f64;
    let mut add = |rate: u64, mut figures: Figures| {
        let seconds = options.duration.as_secs_f64();
        figures.extend([
            ("nodes", processes),
            ("rate_per_s", rate as f64),
            ("length_s", seconds),
        ]);
        bench
            .report
            .add((Part::Everyday, &load.scenario(nodes, rate), name), figures);
    };
    if load == Load::Quiet {
        tokio::time::sleep(streams::REST).await;
        let meter = Meter::start(&running)?;
        tokio::time::sleep(options.duration).await;
        add(0, meter.finish()?.at_rest());
        return Ok(());
    }
    let mut destination = Destination::add(&mut running, broker, load).await?;
    let protocol = match destination {
        Destination::JetStream => Protocol::Nats,
        _ => Protocol::Mqtt,
    };
    let mut devices = Devices::connect(&running.mqtt(), protocol).await?;
    devices.publish(WARM_UP_MESSAGES, WARM_UP_PER_S).await?;
    destination.await_delivered(devices.sent()).await?;
    for &rate in &options.everyday.rates {
        let count = (rate as f64 * options.duration.as_secs_f64()).ceil() as u64;
        let meter = Meter::start(&running)?;
        let pubacks = devices.publish(count, rate).await?;
        destination.await_delivered(devices.sent()).await?;
        let mut figures = meter.finish()?.of_messages(count, rate);
        let ms = |share| pubacks.percentile_us(share) as f64 / 1e3;
        figures.extend([("puback_p50_ms", ms(0.5)), ("puback_p99_ms", ms(0.99))]);
        add(rate, figures);
    }
    destination.await_stored(&mut running, devices.sent()).await
}

/// The place at which the benchmark looks for the messages.
enum Destination {
    Receiver(Arrivals),
    Stream,
    JetStream,
}

impl Destination {
    async fn add(running: &mut Running, broker: &Broker, load: Load) -> Result<Self, Failure> {
        let api = running.http()[0];
        match (load, broker) {
            (Load::Stream, Broker::Nats(..)) => {
                nats::add_stream(running).await?;
                Ok(Self::JetStream)
            }
            (Load::Stream, _) => {
                let stream = json!({"name": TOPIC, "topics": [TOPIC]});
                http::post(api, "/api/v1/streams", &stream).await?;
                Ok(Self::Stream)
            }
            (Load::Connector, _) => {
                let sink = running.port(SINK_PORT);
                let arrivals = Arrivals::at_http_server(sink).await?;
                let url = format!("http://{sink}/");
                let connector = json!({"name": TOPIC, "topics": [TOPIC], "url": url});
                http::post(api, "/api/v1/connectors", &connector).await?;
                Ok(Self::Receiver(arrivals))
            }
            _ => {
                // The subscriber is always on a follower, so that the election does not decide the cost.
                let leader = match broker {
                    Broker::RaftMq(..) => running.leader().await?,
                    _ => 0,
                };
                let nodes = running.mqtt();
                let node = nodes[(leader + 1) % nodes.len()];
                Ok(Self::Receiver(Arrivals::at_subscriber(node).await?))
            }
        }
    }

    async fn await_delivered(&mut self, count: u64) -> Result<(), Failure> {
        match self {
            Self::Receiver(arrivals) => arrivals.await_all(count).await,
            Self::Stream | Self::JetStream => Ok(()),
        }
    }

    /// These requests cost the nodes processor time, so they follow the last measurement.
    async fn await_stored(&self, running: &mut Running, count: u64) -> Result<(), Failure> {
        match self {
            Self::Receiver(_) => Ok(()),
            Self::Stream => streams::await_stored(running, TOPIC, count).await,
            Self::JetStream => nats::await_stored(running, count).await.map(drop),
        }
    }
}
