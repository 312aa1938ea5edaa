//! Nodes that are near their connection limit.

use raftmq_api_types::Severity;

use super::Evidence;
use super::{Finding, Remedy};
use crate::cluster::evidence::answered;

/// Percentage of a node's connection limit.
const NEAR_PERCENT: u64 = 80;
const FULL_PERCENT: u64 = 95;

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
    near.collect()
}

#[cfg(test)]
mod tests {
    use super::super::testing::{codes, healthy_with};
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
    fn an_unknown_limit_is_no_finding() {
        assert_eq!(with_connections(5, 0), []);
    }
}
