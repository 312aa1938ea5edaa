//! Runs each broker under the same load, in turn, for some rounds.

use std::fmt;
use std::net::SocketAddr;
use std::process::Stdio;

use serde_json::Value;

use super::broker::{Broker, Running};
use super::programs::Programs;
use super::report::{Part, Report};
use super::{Failure, Options};

/// The name of each figure in the report, with its JSON pointer into the output of `mqload`.
pub(super) type Figures = [(&'static str, &'static str)];

pub(super) const TRAFFIC: &Figures = &[
    ("delivered_per_s", "/delivered_per_s"),
    ("cpu_us_per_delivery", "/cpu_us_per_delivery"),
];
pub(super) const CLIENTS: &Figures = &[
    ("connects_per_s", "/connects_per_s"),
    ("cpu_us_per_connect", "/cpu_us_per_connect"),
    ("bytes_per_connection", "/bytes_per_connection"),
    ("subscribes_per_s", "/subscribes_per_s"),
    ("cpu_us_per_subscribe", "/cpu_us_per_subscribe"),
    ("bytes_per_subscription", "/bytes_per_subscription"),
];

/// The part of the full rate at which times are measured.
pub(super) const LIGHT_LOAD: f64 = 0.2;
const PAYLOAD_BYTES: u32 = 64;
/// Payloads that may be outstanding in a flow. They fit into one output buffer of RaftMQ, which then drops no QoS 0 message.
pub(super) const WINDOW_BYTES: u32 = 1_000_000;
pub(super) const CLUSTER_NODES: u16 = 3;

/// A traffic pattern.
#[derive(Debug, Clone, Copy)]
struct Traffic {
    publishers: u32,
    subscribers: u32,
    qos: u8,
    payload_bytes: u32,
    /// Whether a quick run includes this pattern.
    is_quick: bool,
}

const fn traffic(publishers: u32, subscribers: u32, qos: u8, is_quick: bool) -> Traffic {
    Traffic {
        publishers,
        subscribers,
        qos,
        payload_bytes: PAYLOAD_BYTES,
        is_quick,
    }
}

const ALL_TRAFFIC: [Traffic; 8] = [
    traffic(10, 10, 0, true),
    traffic(10, 10, 1, true),
    traffic(10, 10, 2, false),
    traffic(1, 500, 0, false),
    traffic(1, 500, 1, true),
    traffic(100, 1, 0, false),
    traffic(10, 10, 0, false).with_payload(4 << 10),
    traffic(10, 10, 0, true).with_payload(256 << 10),
];

impl fmt::Display for Traffic {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            publishers,
            subscribers,
            qos,
            ..
        } = self;
        write!(f, "{publishers} → {subscribers}, QoS {qos}")?;
        match self.payload_bytes {
            PAYLOAD_BYTES => Ok(()),
            bytes => write!(f, ", {} KiB", bytes >> 10),
        }
    }
}

impl Traffic {
    const fn with_payload(self, payload_bytes: u32) -> Self {
        Self {
            payload_bytes,
            ..self
        }
    }

    fn arguments(&self, scenario: &str, options: &Options) -> Vec<String> {
        let numbers = [
            ("--publishers", self.publishers.to_string()),
            ("--subscribers", self.subscribers.to_string()),
            ("--qos", self.qos.to_string()),
            ("--payload", self.payload_bytes.to_string()),
            ("--window-bytes", WINDOW_BYTES.to_string()),
            ("--seconds", options.duration.as_secs_f64().to_string()),
            (
                "--warm-up",
                (options.duration / 4).as_secs_f64().to_string(),
            ),
        ];
        let numbers = numbers.into_iter();
        let pairs = numbers.flat_map(|(option, value)| [option.to_owned(), value]);
        [scenario.to_owned()].into_iter().chain(pairs).collect()
    }
}

/// The arguments of `mqload` for 10 publishers and 10 subscribers with QoS 1.
pub(super) fn ten_pairs(scenario: &str, options: &Options) -> Vec<String> {
    traffic(10, 10, 1, true).arguments(scenario, options)
}

/// The arguments of `mqload` that keep the subscribers off the publishers' node, if there are other nodes.
pub(super) fn across_nodes(running: &Running) -> [String; 2] {
    [
        "--subscriber-brokers".into(),
        list(&running.subscriber_nodes()),
    ]
}

/// A run of the benchmark.
pub(super) struct Bench<'a> {
    pub(super) options: &'a Options,
    pub(super) programs: Programs,
    pub(super) report: Report,
}

impl<'a> Bench<'a> {
    pub(super) fn new(options: &'a Options, programs: Programs, report: Report) -> Self {
        Self {
            options,
            programs,
            report,
        }
    }

    pub(super) fn into_report(self) -> Report {
        self.report
    }

    /// Three nodes of RaftMQ.
    pub(super) fn cluster(&self) -> Broker {
        Broker::RaftMq(self.programs.raftmq.clone(), CLUSTER_NODES)
    }

    /// The baseline.
    pub(super) fn wire_limit(&self) -> Broker {
        Broker::WireLimit(self.programs.wirelimit.clone(), 1)
    }

    /// The baseline with as many processes and hops as the cluster.
    pub(super) fn wire_limits(&self) -> Broker {
        Broker::WireLimit(self.programs.wirelimit.clone(), CLUSTER_NODES)
    }

