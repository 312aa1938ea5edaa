//! Repeats the values of `/metrics/prometheus` under RMQTT's names, so that dashboards and alerts made for RMQTT keep
//! working. An alert on a missing name would never fire again.
//!
//! | family | `item` |
//! | --- | --- |
//! | `rmqtt_nodes` | `running`, and the machine: `load1`, `memory_used`, ... |
//! | `rmqtt_stats` | the gauges of `/stats`: `connections.count`, `connections.max`, ... |
//! | `rmqtt_metrics` | the counters of `/metrics`: `client.connected`, ... |
//!
//! `node` is the number of a node, or `all` for the cluster.

use super::exposition::{Exposition, Labels};
use crate::node::Machine;
use raftmq_telemetry::counters::{Metric, Metrics, Stat, Stats};

/// The samples of one node, or of all together.
#[derive(Default)]
pub(super) struct Series {
    /// Nodes that answer.
    running: u32,
    machine: Machine,
    pub(super) stats: Stats,
    metrics: Metrics,
}

impl Series {
    /// The samples of one reachable node.
    pub(super) fn new(machine: &Machine, stats: &Stats, metrics: &Metrics) -> Series {
        let mut series = Series::default();
        series.add(machine, stats, metrics);
        series
    }

    /// Adds the values of another node.
    pub(super) fn add(&mut self, machine: &Machine, stats: &Stats, metrics: &Metrics) {
        let sum = &mut self.machine;
        sum.load1 += machine.load1;
        sum.load5 += machine.load5;
        sum.load15 += machine.load15;
        sum.memory_total_bytes += machine.memory_total_bytes;
        sum.memory_free_bytes += machine.memory_free_bytes;
        sum.disk_total_bytes += machine.disk_total_bytes;
        sum.disk_free_bytes += machine.disk_free_bytes;
        self.running += 1;
        self.stats.add(stats);
        self.metrics.add(metrics);
    }

    pub(super) fn tell(&self, exposition: &mut Exposition, node: &str) {
        tell_running(exposition, node, self.running);
        let machine = &self.machine;
        let memory_used = machine
            .memory_total_bytes
            .saturating_sub(machine.memory_free_bytes);
        for (item, value) in [
            ("load1", machine.load1),
            ("load5", machine.load5),
            ("load15", machine.load15),
            ("memory_total", machine.memory_total_bytes as f64),
            ("memory_used", memory_used as f64),
            ("memory_free", machine.memory_free_bytes as f64),
            ("disk_total", machine.disk_total_bytes as f64),
            ("disk_free", machine.disk_free_bytes as f64),
        ] {
            exposition.gauge("rmqtt_nodes", NODES, labels(node, item), value);
        }
        for stat in Stat::ALL {
            let index = *stat as usize;
            for name in stat.names() {
                for (what, values) in [("count", &self.stats.count), ("max", &self.stats.max)] {
                    let labels = labels(node, &format!("{name}.{what}"));
                    exposition.gauge("rmqtt_stats", STATS, labels, values[index] as f64);
                }
            }
        }
        for metric in Metric::ALL {
            let labels = labels(node, metric.name());
            let value = self.metrics[*metric] as f64;
            exposition.gauge("rmqtt_metrics", METRICS, labels, value);
        }
    }
}

const NODES: &str = "RMQTT's name for the state of nodes and their machines.";
const STATS: &str = "RMQTT's name for the gauges of /stats.";
const METRICS: &str = "RMQTT's name for the counters of /metrics.";

/// Writes `running`, the only sample of an unreachable node.
pub(super) fn tell_running(exposition: &mut Exposition, node: &str, running: u32) {
    let labels = labels(node, "running");
    exposition.gauge("rmqtt_nodes", NODES, labels, f64::from(running));
}

fn labels(node: &str, item: &str) -> Labels {
    vec![("node", node.to_owned()), ("item", item.to_owned())]
}
