//! The in-memory part of a group's log: the latest entries, and the disk locations of older ones.
//!
//! Nearly all reads are for the latest entries, which are replicated and applied at once. Only a lagging follower needs
//! older ones.

use std::collections::VecDeque;
use std::ops::{Bound, RangeBounds};

use super::entry_bytes;
use crate::types::{LeaderId, LogEntry, LogId, Vote};

/// Size of the entry cache: two full entries of the table. Entries that are not yet on disk may exceed it.
const RECENT_BYTES: usize = 256 << 10;
/// This many entries stay cached whatever their size, because they are still being replicated and applied.
const RECENT_ENTRIES_MIN: usize = 3;

/// The location of an entry on disk.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Written {
    pub(super) segment: u32,
    pub(super) offset: u32,
    pub(super) length: u32,
}

impl Written {
    /// The values fit into `u32`: a segment holds about 16 MiB plus one batch.
    pub(super) fn new(segment: u64, offset: u64, length: usize) -> Self {
        Self {
            segment: segment as u32,
            offset: offset as u32,
            length: length as u32,
        }
    }

    /// `None` until the entry is on disk.
    fn segment(self) -> Option<u64> {
        (self.length != 0).then_some(self.segment.into())
    }
}

#[derive(Clone, Copy, Debug)]
struct Known {
    leader: LeaderId,
    /// Size according to [`entry_bytes`].
    bytes: u32,
    /// Has length 0 until the entry is on disk.
    written: Written,
}

impl Known {
    fn is_written(&self) -> bool {
        self.written.segment().is_some()
    }
}

// docs/internals/memory-budget.md derives the bound of the index from this size.
const _: () = assert!(size_of::<Known>() == 32);

/// The log of one group.
#[derive(Debug, Default)]
pub(super) struct Memory {
    pub(super) vote: Option<Vote>,
    pub(super) committed: Option<LogId>,
    pub(super) purged: Option<LogId>,
    /// Index of the first of `known`.
    first: u64,
    /// All entries after `purged`.
    known: VecDeque<Known>,
    /// The cached tail of `known`.
    recent: VecDeque<LogEntry>,
    recent_bytes: usize,
    /// Total size of all entries.
    bytes: u64,
}

/// A range of the log: entries to read from disk, followed by cached entries.
#[derive(Debug, Default)]
pub(super) struct Slice {
    pub(super) on_disk: Vec<Written>,
    pub(super) in_memory: Vec<LogEntry>,
}

impl Memory {
    /// An empty log.
    pub(super) fn new(vote: Option<Vote>, committed: Option<LogId>, purged: Option<LogId>) -> Self {
        Self {
            vote,
            committed: committed.max(purged),
            purged,
            ..Self::default()
        }
    }

    pub(super) fn bytes(&self) -> u64 {
        self.bytes
    }

    /// The last entry, or the last one that was purged.
    pub(super) fn last(&self) -> Option<LogId> {
        let last = self.known.back().map(|known| {
            let index = self.first + self.known.len() as u64 - 1;
            LogId::new(known.leader, index)
        });
        last.or(self.purged)
    }

    /// The ids of all entries after `purged`.
    pub(super) fn ids(&self) -> impl Iterator<Item = LogId> {
        let indexed = self.known.iter().zip(self.first..);
        indexed.map(|(known, index)| LogId::new(known.leader, index))
    }

    pub(super) fn next_index(&self) -> u64 {
        self.last().map_or(0, |last| last.index + 1)
    }

    /// Whether appending at `index` would leave a gap.
    pub(super) fn would_have_gap_before(&self, index: u64) -> bool {
        !self.known.is_empty() && index > self.next_index()
    }

    pub(super) fn term_of(&self, index: u64) -> Option<u64> {
        self.known_at(index).map(|known| known.leader.term)
    }

    fn known_at(&self, index: u64) -> Option<&Known> {
        let at = index.checked_sub(self.first)?;
        self.known.get(at as usize)
    }

    /// Whether the log has this entry, and has it on the disk.
    pub(super) fn is_on_disk(&self, entry: LogId) -> bool {
        let is_written = |known: &Known| known.leader == entry.leader_id && known.is_written();
        self.purged == Some(entry) || self.known_at(entry.index).is_some_and(is_written)
    }

    /// The last committed entry that is on the disk. A start would fail on a commit beyond the end of the log.
    pub(super) fn flushed_commit(&self) -> Option<LogId> {
        let committed = self.committed?;
        if self.known_at(committed.index).is_none() {
            return self.committed;
        }
        let flushed = (self.first..=committed.index).rev().find_map(|index| {
            let known = self.known_at(index)?;
            known.is_written().then(|| LogId::new(known.leader, index))
        });
        flushed.or(self.purged)
    }

    /// Appends an entry, after removing any entries at or after its index.
    pub(super) fn insert(&mut self, entry: LogEntry) {
        let index = entry.log_id.index;
        self.remove_since(index);
        if self.known.is_empty() {
            self.first = index;
        }
        let bytes = entry_bytes(&entry);
        self.bytes += bytes as u64;
        self.recent_bytes += bytes;
        self.known.push_back(Known {
            leader: entry.log_id.leader_id,
            bytes: bytes as u32,
            written: Written::default(),
        });
        self.recent.push_back(entry);
    }

