//! The Raft logs of all groups on disk. Entries are appended to segments; votes and purged indexes are stored in a
//! small database (`state`).
//!
//! All methods block; only the writer's thread calls them once the log is open.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::io;
use std::path::Path;

use raftmq_proto::v1 as proto;

use super::LogOpenError;
use super::acked::{self, Acked, AckedFile};
use super::memory::{Memory, Written};
use super::record::{self, Record};
use super::state::{PURGED, State, VOTE};
use crate::storage::loading::Loading;
use crate::storage::segments::{
    Format, Found, Growth, Owner, SegmentError, SegmentLog, numbers, path_of, recover,
};
use crate::types::wire::{ToRaft, ToWire};
use crate::types::{LogEntry, LogId, TABLE_GROUP, Vote};

/// Relative to the data directory.
pub(super) const RAFT_DIR: &str = "raft";
pub(super) const FORMAT: Format = Format {
    magic: *b"RMQL",
    version: 1,
};

/// Zeros ahead of the log double the bytes that the disk writes, which pays only for batches up to this size.
const SMALL_BATCH_BYTES: usize = 64 << 10;
/// A larger entry of the table is usually a part of a large command. Those follow each other without a pause, and
/// small commands wait for each: so their writes should take equally long.
const SMALL_COMMANDS_BYTES: usize = 16 << 10;

#[derive(Debug)]
pub(super) struct LogDisk {
    segments: SegmentLog,
    state: State,
    spans: Spans,
    groups: BTreeMap<u32, Group>,
    staged: Vec<Staged>,
    has_unflushed_vote: bool,
    has_obsolete: bool,
}

#[derive(Debug)]
struct Group {
    acked_file: AckedFile,
    acked: Acked,
}

/// An entry in the next batch.
#[derive(Clone, Copy, Debug)]
struct Staged {
    group: u32,
    log_id: LogId,
    position: usize,
    length: usize,
}

impl LogDisk {
    /// Creates a log without groups in an empty directory.
    pub(super) fn create(path: &Path, owner: Owner) -> Result<Self, LogOpenError> {
        let (disk, _) = Self::open(path, path, owner, &[])?;
        Ok(disk)
    }

    /// Opens or creates the logs in `path`. `acked_dir` holds the `acked` file of each group.
    pub(super) fn open(
        path: &Path,
        acked_dir: &Path,
        owner: Owner,
        groups: &[u32],
    ) -> Result<(Self, BTreeMap<u32, Memory>), LogOpenError> {
        let state = State::open(&path.join("state"))?;
        let mut memories = BTreeMap::new();
        for group in groups {
            let vote: Option<proto::RaftVote> = state.read(*group, VOTE)?;
            let purged: Option<proto::RaftLogId> = state.read(*group, PURGED)?;
            let (vote, purged) = (vote.map(ToRaft::to_raft), purged.map(ToRaft::to_raft));
            memories.insert(*group, Memory::new(vote, None, purged));
        }
        let mut spans = Spans::default();
        let mut loading = Loading::begin("checking the Raft log".into(), bytes_in(path));
        let recovered = recover(path, FORMAT, &owner, |found| {
            loading.advance(found.records.len());
            replay(found, &mut memories, &mut spans)
        });
        let recovered = recovered.map_err(|error| unusable(path, error))?;
        loading.finish();
        for memory in memories.values() {
            check_beginning(path, memory)?;
        }
        // A damaged tail looks like an unfinished write. Detect it here, before the segments are modified.
        let mut opened = BTreeMap::new();
        for (group, memory) in &memories {
            opened.insert(*group, Group::open(path, acked_dir, *group, memory)?);
        }
        let segments = SegmentLog::open(path, FORMAT, owner, recovered);
        let segments = segments.map_err(|source| LogOpenError::Io {
            path: path.to_owned(),
            source,
        })?;
        let disk = Self {
            segments,
            state,
            spans,
            groups: opened,
            staged: Vec::new(),
            has_unflushed_vote: false,
            has_obsolete: false,
        };
        Ok((disk, memories))
    }

