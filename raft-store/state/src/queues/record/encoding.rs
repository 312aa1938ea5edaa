//! The encoding of a record: a tag byte and its fields in order. A record is applied from its encoding in place.

use super::super::fields::{Fields, Malformed, put_bytes, put_u16, put_u64};
use super::super::{
    Options, OwnSpillRecord, QueueLimits, Quota, Request, RequestKey, Room, SessionId, Source,
    SpillRecord, Stage, StreamRecord,
};
use super::{Claim, ImportedDelivery, Owner, Record};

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
const LIMITED: u8 = 26;
const REQUESTED: u8 = 27;
const KEYS_ENDED: u8 = 28;
const HANDED_ON: u8 = 40;

/// The encoding of an unknown `sent_upto`.
const UNKNOWN: u64 = u64::MAX;

impl<'a> Record<'a> {
    pub(in crate::queues) fn append_to(&self, out: &mut Vec<u8>) {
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
            Record::Limited { claim, limits } => {
                out.push(LIMITED);
                claim.append_to(out);
                limits.append_to(out);
            }
            Record::Requested(request) => {
                out.push(REQUESTED);
                request.key.append_to(out);
                put_u64(out, request.at_ms);
                out.push(request.is_retained.into());
                put_bytes(out, request.messages);
            }
            Record::KeysEnded { at_ms } => {
                out.push(KEYS_ENDED);
                put_u64(out, at_ms);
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

    pub(in crate::queues) fn read(from: &mut Fields<'a>) -> Result<Self, Malformed> {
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
            LIMITED => Record::Limited {
                claim: Claim::read(from)?,
                limits: QueueLimits::read(from)?,
            },
            REQUESTED => Record::Requested(Request {
                key: RequestKey::read(from)?,
                at_ms: from.u64()?,
                is_retained: from.u8()? != 0,
                messages: from.bytes()?,
            }),
            KEYS_ENDED => Record::KeysEnded { at_ms: from.u64()? },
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
    pub(in crate::queues) fn append_to(self, out: &mut Vec<u8>) {
        put_u64(out, self.session.0);
        put_u64(out, self.epoch);
    }

    pub(in crate::queues) fn read(from: &mut Fields<'_>) -> Result<Self, Malformed> {
        Ok(Claim {
            session: SessionId(from.u64()?),
            epoch: from.u64()?,
        })
    }
}

impl<'a> Owner<'a> {
    pub(in crate::queues) fn append_to(&self, out: &mut Vec<u8>) {
        self.claim.append_to(out);
        put_bytes(out, self.client_id.as_bytes());
        put_u64(out, self.node);
        self.limits.append_to(out);
    }

    pub(in crate::queues) fn read(from: &mut Fields<'a>) -> Result<Self, Malformed> {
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

    pub(in crate::queues) fn read(from: &mut Fields<'a>) -> Result<Self, Malformed> {
        Ok(ImportedDelivery {
            stage: Stage::read(from)?,
            packet_id: from.u16()?,
            options: Options::read(from)?,
            at_ms: from.u64()?,
            frame: from.bytes()?,
        })
    }
}
