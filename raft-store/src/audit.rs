//! Shows a simulation the steps of Raft that rely on flushed entries: see [`raftmq_platform::raft`].

use openraft::EntryPayload;
use raftmq_platform::raft::{EntryId, Event, report};

use crate::types::{LogEntry, LogId};

pub(crate) fn entry_id(id: LogId) -> EntryId {
    EntryId {
        term: id.leader_id.term,
        leader: id.leader_id.node_id,
        index: id.index,
    }
}

/// The log takes this entry, before its flush.
pub(crate) fn appends(group: u32, entry: &LogEntry) {
    if let EntryPayload::Membership(membership) = &entry.payload {
        report(group, || Event::Members {
            entry: entry_id(entry.log_id),
            voters: membership.get_joint_config().clone(),
        });
    }
}

pub(crate) fn applies(group: u32, id: LogId) {
    report(group, || Event::Applies(entry_id(id)));
}

/// A follower replies with success to a request that ends with `last`.
pub(crate) fn confirms(group: u32, last: Option<LogId>) {
    if let Some(id) = last {
        report(group, || Event::Confirms(entry_id(id)));
    }
}

/// A leader answers that the batches in this entry are committed.
pub(crate) fn answers(group: u32, id: LogId) {
    report(group, || Event::Answers(entry_id(id)));
}
