//! The meaning of an episode for the availability of the cluster. The timelines of all versions have these codes.

use raftmq_proto::v1::{Condition, condition::Kind};
use raftmq_store::health::NodeState;

/// The code of the episode that a node records about itself when it is told to stop.
pub(crate) const STOP_REQUESTED: &str = "node_stop_requested";
/// The code of the finding about an operator's drain.
pub(crate) const DRAINING: &str = "node_draining";

/// The part that a condition has in an incident.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Role {
    /// The node does not answer, or does not serve.
    Absence(u64),
    /// The node is healthy, and takes no clients.
    Drain(u64),
    /// The cluster does not serve.
    Outage,
    /// A node leads.
    Leader,
    /// Any other finding.
    Finding,
}

impl Role {
    pub(crate) fn of(condition: &Condition) -> Role {
        match (condition.kind(), condition.code.as_str(), condition.node_id) {
            (Kind::Leader, ..) => Role::Leader,
            (Kind::NodeState, word, Some(id)) => match NodeState::from_word(word) {
                NodeState::Drained => Role::Drain(id),
                _ => Role::Absence(id),
            },
            (_, DRAINING | "node_auto_drained", Some(id)) => Role::Drain(id),
            (
                _,
                STOP_REQUESTED
                | "node_unreachable"
                | "name_unresolved"
                | "node_not_ready"
                | "node_locked"
                | "node_not_joined"
                | "node_removed"
                | "drained_node_behind"
                | "protocol_differs",
                Some(id),
            ) => Role::Absence(id),
            (_, "no_quorum" | "no_leader" | "all_drained", _) => Role::Outage,
            _ => Role::Finding,
        }
    }
}
