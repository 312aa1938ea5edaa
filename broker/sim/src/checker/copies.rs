//! Counts the flushed copies of an entry whenever a node relies on it, in both Raft groups.
//!
//! The copies come from the durable bytes of the disks, never from a report of the log. The steps come from the seam
//! [`raftmq_platform::raft`]. Only one machine runs at a time, so the checker gets all [facts](Fact) in their true order.
//!
//! The only exception is a disk that a fault has replaced: see [`Copies::lose_disk`].

mod requests;
#[cfg(test)]
mod tests;

pub use requests::Requests;

use bytes::Bytes;
use raftmq_platform::raft::{EntryId, Event, Recovered};
use std::collections::{BTreeMap, BTreeSet};

const GROUP_NAMES: [&str; 2] = ["the table", "the queues"];
/// The fewest entries that a run commits in each group. Without persistent sessions, the queues may have only their
/// members and the first entry of a leader.
const COMMITS_MIN: [usize; 2] = [10, 2];

/// The end of a batch in the segments of a disk.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Place {
    pub segment: u64,
    pub offset: usize,
}

/// Something that has happened on a machine with power.
#[derive(Debug)]
pub enum Fact {
    /// A batch of the log is durable. Each change has its group. A new process repeats all batches.
    Batch(Place, Vec<(u32, Change)>),
    /// A snapshot of this group is durable, up to this entry.
    Snapshot(u32, EntryId),
    Step(u32, Event),
}

/// A record of the log.
#[derive(Debug)]
pub enum Change {
    Entry {
        id: EntryId,
        checksum: u32,
        command: Bytes,
    },
    /// The entries from this index on are removed.
    Truncated(u64),
    Committed(EntryId),
}

/// A broken rule.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum Breach {
    #[error("applies {0:?} before it has flushed it")]
    AppliesUnflushed(EntryId),
    #[error("applies {0:?}, but no node has applied the entry before it")]
    SkipsEntry(EntryId),
    #[error("applies {0:?}, but only the Raft ids {1:?} keep it safe, and the voters are {2:?}")]
    NoQuorum(EntryId, BTreeSet<u64>, Vec<Voters>),
    #[error("applies {0:?}, but another entry was applied at that index: {1:?}")]
    Diverges(EntryId, EntryId),
    #[error("truncates {0:?}, which it has applied")]
    TruncatesApplied(EntryId),
    #[error("truncates the committed {0:?}, and leaves no quorum with it")]
    TruncatesQuorum(EntryId),
    #[error("has a snapshot up to {0:?}, which no node has applied")]
    UncommittedSnapshot(EntryId),
    #[error("confirms {0:?} to the leader before it has flushed it")]
    ConfirmsUnflushed(EntryId),
    #[error("answers that {0:?} is committed before it has applied it")]
    AnswersUnapplied(EntryId),
    #[error("has stored the commit of {0:?}, which its disk lacks")]
    CommitBeyondLog(EntryId),
    #[error("has recovered the entry {found:?} in place of the flushed {flushed:?}")]
    RecoversOtherLog {
        found: Option<EntryId>,
        flushed: Option<EntryId>,
    },
    #[error(
        "has recovered a snapshot up to {found:?} and a log after {purged:?}, but had flushed one up to {flushed:?}"
    )]
    RecoversOtherSnapshot {
        found: Option<u64>,
        purged: Option<u64>,
        flushed: Option<u64>,
    },
}

/// One set of Raft ids, or two in a joint membership.
type Voters = Vec<BTreeSet<u64>>;

/// The checksum tells two entries apart that a faulty leader has given the same id.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Entry {
    id: EntryId,
    checksum: u32,
}

/// The durable part of a group on one disk.
#[derive(Default)]
struct Log {
    /// Known from the first start on this disk.
    raft_id: Option<u64>,
    /// By index. Purged entries stay, because a snapshot covers them.
    entries: BTreeMap<u64, Entry>,
    snapshot: Option<EntryId>,
    /// The highest index that any process has applied on this disk.
    applied: Option<u64>,
}

impl Log {
    fn covers(&self, index: u64) -> bool {
        self.snapshot.is_some_and(|last| index <= last.index)
    }

