//! The options of the load generator.

use std::net::{SocketAddr, ToSocketAddrs};
use std::time::Duration;

use super::Quantity;
use crate::arguments::{Arguments, Flag, HELP, flag};
use crate::packet::Version;

/// The usage text of `mqload`.
pub const USAGE: &str = "\
Loads an MQTT broker with many clients and prints the figures as JSON

Usage: mqload <SCENARIO> [OPTIONS]

Scenarios:
  clients  Connect clients and subscribe: rates, CPU time and memory for each
  flow     Publish as fast as messages arrive: deliveries per second, CPU time for each
  latency  Publish at a fixed rate: percentiles of the time from publisher to subscriber, and to PUBACK

With --grow, flow reads one size after the other from the lines of its standard input. It grows to each, and prints a line of figures:
  connections    Publishers and subscribers together; each subscriber has a topic of its own
  subscriptions  Further subscriptions that match no message, spread over --clients other clients
  fan-out        Subscribers of one topic
  payload        Bytes of a payload

The exit status is 1 if the broker refused or lost something, and 2 for wrong arguments.
";

/// The options of `mqload`.
pub const FLAGS: &[Flag] = &[
    flag(
        "brokers",
        "LIST",
        "Addresses of the nodes, host:port,host:port [default: 127.0.0.1:1883]",
    ),
    flag(
        "subscriber-brokers",
        "LIST",
        "Addresses for the subscribers, if they are to use other nodes",
    ),
    flag(
        "processes",
        "LIST",
        "Process numbers of the broker, on this machine, to measure its CPU time and memory",
    ),
    flag("clients", "N", "clients: number of clients [default: 1000]"),
    flag(
        "filters",
        "N",
        "clients: subscriptions of each client [default: 10]",
    ),
    flag(
        "publishers",
        "N",
        "flow, latency: number of publishers [default: 10]",
    ),
    flag(
        "subscribers",
        "N",
        "flow, latency: number of subscribers [default: 10]",
    ),
    flag(
        "topics",
        "N",
        "flow, latency: number of topics [default: the smaller one of publishers and subscribers]",
    ),
    flag(
        "share",
        "GROUP",
        "flow, latency: the subscribers are a shared subscription",
    ),
    flag(
        "payload",
        "BYTES",
        "flow, latency: size of a payload, for latency at least 8 [default: 64]",
    ),
    flag("retain", "", "flow, latency: publish retained messages"),
    flag(
        "warm-up",
        "SECONDS",
        "flow, latency: time before the measured part [default: 1]",
    ),
    flag(
        "seconds",
        "SECONDS",
        "flow, latency: length of the measured part [default: 5]",
    ),
    flag(
        "settle",
        "SECONDS",
        "Rest before the first message, and before memory is read [default: 0.5]",
    ),
    flag(
        "inflight",
        "N",
        "flow, latency: unacknowledged messages of a publisher with QoS 1 or 2 [default: 20]",
    ),
    flag(
        "window",
        "N",
        "flow: deliveries that may be outstanding, so that no queue overflows [default: 2000]",
    ),
    flag(
        "window-bytes",
        "BYTES",
        "flow: the same limit for the payloads of these deliveries [default: none]",
    ),
    flag(
        "grow",
        "QUANTITY",
        "flow: measure at growing sizes, see above",
    ),
    flag(
        "rate",
        "N",
        "latency: messages per second of all publishers [default: 1000]",
    ),
    flag(
        "qos",
        "N",
        "QoS of publications and subscriptions [default: 0]",
    ),
    flag("v5", "", "Use MQTT 5.0 instead of 3.1.1"),
    flag("wildcards", "", "Subscribe to filters with wildcards"),
    flag(
        "durable",
        "",
        "The sessions of subscribers outlive their connections",
    ),
    flag(
        "prefix",
        "TEXT",
        "Start of all topics and client ids [default: mqload]",
    ),
    flag(
        "timeout",
        "SECONDS",
        "Time for all clients to connect, and to subscribe [default: 120]",
    ),
    HELP,
];

