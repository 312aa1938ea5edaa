//! The Raft group that holds the queues of persistent sessions, derived from the reports of the nodes.

use schemars::JsonSchema;
use serde::Serialize;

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

/// The queues of all persistent sessions, which have a Raft group of their own.
#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct QueuesGroup {
    leader_id: Option<u64>,
    term: u64,
    pub(crate) voters: Vec<u64>,
    /// The messages in all queues. With very many sessions the count is up to two minutes old.
    messages: u64,
    /// The memory of all queued messages. Every node holds all of them.
    pub(crate) bytes: u64,
    /// The lowest `mqtt.max_queued_bytes` of the nodes that answer.
    pub(crate) max_bytes: u64,
    /// Due wills and delayed messages on their way into the queues.
    pub(crate) outbox: u64,
}

impl QueuesGroup {
    /// `None` if no node reports a replica.
    pub(crate) fn new(nodes: &[NodeEvidence]) -> Option<Self> {
        let newest = replicas(nodes).max_by_key(|replica| replica.applied_index)?;
        let (term, leader_id) = replicas(nodes)
            .map(|replica| (replica.term, replica.leader_id))
            .max()?;
        Some(Self {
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
}

/// One node's replica of the queues.
#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct QueuesReplica {
    applied_index: u64,
    /// Log entries behind the longest log.
    lag: u64,
    /// The replica is so far behind that the node refuses persistent sessions.
    behind: bool,
    bytes: u64,
    /// The node's `mqtt.max_queued_bytes`.
    max_bytes: u64,
    /// Size of the log on disk.
    log_bytes: u64,
}

impl QueuesReplica {
    pub(crate) fn new(nodes: &[NodeEvidence], replica: &QueuesState) -> Self {
        Self {
            applied_index: replica.applied_index,
            lag: lag(nodes, replica),
            behind: replica.is_behind,
            bytes: replica.bytes,
            max_bytes: replica.bytes_max,
            log_bytes: replica.log_bytes,
        }
    }
}