    fn entry(&self, id: EntryId) -> Option<Entry> {
        let entry = self.entries.get(&id.index);
        entry.filter(|entry| entry.id == id).copied()
    }

    fn has(&self, id: EntryId) -> bool {
        self.covers(id.index) || self.entry(id).is_some()
    }

    fn holds(&self, entry: Entry) -> bool {
        self.covers(entry.id.index) || self.entry(entry.id) == Some(entry)
    }

    fn last(&self) -> Option<EntryId> {
        let last = self.entries.last_key_value().map(|(_, entry)| entry.id);
        last.max(self.snapshot)
    }

    /// A restart must find exactly the entries that the checker has counted.
    fn check_recovery(&self, recovered: &Recovered) -> Result<(), Breach> {
        let flushed = self.snapshot.map(|last| last.index);
        if recovered.snapshot != flushed || recovered.purged > flushed {
            return Err(Breach::RecoversOtherSnapshot {
                found: recovered.snapshot,
                purged: recovered.purged,
                flushed,
            });
        }
        let first = recovered.purged.map_or(0, |index| index + 1);
        let counted = self.entries.range(first..).map(|(_, entry)| Some(entry.id));
        let found = recovered.entries.iter().copied().map(Some);
        let mut pairs = found.chain([None]).zip(counted.chain([None]));
        if let Some((found, flushed)) = pairs.find(|(found, flushed)| found != flushed) {
            return Err(Breach::RecoversOtherLog { found, flushed });
        }
        match recovered.committed {
            Some(id) if !self.has(id) => Err(Breach::CommitBeyondLog(id)),
            _ => Ok(()),
        }
    }
}

/// An entry that some node has applied.
struct Commit {
    entry: Entry,
    /// The entry of the membership whose quorum had it at that moment.
    members: EntryId,
}

/// The steps that the checker has judged.
#[derive(Default, Debug)]
struct Tally {
    applies: usize,
    /// The committed entries with a command. A leader answers each, unless a fault intervenes.
    commands: usize,
    confirmations: usize,
    answers: usize,
    recoveries: usize,
}

#[derive(Default)]
struct Group {
    /// By node.
    logs: BTreeMap<usize, Log>,
    /// The logs of replaced disks, as they were at the end.
    lost: Vec<Log>,
    /// Each membership that any log has taken, flushed or not.
    memberships: BTreeMap<EntryId, Voters>,
    /// The latest applied one.
    members: Option<EntryId>,
    /// By index.
    commits: Vec<Commit>,
    /// The commands of the flushed entries that no node has applied.
    commands: BTreeMap<Entry, Bytes>,
    tally: Tally,
}

impl Group {
    fn log(&mut self, node: usize) -> &mut Log {
        self.logs.entry(node).or_default()
    }

    fn commit_at(&self, index: u64) -> Option<&Commit> {
        self.commits.get(index as usize)
    }

    fn is_committed(&self, id: EntryId) -> bool {
        let commit = self.commit_at(id.index);
        commit.is_some_and(|commit| commit.entry.id == id)
    }

    fn change(&mut self, node: usize, change: Change) -> Result<(), Breach> {
        match change {
            Change::Entry {
                id,
                checksum,
                command,
            } => {
                self.truncate(node, id.index)?;
                let entry = Entry { id, checksum };
                self.log(node).entries.insert(id.index, entry);
                if !command.is_empty() && self.commit_at(id.index).is_none() {
                    self.commands.insert(entry, command);
                }
                Ok(())
            }
            Change::Truncated(since) => self.truncate(node, since),
            Change::Committed(id) if self.log(node).has(id) => Ok(()),
            Change::Committed(id) => Err(Breach::CommitBeyondLog(id)),
        }
    }

    /// A node that does not know of a commit may drop its copy for an outdated leader, unless the quorum needs it.
    fn truncate(&mut self, node: usize, since: u64) -> Result<(), Breach> {
        for (index, entry) in self.log(node).entries.split_off(&since) {
            let log = &self.logs[&node];
            let Some(commit) = self.commit_at(index) else {
                break;
            };
            if commit.entry != entry || log.covers(index) {
                continue;
            }
            if Some(index) <= log.applied {
                return Err(Breach::TruncatesApplied(entry.id));
            }
            if !self.is_quorum(commit.members, &self.keepers(entry)) {
                return Err(Breach::TruncatesQuorum(entry.id));
            }
        }
        Ok(())
    }

