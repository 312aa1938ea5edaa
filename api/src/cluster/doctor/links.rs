//! Links between nodes that are down, full, or stalled.

use raftmq_api_types::Severity;

use super::{Evidence, PASSING_MS};
use super::{Finding, Remedy};
use crate::cluster::evidence::answered;
use crate::node::LinkState;

/// A link counts as full at this percentage of its window.
const FULL_PERCENT: u64 = 80;
/// A healthy peer acknowledges a batch long before it reaches this age.
const STALLED_MS: u64 = 5_000;

const FULL_FIX: &str = "See whether the network between the nodes or the receiving node is the \
    bottleneck; for bursts raise cluster.link_window.";

pub(super) fn findings(evidence: &Evidence) -> Vec<Finding> {
    // No node can begin a life then, and links need one.
    if !evidence.view().has_quorum() && super::quorum::doubting(evidence).is_some() {
        return Vec::new();
    }
    let answers = |id: u64| {
        evidence
            .nodes
            .iter()
            .any(|n| n.id == id && n.answer.is_ok())
    };
    let links = answered(&evidence.nodes)
        .flat_map(|(node, answer)| answer.links.iter().map(move |link| (node.id, link)));
    // Skip the links of unreachable and slow nodes: other rules report those nodes.
    let is_slow = |id| super::slow_nodes::is_slow(evidence, id);
    let links =
        links.filter(|(node, link)| answers(link.peer) && !is_slow(*node) && !is_slow(link.peer));
    links
        .filter_map(|(node, link)| finding(evidence, node, link))
        .collect()
}

fn finding(evidence: &Evidence, node: u64, link: &LinkState) -> Option<Finding> {
    let held = link.queued_bytes.saturating_add(link.in_flight_bytes);
    let peer = link.peer;
    let is_passing = link.steady_ms < PASSING_MS;
    let finding = if !link.up && !is_passing {
        let message =
            format!("The link from node {node} to node {peer} is down, though both answer.");
        Finding::new(Severity::Critical, "link_down", message).fixed_by(format!(
            "{} The log of node {node} has the reason: {}.",
            evidence.words(Remedy::CheckNetwork(peer)),
            evidence.words(Remedy::ReadLog(node))
        ))
    } else if held.saturating_mul(100) >= link.window_bytes.saturating_mul(FULL_PERCENT) {
        let message = format!(
            "The link from node {node} to node {peer} is full: QoS 0 is dropped and \
             publishers of QoS 1 and 2 wait."
        );
        Finding::new(Severity::Warning, "link_full", message).fixed_by(FULL_FIX)
    } else if link.oldest_unacknowledged_ms >= STALLED_MS && !is_passing {
        let message = format!("Node {peer} takes nothing from its link with node {node}.");
        Finding::new(Severity::Warning, "link_stalled", message)
            .fixed_by(evidence.words(Remedy::RestartIfHung(peer)))
    } else {
        return None;
    };
    Some(
        finding
            .at(node)
            .shown_by("peer", peer)
            .shown_by("held_bytes", held)
            .shown_by("window_bytes", link.window_bytes)
            .shown_by("oldest_unacknowledged_ms", link.oldest_unacknowledged_ms)
            .shown_by("dropped", link.dropped),
    )
}

#[cfg(test)]
mod tests {
    use super::super::testing::{codes, healthy_with, silent};
    use super::*;

    /// A healthy cluster, with `change` applied to the link from node 1 to node 2.
    fn with_link(change: impl FnOnce(&mut LinkState)) -> Evidence {
        healthy_with(1, |node| change(&mut node.links[0]))
    }

    #[test]
    fn a_link_that_is_down_between_two_nodes_that_answer_is_found() {
        let findings = findings(&with_link(|link| link.up = false));
        assert_eq!(codes(&findings), ["link_down"]);
        assert_eq!(
            (findings[0].node_id, &findings[0].evidence["peer"]),
            (Some(1), &2.into())
        );
    }

    /// Links reconnect after a start, a new life of a node, or a lost connection.
    #[test]
    fn a_link_that_has_been_down_for_a_moment_is_no_fault() {
        let lasting = |ms| with_link(|link| (link.up, link.steady_ms) = (false, ms));
        assert_eq!(findings(&lasting(1_999)), []);
        assert_eq!(codes(&findings(&lasting(2_000))), ["link_down"]);
    }

    /// After an outage, the peer first acknowledges the batches that were sent before it.
    #[test]
    fn a_link_that_has_just_reconnected_is_not_stalled() {
        let lasting =
            |ms| with_link(|link| (link.oldest_unacknowledged_ms, link.steady_ms) = (60_000, ms));
        assert_eq!(findings(&lasting(1_999)), []);
        assert_eq!(codes(&findings(&lasting(2_000))), ["link_stalled"]);
    }

    #[test]
    fn a_link_to_a_node_that_does_not_answer_is_another_rules_finding() {
        let mut evidence = with_link(|link| link.up = false);
        evidence.nodes[1] = silent(2);
        assert_eq!(findings(&evidence), []);
    }

    #[test]
    fn a_link_is_full_before_its_window_is_used_up() {
        let held = |bytes| {
            with_link(|link| {
                (link.window_bytes, link.queued_bytes, link.in_flight_bytes) = (1_000, bytes, 400)
            })
        };
        assert_eq!(findings(&held(399)), []);
        assert_eq!(codes(&findings(&held(400))), ["link_full"]);
    }

    #[test]
    fn a_stalled_link_is_found() {
        let age = |ms| with_link(|link| link.oldest_unacknowledged_ms = ms);
        assert_eq!(findings(&age(4_999)), []);
        assert_eq!(codes(&findings(&age(5_000))), ["link_stalled"]);
    }
}