    /// Imports a group's vote and purged index from another log.
    pub(super) fn take_state(
        &mut self,
        group: u32,
        vote: Option<Vote>,
        purged: Option<LogId>,
    ) -> io::Result<()> {
        if let Some(vote) = vote {
            self.save_vote(group, vote)?;
        }
        purged.map_or(Ok(()), |purged| self.purge(group, purged))
    }

    /// Puts an entry into the next batch.
    pub(super) fn stage_entry(&mut self, group: u32, entry: &LogEntry) {
        let buffer = self.segments.staged();
        let position = buffer.len();
        record::put_entry(group, entry, buffer);
        self.staged.push(Staged {
            group,
            log_id: entry.log_id,
            position,
            length: buffer.len() - position,
        });
    }

    /// Puts a committed index into the next batch. Losing it is harmless: the leader sends it again.
    pub(super) fn stage_committed(&mut self, group: u32, committed: LogId) {
        record::put_committed(group, committed, self.segments.staged());
    }

    /// Removes the entries from `since` on, with the next batch. `before` is the new last entry.
    pub(super) fn stage_truncation(
        &mut self,
        group: u32,
        since: u64,
        before: Option<LogId>,
    ) -> io::Result<()> {
        if let Some(group) = self.groups.get_mut(&group) {
            group.acked.next_index = since.min(group.acked.next_index);
            group.acked.term = before.map_or(0, |id| id.leader_id.term);
            group.acked_file.write_durably(group.acked)?;
        }
        self.spans.truncated(group, since);
        record::put_truncated(group, since, self.segments.staged());
        Ok(())
    }

    /// Length of the next batch.
    pub(super) fn staged_bytes(&mut self) -> usize {
        self.segments.staged().len()
    }

    /// Writes the batch durably and returns the location of each entry.
    pub(super) fn commit(&mut self) -> io::Result<Vec<(u32, LogId, Written)>> {
        if !self.segments.has_staged() {
            return Ok(Vec::new());
        }
        let growth = self.growth();
        let place = self.segments.commit(growth)?;
        let mut touched = BTreeSet::new();
        let mut written = Vec::with_capacity(self.staged.len());
        for staged in self.staged.drain(..) {
            let (group, log_id) = (staged.group, staged.log_id);
            self.spans.has(place.segment, group, log_id.index);
            if let Some(known) = self.groups.get_mut(&group) {
                known.acked.next_index = log_id.index + 1;
                known.acked.term = log_id.leader_id.term;
                touched.insert(group);
            }
            let at = Written::new(
                place.segment,
                place.offset + staged.position as u64,
                staged.length,
            );
            written.push((group, log_id, at));
        }
        for group in touched {
            self.groups[&group].write_acked()?;
        }
        Ok(written)
    }

    fn growth(&mut self) -> Growth {
        let is_part =
            |entry: &Staged| entry.group == TABLE_GROUP && entry.length > SMALL_COMMANDS_BYTES;
        match self.staged_bytes() > SMALL_BATCH_BYTES || self.staged.iter().any(is_part) {
            true => Growth::Exact,
            false => Growth::Ahead,
        }
    }

    /// Starts a new segment if the last one is full, and removes up to `removals` obsolete segments. A new segment
    /// allows two more, so that they vanish faster than they arise.
    pub(super) fn roll_and_trim(&mut self, segment_bytes: u64, removals: u64) -> io::Result<()> {
        let last = self.last_segment();
        self.segments.begin_segment_when_full(segment_bytes)?;
        let end = self.segments.first_segment() + removals + 2 * (self.last_segment() - last);
        let needed = self.spans.first_needed(self.segments.last_segment());
        self.has_obsolete = end < needed;
        self.segments.remove_before(needed.min(end))
    }

    /// Whether [`LogDisk::roll_and_trim`] has left obsolete segments.
    pub(super) fn has_obsolete(&self) -> bool {
        self.has_obsolete
    }

    /// Ends the active segment early. Returns the number of the next one.
    pub(super) fn begin_segment(&mut self) -> io::Result<u64> {
        self.segments.begin_segment()
    }

    /// Bytes in all segments.
    pub(super) fn bytes(&self) -> u64 {
        self.segments.bytes()
    }