    fn take_snapshot(&mut self, node: usize, last: EntryId) -> Result<(), Breach> {
        if !self.is_committed(last) {
            return Err(Breach::UncommittedSnapshot(last));
        }
        let log = self.log(node);
        log.snapshot = log.snapshot.max(Some(last));
        Ok(())
    }

    /// The members that have flushed the entry, and would vote for no log without it. A copy alone is not enough: a log
    /// that ends in a later term could still win, and replace the entry (Raft §5.4.2).
    fn keepers(&self, entry: Entry) -> BTreeSet<u64> {
        let rivals = self.logs.values().filter(|log| !log.holds(entry));
        let rival = rivals.filter_map(Log::last).max();
        let logs = self.logs.values().chain(&self.lost);
        logs.filter(|log| log.holds(entry) && log.last() > rival)
            .filter_map(|log| log.raft_id)
            .collect()
    }

    fn is_quorum(&self, members: EntryId, keepers: &BTreeSet<u64>) -> bool {
        let sets = &self.memberships[&members];
        let has_majority = |set: &BTreeSet<u64>| 2 * set.intersection(keepers).count() > set.len();
        !sets.is_empty() && sets.iter().all(has_majority)
    }

    /// The memberships by which a leader can have committed the next entry. A leader uses the last one in its log. That is
    /// the one in force at the entry, until the leader appends or inherits a later one.
    fn governing(&self, entry: Entry) -> Vec<EntryId> {
        let follows = |later: &EntryId| {
            let is_beside = |log: &Log| {
                log.holds(entry) && (log.raft_id == Some(later.leader) || log.has(*later))
            };
            let is_of_same_leader = (later.term, later.leader) == (entry.id.term, entry.id.leader);
            let mut logs = self.logs.values().chain(&self.lost);
            later.index > entry.id.index && (is_of_same_leader || logs.any(is_beside))
        };
        let later = self.memberships.range(entry.id..).map(|(id, _)| *id);
        let in_force = self.members.into_iter();
        in_force.chain(later.filter(follows)).collect()
    }

    /// Returns the command if no node has applied it before.
    fn apply(&mut self, node: usize, id: EntryId) -> Result<Option<Bytes>, Breach> {
        self.tally.applies += 1;
        let log = self.log(node);
        if !log.has(id) {
            return Err(Breach::AppliesUnflushed(id));
        }
        log.applied = log.applied.max(Some(id.index));
        let own = log.entry(id);
        if let Some(Commit { entry, .. }) = self.commit_at(id.index) {
            if entry.id != id || own.is_some_and(|own| own != *entry) {
                return Err(Breach::Diverges(id, entry.id));
            }
            // `truncate` has seen to it that the quorum of the first apply still stands.
            return Ok(None);
        }
        let entry = own.expect("a snapshot covers only applied entries");
        self.commit(entry)?;
        let command = self.commands.remove(&entry);
        self.tally.commands += usize::from(command.is_some());
        Ok(command)
    }

    fn commit(&mut self, entry: Entry) -> Result<(), Breach> {
        if entry.id.index != self.commits.len() as u64 {
            return Err(Breach::SkipsEntry(entry.id));
        }
        if self.memberships.contains_key(&entry.id) {
            self.members = Some(entry.id);
        }
        let keepers = self.keepers(entry);
        let governing = self.governing(entry);
        let mut candidates = governing.iter().copied();
        let Some(members) = candidates.find(|members| self.is_quorum(*members, &keepers)) else {
            let voters = governing.iter().map(|id| self.memberships[id].clone());
            return Err(Breach::NoQuorum(entry.id, keepers, voters.collect()));
        };
        self.commits.push(Commit { entry, members });
        Ok(())
    }