const CLIENTS_MAX: usize = 1_000_000;
const SECONDS_MAX: f64 = 86_400.0;
/// A payload begins with the time at which it was sent, if it is large enough.
pub(super) const TIMESTAMP_BYTES: usize = 8;
pub(super) const PAYLOAD_BYTES_MAX: usize = 1 << 20;

/// The workload to measure.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Scenario {
    /// Connections and subscriptions.
    Clients,
    /// Maximum delivery throughput.
    Flow,
    /// Delivery latency at a fixed rate.
    Latency,
}

/// The arguments of `mqload`.
#[derive(Debug, Clone)]
#[expect(missing_docs, reason = "FLAGS describes them")]
pub struct Options {
    pub scenario: Scenario,
    pub brokers: Vec<SocketAddr>,
    pub subscriber_brokers: Vec<SocketAddr>,
    pub processes: Vec<u32>,
    pub clients: usize,
    pub filters: usize,
    pub publishers: usize,
    pub subscribers: usize,
    pub topics: usize,
    pub share: Option<String>,
    pub payload_bytes: usize,
    pub retains: bool,
    pub warm_up: Duration,
    pub duration: Duration,
    pub settle: Duration,
    pub inflight: usize,
    pub window: u64,
    pub window_bytes: Option<u64>,
    pub growth: Option<Quantity>,
    pub rate: f64,
    pub qos: u8,
    pub version: Version,
    pub has_wildcards: bool,
    pub is_durable: bool,
    pub prefix: String,
    pub timeout: Duration,
}

impl Options {
    /// A flow does not time acknowledgements, because that would slow the generator down.
    pub(super) fn times_pubacks(&self) -> bool {
        self.scenario == Scenario::Latency && self.qos > 0
    }

    pub(super) fn has_timestamps(&self) -> bool {
        self.payload_bytes >= TIMESTAMP_BYTES
    }

    /// The deliveries that may be outstanding in a flow, at least one.
    pub(super) fn deliveries_max(&self) -> u64 {
        let payload_bytes = self.payload_bytes as u64;
        let fitting = self
            .window_bytes
            .and_then(|bytes| bytes.checked_div(payload_bytes));
        fitting.map_or(self.window, |fitting| fitting.clamp(1, self.window))
    }

    /// Reads the arguments.
    ///
    /// # Errors
    /// When an argument is missing or invalid.
    pub fn read(arguments: &Arguments) -> Result<Self, String> {
        let scenario = match arguments.words() {
            [word] => match word.as_str() {
                "clients" => Scenario::Clients,
                "flow" => Scenario::Flow,
                "latency" => Scenario::Latency,
                other => return Err(format!("unknown scenario {other:?}")),
            },
            [] => return Err("a scenario is missing".into()),
            [_, more, ..] => return Err(format!("unexpected argument {more:?}")),
        };
        let count = |name, least: usize, default| {
            let number = arguments.number(name, least..=CLIENTS_MAX)?;
            Ok::<_, String>(number.unwrap_or(default))
        };
        let seconds = |name, default| {
            let number = arguments.number(name, 0.0..=SECONDS_MAX)?;
            Ok::<_, String>(Duration::from_secs_f64(number.unwrap_or(default)))
        };
        let text = |name, default: &str| arguments.text(name).unwrap_or(default).to_owned();
        let brokers = addresses("brokers", &text("brokers", "127.0.0.1:1883"))?;
        let subscriber_brokers = match arguments.text("subscriber-brokers") {
            Some(list) => addresses("subscriber-brokers", list)?,
            None => brokers.clone(),
        };
        let (publishers, subscribers) = (count("publishers", 1, 10)?, count("subscribers", 1, 10)?);
        let growth = arguments.text("grow").map(Quantity::named).transpose()?;
        if growth.is_some() && scenario != Scenario::Flow {
            return Err("--grow needs the scenario flow".into());
        }
        let payload_bytes_min = match scenario {
            Scenario::Latency => TIMESTAMP_BYTES,
            _ => 0,
        };
        Ok(Self {
            scenario,
            brokers,
            subscriber_brokers,
            processes: processes(arguments.text("processes"))?,
            clients: count("clients", 1, 1_000)?,
            filters: count("filters", 0, 10)?,
            publishers,
            subscribers,
            topics: count("topics", 1, publishers.min(subscribers))?,
            share: arguments.text("share").map(str::to_owned),
            payload_bytes: arguments
                .number("payload", payload_bytes_min..=PAYLOAD_BYTES_MAX)?
                .unwrap_or(64),
            retains: arguments.has("retain"),
            warm_up: seconds("warm-up", 1.0)?,
            duration: seconds("seconds", 5.0)?,
            settle: seconds("settle", 0.5)?,
            inflight: arguments.number("inflight", 1..=65_535)?.unwrap_or(20),
            window: arguments.number("window", 1..=u64::MAX)?.unwrap_or(2_000),
            window_bytes: arguments.number("window-bytes", 1..=u64::MAX)?,
            growth,
            rate: arguments.number("rate", 1.0..=1e9)?.unwrap_or(1_000.0),
            qos: arguments.number("qos", 0..=2)?.unwrap_or(0),
            version: match arguments.has("v5") {
                true => Version::V5,
                false => Version::V3,
            },
            has_wildcards: arguments.has("wildcards"),
            is_durable: arguments.has("durable"),
            prefix: text("prefix", "mqload"),
            timeout: seconds("timeout", 120.0)?,
        })
    }
}