    /// The number of the segment that is being written.
    pub(super) fn last_segment(&self) -> u64 {
        self.segments.last_segment()
    }

    /// The number of the oldest segment that is needed.
    pub(super) fn first_segment(&self) -> u64 {
        self.spans
            .first()
            .unwrap_or_else(|| self.segments.last_segment())
    }

    /// Writes the vote durably. If only the `committed` flag changes, the flush is deferred, so a new leader starts one
    /// flush earlier. Losing the flag only causes another election.
    pub(super) fn save_vote(&mut self, group: u32, vote: Vote) -> io::Result<()> {
        let Some(known) = self.groups.get_mut(&group) else {
            return self.state.write(group, VOTE, &vote.to_wire());
        };
        let saved = known.acked.vote.map(|vote| vote.leader_id);
        if vote.committed && saved == Some(vote.leader_id) {
            self.has_unflushed_vote = true;
            return self.state.set(group, VOTE, &vote.to_wire());
        }
        self.state.write(group, VOTE, &vote.to_wire())?;
        known.acked.vote = Some(vote);
        known.write_acked()
    }

    /// Flushes the `committed` flags that `save_vote` deferred.
    pub(super) fn flush_votes(&mut self) -> io::Result<()> {
        match std::mem::take(&mut self.has_unflushed_vote) {
            true => self.state.flush(),
            false => Ok(()),
        }
    }

    /// Notes that entries up to `upto` are not needed any more; [`LogDisk::roll_and_trim`] removes them.
    pub(super) fn purge(&mut self, group: u32, upto: LogId) -> io::Result<()> {
        self.state.write(group, PURGED, &upto.to_wire())?;
        self.spans.purged(group, upto.index);
        let Some(known) = self.groups.get_mut(&group) else {
            return Ok(());
        };
        if known.acked.next_index <= upto.index {
            known.acked.next_index = upto.index + 1;
            known.acked.term = upto.leader_id.term;
            known.write_acked()?;
        }
        Ok(())
    }
}

impl Group {
    fn open(
        path: &Path,
        acked_dir: &Path,
        group: u32,
        memory: &Memory,
    ) -> Result<Self, LogOpenError> {
        let file = acked::file_name(group);
        let io_error = |source| LogOpenError::Io {
            path: acked_dir.to_owned(),
            source,
        };
        let (acked_file, known) = AckedFile::open(&acked_dir.join(file)).map_err(io_error)?;
        if let Some(known) = known {
            let lost = |reason| LogOpenError::Lost {
                path: path.to_owned(),
                reason,
            };
            check_nothing_lost(known, memory).map_err(lost)?;
        }
        let last = memory.last();
        let acked = Acked {
            next_index: memory.next_index(),
            term: last.map_or(0, |id| id.leader_id.term),
            vote: memory.vote,
        };
        Ok(Self { acked_file, acked })
    }

    fn write_acked(&self) -> io::Result<()> {
        self.acked_file.write(self.acked)
    }
}

/// The size of the segments, for a log line. The recovery reports a file that cannot be read.
fn bytes_in(path: &Path) -> u64 {
    let numbers = numbers(path).unwrap_or_default().into_iter();
    let files = numbers.filter_map(|number| path_of(path, number).metadata().ok());
    files.map(|facts| facts.len()).sum()
}

pub(super) fn unusable(path: &Path, error: SegmentError) -> LogOpenError {
    match error {
        SegmentError::Io { path, error } => LogOpenError::Io {
            path,
            source: error,
        },
        damaged => LogOpenError::Damaged {
            path: path.to_owned(),
            reason: damaged.to_string(),
        },
    }
}

