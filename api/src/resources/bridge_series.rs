//! The series for Prometheus about bridges. They come from the attributes of the bridge plugins, so that they agree
//! with `/plugins`. The plugins' files bound the values of the labels.

use super::exposition::{Exposition, Labels};
use crate::node::PluginRow;
use serde_json::Value;

const BRIDGE_PLUGINS: &str = "rmqtt-bridge-";

pub(super) fn tell_bridges(exposition: &mut Exposition, node: &Labels, plugins: &[PluginRow]) {
    let bridges = plugins
        .iter()
        .filter(|row| row.name.starts_with(BRIDGE_PLUGINS));
    let attributes =
        bridges.filter_map(|row| serde_json::from_str::<Value>(&row.attributes_json).ok());
    for attributes in attributes {
        for entry in attributes["entries"].as_array().into_iter().flatten() {
            tell_entry(exposition, node, entry);
        }
    }
}

fn tell_entry(exposition: &mut Exposition, node: &Labels, entry: &Value) {
    let text = |name: &str| entry[name].as_str().unwrap_or_default().to_owned();
    let mut labels = node.clone();
    labels.extend([("bridge", text("bridge")), ("entry", text("clientid"))]);
    for (name, help, value) in [
        (
            "raftmq_bridge_running",
            "Whether the node runs the entry (1) or not (0).",
            Some(u64::from(entry["role"] == "running")),
        ),
        (
            "raftmq_bridge_connected",
            "Whether the node runs the entry, and is connected and subscribed (1) or not (0).",
            Some(u64::from(entry["remote_connected"] == true)),
        ),
        (
            "raftmq_bridge_backlog_messages",
            "Messages of the entry that wait in this cluster.",
            entry["backlog"].as_u64(),
        ),
        (
            "raftmq_bridge_stalled_seconds",
            "How long the oldest message of the entry has not moved.",
            entry["stalled_seconds"].as_u64(),
        ),
        (
            "raftmq_bridge_backlog_seconds",
            "The age of the oldest message of its stream that the entry has not sent.",
            entry["backlog_seconds"].as_u64(),
        ),
        (
            "raftmq_bridge_stream_full_in_seconds",
            "When the stream of the entry drops or refuses messages, if the entry sends no more.",
            entry["stream_full_in_seconds"].as_u64(),
        ),
    ] {
        // Some values exist only for an entry with a stream.
        if let Some(value) = value {
            exposition.gauge(name, help, labels.clone(), value as f64);
        }
    }
    if let Some(count) = entry["forwarded"].as_u64() {
        let help = "Messages that the other side of the entry has taken.";
        exposition.counter("raftmq_bridge_forwarded_total", help, labels.clone(), count);
    }
    for (reason, count) in entry["dropped"].as_object().into_iter().flatten() {
        let mut labels = labels.clone();
        labels.push(("reason", reason.clone()));
        let (help, count) = ("Messages that the entry has not forwarded.", count.as_u64());
        exposition.counter(
            "raftmq_bridge_dropped_total",
            help,
            labels,
            count.unwrap_or(0),
        );
    }
}
