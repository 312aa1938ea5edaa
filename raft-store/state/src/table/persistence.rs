//! Which sessions have replicated queues, and since when.
//!
//! After `FormQueues`, a session keeps its id and its kind until it ends. Before that command, the id is the latest
//! epoch and the kind follows the expiry interval. Snapshots of formats 1 and 2 contain these two values, so all nodes
//! reach the same state, whichever snapshot they start from.

use bytes::Bytes;

use super::{Epoch, Session, Table};

/// The founding of the Raft group of the queues.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct QueuesFormed {
    /// The position of the command in the log.
    pub epoch: Epoch,
    /// The first members of the group. The table does not read them.
    pub membership: Bytes,
}

impl Table {
    /// The founding of the group of the queues; `None` before it.
    pub fn queues_formed(&self) -> Option<&QueuesFormed> {
        self.queues_formed.as_ref()
    }

    /// Whether any session is persistent. Takes constant time.
    pub fn has_persistent_sessions(&self) -> bool {
        self.sessions.persistent() > 0
    }

    /// Whether the session is persistent and has not been claimed since the group of the queues was formed. Its
    /// messages may still be in the journal of its node. Likewise for a session from a backup.
    pub fn is_inherited(&self, session: &Session) -> bool {
        let formed = self.queues_formed();
        let is_older = formed.is_none_or(|formed| session.epoch < formed.epoch);
        session.is_persistent && (is_older || session.is_restored)
    }
}
