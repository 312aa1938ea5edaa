//! The queues and QoS 2 packet identifiers of all persistent sessions: the state of Raft group 1.
//!
//! Pure, like the table: the same records give the same state on every node. A message is opaque bytes here.
//!
//! | module | concern |
//! | --- | --- |
//! | `record`, `records`, `source`, `target`, `fields` | the records and their encoding |
//! | `batches` | which batches of the log count |
//! | `apply` | the effect of each record |
//! | `enqueue` | whether a new message enters a queue |
//! | `broadcasts` | messages that enter their queues in slices |
//! | `room` | the memory of all queues together |
//! | `spill` | the part of a queue that waits in shared files, and the policy of a full queue |
//! | `own_spill` | the same in protocol version 18, in which a queue has files of its own |
//! | `files` | the segments of streams and spills, for the store |
//! | `quota` | the memory of the queues of one user |
//! | `space` | the space that a queue has left under each limit |
//! | `removal` | records that take waiting deliveries out of a queue |
//! | `withheld` | deliveries that wait for a withdrawn right |
//! | `eviction` | those deliveries give way to live messages |
//! | `queue`, `limits` | one session: its claim, its limit, and the deliveries that its client may have seen |
//! | [`streams`], `fed` | sequence numbers, segments and readers; the deliveries that a queue has from streams |
//! | `fed_room`, `fed_frames`, `loans` | the memory for those deliveries; sharing their messages; giving them back |
//! | `request_keys` | the idempotency keys of HTTP requests |
//! | `recent` | the bounded map of publishers |
//! | `packet_ids`, `unreleased` | packet identifiers, equal on all nodes; the memory of those of publishers |
//! | `messages`, `frame` | message bodies, stored once for all their deliveries |
//! | `session_map` | the compact storage of the queues, which a snapshot shares with the live state |
//! | `counts`, `validate` | message counts for operators; the check of all sums |
//! | `snapshot`, `formats`, `backup` | the state as bytes; one queue in a backup |

mod apply;
mod backup;
mod batches;
mod broadcasts;
mod counts;
mod enqueue;
mod eviction;
mod fed;
mod fed_frames;
mod fed_room;
mod fields;
mod files;
mod formats;
mod frame;
mod import;
mod job_sums;
mod largest;
mod limits;
mod loans;
mod messages;
mod own_spill;
mod packet_ids;
mod queue;
mod quota;
mod recent;
mod record;
mod records;
mod removal;
mod request_keys;
mod room;
mod session_map;
mod snapshot;
mod source;
mod space;
mod spill;
pub mod streams;
mod target;
#[cfg(test)]
mod tests;
mod unreleased;
mod validate;
mod withheld;

use std::collections::BTreeMap;

pub use self::apply::Applied;
pub use self::backup::SpilledParts;
pub use self::batches::{BatchId, Batches};
use self::broadcasts::Broadcasts;
pub use self::broadcasts::NextSlice;
pub use self::counts::Counts;
use self::counts::Sums;
use self::eviction::WithheldIndex;
pub use self::fed::Fed;
pub use self::fed_room::QUEUES_PER_READERS;
pub use self::fields::Malformed;
pub use self::files::{KnownIds, SegmentList};
pub use self::formats::QUEUES_FORMAT;
pub use self::frame::Frame;
pub use self::job_sums::JobSum;
pub use self::limits::{DropPolicy, Growth, QueueLimits};
use self::messages::Messages;
pub use self::messages::{Delivery, Message, Stage};
use self::own_spill::OwnSpills;
pub use self::own_spill::{OWN_SPILLS_MAX, OwnSpill, OwnSpillRecord};
pub use self::packet_ids::IdSpace;
pub use self::queue::Queue;
pub use self::quota::Quota;
pub use self::recent::Recent;
pub use self::record::{Claim, ImportedDelivery, Owner, Record};
pub use self::records::Records;
use self::request_keys::RequestKeys;
pub use self::request_keys::{KEY_BYTES, KeyOutcome, Reach, Request, RequestKey};
use self::room::Pressure;
pub use self::room::{Room, WAITING_MAX_BEFORE_AUTO};
use self::session_map::SessionMap;
pub use self::source::Source;
pub use self::space::{Burst, Limit, Space};
use self::spill::Spills;
pub use self::spill::{
    Block, Ceiling, Denied, Export, FileEntry, Judge, Load, Loads, Portion, PushBlock, ReadEntry,
    Rights, Spill, SpillFile, SpillId, SpillLimits, SpillReader, SpillRecord, Survey, Witness,
};
pub use self::streams::StreamRecord;
use self::streams::{StreamId, Streams};
pub use self::target::{Options, Path, Target};
use self::unreleased::Unreleased;
pub use self::validate::Broken;
pub use self::withheld::{LAPSED_MAX, Withheld};
use crate::collections::Chunked;
pub use crate::table::SessionId;

