//! The part of a queue behind its head: deliveries in files that all queues share, and the latest ones in memory.
//!
//! ```text
//! Published -> tail (memory) -> write-out -> extents (files) -> Loaded -> head (memory) -> client
//! ```
//!
//! Numbers and packet identifiers arise only in the *head*, so the rules for delivery know nothing of files. The state
//! computes each address from sizes, and never reads a file. So a damaged one cannot make the replicas differ.
//!
//! | module | concern |
//! | --- | --- |
//! | `parts`, `extent`, `tally` | [`Spill`]: the extents and the tail of one queue, and their counts |
//! | `admission` | whether a new delivery enters the head or the tail, and which one gives way to it |
//! | `denied` | the sum of the deliveries that access rules deny |
//! | `write_out`, `candidates` | moving deliveries into the open file; the order of the queues |
//! | `files`, `entries` | the files that exist; their content |
//! | `reading` | finds the next deliveries of a spill in the files, for the leader and for an export |
//! | `loading` | how much the leader loads, and how deliveries leave a spill |
//! | `survey`, `thinning` | the part of a file that is still needed; replacing the file by that part |
//! | `block`, `export`, `restore` | the queues in a backup; writing and importing them |
//! | `record`, `snapshot` | the encodings |

mod admission;
mod block;
mod candidates;
mod denied;
mod entries;
mod export;
mod extent;
mod files;
mod loading;
mod parts;
mod reading;
mod record;
mod restore;
mod snapshot;
mod survey;
mod tally;
mod thinning;
mod write_out;

use std::collections::BTreeSet;
use std::sync::Arc;

pub use self::block::Block;
use self::candidates::{Candidates, Key};
pub use self::denied::Denied;
pub use self::entries::FileEntry;
pub use self::export::{Export, PushBlock};
use self::files::Files;
pub use self::files::SpillFile;
pub use self::loading::Rights;
pub use self::parts::{Spill, SpillId};
pub use self::reading::{Load, Portion, ReadEntry, SpillReader};
pub use self::record::{Loads, SpillRecord};
pub use self::survey::{Judge, Survey, Witness};
use super::{OwnSpill, Queue, Queues, SessionId};

/// The most that a file takes before it closes. One record carries the rest of a file that is thinned.
const FILE_BYTES_MAX: u64 = 8 << 20;
/// A new node copies the files one by one, so even a tiny memory puts several messages into each.
const FILE_BYTES_MIN: u64 = 4 << 10;

/// See [`Spills::files_memory_bytes`].
const FILES_MEMORY_PARTS: u64 = 16;

/// The leader's settings for spills.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SpillLimits {
    /// The limit for the files of all spills on each node.
    pub disk_bytes: u64,
    /// Whether a further queue may get a spill.
    pub may_begin: bool,
    /// The memory from which the sizes of heads and files follow: the [`Room`](super::Room), except in simulations.
    pub memory_bytes: u64,
}

impl SpillLimits {
    /// The size at which a file closes.
    pub fn file_bytes(self) -> u64 {
        (self.memory_bytes / 16).clamp(FILE_BYTES_MIN, FILE_BYTES_MAX)
    }

    /// From this size of all files on, the large spills are full. The rest of the limit serves the small ones.
    pub fn mark_bytes(self) -> u64 {
        self.disk_bytes / 10 * 9
    }
}

/// The findings of the leader's sweep that decide which spills are full.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Ceiling {
    /// While the files are beyond their [mark](SpillLimits::mark_bytes), a spill of this size is full.
    pub spill_bytes: u64,
    /// The part of the files that thinning will free. It does not count towards the mark.
    pub dead_bytes: u64,
}

impl Default for Ceiling {
    /// Nothing is dropped before the sweep has looked.
    fn default() -> Ceiling {
        Ceiling {
            spill_bytes: u64::MAX,
            dead_bytes: 0,
        }
    }
}

