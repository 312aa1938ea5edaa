//! Nodes that are near their connection limit, or would be beyond it after a failover.

use raftmq_api_types::Severity;

use super::Evidence;
use super::{Finding, Remedy};
use crate::cluster::evidence::answered;

/// Percentage of a node's connection limit.
const NEAR_PERCENT: u64 = 80;
const FULL_PERCENT: u64 = 95;
/// With fewer nodes that serve, one is missing already, or a failure ends the quorum.
const FAILOVER_NODES_MIN: usize = 3;

pub(super) fn findings(evidence: &Evidence) -> Vec<Finding> {
    let near = answered(&evidence.nodes).filter_map(|(node, answer)| {
        let (open, most) = (answer.connections, answer.connections_max);
        let percent = open.saturating_mul(100).checked_div(most)?;
        let severity = match percent {
            FULL_PERCENT.. => Severity::Critical,
            NEAR_PERCENT.. => Severity::Warning,
            _ => return None,
        };
        let message = format!("Node {} has {open} of {most} connections.", node.name);
        Some(
            Finding::new(severity, "connections_near_limit", message)
                .at(node.id)
                .shown_by("connections", open)
                .shown_by("connections_max", most)
                .fixed_by(evidence.words(Remedy::RaiseConnectionLimit)),
        )
    });
    near.chain(no_room_for_failover(evidence)).collect()
}

/// The node with the most clients that the others could not take.
fn no_room_for_failover(evidence: &Evidence) -> Option<Finding> {
    let mut takers = Vec::new();
    for (node, answer) in answered(&evidence.nodes) {
        if node.state().takes_clients() && !answer.is_closed {
            takers.push((node.id, answer.connections, answer.free_connections?));
        }
    }
    if takers.len() < FAILOVER_NODES_MIN {
        return None;
    }
    let all_free: u64 = takers.iter().map(|(_, _, free)| free).sum();
    let lacking = takers.into_iter().filter_map(|(id, open, free)| {
        let room = all_free - free;
        (room < open).then(|| (open - room, id, open, room))
    });
    let (_, id, open, room) = lacking.max()?;
    let message = format!(
        "If node {id} fails or restarts, the other nodes have room for only {room} of its {open} connections."
    );
    let raise = evidence.words(Remedy::RaiseConnectionLimit);
    Some(
        Finding::new(Severity::Warning, "no_room_for_failover", message)
            .at(id)
            .shown_by("connections", open)
            .shown_by("room", room)
            .fixed_by(format!(
                "{raise} If neither is near, raise node.max_memory."
            )),
    )
}

#[cfg(test)]
mod tests {
    use super::super::testing::{codes, healthy, healthy_with, node};
    use super::*;

    fn with_connections(open: u64, most: u64) -> Vec<Finding> {
        findings(&healthy_with(2, |node| {
            (node.connections, node.connections_max) = (open, most);
        }))
    }

    #[test]
    fn four_fifths_are_near_the_limit() {
        assert_eq!(with_connections(79, 100), []);
        assert_eq!(
            codes(&with_connections(80, 100)),
            ["connections_near_limit"]
        );
        assert_eq!(with_connections(95, 100)[0].severity, Severity::Critical);
    }

    #[test]
    fn the_other_nodes_need_room_for_the_clients_of_one() {
        let with_free = |free| {
            let filled = |id| {
                node(id, |answer| {
                    answer.connections = 600;
                    answer.free_connections = free;
                })
            };
            let nodes = (1..=3).map(filled).collect();
            findings(&Evidence { nodes, ..healthy() })
        };
        assert_eq!(with_free(Some(300)), []);
        assert_eq!(codes(&with_free(Some(299))), ["no_room_for_failover"]);
        assert_eq!(with_free(None), [], "nodes of 0.6.0");
    }

    #[test]
    fn an_unknown_limit_is_no_finding() {
        assert_eq!(with_connections(5, 0), []);
    }
}
