//! Nodes that keep the others waiting, and nodes that the cluster has drained for that.

use raftmq_api_types::Severity;

use super::{Evidence, Finding};
use crate::cluster::evidence::{NodeEvidence, answered, delay_of};

const FIND_CAUSE: &str = "Check its disk (iostat -x 1), its CPU and CPU limit (top), packet loss to it (ping), and its log for restarts.";

pub(super) fn findings(evidence: &Evidence) -> Vec<Finding> {
    evidence
        .nodes
        .iter()
        .filter_map(|node| finding(evidence, node))
        .collect()
}

/// Whether the node is the likely cause of any trouble between it and another node.
pub(super) fn is_slow(evidence: &Evidence, id: u64) -> bool {
    delay_of(
        id,
        answered(&evidence.nodes).flat_map(|(_, answer)| &answer.delays),
    )
    .is_slow
}

fn finding(evidence: &Evidence, node: &NodeEvidence) -> Option<Finding> {
    let id = node.id;
    let delay = delay_of(
        id,
        answered(&evidence.nodes).flat_map(|(_, answer)| &answer.delays),
    );
    let delay_ms = delay.delay_us / 1_000;
    let drain = node
        .answer
        .as_ref()
        .ok()
        .and_then(|answer| answer.drain.as_ref());
    let finding = match drain {
        Some(drain) if drain.is_automatic => {
            let message = format!(
                "Node {id} kept the others waiting, so the cluster has drained it. It takes no clients until it is well."
            );
            Finding::new(Severity::Warning, "node_auto_drained", message)
                .fixed_by(format!("{FIND_CAUSE} It returns by itself. To keep it in service although it is slow: raftmq ctl undrain {id}."))
        }
        // A small machine that an operator has drained for good harms nobody.
        Some(drain) if drain.is_standby => return None,
        _ if delay.is_slow => {
            let message = format!(
                "Node {id} is slow: it answers about {delay_ms} ms late. While it serves, CONNECT and SUBSCRIBE on all nodes wait for it."
            );
            Finding::new(Severity::Warning, "node_slow", message).fixed_by(format!(
                "{FIND_CAUSE} If its clients can reach another node, stop the waiting now: raftmq ctl drain {id}."
            ))
        }
        _ => return None,
    };
    Some(finding.at(id).shown_by("delay_ms", delay_ms))
}

#[cfg(test)]
mod tests {
    use super::super::diagnose;
    use super::super::testing::{healthy_with, node};
    use crate::node::{DrainProgress, NodeDelay};

    #[test]
    fn a_slow_node_has_one_finding_and_its_links_blame_no_other_node() {
        let standby = |is_automatic| DrainProgress {
            is_automatic,
            is_standby: true,
            ..Default::default()
        };
        for (drain, code) in [
            (None, "node_slow"),
            (Some(standby(true)), "node_auto_drained"),
            (Some(standby(false)), "node_draining"),
        ] {
            let mut evidence = healthy_with(1, |node| {
                node.delays = vec![NodeDelay {
                    node_id: 3,
                    is_slow: true,
                    ..Default::default()
                }];
            });
            evidence.nodes[2] = node(3, |node| {
                node.drain = drain;
                node.links[0].oldest_unacknowledged_ms = 9_000;
            });
            let found = diagnose(&evidence)
                .into_iter()
                .map(|finding| (finding.code, finding.node_id));
            assert_eq!(Vec::from_iter(found), [(code, Some(3))]);
        }
    }
}
