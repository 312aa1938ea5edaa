//! All figures of a run.

use std::collections::BTreeMap;
use std::path::Path;

use serde::{Deserialize, Serialize};

use super::broker::WIRE_LIMIT;
use super::machine::Machine;
use super::{Failure, Options};

const FILE: &str = "results.json";

/// A part of the benchmark.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Part {
    /// Traffic through a single node.
    OneNode,
    /// The time that messages take through a single node, and from one node to another.
    Latency,
    /// Connections and subscriptions.
    Clients,
    /// Traffic from one node of a cluster to the others.
    ThreeNodes,
    /// Traffic to persistent sessions, and its pause after the leader is killed.
    Persistent,
    /// The response times of a cluster when it is idle, and after its leader is killed.
    Failover,
    /// The cost of a delivery against connections, subscriptions, fan-out, payload and nodes.
    Growth,
    /// Storing and replaying messages, and a node with a large stream.
    Streams,
    /// Many devices with TLS, logins and persistent sessions.
    Fleet,
    /// Low rates from independent devices, and quiet nodes.
    Everyday,
    /// Three nodes that are far apart.
    Distance,
    /// Replicated messages beside their floor, and beside RabbitMQ.
    Replicated,
    /// A backlog on disk for an absent consumer, beside JetStream.
    Backlog,
    /// The backlogs of a whole fleet, beside nats-server.
    Absent,
}

impl Part {
    /// The parts of a run without `--only`, in the order of the report.
    pub const DEFAULT: [Self; 6] = [
        Self::OneNode,
        Self::Latency,
        Self::Clients,
        Self::ThreeNodes,
        Self::Persistent,
        Self::Failover,
    ];

    /// The name on the command line.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::OneNode => "one-node",
            Self::Latency => "latency",
            Self::Clients => "clients",
            Self::ThreeNodes => "three-nodes",
            Self::Persistent => "persistent",
            Self::Failover => "failover",
            Self::Growth => "growth",
            Self::Streams => "streams",
            Self::Fleet => "fleet",
            Self::Everyday => "everyday",
            Self::Distance => "distance",
            Self::Replicated => "replicated",
            Self::Backlog => "backlog",
            Self::Absent => "absent",
        }
    }

    /// The part with this name.
    ///
    /// # Errors
    /// When no part has this name.
    pub fn named(name: &str) -> Result<Self, String> {
        let all = Self::DEFAULT.into_iter().chain([
            Self::Growth,
            Self::Streams,
            Self::Fleet,
            Self::Everyday,
            Self::Distance,
            Self::Replicated,
            Self::Backlog,
            Self::Absent,
        ]);
        let found = all.clone().find(|part| part.name() == name);
        found.ok_or_else(|| {
            let names = all.map(Self::name).collect::<Vec<_>>().join(", ");
            format!("--only {name:?}: expected one of {names}")
        })
    }
}

/// The results of all rounds of one figure.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Figure {
    /// The median of the rounds.
    pub median: f64,
    /// The value of each round.
    pub rounds: Vec<f64>,
}

impl Figure {
    fn add(&mut self, value: f64) {
        self.rounds.push(value);
        let mut sorted = self.rounds.clone();
        sorted.sort_by(f64::total_cmp);
        let middle = sorted.len() / 2;
        self.median = match sorted.len() % 2 {
            1 => sorted[middle],
            _ => f64::midpoint(sorted[middle - 1], sorted[middle]),
        };
    }
}

/// The figures of one broker in one scenario.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Measurement {
    /// The part of the benchmark.
    pub part: Part,
    /// The name of the workload.
    pub scenario: String,
    /// Name and version of the broker.
    pub broker: String,
    /// Figures by their names, which end in the unit.
    pub figures: BTreeMap<String, Figure>,
}

impl Measurement {
    pub(super) fn median(&self, name: &str) -> Option<f64> {
        Some(self.figures.get(name)?.median)
    }
}