/// The `log` of [`Source::Carried`] for wills and delayed messages.
pub const TABLE_LOG: u64 = 0;

/// The state. A clone shares the queues and the message bodies until they change.
#[derive(Clone, Debug, Default)]
pub struct Queues {
    sessions: SessionMap,
    messages: Messages,
    /// Deliveries of share groups whose chosen member has ended or is full, by ascending number.
    orphans: Chunked<Delivery>,
    last_orphan: u64,
    /// The last place that was carried from each log.
    carried: BTreeMap<u64, u64>,
    /// The highest epoch under which each client has published.
    publishers: Recent<u64>,
    sums: Sums,
    withheld: WithheldIndex,
    unreleased: Unreleased,
    id_space: IdSpace,
    /// `None` until the first [`Record::Room`].
    pressure: Option<Pressure>,
    /// See [`Queues::may_refuse`].
    has_refusing: bool,
    streams: Streams,
    broadcasts: Broadcasts,
    spills: Spills,
    own_spills: OwnSpills,
    request_keys: RequestKeys,
}

/// Why a queue lost a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Loss {
    /// The queue was at its limit, or its user at the [`Quota`].
    QueueFull,
    /// The session ended before the message was sent, or before PUBREC for a job of a share group.
    SessionEnded,
    /// An operator emptied the queue, or changed the access rules.
    Purged,
    /// The message's expiry interval passed while it waited.
    Expired,
    /// All queues together were short of memory, and this one was among the largest.
    NoRoom,
    /// The spills were at their limit and this one was among the largest, or the disks were nearly full.
    NoDisk,
    /// The message was in a [`Spill`], and no member had that part of the file intact.
    Damaged,
    /// The message was [`Withheld`], and live messages needed its memory.
    Evicted,
    /// A later claim of the session reached the queue before this message of a [`Source::Holder`].
    Overtaken,
}

