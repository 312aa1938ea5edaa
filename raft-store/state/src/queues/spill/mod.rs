//! The end of a large backlog, which waits in files instead of memory.
//!
//! A queue has a *head* in memory, and may have a *spill* behind it: a list of segments, as a stream has. While it has a
//! spill, each new delivery goes there. The leader reads the files, and moves the deliveries into the head with
//! [`SpillRecord::Loaded`]. Numbers, packet identifiers and stages arise only in the head, so no rule for delivery knows
//! of spills. The state never reads a file, so a damaged one cannot make the replicas differ.
//!
//! | module | concern |
//! | --- | --- |
//! | `writing` | when a spill begins, and what happens at the limit |
//! | `loading` | how much the leader loads, and how a spill ends |
//! | `label` | the options of a delivery in a file |
//! | `record`, `snapshot` | the encodings |

mod label;
mod loading;
mod record;
mod snapshot;
mod writing;

use std::collections::VecDeque;

pub use self::loading::Rights;
pub use self::record::SpillRecord;
use super::quota::weight_of;
use super::streams::{Entry, Segment, StreamId};
use super::{Delivery, Queue, Queues, SessionId};

/// The most queues that have a spill. Each has an open file on every node, and its own copy of a shared message.
pub const SPILLS_MAX: usize = 64;

/// The leader's settings for spills.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SpillLimits {
    /// The limit for the files of all spills on each node.
    pub disk_bytes: u64,
    /// Whether a further queue may get a spill.
    pub may_begin: bool,
    /// The memory from which the sizes of heads and segments follow: the [`Room`](super::Room), except in simulations.
    pub memory_bytes: u64,
}

impl SpillLimits {
    /// A queue up to this size gets no spill. The heads of [`SPILLS_MAX`] queues then take a quarter of the memory.
    fn head_bytes(self) -> u64 {
        self.memory_bytes / 4 / SPILLS_MAX as u64
    }

    /// The size of a file. A spill frees the disk, and drops its oldest messages, in these steps.
    pub fn segment_bytes(self) -> u64 {
        (self.memory_bytes / 16).min(super::streams::SEGMENT_BYTES_MAX)
    }

    /// From this size of all files on, the large spills are full. The rest of the limit serves the small ones.
    fn mark_bytes(self) -> u64 {
        self.disk_bytes / 10 * 9
    }
}

/// The part of one queue that is in files. It has at least one delivery.
#[derive(Clone, Debug)]
pub struct Spill {
    id: StreamId,
    session: SessionId,
    /// The value of `Queue::spill`. It differs between nodes.
    key: u8,
    /// The sequence number of the first delivery that is not in the head yet.
    position: u64,
    /// Without gaps. The first has `position`.
    segments: VecDeque<Segment>,
    /// The size of the segments.
    bytes: u64,
    /// The sequence numbers of the last job of a share group, and of the last QoS 0 delivery; 0: none.
    last_job: u64,
    last_qos_0: u64,
    /// Whether the leader has loaded from it. From then on the leader bounds the head.
    is_loading: bool,
    copies: Option<Copies>,
}

/// The latest deliveries of a spill that is nearly empty, kept in memory, too. New ones arrive while a load is on its way,
/// so the leader alone would never reach the end.
#[derive(Clone, Debug, Default)]
struct Copies {
    /// The sequence number of the first.
    first: u64,
    deliveries: Vec<Delivery>,
    bytes: u64,
}

impl Spill {
    /// The name of its files. No stream has it, and no other spill ever gets it.
    pub fn id(&self) -> StreamId {
        self.id
    }

    /// The session of its queue.
    pub fn session(&self) -> SessionId {
        self.session
    }

    /// The sequence numbers of its deliveries.
    pub fn numbers(&self) -> std::ops::Range<u64> {
        self.position..self.segments.back().map_or(self.position, Segment::end)
    }

    /// The number of its deliveries.
    pub fn count(&self) -> u64 {
        self.numbers().end - self.position
    }

    /// Its files, the oldest first. The first can begin with deliveries that are loaded already.
    pub fn segments(&self) -> &VecDeque<Segment> {
        &self.segments
    }

    /// The size of its files.
    pub fn file_bytes(&self) -> u64 {
        self.bytes
    }

    /// About the memory that its deliveries would take, as [`Queue::bytes`] counts it.
    pub fn bytes(&self) -> u64 {
        let loaded = self.segments.front().map_or(0, |oldest| {
            oldest.bytes / oldest.count * (self.position - oldest.first)
        });
        self.bytes - loaded + self.count() * (weight_of(0) - Entry::OVERHEAD_BYTES)
    }

