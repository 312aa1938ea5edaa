//! The series for Prometheus about consumers that stand still or fall behind. A node names a bounded number of them.

use raftmq_proto::v1::Stalls;

use super::exposition::{Exposition, Labels};

pub(super) fn tell_stalls(exposition: &mut Exposition, node: &Labels, stalls: &Stalls) {
    let help = "Consumers that stand still although messages wait, or fall ever further behind.";
    exposition.gauge(
        "raftmq_consumers_stalled",
        help,
        node.clone(),
        stalls.count as f64,
    );
    let mut named = std::collections::BTreeSet::new();
    for stall in &stalls.worst {
        let mut labels = node.clone();
        let texts = [
            ("kind", &stall.kind),
            ("name", &stall.name),
            ("source", &stall.source),
        ];
        labels.extend(texts.map(|(label, text)| (label, text.clone())));
        // Shortened names can be equal.
        if named.insert(texts) {
            let help = "How long the consumer has stood still, or has fallen behind.";
            exposition.gauge(
                "raftmq_consumer_stalled_seconds",
                help,
                labels,
                stall.seconds as f64,
            );
        }
    }
}