    /// A single node of RaftMQ.
    pub(super) fn single_node(&self) -> Broker {
        Broker::RaftMq(self.programs.raftmq.clone(), 1)
    }

    /// Measures each broker's throughput and cost per message.
    pub(super) async fn one_node(&mut self) -> Result<(), Failure> {
        for round in 0..self.options.rounds {
            for traffic in self.traffic() {
                for broker in in_turn(Broker::single(&self.programs), round) {
                    let running = broker.start().await?;
                    let key = (Part::OneNode, traffic.to_string(), broker.name());
                    let arguments = traffic.arguments("flow", self.options);
                    self.load(key, TRAFFIC, &running, arguments, round).await?;
                }
            }
        }
        Ok(())
    }

    /// Measures the cost of connections and subscriptions.
    pub(super) async fn clients(&mut self) -> Result<(), Failure> {
        let clients = self.options.clients;
        for round in 0..self.options.rounds {
            let mut brokers = Broker::single(&self.programs);
            brokers.push(self.cluster());
            for broker in in_turn(brokers, round) {
                let running = broker.start().await?;
                let scenario = format!("{clients} clients with 10 subscriptions each");
                let key = (Part::Clients, scenario, broker.name());
                let arguments = ["clients", "--filters", "10", "--clients"].map(str::to_owned);
                let arguments = arguments.into_iter().chain([clients.to_string()]).collect();
                self.load(key, CLIENTS, &running, arguments, round).await?;
            }
        }
        Ok(())
    }

    /// Measures a cluster's throughput when publishers and subscribers use different nodes, in turn with `wirelimit`.
    pub(super) async fn three_nodes(&mut self) -> Result<(), Failure> {
        for round in 0..self.options.rounds {
            let mut brokers = Vec::new();
            for broker in in_turn(vec![self.wire_limit(), self.cluster()], round) {
                brokers.push((broker.name(), broker.start().await?));
            }
            for traffic in self.traffic() {
                for (name, running) in &brokers {
                    let mut arguments = traffic.arguments("flow", self.options);
                    arguments.extend(across_nodes(running));
                    let key = (Part::ThreeNodes, traffic.to_string(), name.clone());
                    self.load(key, TRAFFIC, running, arguments, round).await?;
                }
            }
        }
        Ok(())
    }

    fn traffic(&self) -> impl Iterator<Item = Traffic> + use<> {
        let is_quick = self.options.is_quick;
        let all = ALL_TRAFFIC.into_iter();
        all.filter(move |traffic| traffic.is_quick || !is_quick)
    }

    /// Runs `mqload` and adds its figures to the report. Traffic goes to the first node, and clients connect to all nodes.
    pub(super) async fn load(
        &mut self,
        (part, scenario, broker): (Part, String, String),
        figures: &Figures,
        running: &Running,
        arguments: Vec<String>,
        round: usize,
    ) -> Result<(), Failure> {
        let rounds = self.options.rounds;
        let round = round + 1;
        eprintln!(
            "{}, round {round} of {rounds}: {scenario}: {broker}",
            part.name()
        );
        let nodes = running.mqtt();
        let nodes = if arguments[0] == "clients" {
            &nodes[..]
        } else {
            &nodes[..1]
        };
        let label = format!("{scenario}: {broker}");
        let (result, faults) = self.mqload(&label, running, nodes, arguments).await?;
        self.report.faults.extend(faults);
        let value = |&(name, place): &(&'static str, _)| {
            let value = result.pointer(place)?.as_f64()?;
            Some((name, value))
        };
        let key = (part, &*scenario, &*broker);
        self.report.add(key, figures.iter().filter_map(value));
        Ok(())
    }

    /// Runs `mqload` with its publishers on `nodes`. Returns its figures, and its faults, which begin with `label`.
    pub(super) async fn mqload(
        &self,
        label: &str,
        running: &Running,
        nodes: &[SocketAddr],
        arguments: Vec<String>,
    ) -> Result<(Value, Vec<String>), Failure> {
        let output = tokio::process::Command::new(&self.programs.mqload)
            .args(arguments)
            .args(["--brokers", &list(nodes)])
            .args(["--processes", &list(&running.processes())])
            .args([
                "--settle",
                &(self.options.duration / 4).as_secs_f64().to_string(),
            ])
            .stdin(Stdio::null())
            .kill_on_drop(true)
            .output()
            .await?;
        let told = String::from_utf8_lossy(&output.stderr);
        let result: Value =
            serde_json::from_slice(&output.stdout).map_err(|_| format!("{label}: {told}"))?;
        let faults = told.lines().map(|line| line.trim_start_matches("mqload: "));
        let faults = faults.map(|fault| format!("{label}: {fault}"));
        Ok((result, faults.collect()))
    }
}

/// Rotates the brokers, so that a different broker runs first in each round.
pub(super) fn in_turn<T>(mut brokers: Vec<T>, round: usize) -> Vec<T> {
    let first = round % brokers.len();
    brokers.rotate_left(first);
    brokers
}

pub(super) fn list<T: ToString>(values: &[T]) -> String {
    let values: Vec<_> = values.iter().map(T::to_string).collect();
    values.join(",")
}