/// Receives the effects of records while they are applied. It cannot influence the state.
pub trait Effects {
    /// A queue was created. Its session may have ended in the table already.
    fn created(&mut self, _session: SessionId) {}
    /// A queue got a [`Quota`], or lost it. The proposer may have read outdated accounts.
    fn quota_set(&mut self, _session: SessionId) {}
    /// A message was added to a queue.
    fn queued(&mut self, _queue: &Queue, _message: &Message, _options: Options<'_>) {}
    /// This queue of a connected client has a new message, or more of it can be sent.
    fn sendable(&mut self, _session: SessionId, _queue: &Queue) {}
    /// A message will never reach this queue's client.
    fn lost(&mut self, _queue: &Queue, _message: &Message, _loss: Loss) {}
    /// A message was added to the [`Spill`] of a queue.
    fn spilled(&mut self, _queue: &Queue, _message: &Message, _options: Options<'_>) {}
    /// So many messages of this queue's [`Spill`] will never reach its client.
    fn lost_spilled(&mut self, _queue: &Queue, _count: u64, _loss: Loss) {}
    /// The session of this queue has ended, and with it this reader's position in a stream.
    fn reader_ended(
        &mut self,
        _queue: &Queue,
        _stream: (StreamId, &streams::Stream),
        _reader: &streams::Reader,
    ) {
    }
    /// A new message is for a target with [`Path::Direct`].
    fn passed(&mut self, _target: Target<'_>, _message: &Message) {}
    /// A delivery was added to [`Queues::orphans`].
    fn orphaned(&mut self) {}
    /// See [`Record::Struck`].
    fn struck(&mut self, _pair: u64, _at_ms: u64) {}
    /// A broadcast waits for the leader: see [`Queues::next_slice`].
    fn broadcast_begun(&mut self) {}
    /// A stream or a spill has a new [`Entry`](streams::Entry). It belongs at `offset` in the segment that begins with the number
    /// `segment_first`, and has the time of `message`.
    fn stream_appended(
        &mut self,
        _stream: StreamId,
        _segment_first: u64,
        _offset: u64,
        _sequence: u64,
        _user: &str,
        _message: &Message,
    ) {
    }
    /// A stream or a spill has no messages below `before` any more. `u64::MAX`: it has ended.
    fn stream_dropped(&mut self, _stream: StreamId, _before: u64) {}
    /// No message of the stream counts as later than `latest_ms`, whatever time its entry has.
    fn stream_retimed(&mut self, _stream: StreamId, _latest_ms: u64) {}
    /// Bookings were granted or returned, or the reader was created, moved or removed.
    fn reader_changed(&mut self, _stream: StreamId, _reader: streams::ReaderKey<'_>) {}
}

impl Effects for () {}

impl Queues {
    /// An empty state. Simulations use few packet identifiers, so that these are soon reused.
    pub fn with_id_space(id_space: IdSpace) -> Queues {
        Queues {
            id_space,
            ..Queues::default()
        }
    }

    /// The queue of a session.
    pub fn queue(&self, session: SessionId) -> Option<&Queue> {
        self.sessions.get(&session)
    }

    /// The queue of a session, if the connection of this claim may be served from it.
    pub fn served(&self, claim: Claim) -> Option<&Queue> {
        let queue = self.queue(claim.session)?;
        (queue.epoch() == claim.epoch && queue.is_connected()).then_some(queue)
    }

    /// All queues, in an order that differs between nodes.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = (SessionId, &Queue)> {
        self.sessions.iter()
    }

    /// At most 63 queues; `None` behind the last page. A walk from page 0 on sees each queue that stays at
    /// least once, also if the state changes between two pages.
    pub fn page(&self, number: usize) -> Option<impl Iterator<Item = (SessionId, &Queue)>> {
        self.sessions.page(number)
    }

    /// A number that changes with each queue of a page. `None`: the page can change without it. It differs between nodes.
    pub fn page_version(&self, number: usize) -> Option<u64> {
        self.sessions.page_version(number)
    }

    /// Gives all pages versions that `earlier` has not used. Call it when this state replaces that one.
    pub fn succeed(&mut self, earlier: &Queues) {
        self.sessions.succeed(&earlier.sessions);
    }

    /// The message of a delivery of this state.
    pub fn message(&self, delivery: &Delivery) -> &Message {
        self.messages.get(delivery.slot)
    }

    /// Deliveries of share groups that need another member: see [`Record::Reassigned`].
    pub fn orphans(&self) -> impl Iterator<Item = &Delivery> {
        self.orphans.iter()
    }

    /// The last place that was carried from a log; 0: none.
    pub fn carried(&self, log: u64) -> u64 {
        self.carried.get(&log).copied().unwrap_or(0)
    }

    /// The latest position of the table's log that the state names, as an epoch; 0: none.
    pub fn highest_epoch(&self) -> u64 {
        let claims = self.iter().map(|(id, queue)| id.0.max(queue.epoch()));
        let generations = self.publishers.generations.iter();
        let publishers = generations.flat_map(|generation| generation.values().copied());
        let routed = self.broadcasts.last_routed_at();
        claims
            .chain(publishers)
            .chain(routed.map(|index| crate::table::Epoch::last_of(index).0))
            .fold(self.streams.highest_epoch(), u64::max)
    }

    /// Whether a [`Record::LiveFirst`] is applied. Withheld deliveries, suspended readers and the dead letters of bridges
    /// then give way to live data.
    #[inline]
    pub fn is_live_first(&self) -> bool {
        self.streams.rules.is_live_first
    }

    pub(crate) fn has_had_broadcast(&self) -> bool {
        self.broadcasts.is_used()
    }

    /// `false` if no queue [refuses](Queues::refuses) a publisher. `true` is only a hint, and can differ between nodes.
    pub fn may_refuse(&self) -> bool {
        self.has_refusing
            || (self.is_unwritable() && self.is_beyond_mark())
            || self.lacks_memory_for_imports()
    }

    /// The memory of the messages and deliveries that count against the room. Equal on all nodes.
    #[inline]
    pub fn message_bytes(&self) -> u64 {
        self.messages.bytes() - self.bytes_beside_room()
    }
}