/// The state that all spills share. Each [`Spill`] itself lies in its queue.
#[derive(Clone, Debug, Default)]
pub(super) struct Spills {
    /// `None` while the rules of protocol version 18 apply.
    limits: Option<SpillLimits>,
    ceiling: Ceiling,
    last_id: SpillId,
    files: Files,
    /// The write-out continues with the queues from this key on.
    hand: Key,
    /// Whether the hand has returned to the oldest queue since the last piece was written.
    has_turned: bool,
    /// After a write-out has found nothing that is worth writing, the next one waits until the messages have this size.
    /// 0: it does not wait.
    retry_bytes: u64,
    candidates: Candidates,
}

impl Spills {
    /// The files count for at most a part of the memory, or a small memory would limit the disk.
    #[inline]
    fn files_memory_bytes(&self) -> u64 {
        match self.files.memory_bytes() {
            0 => 0,
            bytes => bytes.min(self.limits.unwrap_or_default().memory_bytes / FILES_MEMORY_PARTS),
        }
    }
}

/// The sums over all spills. They are derived from the queues.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct SpillSums {
    count: u64,
    /// The memory of the spills without their tails.
    own_bytes: u64,
    denied_count: u64,
    /// The sessions whose queues may need a load.
    readers: Arc<BTreeSet<SessionId>>,
}

impl SpillSums {
    #[inline(never)]
    pub fn add(&mut self, queue: &Queue) {
        let Some(spill) = queue.spill() else {
            return;
        };
        self.count += 1;
        self.own_bytes += spill.own_bytes();
        self.denied_count += spill.denied().count;
        if is_reader(queue, spill) {
            Arc::make_mut(&mut self.readers).insert(spill.session());
        }
    }

    #[inline(never)]
    pub fn subtract(&mut self, queue: &Queue) {
        let Some(spill) = queue.spill() else {
            return;
        };
        self.count -= 1;
        self.own_bytes -= spill.own_bytes();
        self.denied_count -= spill.denied().count;
        if is_reader(queue, spill) {
            Arc::make_mut(&mut self.readers).remove(&spill.session());
        }
    }
}

fn is_reader(queue: &Queue, spill: &Spill) -> bool {
    queue.is_connected() || spill.has_jobs() || spill.needs_trim()
}

impl Queues {
    /// Those of the latest [`SpillRecord::Limits`]. `None`: the rules of protocol version 18 still apply.
    #[inline]
    pub fn spill_limits(&self) -> Option<SpillLimits> {
        self.spills.limits
    }

    /// Whether a lack of memory moves deliveries to disk, and drops none.
    #[inline]
    pub fn uses_disk(&self) -> bool {
        let limits = self.spills.limits;
        limits.is_some_and(|limits| limits.may_begin || self.has_spills())
    }

    /// Whether any queue has a spill of either kind.
    #[inline]
    pub fn has_spills(&self) -> bool {
        self.sums.spills.count > 0 || !self.own_spills().is_empty()
    }

    /// The number of spills of either kind that have ever begun.
    pub fn spills_begun(&self) -> u64 {
        self.spills.last_id.0 + self.own_spills.begun()
    }

    /// The id of the latest spill. It may have ended.
    pub fn last_spill(&self) -> SpillId {
        self.spills.last_id
    }

    /// That of the latest [`SpillRecord::Swept`], less the bytes that were freed since.
    pub fn ceiling(&self) -> Ceiling {
        self.spills.ceiling
    }

    /// The number of a queue's deliveries that are behind its head.
    #[inline]
    pub fn spilled(&self, queue: &Queue) -> u64 {
        queue.spill().map_or(0, Spill::count) + self.own_spilled(queue)
    }

    /// About when the first delivery of a queue arrived, in Unix milliseconds.
    pub fn oldest_ms(&self, queue: &Queue) -> Option<u64> {
        let of_head = queue.after(0).next().map(|it| self.message(it).at_ms);
        of_head.or_else(|| queue.spill().map(Spill::front_ms))
    }

    /// The number of the deliveries behind the head that a purge removes.
    pub fn purgeable_spilled(&self, queue: &Queue) -> u64 {
        queue.spill().map_or(0, Spill::purgeable_count) + self.own_spilled(queue)
    }

