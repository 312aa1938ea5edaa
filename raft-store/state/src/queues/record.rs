//! The changes of the queues. Each is a tag byte and its fields in order, and is applied from its encoding in place.

use super::fields::{Fields, Malformed, put_bytes, put_u16, put_u64};
use super::{
    Options, OwnSpillRecord, QueueLimits, Quota, Room, SessionId, Source, SpillRecord, Stage,
    StreamRecord,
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
    /// reads no further until it has applied this record. The numbers have any order. Protocol version 17.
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

const CLAIMED: u8 = 1;
const DISCONNECTED: u8 = 2;
const PUBLISHED: u8 = 3;
const RELEASED: u8 = 4;
const RECEIVED: u8 = 5;
const DONE: u8 = 6;
const ENDED: u8 = 7;
const REASSIGNED: u8 = 8;
const IMPORTED: u8 = 9;
const PURGED: u8 = 10;
const ROOM: u8 = 11;
const EXPIRED: u8 = 12;
const MOVED: u8 = 13;
const ENDING: u8 = 14;
const DENIED: u8 = 15;
const QUOTA: u8 = 16;
const STREAM: u8 = 17;
const DISTRIBUTED: u8 = 18;
const STRUCK: u8 = 19;
const WITHHELD: u8 = 20;
const REINSTATED: u8 = 21;
const LAPSED: u8 = 22;
const LIVE_FIRST: u8 = 23;
const OWN_SPILL: u8 = 24;
const SPILL: u8 = 25;
const HANDED_ON: u8 = 40;

/// The encoding of an unknown `sent_upto`.
const UNKNOWN: u64 = u64::MAX;

impl<'a> Record<'a> {
    pub(super) fn append_to(&self, out: &mut Vec<u8>) {
        match *self {
            Record::Claimed(owner) => {
                out.push(CLAIMED);
                owner.append_to(out);
            }
            Record::Disconnected { claim, sent_upto } => {
                out.push(DISCONNECTED);
                claim.append_to(out);
                put_u64(out, sent_upto.unwrap_or(UNKNOWN));
            }
            Record::Published {
                source,
                at_ms,
                frame,
                targets,
            } => {
                out.push(PUBLISHED);
                source.append_to(out);
                put_u64(out, at_ms);
                put_bytes(out, frame);
                put_bytes(out, targets);
            }
            Record::Released { claim, packet_id } => {
                out.push(RELEASED);
                claim.append_to(out);
                put_u16(out, packet_id);
            }
            Record::Received { claim, number } => {
                out.push(RECEIVED);
                claim.append_to(out);
                put_u64(out, number);
            }
            Record::Done { claim, first, last } => {
                out.push(DONE);
                claim.append_to(out);
                put_u64(out, first);
                put_u64(out, last);
            }
            Record::Ended(session) => {
                out.push(ENDED);
                put_u64(out, session.0);
            }
            Record::Reassigned { number, targets } => {
                out.push(REASSIGNED);
                put_u64(out, number);
                put_bytes(out, targets);
            }
            Record::Imported {
                owner,
                unreleased,
                deliveries,
            } => {
                out.push(IMPORTED);
                owner.append_to(out);
                put_bytes(out, unreleased.as_flattened());
                put_bytes(out, deliveries);
            }
            Record::Purged { session, upto } => {
                out.push(PURGED);
                put_u64(out, session.0);
                put_u64(out, upto);
            }
            Record::Ending { session, upto } => {
                out.push(ENDING);
                put_u64(out, session.0);
                put_u64(out, upto);
            }
            Record::Struck { pair, at_ms } => {
                out.push(STRUCK);
                put_u64(out, pair);
                put_u64(out, at_ms);
            }
            Record::Room { room, at_ms } => {
                out.push(ROOM);
                room.append_to(out);
                put_u64(out, at_ms);
            }
            Record::Expired { claim, numbers } | Record::Denied { claim, numbers } => {
                let is_denied = matches!(self, Record::Denied { .. });
                out.push(if is_denied { DENIED } else { EXPIRED });
                claim.append_to(out);
                put_bytes(out, numbers.as_flattened());
            }
            Record::Moved {
                claim,
                at_ms,
                moves,
            }
            | Record::HandedOn {
                claim,
                at_ms,
                moves,
            } => {
                let is_moved = matches!(self, Record::Moved { .. });
                out.push(if is_moved { MOVED } else { HANDED_ON });
                claim.append_to(out);
                put_u64(out, at_ms);
                put_bytes(out, moves);
            }
            Record::Withheld {
                claim,
                until_ms,
                numbers,
            } => {
                out.push(WITHHELD);
                claim.append_to(out);
                put_u64(out, until_ms);
                put_bytes(out, numbers.as_flattened());
            }
            Record::Reinstated { claim, sent_upto } => {
                out.push(REINSTATED);
                claim.append_to(out);
                put_u64(out, sent_upto.unwrap_or(UNKNOWN));
            }
            Record::Lapsed { session, at_ms } => {
                out.push(LAPSED);
                put_u64(out, session.0);
                put_u64(out, at_ms);
            }
            Record::LiveFirst => out.push(LIVE_FIRST),
            Record::Quota { session, quota } => {
                out.push(QUOTA);
                put_u64(out, session.0);
                Quota::append(quota, out);
            }
            Record::Stream(record) => {
                out.push(STREAM);
                record.append_to(out);
            }
            Record::OwnSpill(record) => {
                out.push(OWN_SPILL);
                record.append_to(out);
            }
            Record::Spill(record) => {
                out.push(SPILL);
                record.append_to(out);
            }
            Record::Distributed {
                number,
                after,
                upto,
                targets,
            } => {
                out.push(DISTRIBUTED);
                put_u64(out, number);
                for bytes in [after.as_bytes(), upto.as_bytes(), targets] {
                    put_bytes(out, bytes);
                }
            }
        }
    }

    pub(super) fn read(from: &mut Fields<'a>) -> Result<Self, Malformed> {
        Ok(match from.u8()? {
            CLAIMED => Record::Claimed(Owner::read(from)?),
            DISCONNECTED => Record::Disconnected {
                claim: Claim::read(from)?,
                sent_upto: Some(from.u64()?).filter(|number| *number != UNKNOWN),
            },
            PUBLISHED => Record::Published {
                source: Source::read(from)?,
                at_ms: from.u64()?,
                frame: from.bytes()?,
                targets: from.bytes()?,
            },
            RELEASED => Record::Released {
                claim: Claim::read(from)?,
                packet_id: from.u16()?,
            },
            RECEIVED => Record::Received {
                claim: Claim::read(from)?,
                number: from.u64()?,
            },
            DONE => Record::Done {
                claim: Claim::read(from)?,
                first: from.u64()?,
                last: from.u64()?,
            },
            ENDED => Record::Ended(SessionId(from.u64()?)),
            REASSIGNED => Record::Reassigned {
                number: from.u64()?,
                targets: from.bytes()?,
            },
            IMPORTED => Record::Imported {
                owner: Owner::read(from)?,
                unreleased: from.packed()?,
                deliveries: from.bytes()?,
            },
            PURGED => Record::Purged {
                session: SessionId(from.u64()?),
                upto: from.u64()?,
            },
            ENDING => Record::Ending {
                session: SessionId(from.u64()?),
                upto: from.u64()?,
            },
            STRUCK => Record::Struck {
                pair: from.u64()?,
                at_ms: from.u64()?,
            },
            ROOM => Record::Room {
                room: Room::read(from)?,
                at_ms: from.u64()?,
            },
            EXPIRED => Record::Expired {
                claim: Claim::read(from)?,
                numbers: from.packed()?,
            },
            DENIED => Record::Denied {
                claim: Claim::read(from)?,
                numbers: from.packed()?,
            },
            WITHHELD => Record::Withheld {
                claim: Claim::read(from)?,
                until_ms: from.u64()?,
                numbers: from.packed()?,
            },
            REINSTATED => Record::Reinstated {
                claim: Claim::read(from)?,
                sent_upto: Some(from.u64()?).filter(|number| *number != UNKNOWN),
            },
            LAPSED => Record::Lapsed {
                session: SessionId(from.u64()?),
                at_ms: from.u64()?,
            },
            LIVE_FIRST => Record::LiveFirst,
            MOVED => Record::Moved {
                claim: Claim::read(from)?,
                at_ms: from.u64()?,
                moves: from.bytes()?,
            },
            HANDED_ON => Record::HandedOn {
                claim: Claim::read(from)?,
                at_ms: from.u64()?,
                moves: from.bytes()?,
            },
            QUOTA => Record::Quota {
                session: SessionId(from.u64()?),
                quota: Quota::read(from)?,
            },
            STREAM => Record::Stream(StreamRecord::read(from)?),
            SPILL => Record::Spill(SpillRecord::read(from)?),
            OWN_SPILL => Record::OwnSpill(OwnSpillRecord::read(from)?),
            DISTRIBUTED => Record::Distributed {
                number: from.u64()?,
                after: from.text()?,
                upto: from.text()?,
                targets: from.bytes()?,
            },
            _ => return Err(Malformed),
        })
    }
}

impl Claim {
    pub(super) fn append_to(self, out: &mut Vec<u8>) {
        put_u64(out, self.session.0);
        put_u64(out, self.epoch);
    }

    pub(super) fn read(from: &mut Fields<'_>) -> Result<Self, Malformed> {
        Ok(Claim {
            session: SessionId(from.u64()?),
            epoch: from.u64()?,
        })
    }
}

impl<'a> Owner<'a> {
    pub(super) fn append_to(&self, out: &mut Vec<u8>) {
        self.claim.append_to(out);
        put_bytes(out, self.client_id.as_bytes());
        put_u64(out, self.node);
        self.limits.append_to(out);
    }

    pub(super) fn read(from: &mut Fields<'a>) -> Result<Self, Malformed> {
        Ok(Owner {
            claim: Claim::read(from)?,
            client_id: from.text()?,
            node: from.u64()?,
            limits: QueueLimits::read(from)?,
        })
    }
}

impl<'a> ImportedDelivery<'a> {
    /// Appends the delivery to the `deliveries` of a record.
    pub fn append_to(&self, out: &mut Vec<u8>) {
        out.push(self.stage as u8);
        put_u16(out, self.packet_id);
        self.options.append_to(out);
        put_u64(out, self.at_ms);
        put_bytes(out, self.frame);
    }

    pub(super) fn read(from: &mut Fields<'a>) -> Result<Self, Malformed> {
        Ok(ImportedDelivery {
            stage: Stage::read(from)?,
            packet_id: from.u16()?,
            options: Options::read(from)?,
            at_ms: from.u64()?,
            frame: from.bytes()?,
        })
    }
}
