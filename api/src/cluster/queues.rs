//! The Raft group that holds the queues of persistent sessions, derived from the reports of the nodes.

use raftmq_api_types::{QueuesGroup, QueuesReplica};

use super::evidence::{NodeEvidence, answered};
use crate::node::QueuesState;

/// The replicas of the nodes that answered.
pub(crate) fn replicas(nodes: &[NodeEvidence]) -> impl Iterator<Item = &QueuesState> {
    answered(nodes).filter_map(|(_, answer)| answer.queues.as_ref())
}

/// How many log entries a replica is behind the longest log of the latest term.
pub(crate) fn lag(nodes: &[NodeEvidence], replica: &QueuesState) -> u64 {
    let ends = replicas(nodes).map(|other| (other.term, other.last_log_index));
    ends.max()
        .map_or(0, |(_, last)| last.saturating_sub(replica.applied_index))
}

/// `None` if no node reports a replica.
pub(crate) fn queues_group(nodes: &[NodeEvidence]) -> Option<QueuesGroup> {
    let newest = replicas(nodes).max_by_key(|replica| replica.applied_index)?;
    let (term, leader_id) = replicas(nodes)
        .map(|replica| (replica.term, replica.leader_id))
        .max()?;
    Some(QueuesGroup {
        leader_id,
        term,
        voters: newest.voters.clone(),
        messages: answered(nodes)
            .filter_map(|(_, it)| Some(it.backlog.as_ref()?.messages))
            .max()
            .unwrap_or(0),
        bytes: newest.bytes,
        max_bytes: replicas(nodes).map(|replica| replica.bytes_max).min()?,
        outbox: newest.outbox_messages,
    })
}

pub(crate) fn queues_replica(nodes: &[NodeEvidence], replica: &QueuesState) -> QueuesReplica {
    QueuesReplica {
        applied_index: replica.applied_index,
        lag: lag(nodes, replica),
        behind: replica.is_behind,
        bytes: replica.bytes,
        max_bytes: replica.bytes_max,
        log_bytes: replica.log_bytes,
    }
}