fn addresses(name: &str, list: &str) -> Result<Vec<SocketAddr>, String> {
    let resolve = |entry: &str| {
        let mut found = entry
            .to_socket_addrs()
            .map_err(|error| format!("--{name} {entry:?}: {error}"))?;
        let first = found.next();
        first.ok_or_else(|| format!("--{name} {entry:?}: the name has no address"))
    };
    list.split(',').map(resolve).collect()
}

fn processes(list: Option<&str>) -> Result<Vec<u32>, String> {
    let number = |entry: &str| {
        let number = entry.parse();
        number.map_err(|_| format!("--processes {entry:?}: expected the number of a process"))
    };
    list.map_or(Ok(Vec::new()), |list| list.split(',').map(number).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(line: &str) -> Result<Options, String> {
        let words = line.split_whitespace().map(str::to_owned);
        Options::read(&Arguments::parse(words, FLAGS)?)
    }

    #[test]
    fn defaults_fit_the_topology() {
        let options = read("flow --publishers 1 --subscribers 500").expect("valid");
        assert_eq!((options.topics, options.qos), (1, 0));
        assert_eq!(options.subscriber_brokers, options.brokers);
        assert_eq!(options.duration, Duration::from_secs(5));
    }

    #[test]
    fn large_payloads_narrow_the_window() {
        let window = |payload| {
            let line = format!("flow --window-bytes 1000000 --payload {payload}");
            read(&line).expect("valid").deliveries_max()
        };
        let windows = [0, 64, 4_096, 1 << 20].map(window);
        assert_eq!(windows, [2_000, 2_000, 244, 1]);
        let unlimited = read("flow --payload 4096").expect("valid");
        assert_eq!(unlimited.deliveries_max(), 2_000);
    }

    #[test]
    fn wrong_arguments_are_refused_with_their_names() {
        let refused = |line| read(line).expect_err(line);
        assert_eq!(refused(""), "a scenario is missing");
        assert_eq!(refused("flood"), r#"unknown scenario "flood""#);
        assert_eq!(refused("flow latency"), r#"unexpected argument "latency""#);
        assert_eq!(
            refused("latency --grow payload"),
            "--grow needs the scenario flow"
        );
        assert!(refused("flow --grow nodes").starts_with(r#"--grow "nodes": expected one of "#));
        assert!(refused("flow --brokers nonsense").starts_with(r#"--brokers "nonsense": "#));
        assert_eq!(
            refused("flow --processes 1,x"),
            r#"--processes "x": expected the number of a process"#
        );
        assert_eq!(
            refused("latency --payload 7"),
            r#"--payload "7": expected a number from 8 to 1048576"#
        );
    }
}