    /// Whether a job of a share group is behind the queue's head.
    pub fn has_spilled_jobs(&self, queue: &Queue) -> bool {
        queue.spill().is_some_and(Spill::has_jobs)
            || self.own_spill_of(queue).is_some_and(OwnSpill::has_jobs)
    }

    /// Whether a QoS 0 delivery is behind the queue's head.
    pub fn has_spilled_qos_0(&self, queue: &Queue) -> bool {
        queue.spill().is_some_and(Spill::has_qos_0)
            || self.own_spill_of(queue).is_some_and(OwnSpill::has_qos_0)
    }

    /// The sessions that have a job behind the head of their queue.
    pub fn sessions_with_spilled_jobs(&self) -> impl Iterator<Item = (SessionId, &Queue)> {
        let readers = self.sums.spills.readers.iter().copied();
        let own = self.own_spills().iter().map(OwnSpill::session);
        let own = own.filter(|session| !self.sums.spills.readers.contains(session));
        let all = readers.chain(own);
        all.filter_map(|session| Some((session, self.queue(session)?)))
            .filter(|(_, queue)| self.has_spilled_jobs(queue))
    }

    /// [`Queue::bytes`] with about the memory that the deliveries behind the head would take.
    pub fn bytes_of(&self, queue: &Queue) -> u64 {
        queue.bytes_with_spill() + self.own_spill_of(queue).map_or(0, OwnSpill::bytes)
    }

    /// The size of the files of all spills.
    pub fn spilled_file_bytes(&self) -> u64 {
        self.spills.files.bytes() + self.own_spills.file_bytes()
    }

    /// Whether an import may add so many bytes to the queues. The state drops nothing of an import.
    pub fn has_disk_to_restore(&self, bytes: u64) -> bool {
        let Some(limits) = self.spills.limits else {
            return self.has_own_disk_to_restore(bytes);
        };
        !self.uses_disk()
            || self.spilled_file_bytes() + bytes <= limits.disk_bytes
            || self.bytes() + bytes <= limits.memory_bytes / 10 * 9
    }

    /// The memory of the spills and of the list of their files, without any message.
    #[inline]
    pub(super) fn bytes_of_spills(&self) -> u64 {
        self.sums.spills.own_bytes + self.spills.files_memory_bytes()
    }

    /// The memory that is left to messages.
    fn memory_for_messages(&self) -> u64 {
        let limits = self.spills.limits.unwrap_or_default();
        let fixed_bytes = self.bytes() - self.message_bytes();
        limits.memory_bytes.saturating_sub(fixed_bytes)
    }

    /// Whether the messages take more than half of their memory. New ones then go to disk.
    #[inline]
    fn is_half_full(&self) -> bool {
        self.message_bytes() > self.memory_for_messages() / 2
    }

    /// Whether the files have reached their limit, so that nothing more is written.
    pub fn is_disk_full(&self) -> bool {
        self.spilled_file_bytes() >= self.spills.limits.unwrap_or_default().disk_bytes
    }

    /// The bytes that the files can gain before the large spills are full.
    fn free_below_mark(&self) -> u64 {
        let dead_bytes = self.spills.ceiling.dead_bytes;
        let needed_bytes = self.spilled_file_bytes().saturating_sub(dead_bytes);
        let limits = self.spills.limits.unwrap_or_default();
        limits.mark_bytes().saturating_sub(needed_bytes)
    }

    /// The bytes that all queues together can gain before this one lacks disk space, if it is among the largest.
    pub(super) fn free_disk_of(&self, queue: &Queue) -> u64 {
        let limits = self.spills.limits.unwrap_or_default();
        let half_bytes = self.memory_for_messages() / 2;
        match self.free_below_mark() {
            0 if self.is_at_ceiling(queue) => 0,
            0 => limits.disk_bytes.saturating_sub(self.spilled_file_bytes()),
            free_bytes => free_bytes + half_bytes.saturating_sub(self.message_bytes()),
        }
    }

    /// Whether the queue is among the largest while disk space is short.
    fn is_at_ceiling(&self, queue: &Queue) -> bool {
        queue.has_spill()
            && self.bytes_of(queue) >= self.spills.ceiling.spill_bytes
            && self.free_below_mark() == 0
    }
}
