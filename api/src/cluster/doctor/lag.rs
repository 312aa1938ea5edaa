//! Nodes that lag. Every SUBACK in the cluster waits for the slowest serving node.

use raftmq_api_types::Severity;

use super::Evidence;
use super::Finding;
use crate::cluster::evidence::{answered, lag};

/// A healthy node never lags by this many entries for long, even under load.
const LAG_ENTRIES: u64 = 1_000;

const FIX: &str = "See whether its disk or its processor is the bottleneck (iostat -x 1, top); \
    raftmq ctl cluster --verbose shows its flush times. Give it the hardware of the others.";

pub(super) fn findings(evidence: &Evidence) -> Vec<Finding> {
    let behind = answered(&evidence.nodes).filter_map(|(node, answer)| {
        // A node that catches up after its start does not serve yet, so no SUBACK waits for it.
        if !node.state().takes_clients() {
            return None;
        }
        let lag = lag(&evidence.nodes, answer);
        let message = format!("Node {} is {lag} log entries behind.", node.name);
        (lag >= LAG_ENTRIES).then(|| {
            Finding::new(Severity::Warning, "node_lags", message)
                .at(node.id)
                .shown_by("lag", lag)
                .shown_by("applied_index", answer.applied_index)
                .fixed_by(FIX)
        })
    });
    behind.collect()
}

#[cfg(test)]
mod tests {
    use super::super::testing::{codes, healthy_with, set_health};
    use super::*;
    use raftmq_store::health::{NodeHealth, NodeState};

    #[test]
    fn a_node_that_is_still_catching_up_is_no_finding() {
        let found = findings(&healthy_with(2, |node| {
            node.last_log_index = 5_000;
            node.applied_index = 0;
            set_health(node, NodeHealth::new(NodeState::Behind, "it catches up"));
        }));
        assert!(
            found.iter().all(|finding| finding.node_id != Some(2)),
            "{found:?}"
        );
    }

    #[test]
    fn a_node_that_is_far_behind_is_found() {
        let evidence = |applied| {
            healthy_with(2, |node| {
                node.last_log_index = 5_000;
                node.applied_index = applied;
            })
        };
        let found = findings(&evidence(4_001));
        assert!(
            found.iter().all(|finding| finding.node_id != Some(2)),
            "{found:?}"
        );
        let found = findings(&evidence(4_000));
        assert!(codes(&found).contains(&"node_lags"));
        let own = found.iter().find(|finding| finding.node_id == Some(2));
        assert_eq!(own.map(|f| f.evidence["lag"].clone()), Some(1_000.into()));
    }
}
