//! Turns the reports of the nodes into their states, and into a [`ClusterView`].

use raftmq_api_types::StateRow;
use raftmq_proto::v1::HealthReport;
use raftmq_proto::versions::REMEDY;
use raftmq_store::health::{ClusterView, NodeHealth, NodeState, NodeView};

use super::evidence::{self, NodeEvidence, SilenceCause, leadership, members};
use super::queues::queues_group;
use crate::api::Api;

impl Api {
    /// Asks all nodes for their state.
    pub async fn view(&self) -> ClusterView {
        of(&evidence::collect_vitals(self).await)
    }
}

pub(crate) fn of(nodes: &[NodeEvidence]) -> ClusterView {
    let node_view = |node: &NodeEvidence| NodeView {
        state: node.state(),
        answers: node.answer.is_ok(),
    };
    // A new node gets its vote for the queues separately.
    let of_queues = queues_group(nodes).map(|group| group.voters);
    ClusterView {
        nodes: nodes
            .iter()
            .map(|node| (node.id, node_view(node)))
            .collect(),
        voters: voters(nodes),
        joint_voters: Vec::from_iter(of_queues.filter(|voters| !voters.is_empty())),
        leader: leadership(nodes).leader,
    }
}

/// The voting members, or all known nodes if no node reports a membership.
fn voters(nodes: &[NodeEvidence]) -> Vec<u64> {
    let members = members(nodes).iter().filter(|member| member.is_voter);
    let voters: Vec<u64> = members.map(|member| member.node_id).collect();
    match voters.is_empty() {
        true => nodes.iter().map(|node| node.id).collect(),
        false => voters,
    }
}

/// The health in a node's reply.
pub(crate) fn reported(report: Option<&HealthReport>) -> NodeHealth {
    NodeHealth::from_report(report.cloned().unwrap_or_default())
}

/// The health of a node that has no protocol version in common with this one. The advice in a refusal begins with
/// [`REMEDY`].
fn incompatible(refusal: &str) -> NodeHealth {
    let (problem, more_advice) = refusal.split_once(REMEDY).unwrap_or((refusal, ""));
    NodeHealth::new(NodeState::Incompatible, problem.trim_end_matches(". "))
        .advising(format!("{REMEDY}{more_advice}"))
}

impl NodeEvidence {
    pub(crate) fn health(&self) -> NodeHealth {
        let silence = match &self.answer {
            Ok(answer) => return reported(answer.health.as_ref()),
            Err(silence) => silence,
        };
        let state = match silence.cause {
            SilenceCause::NoAnswer | SilenceCause::Tls => NodeState::Unreachable,
            SilenceCause::NotJoined => NodeState::NotJoined,
            SilenceCause::AskerNotJoined => NodeState::Unknown,
            SilenceCause::OtherProtocol => return incompatible(&silence.reason),
        };
        NodeHealth::new(state, &silence.reason)
    }

    pub(crate) fn state(&self) -> NodeState {
        self.health().state
    }

    pub(crate) fn state_row(&self, api: &Api) -> StateRow {
        StateRow {
            word: self.state().word().to_owned(),
            since_ms: match &self.answer {
                Ok(answer) => answer.health.as_ref().map(|report| report.since_ms),
                // Without a quorum, nobody records in the table that a node is down.
                Err(_) => api
                    .replicated()
                    .down_since_ms(self.id)
                    .or_else(|| api.timeline().state_since_ms(self.id, self.state())),
            },
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::doctor::testing::{node, of_another_version};
    use raftmq_proto::versions::UPGRADE_OF_OLDER;

    #[test]
    fn a_node_without_a_common_protocol_is_incompatible_and_has_the_remedy() {
        let health = of_another_version(3).health();
        assert_eq!(health.state, NodeState::Incompatible);
        assert!(health.problem.ends_with("speaks version 18"), "{health:?}");
        let expected = format!("{REMEDY}. {UPGRADE_OF_OLDER}");
        assert_eq!(health.advice, Some(expected));
    }

    #[test]
    fn a_reply_without_health_does_not_count_as_serving() {
        let node = node(1, |reply| reply.health = None);
        assert_eq!(node.state(), NodeState::Unknown);
    }
}
