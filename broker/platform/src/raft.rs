//! The steps of Raft that rely on flushed entries. A simulation checks each against the bytes on its disks.
//!
//! No event says that an entry is flushed. The simulation reads that from the disk, so a log cannot mislead it.

use crate::SIMULATION;
use std::collections::BTreeSet;

/// The id of an entry. Ids compare as in an election.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct EntryId {
    /// The term of the leader that has created the entry.
    pub term: u64,
    /// The Raft id of that leader.
    pub leader: u64,
    /// The position in the log.
    pub index: u64,
}

/// A step of one Raft group on this node.
#[derive(Clone, Debug)]
pub enum Event {
    /// A new process has read its log and its snapshot, and has applied nothing yet.
    Recovered(Recovered),
    /// The log has taken an entry with a membership, which Raft uses from now on, flushed or not.
    Members {
        /// The entry.
        entry: EntryId,
        /// The Raft ids of the voters: one set, or two in a joint membership.
        voters: Vec<BTreeSet<u64>>,
    },
    /// The node is about to apply this entry.
    Applies(EntryId),
    /// A follower is about to reply that its log matches up to this entry.
    Confirms(EntryId),
    /// A leader is about to answer that this entry is committed.
    Answers(EntryId),
}

/// The content of a data directory at the start of a process.
#[derive(Clone, Debug, Default)]
pub struct Recovered {
    /// The Raft id of the directory.
    pub raft_id: u64,
    /// The last index in the snapshot.
    pub snapshot: Option<u64>,
    /// The last index that the log has purged.
    pub purged: Option<u64>,
    /// All entries after that.
    pub entries: Vec<EntryId>,
    /// The stored commit.
    pub committed: Option<EntryId>,
}

/// Shows an event of `group` to the simulation. Without one, `event` is not called.
#[inline]
pub fn report(group: u32, event: impl FnOnce() -> Event) {
    if let Some(simulation) = SIMULATION.get() {
        simulation.raft_event(group, event());
    }
}