/// All results.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Report {
    /// The machine that ran the benchmark.
    pub machine: Machine,
    /// Whether the run had all default parts, without `--quick`.
    pub is_whole: bool,
    /// Whether the run measured only a selection.
    #[serde(default)]
    pub is_quick: bool,
    /// Rounds of each measurement.
    pub rounds: usize,
    /// The figures.
    pub measurements: Vec<Measurement>,
    /// Lost messages and refused clients. Any fault invalidates the figures.
    pub faults: Vec<String>,
}

impl Report {
    pub(super) fn new(machine: Machine, options: &Options) -> Self {
        Self {
            machine,
            is_whole: !options.is_quick && options.has_default_parts(),
            is_quick: options.is_quick,
            rounds: options.rounds,
            measurements: Vec::new(),
            faults: Vec::new(),
        }
    }

    /// Adds a round of some figures.
    pub(super) fn add<'a>(
        &mut self,
        key: (Part, &str, &str),
        figures: impl IntoIterator<Item = (&'a str, f64)>,
    ) {
        let known = self.figures_of(key);
        for (name, value) in figures {
            known.entry(name.into()).or_default().add(value);
        }
    }

    /// Replaces all rounds of some figures by one.
    pub(super) fn set<'a>(
        &mut self,
        key: (Part, &str, &str),
        figures: impl IntoIterator<Item = (&'a str, f64)>,
    ) {
        let known = self.figures_of(key);
        for (name, median) in figures {
            let rounds = vec![median];
            known.insert(name.into(), Figure { median, rounds });
        }
    }

    fn figures_of(
        &mut self,
        (part, scenario, broker): (Part, &str, &str),
    ) -> &mut BTreeMap<String, Figure> {
        let is_same = |measurement: &Measurement| {
            (
                measurement.part,
                &*measurement.scenario,
                &*measurement.broker,
            ) == (part, scenario, broker)
        };
        let index = self.measurements.iter().position(is_same);
        let index = index.unwrap_or_else(|| {
            self.measurements.push(Measurement {
                part,
                scenario: scenario.into(),
                broker: broker.into(),
                figures: BTreeMap::new(),
            });
            self.measurements.len() - 1
        });
        &mut self.measurements[index].figures
    }

    /// The rounds of a figure, if it was measured.
    #[must_use]
    pub fn figure(&self, part: Part, scenario: &str, broker: &str, name: &str) -> Option<&Figure> {
        let mut of_part = self.of(part);
        of_part.find_map(|found| {
            let is_same = found.scenario == scenario && found.broker == broker;
            is_same.then(|| found.figures.get(name))?
        })
    }

    /// The median of a figure, if it was measured.
    #[must_use]
    pub fn median(&self, part: Part, scenario: &str, broker: &str, name: &str) -> Option<f64> {
        Some(self.figure(part, scenario, broker, name)?.median)
    }

    /// The scenarios of a part, in the order in which they were measured first.
    #[must_use]
    pub fn scenarios(&self, part: Part) -> Vec<&str> {
        distinct(self.of(part).map(|found| found.scenario.as_str()))
    }

    /// The brokers of a part: `wirelimit`, RaftMQ, and the others in the order of their names.
    #[must_use]
    pub fn brokers(&self, part: Part) -> Vec<&str> {
        let mut brokers = distinct(self.of(part).map(|found| found.broker.as_str()));
        brokers.sort_by_key(|broker| {
            let is_other = !broker.starts_with("RaftMQ");
            (
                is_other && !broker.starts_with(WIRE_LIMIT),
                !is_other,
                *broker,
            )
        });
        brokers
    }

    pub(super) fn of(&self, part: Part) -> impl Iterator<Item = &Measurement> {
        let measurements = self.measurements.iter();
        measurements.filter(move |measurement| measurement.part == part)
    }

    pub(super) fn write(&self, folder: &Path) -> Result<(), Failure> {
        let text = serde_json::to_string_pretty(self)?;
        Ok(std::fs::write(folder.join(FILE), text + "\n")?)
    }

    /// Whether the folder has the results of a run.
    pub(super) fn is_in(folder: &Path) -> bool {
        folder.join(FILE).exists()
    }