    /// Returns the command that this step commits.
    fn step(&mut self, node: usize, event: Event) -> Result<Option<Bytes>, Breach> {
        match event {
            Event::Applies(id) => return self.apply(node, id),
            Event::Recovered(recovered) => {
                self.tally.recoveries += 1;
                let log = self.log(node);
                log.raft_id = Some(recovered.raft_id);
                log.check_recovery(&recovered)?;
            }
            Event::Members { entry, voters } => _ = self.memberships.insert(entry, voters),
            Event::Confirms(id) => {
                self.tally.confirmations += 1;
                if !self.log(node).has(id) {
                    return Err(Breach::ConfirmsUnflushed(id));
                }
            }
            Event::Answers(id) => {
                self.tally.answers += 1;
                if !self.is_committed(id) || self.log(node).applied < Some(id.index) {
                    return Err(Breach::AnswersUnapplied(id));
                }
            }
        }
        Ok(None)
    }
}

/// The flushed entries of all nodes. The cluster passes it the facts of a machine after each of its steps.
#[derive(Default)]
pub struct Copies {
    pub requests: Requests,
    groups: [Group; 2],
    /// The last counted batch of each node.
    places: BTreeMap<usize, Place>,
    /// After a breach the counts mean nothing, and further reports would only hide the first.
    is_broken: bool,
}

impl Copies {
    /// Returns the text of the first breach in a run.
    pub fn note(&mut self, node: usize, fact: Fact) -> Option<String> {
        if self.is_broken {
            return None;
        }
        let (group, breach) = self.judge(node, fact).err()?;
        self.is_broken = true;
        let name = GROUP_NAMES[group as usize];
        Some(format!("copies: in {name}, node {node} {breach}"))
    }

    fn judge(&mut self, node: usize, fact: Fact) -> Result<(), (u32, Breach)> {
        match fact {
            Fact::Batch(place, changes) => {
                let counted = self.places.entry(node).or_default();
                if place <= *counted {
                    return Ok(());
                }
                *counted = place;
                for (group, change) in changes {
                    let changed = self.groups[group as usize].change(node, change);
                    changed.map_err(|breach| (group, breach))?;
                }
            }
            Fact::Snapshot(group, last) => {
                let taken = self.groups[group as usize].take_snapshot(node, last);
                taken.map_err(|breach| (group, breach))?;
            }
            Fact::Step(group, event) => {
                let stepped = self.groups[group as usize].step(node, event);
                if let Some(command) = stepped.map_err(|breach| (group, breach))? {
                    self.requests.commit(group, &command);
                }
            }
        }
        Ok(())
    }

    /// A fault replaces the disk of a node, with an empty one or an older copy.
    ///
    /// Exception: the entries on the old disk still count for a quorum under its Raft id, because a leader cannot know of
    /// the loss. They count for nothing that the node itself does from now on.
    pub fn lose_disk(&mut self, node: usize) {
        self.places.remove(&node);
        for group in &mut self.groups {
            group.lost.extend(group.logs.remove(&node));
        }
    }

    /// Whether some node has flushed an entry that no node has applied.
    pub fn is_amid_commit(&self) -> bool {
        self.groups.iter().any(|group| {
            let mut ends = group.logs.values().filter_map(Log::last);
            ends.any(|last| group.commit_at(last.index).is_none())
        })
    }

    /// The applies that the checker has judged.
    pub fn applies(&self) -> usize {
        self.groups.iter().map(|group| group.tally.applies).sum()
    }

    /// Reports each group of which a finished run has shown too few steps, as it would if the store lacked a call of the seam.
    pub fn check_coverage(&self, nodes: usize) -> Vec<String> {
        let mut violations = Vec::new();
        for ((group, name), commits_min) in self.groups.iter().zip(GROUP_NAMES).zip(COMMITS_MIN) {
            let commits = group.commits.len();
            let tally = &group.tally;
            // Nodes skip the entries that they get in a snapshot, and one request can carry many.
            let has_followers = tally.applies > commits && tally.confirmations >= commits_min;
            let is_plausible = commits >= commits_min
                && tally.answers >= tally.commands / 4
                && tally.recoveries >= nodes
                && (nodes == 1 || has_followers);
            if !is_plausible {
                violations.push(format!(
                    "copies: too few steps of {name} were judged: {commits} commits, {tally:?}"
                ));
            }
        }
        violations
    }
}