    /// Records the disk location of an entry, unless the entry has been replaced meanwhile.
    pub(super) fn written(&mut self, id: LogId, written: Written) {
        let at = id.index.checked_sub(self.first);
        let known = at.and_then(|at| self.known.get_mut(at as usize));
        if let Some(known) = known.filter(|known| known.leader == id.leader_id) {
            known.written = written;
        }
        self.forget_old();
    }

    fn forget_old(&mut self) {
        while self.recent_bytes > RECENT_BYTES && self.recent.len() > RECENT_ENTRIES_MIN {
            let at = self.known.len() - self.recent.len();
            let oldest = &self.known[at];
            if oldest.written.length == 0 {
                return;
            }
            self.recent_bytes -= oldest.bytes as usize;
            self.recent.pop_front();
        }
        if self.recent.capacity() > 4 * self.recent.len().max(64) {
            self.recent.shrink_to(2 * self.recent.len());
        }
    }

    /// Removes the entries from `index` on.
    pub(super) fn remove_since(&mut self, index: u64) {
        while self.first + self.known.len() as u64 > index {
            let Some(known) = self.known.pop_back() else {
                return;
            };
            self.bytes -= u64::from(known.bytes);
            if self.recent.pop_back().is_some() {
                self.recent_bytes -= known.bytes as usize;
            }
        }
    }

    /// Removes the entries up to and including `upto`.
    pub(super) fn purge(&mut self, upto: LogId) {
        while self.first <= upto.index {
            let Some(known) = self.known.pop_front() else {
                break;
            };
            self.first += 1;
            self.bytes -= u64::from(known.bytes);
            if self.recent.len() > self.known.len() {
                self.recent.pop_front();
                self.recent_bytes -= known.bytes as usize;
            }
        }
        if self.known.capacity() > 4 * self.known.len().max(1024) {
            self.known.shrink_to(2 * self.known.len());
        }
        if self.purged < Some(upto) {
            self.purged = Some(upto);
        }
    }

    /// The leading entries of `range` that fit into `bytes_max`, but at least one.
    pub(super) fn slice(&self, range: impl RangeBounds<u64>, bytes_max: usize) -> Slice {
        let from = match range.start_bound() {
            Bound::Included(from) => *from,
            Bound::Excluded(before) => before.saturating_add(1),
            Bound::Unbounded => 0,
        };
        let end = match range.end_bound() {
            Bound::Included(last) => last.saturating_add(1),
            Bound::Excluded(end) => *end,
            Bound::Unbounded => u64::MAX,
        };
        let skip = from.saturating_sub(self.first).min(self.known.len() as u64) as usize;
        let end = end.saturating_sub(self.first).min(self.known.len() as u64) as usize;
        let old = self.known.len() - self.recent.len();
        let mut slice = Slice::default();
        let mut bytes = 0;
        for at in skip..end.max(skip) {
            let known = &self.known[at];
            bytes += known.bytes as usize;
            if at > skip && bytes > bytes_max {
                break;
            }
            match at.checked_sub(old) {
                None => slice.on_disk.push(known.written),
                Some(at) => slice.in_memory.push(self.recent[at].clone()),
            }
        }
        slice
    }

    /// Bytes of the entries after `index`.
    pub(super) fn bytes_after(&self, index: Option<u64>) -> u64 {
        let from = index.map_or(0, |index| index.saturating_add(1));
        let skip = from.saturating_sub(self.first).min(self.known.len() as u64);
        if skip == 0 {
            return self.bytes;
        }
        let behind = self.known.range(skip as usize..);
        behind.map(|known| u64::from(known.bytes)).sum()
    }

    /// The index of the oldest entry.
    pub(super) fn first_index(&self) -> Option<u64> {
        self.known.front().map(|_| self.first)
    }

    /// The segment of the oldest entry.
    pub(super) fn first_segment(&self) -> Option<u64> {
        self.known.front()?.written.segment()
    }

    /// The last index and the bytes of the entries in the segments before `segment`; `None` if there are none.
    pub(super) fn entries_before(&self, segment: u64) -> Option<(u64, u64)> {
        let count = self
            .known
            .partition_point(|known| known.written.segment().is_some_and(|own| own < segment));
        let bytes = self
            .known
            .range(..count)
            .map(|known| u64::from(known.bytes))
            .sum();
        Some((self.first + count.checked_sub(1)? as u64, bytes))
    }

