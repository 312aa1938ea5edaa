//! The backlogs on disk of protocol version 18, in which a queue has files of its own. These rules are frozen.
//!
//! They apply to old logs, and until the first [`SpillRecord::Limits`](super::SpillRecord::Limits). From then on, an own
//! spill only drains: it lies between the head and the queue's [`Spill`](super::Spill), which takes the new deliveries.
//!
//! An own spill is a list of segments, as a stream has. The leader reads the files, and moves the deliveries into the
//! head with [`OwnSpillRecord::Loaded`].
//!
//! | module | concern |
//! | --- | --- |
//! | `admission` | whether a new message enters a queue, and what gives way to it |
//! | `writing` | when a spill begins, and what happens at the limit |
//! | `loading` | how much the leader loads, and how a spill ends |
//! | `label` | the options of a delivery in a file |
//! | `record`, `snapshot` | the encodings |

mod admission;
mod label;
mod loading;
mod record;
mod snapshot;
mod writing;

use std::collections::VecDeque;

pub use self::record::OwnSpillRecord;
use super::quota::weight_of;
use super::streams::{Entry, Segment, StreamId};
use super::{Delivery, Queue, Queues, SessionId, SpillLimits};

/// The most queues that have a spill. Each has an open file on every node, and its own copy of a shared message.
pub const OWN_SPILLS_MAX: usize = 64;

impl SpillLimits {
    /// A queue up to this size gets no spill. The heads of [`OWN_SPILLS_MAX`] queues then take a quarter of the memory.
    fn head_bytes(self) -> u64 {
        self.memory_bytes / 4 / OWN_SPILLS_MAX as u64
    }

    /// The size of a file of an own spill. It frees the disk, and drops its oldest messages, in these steps.
    pub fn segment_bytes(self) -> u64 {
        (self.memory_bytes / 16).min(super::streams::SEGMENT_BYTES_MAX)
    }
}

/// The part of one queue that is in files. It has at least one delivery.
#[derive(Clone, Debug)]
pub struct OwnSpill {
    id: StreamId,
    session: SessionId,
    /// The value of `Queue::own_spill`. It differs between nodes.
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

impl OwnSpill {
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
pub(super) struct OwnSpills {
    /// By ascending id.
    all: Vec<OwnSpill>,
    /// The number of spills that have ever begun.
    begun: u64,
    limits: Option<SpillLimits>,
    /// No queue up to this size begins a spill. It spares the usual message all other checks.
    small_bytes: u64,
    /// The sum of [`OwnSpill::file_bytes`].
    bytes: u64,
}

impl Default for OwnSpills {
    fn default() -> OwnSpills {
        OwnSpills {
            all: Vec::new(),
            begun: 0,
            limits: None,
            small_bytes: u64::MAX,
            bytes: 0,
        }
    }
}

impl OwnSpills {
    /// The number of own spills that have ever begun.
    #[inline]
    pub fn begun(&self) -> u64 {
        self.begun
    }

    pub fn file_bytes(&self) -> u64 {
        self.bytes
    }

    /// Takes the size of the memory from later limits, for the heads of the own spills that are left.
    pub fn follow(&mut self, limits: SpillLimits) {
        if self.is_used() {
            self.set_limits(limits);
        }
    }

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
        let mut keys = self.all.iter().take_while(|_| queue.has_own_spill());
        keys.position(|spill| spill.key == queue.own_spill)
    }
}

impl Queue {
    /// Whether further deliveries wait in files: see [`Queues::own_spill_of`].
    #[inline]
    pub(super) fn has_own_spill(&self) -> bool {
        self.own_spill != 0
    }
}

impl Queues {
    /// All spills, by ascending id.
    pub fn own_spills(&self) -> &[OwnSpill] {
        &self.own_spills.all
    }

    /// The spill of a queue of this state.
    #[inline]
    pub fn own_spill_of(&self, queue: &Queue) -> Option<&OwnSpill> {
        Some(&self.own_spills.all[self.own_spills.index_of(queue)?])
    }

    /// The number of a queue's deliveries that wait in files.
    #[inline]
    pub(super) fn own_spilled(&self, queue: &Queue) -> u64 {
        self.own_spill_of(queue).map_or(0, OwnSpill::count)
    }

    /// Whether the spills of queues that await their import may gain so many bytes. The state drops nothing of an import.
    pub(super) fn has_own_disk_to_restore(&self, bytes: u64) -> bool {
        let is_restored = |spill: &OwnSpill| {
            self.queue(spill.session)
                .is_some_and(|queue| queue.epoch() == 0)
        };
        self.own_spills.bytes + bytes <= self.own_spills.limits().disk_bytes
            || !self.own_spills().iter().any(is_restored)
    }

    /// Those of the latest [`OwnSpillRecord::Limits`].
    pub fn own_spill_limits(&self) -> Option<SpillLimits> {
        self.own_spills.limits
    }

    /// The id of the latest spill. It may have ended.
    pub(super) fn last_own_spill(&self) -> StreamId {
        StreamId(StreamId::SPILLS.0 + self.own_spills.begun)
    }

    /// The sum of [`OwnSpill::bytes`] over the queues that have a quota of this user.
    pub(super) fn spilled_bytes_of_user(&self, user: &str) -> u64 {
        let is_of_user = |spill: &&OwnSpill| {
            let quota = self.queue(spill.session).and_then(Queue::quota);
            quota.is_some_and(|quota| quota.user == user)
        };
        let spills = self.own_spills.all.iter().filter(is_of_user);
        spills.map(OwnSpill::bytes).sum()
    }
}