    /// Whether it has a job of a share group.
    pub fn has_jobs(&self) -> bool {
        self.last_job >= self.position
    }

    /// Whether it has a QoS 0 delivery.
    pub fn has_qos_0(&self) -> bool {
        self.last_qos_0 >= self.position
    }
}

/// All spills of the state.
#[derive(Clone, Debug)]
pub(super) struct Spills {
    /// By ascending id.
    all: Vec<Spill>,
    /// The number of spills that have ever begun.
    begun: u64,
    limits: Option<SpillLimits>,
    /// No queue up to this size begins a spill. It spares the usual message all other checks.
    small_bytes: u64,
    /// The sum of [`Spill::file_bytes`].
    bytes: u64,
}

impl Default for Spills {
    fn default() -> Spills {
        Spills {
            all: Vec::new(),
            begun: 0,
            limits: None,
            small_bytes: u64::MAX,
            bytes: 0,
        }
    }
}

impl Spills {
    pub fn is_used(&self) -> bool {
        self.limits.is_some()
    }

    fn set_limits(&mut self, limits: SpillLimits) {
        self.limits = Some(limits);
        self.small_bytes = match limits.may_begin {
            true => limits.head_bytes(),
            false => u64::MAX,
        };
    }

    fn limits(&self) -> SpillLimits {
        self.limits.unwrap_or_default()
    }

    fn index_of(&self, queue: &Queue) -> Option<usize> {
        let mut keys = self.all.iter().take_while(|_| queue.has_spill());
        keys.position(|spill| spill.key == queue.spill)
    }
}

impl Queue {
    /// Whether further deliveries wait in files: see [`Queues::spill_of`].
    #[inline]
    pub fn has_spill(&self) -> bool {
        self.spill != 0
    }
}

impl Queues {
    /// All spills, by ascending id.
    pub fn spills(&self) -> &[Spill] {
        &self.spills.all
    }

    /// The spill of a queue of this state.
    #[inline]
    pub fn spill_of(&self, queue: &Queue) -> Option<&Spill> {
        Some(&self.spills.all[self.spills.index_of(queue)?])
    }

    /// The number of a queue's deliveries that wait in files.
    #[inline]
    pub fn spilled(&self, queue: &Queue) -> u64 {
        self.spill_of(queue).map_or(0, Spill::count)
    }

    /// [`Queue::bytes`] with the queue's spill.
    pub fn bytes_of(&self, queue: &Queue) -> u64 {
        queue.bytes() + self.spill_of(queue).map_or(0, Spill::bytes)
    }

    /// The size of the files of all spills.
    pub fn spilled_file_bytes(&self) -> u64 {
        self.spills.bytes
    }

    /// Whether the spills of queues that await their import may gain so many bytes. The state drops nothing of an import.
    pub fn has_disk_to_restore(&self, bytes: u64) -> bool {
        let is_restored = |spill: &Spill| {
            self.queue(spill.session)
                .is_some_and(|queue| queue.epoch() == 0)
        };
        self.spills.bytes + bytes <= self.spills.limits().disk_bytes
            || !self.spills().iter().any(is_restored)
    }

    /// The deliveries in spills with jobs whose session `exists` no longer. The jobs are on their way to other members.
    pub fn spilled_without_session(&self, exists: impl Fn(SessionId, &str) -> bool) -> u64 {
        let has_ended = |spill: &&Spill| {
            let queue = self.queue(spill.session).filter(|_| spill.has_jobs());
            queue.is_some_and(|queue| !exists(spill.session, queue.client_id()))
        };
        self.spills()
            .iter()
            .filter(has_ended)
            .map(Spill::count)
            .sum()
    }

    /// Those of the latest [`SpillRecord::Limits`].
    pub fn spill_limits(&self) -> Option<SpillLimits> {
        self.spills.limits
    }

    /// The id of the latest spill. It may have ended.
    pub(super) fn last_spill(&self) -> StreamId {
        StreamId(StreamId::SPILLS.0 + self.spills.begun)
    }

    /// The sum of [`Spill::bytes`] over the queues that have a quota of this user.
    pub(super) fn spilled_bytes_of_user(&self, user: &str) -> u64 {
        let is_of_user = |spill: &&Spill| {
            let quota = self.queue(spill.session).and_then(Queue::quota);
            quota.is_some_and(|quota| quota.user == user)
        };
        let spills = self.spills.all.iter().filter(is_of_user);
        spills.map(Spill::bytes).sum()
    }
}
