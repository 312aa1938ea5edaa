//! The changes of the queues.

mod encoding;

use super::{
    Options, OwnSpillRecord, QueueLimits, Quota, Request, Room, SessionId, Source, SpillRecord,
    Stage, StreamRecord,
};

/// One connection's right to a session. A later claim invalidates it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Claim {
    /// The session.
    pub session: SessionId,
    /// The table's epoch of the claim.
    pub epoch: u64,
}

/// A claim, with the facts that its queue stores.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Owner<'a> {
    /// The claim.
    pub claim: Claim,
    /// Client identifier.
    pub client_id: &'a str,
    /// The node of the claim.
    pub node: u64,
    /// The limits are part of the state, so nodes with different settings still drop the same messages.
    pub limits: QueueLimits,
}

/// One change of the queues.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs, reason = "each variant describes its fields")]
pub enum Record<'a> {
    /// A connection begins. CONNACK waits for this record.
    Claimed(Owner<'a>),
    /// A connection has ended. It was sent the deliveries up to the number `sent_upto`; `None`: unknown.
    Disconnected {
        claim: Claim,
        sent_upto: Option<u64>,
    },
    /// A message that arrived at `at_ms`, for the encoded [`Target`](super::Target)s. PUBACK and PUBREC wait for it.
    Published {
        source: Source,
        at_ms: u64,
        frame: &'a [u8],
        targets: &'a [u8],
    },
    /// The publisher sent PUBREL, or another message with the identifier. PUBCOMP waits for this record.
    Released { claim: Claim, packet_id: u16 },
    /// The subscriber sent PUBREC. PUBREL waits for this record.
    Received { claim: Claim, number: u64 },
    /// The deliveries with the numbers `first` to `last` are complete, or will not be sent.
    Done { claim: Claim, first: u64, last: u64 },
    /// The table no longer has the session. No effect while its spill has jobs of a share group.
    Ended(SessionId),
    /// The orphan with this number goes to the encoded targets: one other member of its share group, or none.
    Reassigned { number: u64, targets: &'a [u8] },
    /// The earlier state of a session that no connection has claimed in this group: its client's unreleased packet
    /// identifiers in little endian, and encoded [`ImportedDelivery`]s. Counts once.
    ///
    /// With epoch 0, the record is one of several parts: it counts each time, and the queue still awaits its import.
    Imported {
        owner: Owner<'a>,
        unreleased: &'a [[u8; 2]],
        deliveries: &'a [u8],
    },
    /// An operator drops the [removable](super::Queue::removable) deliveries up to the number `upto`. Protocol version 7.
    Purged { session: SessionId, upto: u64 },
    /// The table no longer has the session, and the [unsent](super::Queue::unsent) deliveries up to the number `upto`
    /// end ahead of [`Record::Ended`], so that no record takes long. Protocol version 7.
    Ending { session: SessionId, upto: u64 },
    /// The leader's settings at `at_ms`. The rules for the memory of all queues apply from the first of these records
    /// on. Protocol version 7.
    Room { room: Room, at_ms: u64 },
    /// A connection has ended on a message. `pair` stands for the subscriber and the text. It changes no state, and only
    /// tells all nodes. Protocol version 15.
    Struck { pair: u64, at_ms: u64 },
    /// The messages of the [unsent](super::Queue::unsent) deliveries with these ascending numbers, in little endian,
    /// have expired. Protocol version 7.
    Expired {
        claim: Claim,
        numbers: &'a [[u8; 8]],
    },
    /// Access rules deny these [removable](super::Queue::removable) deliveries, numbered as in `Expired`. Version 8.
    Denied {
        claim: Claim,
        numbers: &'a [[u8; 8]],
    },
    /// Access rules deny these deliveries, numbered as in `Expired`, so they wait beside the queue until `until_ms`. The
    /// proposer names no QoS 0 or 2 message that the present connection has sent. Protocol version 16.
    Withheld {
        claim: Claim,
        until_ms: u64,
        numbers: &'a [[u8; 8]],
    },
    /// All withheld deliveries return to the queue. The connection has read up to the number `sent_upto`, and reads no
    /// further until it has applied this record; `None`: the proposer serves no connection. Protocol version 16.
    Reinstated {
        claim: Claim,
        sent_upto: Option<u64>,
    },
    /// The first withheld deliveries end, if their grace time is over at `at_ms`. Protocol version 16.
    Lapsed { session: SessionId, at_ms: u64 },
    /// The rules of protocol version 17 apply from here on: see [`Queues::is_live_first`](super::Queues::is_live_first).
    LiveFirst,
    /// Unsent jobs of share groups go to other members. `moves` has ascending numbers in little endian, each followed
    /// by one encoded target. Protocol version 7.
    Moved {
        claim: Claim,
        at_ms: u64,
        moves: &'a [u8],
    },
    /// Like `Moved`, for withheld jobs, and for jobs that the proposer's own connection has not sent. That connection
    /// sends none of them until it has applied this record. The numbers have any order. Protocol version 17.
    ///
    /// From version 19 on, it also moves QoS 1 jobs that an earlier connection has begun, and a connected member gets the
    /// jobs [into its head](super::Queues::takes_jobs_into_head).
    HandedOn {
        claim: Claim,
        at_ms: u64,
        moves: &'a [u8],
    },
    /// The queue counts against this quota from now on; `None`: against none. Protocol version 9.
    Quota {
        session: SessionId,
        quota: Option<Quota<'a>>,
    },
    /// The queue follows changed settings, unless a later claim has brought its own limits. It drops nothing that is
    /// stored. Protocol version 19.
    Limited { claim: Claim, limits: QueueLimits },
    /// An HTTP request with an idempotency key. Its messages count unless the key is known. Protocol version 19.
    Requested(Request<'a>),
    /// The idempotency keys whose lifetime is over at `at_ms` are forgotten. Protocol version 19.
    KeysEnded { at_ms: u64 },
    /// A change of the streams. Protocol version 10.
    Stream(StreamRecord<'a>),
    /// A change of the own spills. Protocol version 18.
    OwnSpill(OwnSpillRecord<'a>),
    /// A change of the spills. Protocol version 19.
    Spill(SpillRecord<'a>),
    /// The waiting message with this number goes to the encoded targets: its subscribers with client identifiers above
    /// `after`, and up to `upto`. An empty `upto` ends the message's wait. Counts if `number` and `after` are those of
    /// the [next slice](super::Queues::next_slice), so each subscriber gets the message once. Protocol version 12.
    Distributed {
        number: u64,
        after: &'a str,
        upto: &'a str,
        targets: &'a [u8],
    },
}

/// A delivery in [`Record::Imported`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ImportedDelivery<'a> {
    /// How far it has come.
    pub stage: Stage,
    /// Its packet identifier, unique in the session. Ignored for [`Stage::Waiting`].
    pub packet_id: u16,
    /// The options of the delivery.
    pub options: Options<'a>,
    /// When the message arrived, in Unix milliseconds.
    pub at_ms: u64,
    /// The message. May be empty for [`Stage::Received`].
    pub frame: &'a [u8],
}
