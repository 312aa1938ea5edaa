//! The records that change streams and their readers. All need protocol version 10, those of connectors 11.

mod encoding;

use super::super::Claim;
use super::{Applicant, GroupChange, Progress, ReaderKey, Standing, StreamId};

/// Whether a [`StreamRecord::ReaderSet`] moves a reader that exists. It always creates a missing one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum When {
    /// Never.
    New = 0,
    /// If the record has a start, and that differs from the reader's.
    StartDiffers = 1,
    /// Always. The reader keeps its start, so a repeated SUBSCRIBE does not undo an operator's move.
    Always = 2,
}

/// An operator's order for all dead letters of a group or a bridge.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LetterOrder {
    /// They become jobs again.
    Resend = 0,
    /// They count as finished.
    Discard = 1,
    /// The message at which a bridge stands becomes one of them. Protocol version 16.
    Skip = 2,
}

impl LetterOrder {
    /// Its bit in a set of orders.
    pub fn bit(self) -> u8 {
        1 << self as u8
    }
}

/// One change of the streams. A message enters a stream as a [`Target`](crate::queues::Target).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs, reason = "each variant describes its fields")]
pub enum StreamRecord<'a> {
    /// The table's streams at `version`, from [`encode_limits`](super::encode_limits). Counts unless the state has a
    /// later version. Ends all other streams with an id up to `version`.
    ///
    /// A record for a stream with a higher id creates it. One for an unknown stream with a lower id is ignored.
    Defined { version: u64, streams: &'a [u8] },
    /// Drops the segments that lie wholly below `before`, also the open one.
    Trimmed { stream: StreamId, before: u64 },
    /// A stream that refuses may exceed its limit by `bytes` of unread messages. Protocol version 19.
    Extended { stream: StreamId, bytes: u64 },
    /// Drops all messages. The numbers go on.
    Emptied { stream: StreamId },
    /// From here on, a message gets its steady time plus this offset as its time in a stream. Protocol version 15.
    Calendar { offset_ms: i64 },
    /// In all streams, the messages whose time is after the steady time `at_ms` get that time. The files stay as they are,
    /// so readers must take no time beyond [`Segment::last_ms`](super::Segment::last_ms). Protocol version 15.
    Retimed { at_ms: u64 },
    /// Puts a reader at `next`, or at the end of the stream if that is lower, and ends its bookings. `start` is the text
    /// that the subscription named. Ignored for a session without a queue, and if the
    /// [check](super::Queues::check_reader) fails.
    ReaderSet {
        stream: StreamId,
        reader: ReaderKey<'a>,
        next: u64,
        start: &'a str,
        when: When,
    },
    /// Like `ReaderSet` with [`When::New`], for a client that joins a group. It follows `Budgeted`.
    Joined {
        stream: StreamId,
        reader: ReaderKey<'a>,
        next: u64,
        start: &'a str,
        applicant: Applicant<'a>,
    },
    /// From here on, fed deliveries have a room of their own, and all positions have one limit. Protocol version 15.
    Budgeted,
    /// The table has suspended the subscription of a session's reader, or resumed it. It follows
    /// [`Record::LiveFirst`](crate::queues::Record::LiveFirst).
    StandingSet {
        stream: StreamId,
        reader: ReaderKey<'a>,
        standing: Standing,
    },
    /// Removes a reader. [`Record::Ended`](crate::queues::Record::Ended) removes all readers of a session.
    ReaderEnded {
        stream: StreamId,
        reader: ReaderKey<'a>,
    },
    /// Appends encoded [`ImportedDelivery`](crate::queues::ImportedDelivery)s to the session's own queue, and moves its
    /// reader to `next`. Counts if the claim is the latest, and the reader is at `from`. With an empty `filter` it moves
    /// no reader: the deliveries are the jobs of a member of a group.
    ///
    /// No limit drops such a delivery, so the proposer must keep to the [allowance](super::Queues::fed_allowance). After
    /// `Budgeted`, the record does not count without one. It may then have `positions`, in little endian: for each
    /// delivery, one at which the reader gets it next, or 0.
    Fed {
        claim: Claim,
        stream: StreamId,
        filter: &'a str,
        from: u64,
        next: u64,
        deliveries: &'a [u8],
        positions: &'a [u8],
    },
    /// Books up to `count` numbers: returned ones first, then new ones. Dropped numbers are skipped and counted.
    /// Ignored if a persistent session has a later claim.
    Taken {
        stream: StreamId,
        reader: ReaderKey<'a>,
        claim: Claim,
        count: u64,
    },
    /// The numbers `first` to `last` need no further delivery.
    Finished {
        stream: StreamId,
        reader: ReaderKey<'a>,
        first: u64,
        last: u64,
    },
    /// Like `Finished`, for numbers that the stream has dropped before their holder read them. They count as missed.
    /// Protocol version 13.
    Missed {
        stream: StreamId,
        reader: ReaderKey<'a>,
        first: u64,
        last: u64,
    },
    /// Ends all bookings of the claim. Their numbers go to the next taker.
    Returned {
        stream: StreamId,
        reader: ReaderKey<'a>,
        claim: Claim,
    },
    /// Sets a group's limit on the deliveries of one job; 0: none. Adds the dead letters of a backup, as sequence numbers
    /// in little endian. Protocol version 15.
    Limited {
        stream: StreamId,
        reader: ReaderKey<'a>,
        deliveries_max: u32,
        dead_letters: &'a [u8],
    },
    /// Ignored for the reader of a session. Protocol version 19.
    Group {
        stream: StreamId,
        reader: ReaderKey<'a>,
        change: GroupChange<'a>,
    },
    /// From here on, the messages of all streams get this [salt](super::Salts). Protocol version 16.
    Salted { salt: u64 },
    /// The session's reader has moved to `next` without a delivery, and past `gap` dropped messages. Counts as `Fed`
    /// does. It follows `Salted`.
    GapPassed {
        claim: Claim,
        stream: StreamId,
        filter: &'a str,
        next: u64,
        gap: u64,
    },
    /// Changes the dead letters of a bridge, by numbers from [`encode_letters`](super::encode_letters), and ends the
    /// orders whose [bits](LetterOrder::bit) are in `executed`. It follows `Salted`.
    BridgeLetters {
        stream: StreamId,
        reader: ReaderKey<'a>,
        added: &'a [u8],
        removed: &'a [u8],
        executed: u8,
    },
    /// Protocol version 15. For the session of a bridge, it follows `Salted`.
    LettersOrdered {
        stream: StreamId,
        reader: ReaderKey<'a>,
        order: LetterOrder,
    },
    /// Appends encoded [`Entry`](super::Entry)s of a backup under their own numbers, and then continues at `next` or
    /// above. Skips the numbers that the stream has used. A jump to a higher number drops all earlier messages.
    Restored {
        stream: StreamId,
        next: u64,
        entries: &'a [u8],
    },
    /// The table's connectors, from [`encode_connectors`](super::encode_connectors). Follows the `Defined` of the same
    /// `version`, and counts with it. Ends all other connectors, and executes rewinds and discards.
    Connectors { version: u64, connectors: &'a [u8] },
    /// A runner begins. Unless one with a higher epoch has begun, no earlier runner can advance from here on.
    ConnectorBegun { connector: u64, epoch: u64 },
    /// Replaces the bookmarks of an inbound connector. Precedes the `ConnectorAdvanced` of the same `revision`, and counts
    /// with it. Since protocol version 17.
    ConnectorBookmarked {
        connector: u64,
        revision: u64,
        bookmarks: &'a [u8],
    },
    /// Sets the progress, and appends encoded [`Entry`](super::Entry)s to the dead letters under new numbers. Counts
    /// if the connector's state has this revision.
    ConnectorAdvanced {
        connector: u64,
        revision: u64,
        progress: Progress,
        dead_letters: &'a [u8],
    },
}