fn replay(
    found: Found<'_>,
    memories: &mut BTreeMap<u32, Memory>,
    spans: &mut Spans,
) -> Result<(), String> {
    let mut rest = found.records;
    while !rest.is_empty() {
        let (group, record, length) =
            record::read(rest).map_err(|damage| format!("has {damage}"))?;
        let offset = found.place.offset + (found.records.len() - rest.len()) as u64;
        rest = &rest[length..];
        let memory = memories.get_mut(&group);
        let memory = memory.ok_or_else(|| format!("has a record of the unknown group {group}"))?;
        match record {
            Record::Committed(committed) => {
                memory.committed = memory.committed.max(Some(committed))
            }
            Record::Truncated(since) => {
                memory.remove_since(since);
                spans.truncated(group, since);
            }
            Record::Entry(entry) => {
                let log_id = entry.log_id;
                if memory
                    .purged
                    .is_some_and(|purged| purged.index >= log_id.index)
                {
                    continue;
                }
                let next = memory.next_index();
                // The oldest segment can begin amid entries that a later record truncates: see `check_beginning`.
                let is_first = memory.last() == memory.purged;
                if log_id.index != next && !is_first {
                    return Err(format!("has entry {} where {next} is due", log_id.index));
                }
                let at = Written::new(found.place.segment, offset, length);
                memory.insert(entry);
                memory.written(log_id, at);
                spans.has(found.place.segment, group, log_id.index);
            }
        }
    }
    Ok(())
}

/// Refuses a replayed log whose first entry does not follow the purged ones.
///
/// Only the end of the replay can tell. A segment is removed when its remaining entries are purged, even if it has the
/// first part of a truncated suffix. The next segment then begins with the rest of that suffix, behind a gap.
fn check_beginning(path: &Path, memory: &Memory) -> Result<(), LogOpenError> {
    let due = memory.purged.map_or(0, |purged| purged.index + 1);
    match memory.first_index().zip(memory.first_segment()) {
        Some((first, segment)) if first != due => Err(LogOpenError::Damaged {
            path: path.to_owned(),
            reason: format!(
                "{} has entry {first} where {due} is due",
                path_of(path, segment).display()
            ),
        }),
        _ => Ok(()),
    }
}

/// Returns an error that names any acknowledged entry or vote that the recovered log lacks.
fn check_nothing_lost(known: Acked, memory: &Memory) -> Result<(), String> {
    let next_index = memory.next_index();
    if next_index < known.next_index {
        return Err(format!(
            "it ends before index {next_index}, acknowledged was index {}",
            known.next_index - 1
        ));
    }
    let last_known = known.next_index.checked_sub(1);
    let last_term = last_known.and_then(|index| memory.term_of(index));
    if last_term.is_some_and(|term| term < known.term) {
        return Err(format!(
            "entry {} is of an older term than the acknowledged one",
            known.next_index - 1
        ));
    }
    match (known.vote, memory.vote) {
        (Some(known), None) => Err(format!("the vote {known} is gone")),
        (Some(known), Some(vote)) if vote.leader_id < known.leader_id => {
            Err(format!("the vote is {vote}, given was {known}"))
        }
        _ => Ok(()),
    }
}

/// For each segment, the last index of each group that still needs the segment.
#[derive(Debug, Default)]
struct Spans {
    segments: VecDeque<(u64, BTreeMap<u32, u64>)>,
}

impl Spans {
    fn has(&mut self, segment: u64, group: u32, index: u64) {
        if self.segments.back().is_none_or(|(last, _)| *last < segment) {
            self.segments.push_back((segment, BTreeMap::new()));
        }
        if let Some((_, groups)) = self.segments.back_mut() {
            groups.insert(group, index);
        }
    }

    fn truncated(&mut self, group: u32, since: u64) {
        for (_, groups) in &mut self.segments {
            match (groups.get_mut(&group), since.checked_sub(1)) {
                (Some(last), Some(before)) => *last = before.min(*last),
                _ => _ = groups.remove(&group),
            }
        }
    }

    fn purged(&mut self, group: u32, upto: u64) {
        for (_, groups) in &mut self.segments {
            if groups.get(&group).is_some_and(|last| *last <= upto) {
                groups.remove(&group);
            }
        }
    }

    fn first(&self) -> Option<u64> {
        self.segments.front().map(|(segment, _)| *segment)
    }

    /// The oldest segment that is still needed, or else the active segment `written`.
    fn first_needed(&mut self, written: u64) -> u64 {
        while let Some((segment, groups)) = self.segments.front()
            && groups.is_empty()
            && *segment < written
        {
            self.segments.pop_front();
        }
        self.first().unwrap_or(written).min(written)
    }
}
