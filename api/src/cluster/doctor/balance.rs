//! Clients that stay spread unevenly over the nodes, as after a restart.

use std::collections::BTreeMap;
use std::time::Duration;

use raftmq_api_types::Severity;

use super::naming::list;
use super::{Evidence, Finding};
use crate::cluster::evidence::{NodeEvidence, answered};

/// Longer than a usual rolling restart, during which an imbalance is normal.
const LASTING: Duration = Duration::from_secs(600);
/// A smaller distance from the mean is not worth a reconnect, and bridges alone can cause it.
const CONNECTIONS_MIN: u64 = 10;

/// The connections of each node that takes clients.
fn connections(nodes: &[NodeEvidence]) -> BTreeMap<u64, u64> {
    answered(nodes)
        .filter(|(node, answer)| {
            node.state().takes_clients() && answer.drain.is_none() && !answer.is_closed
        })
        .map(|(node, answer)| (node.id, answer.connections))
        .collect()
}

/// Whether a node differs from the mean by more than half of it.
pub(crate) fn is_uneven(nodes: &[NodeEvidence]) -> bool {
    let counts = connections(nodes);
    let mean = counts.values().sum::<u64>() / counts.len().max(1) as u64;
    counts
        .values()
        .any(|count| count.abs_diff(mean) > CONNECTIONS_MIN.max(mean / 2))
}

pub(super) fn findings(evidence: &Evidence) -> Vec<Finding> {
    if evidence.uneven_for < LASTING || !is_uneven(&evidence.nodes) {
        return Vec::new();
    }
    let counts = connections(&evidence.nodes);
    let shown: Vec<_> = counts
        .iter()
        .map(|(id, count)| format!("{count} on node {id}"))
        .collect();
    let message = format!("The clients are spread unevenly: {}.", list(&shown));
    let finding = Finding::new(Severity::Notice, "clients_uneven", message)
        .shown_by("minutes", evidence.uneven_for.as_secs() / 60)
        .fixed_by("If the clients can use any node, run raftmq ctl rebalance.");
    vec![finding]
}

#[cfg(test)]
mod tests {
    use super::super::diagnose;
    use super::super::testing::{codes, healthy, node};
    use super::*;

    fn cluster(counts: [u64; 3], uneven_for: Duration) -> Evidence {
        let nodes = (1..)
            .zip(counts)
            .map(|(id, count)| node(id, |node| node.connections = count))
            .collect();
        Evidence {
            nodes,
            uneven_for,
            ..healthy()
        }
    }

    #[test]
    fn only_a_large_and_lasting_imbalance_is_a_notice() {
        assert_eq!(
            codes(&diagnose(&cluster([31, 31, 0], LASTING))),
            ["clients_uneven"]
        );
        assert_eq!(findings(&cluster([31, 31, 0], LASTING / 2)), []);
        assert_eq!(findings(&cluster([5, 5, 0], LASTING)), []);
        assert_eq!(findings(&cluster([400, 300, 200], LASTING)), []);
    }

    #[test]
    fn a_drained_node_is_meant_to_be_empty() {
        let mut evidence = cluster([90, 90, 0], LASTING);
        evidence.nodes[2] = node(3, |node| node.drain = Some(Default::default()));
        assert_eq!(findings(&evidence), []);
    }
}