    /// The index to purge up to, so that at most `keep` bytes of the entries up to `snapshot` remain.
    pub(super) fn purgeable_index(&self, snapshot: u64, keep: u64) -> Option<u64> {
        let count = (snapshot + 1).saturating_sub(self.first);
        let count = count.min(self.known.len() as u64) as usize;
        let mut kept = 0;
        for at in (0..count).rev() {
            kept += u64::from(self.known[at].bytes);
            if kept > keep {
                return Some(self.first + at as u64);
            }
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use openraft::EntryPayload;

    use super::*;
    use crate::types::{Command, log_id};

    fn id(term: u64, index: u64) -> LogId {
        log_id(term, 1, index)
    }

    fn entry(term: u64, index: u64, bytes: usize) -> LogEntry {
        let command = Command {
            only_in_term: 0,
            entry: vec![index as u8; bytes].into(),
        };
        LogEntry {
            log_id: id(term, index),
            payload: EntryPayload::Normal(command),
        }
    }

    fn place(index: u64) -> Written {
        Written {
            segment: 1,
            offset: index as u32 * 1000,
            length: 1000,
        }
    }

    /// Entries 3 to 9 of 64 KiB, all written.
    fn long() -> Memory {
        let mut memory = Memory::new(None, None, Some(id(1, 2)));
        for index in 3..10 {
            memory.insert(entry(1, index, 64 << 10));
            memory.written(id(1, index), place(index));
        }
        memory
    }

    #[test]
    fn an_entry_is_on_the_disk_only_after_its_flush() {
        let mut memory = long();
        memory.insert(entry(2, 10, 1));
        assert!(memory.is_on_disk(id(1, 9)) && !memory.is_on_disk(id(2, 10)));
        memory.written(id(2, 10), place(10));
        assert!(memory.is_on_disk(id(2, 10)));
        assert!(!memory.is_on_disk(id(1, 10)), "a replaced entry");
        assert!(!memory.is_on_disk(id(2, 11)), "beyond the end");
    }

    #[test]
    fn a_commit_is_stored_only_as_far_as_the_entries_are_flushed() {
        let mut memory = long();
        memory.insert(entry(2, 10, 1));
        memory.insert(entry(2, 11, 1));
        memory.committed = Some(id(2, 11));
        assert_eq!(memory.flushed_commit(), Some(id(1, 9)));
        memory.purge(id(1, 9));
        assert_eq!(memory.flushed_commit(), Some(id(1, 9)), "in a snapshot");
        memory.written(id(2, 10), place(10));
        assert_eq!(memory.flushed_commit(), Some(id(2, 10)));
        memory.written(id(2, 11), place(11));
        assert_eq!(memory.flushed_commit(), Some(id(2, 11)));
    }

    #[test]
    fn only_the_latest_entries_stay_in_memory() {
        let memory = long();
        let slice = memory.slice(.., usize::MAX);
        assert_eq!(slice.on_disk, (3..7).map(place).collect::<Vec<_>>());
        let indexes: Vec<_> = slice.in_memory.iter().map(|e| e.log_id.index).collect();
        assert_eq!(indexes, [7, 8, 9]);
        assert_eq!(memory.last(), Some(id(1, 9)));
        assert_eq!(memory.bytes(), 7 * ((64 << 10) + 64));
    }

    #[test]
    fn unwritten_entries_stay_in_memory() {
        let mut memory = Memory::default();
        for index in 0..8 {
            memory.insert(entry(1, index, 64 << 10));
        }
        memory.written(id(1, 3), place(3));
        assert!(memory.slice(.., usize::MAX).on_disk.is_empty());
    }

    #[test]
    fn a_slice_respects_the_byte_limit_but_has_at_least_one_entry() {
        let memory = long();
        let count = |from, bytes| {
            let slice = memory.slice(from..10, bytes);
            (slice.on_disk.len(), slice.in_memory.len())
        };
        assert_eq!(count(3, 1), (1, 0));
        assert_eq!(count(6, 256 << 10), (1, 2));
        assert_eq!(count(9, 1), (0, 1));
        assert_eq!(count(10, 1), (0, 0));
        assert_eq!(count(0, 1), (1, 0), "what was purged is left out");
    }

    #[test]
    fn uncached_entries_can_be_truncated_and_replaced() {
        let mut memory = long();
        memory.remove_since(5);
        assert_eq!(memory.last(), Some(id(1, 4)));
        assert_eq!((memory.next_index(), memory.term_of(4)), (5, Some(1)));
        memory.insert(entry(2, 5, 10));
        memory.written(id(1, 5), place(77));
        assert_eq!(memory.slice(5.., 1).in_memory.len(), 1, "not its place");
        assert_eq!(memory.term_of(5), Some(2));
        assert_eq!(memory.bytes(), 2 * ((64 << 10) + 64) + 74);
    }

    #[test]
    fn a_purge_after_a_received_snapshot_may_go_beyond_the_last_entry() {
        let mut memory = long();
        memory.purge(id(1, 4));
        assert_eq!(memory.slice(.., 1).on_disk, [place(5)]);
        assert_eq!(memory.purgeable_index(9, 3 << 16), Some(7));
        memory.purge(id(3, 50));
        assert_eq!((memory.last(), memory.bytes()), (Some(id(3, 50)), 0));
        memory.insert(entry(3, 51, 10));
        assert_eq!(memory.slice(.., 1).in_memory.len(), 1);
    }
}