    pub(super) fn read(folder: &Path) -> Result<Self, Failure> {
        let file = folder.join(FILE);
        let told = |reason: &dyn std::fmt::Display| format!("{}: {reason}", file.display());
        let text = std::fs::read_to_string(&file).map_err(|error| told(&error))?;
        Ok(serde_json::from_str(&text).map_err(|error| told(&error))?)
    }
}

fn distinct<'a>(names: impl Iterator<Item = &'a str>) -> Vec<&'a str> {
    let mut distinct = Vec::new();
    for name in names {
        if !distinct.contains(&name) {
            distinct.push(name);
        }
    }
    distinct
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;

    /// A report with two scenarios of the part `one-node`.
    pub(in super::super) fn example() -> Report {
        let mut report = Report {
            machine: Machine::example(),
            is_whole: true,
            is_quick: false,
            rounds: 3,
            measurements: Vec::new(),
            faults: Vec::new(),
        };
        let brokers = [
            ("mosquitto 2.0.20", 4.0),
            ("RaftMQ", 0.5),
            ("wirelimit", 0.4),
        ];
        for (broker, cpu_us) in brokers {
            for (scenario, factor) in [("10 → 10, QoS 0", 1.0), ("10 → 10, QoS 2", 2.0)] {
                if broker == "wirelimit" && scenario.ends_with('2') {
                    continue;
                }
                for round in [1.5, 0.9, 1.0] {
                    let figures = [
                        ("cpu_us_per_delivery", cpu_us * factor * round),
                        ("delivered_per_s", 1_234_567.0 / factor),
                    ];
                    report.add((Part::OneNode, scenario, broker), figures);
                }
            }
        }
        report
    }

    /// The example report, extended with all figures of the README.
    pub(in super::super) fn whole() -> Report {
        let mut report = example();
        let cluster = "RaftMQ, 3 nodes";
        let rate = [("delivered_per_s", 384_567.0)];
        report.add((Part::ThreeNodes, "1 → 500, QoS 1", cluster), rate);
        let pause = [("first_suback_ms", 2_170.0)];
        report.add((Part::Failover, "leader killed", cluster), pause);
        for (placement, broker, rate) in [
            ("one node", "RaftMQ", 150_000.0),
            ("near subscribers", cluster, 70_000.0),
            ("far subscribers", cluster, 60_000.0),
        ] {
            report.add(
                (Part::Persistent, placement, broker),
                [("delivered_per_s", rate)],
            );
        }
        for (broker, bytes) in [("RaftMQ", 2_000.0), ("mosquitto 2.0.20", 700.0)] {
            report.add(
                (Part::Clients, "10 clients", broker),
                [("bytes_per_connection", bytes)],
            );
        }
        report
    }

    #[test]
    fn figures_are_medians_of_the_rounds() {
        let report = example();
        let figure = |name| report.figure(Part::OneNode, "10 → 10, QoS 0", "RaftMQ", name);
        let cpu = figure("cpu_us_per_delivery").expect("a figure");
        assert_eq!((cpu.median, cpu.rounds.len()), (0.5, 3));
        assert_eq!(figure("other"), None);
        let mut even = Figure::default();
        [4.0, 1.0, 2.0, 9.0]
            .into_iter()
            .for_each(|value| even.add(value));
        assert_eq!(even.median, 3.0);
    }

    #[test]
    fn raftmq_is_listed_between_wirelimit_and_the_other_brokers() {
        let report = example();
        let expected = ["wirelimit", "RaftMQ", "mosquitto 2.0.20"];
        assert_eq!(report.brokers(Part::OneNode), expected);
        assert_eq!(report.scenarios(Part::OneNode).len(), 2);
        assert!(report.scenarios(Part::Failover).is_empty());
    }

    #[test]
    fn a_report_is_read_as_it_was_written() {
        let folder = tempfile::tempdir().expect("a folder");
        let report = example();
        report.write(folder.path()).expect("written");
        assert_eq!(Report::read(folder.path()).expect("read"), report);
        let missing = folder.path().join("missing");
        assert!(Report::read(&missing).is_err());
    }
}
