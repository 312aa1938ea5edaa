//! The curves: the load and the sizes of each, and its points in a report.

use crate::load::Quantity;
use crate::suite::Options;
use crate::suite::report::{Part, Report};

/// The names of figures.
pub(super) const CPU: &str = "cpu_us_per_delivery";
pub(super) const MEMORY: &str = "resident_bytes";

/// The name of the broker in all curves.
pub(super) const RAFTMQ: &str = "RaftMQ";

/// The cost of a delivery against one quantity.
#[derive(Debug, PartialEq)]
pub(super) struct Curve {
    /// `None` for the nodes, which `mqload` cannot add.
    pub(super) quantity: Option<Quantity>,
    pub(super) title: &'static str,
    /// The heading of the sizes.
    pub(super) unit: &'static str,
    /// Describes the load.
    pub(super) text: &'static str,
    /// The arguments of `mqload flow`.
    pub(super) arguments: &'static str,
    sizes: &'static [usize],
    quick_sizes: &'static [usize],
}

// The messages in one write determine the cost of a delivery more than anything else, so the windows of the connections and
// of the fan-out keep their number the same at all sizes.
pub(super) const CONNECTIONS: Curve = Curve {
    quantity: Some(Quantity::Connections),
    title: "Connections",
    unit: "connections",
    text: "10 connections publish. Each of the others has a topic of its own, and they get messages in turn. So every delivery needs its own\n\
           write, as with devices that get a message now and then.",
    arguments: "--publishers 10 --window 64",
    sizes: &[100, 1_000, 5_000, 18_000],
    quick_sizes: &[100, 400],
};
pub(super) const SUBSCRIPTIONS: Curve = Curve {
    quantity: Some(Quantity::Subscriptions),
    title: "Other subscriptions",
    unit: "subscriptions",
    text: "10 → 10, while 200 other clients hold filters such as `mqload/room/other-7/#`, which match no message. The 10 topics stay in the cache\n\
           of routes.",
    arguments: "--publishers 10 --subscribers 10 --clients 200",
    sizes: &[0, 50_000, 500_000, 2_000_000],
    quick_sizes: &[0, 5_000],
};
const FAN_OUT: Curve = Curve {
    quantity: Some(Quantity::FanOut),
    title: "Fan-out",
    unit: "subscribers",
    text: "One publisher sends 8 messages to one topic, and the next 8 when all subscribers have them.",
    arguments: "--publishers 1 --window 1",
    sizes: &[1, 10, 100, 1_000, 10_000],
    quick_sizes: &[1, 100],
};
pub(super) const PAYLOAD: Curve = Curve {
    quantity: Some(Quantity::Payload),
    title: "Payload",
    unit: "bytes",
    text: "10 → 10, with about 1 MB of payloads in transit at most. Here the work grows with the size, because each byte is copied.",
    arguments: "--publishers 10 --subscribers 10",
    sizes: &[0, 250, 4_000, 64_000, 1_000_000],
    quick_sizes: &[0, 64_000],
};
pub(super) const NODES: Curve = Curve {
    quantity: None,
    title: "Nodes",
    unit: "nodes",
    text: "10 → 10, with the publishers on node 1 and the subscribers on the others. In a cluster each message passes two nodes, whatever their\n\
           number. The CPU time is that of all nodes; `wirelimit` is always one process.",
    arguments: "--publishers 10 --subscribers 10",
    sizes: &[1, 3, 5],
    quick_sizes: &[1, 3],
};

/// All curves, in the order of the page.
pub(super) const CURVES: [&Curve; 5] = [&CONNECTIONS, &SUBSCRIPTIONS, &FAN_OUT, &PAYLOAD, &NODES];

impl Curve {
    /// The sizes to measure.
    pub(super) fn sizes(&self, options: &Options) -> &'static [usize] {
        match options.is_quick {
            true => self.quick_sizes,
            false => self.sizes,
        }
    }

    fn name(&self) -> &'static str {
        self.quantity.map_or("nodes", Quantity::name)
    }

    /// The scenario of a size in a report.
    pub(super) fn scenario(&self, size: usize) -> String {
        format!("{} {size}", self.name())
    }

    /// Each size at which a figure was measured, with its median.
    pub(super) fn points(&self, report: &Report, broker: &str, figure: &str) -> Vec<(usize, f64)> {
        let point = |scenario: &str| {
            let size = scenario.strip_prefix(self.name())?.trim().parse().ok()?;
            Some((size, report.median(Part::Growth, scenario, broker, figure)?))
        };
        let scenarios = report.scenarios(Part::Growth);
        scenarios.into_iter().filter_map(point).collect()
    }

    /// A figure of RaftMQ at one size.
    pub(super) fn at(&self, report: &Report, size: usize, figure: &str) -> Option<f64> {
        report.median(Part::Growth, &self.scenario(size), RAFTMQ, figure)
    }
}
