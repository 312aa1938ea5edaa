//! The records that concern spills. All need protocol version 19.

use rustc_hash::FxHashMap;

use super::super::fields::{Fields, Malformed, put_bytes, put_u32, put_u64};
use super::super::streams::StreamId;
use super::super::{Claim, SessionId};
use super::entries::Item;
use super::parts::SpillId;
use super::tally::Tally;
use super::{Ceiling, Denied, Load, SpillFile, SpillLimits};

/// One change of the spills. Each counts once, so two leaders do no harm.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs, reason = "each variant describes its fields")]
pub enum SpillRecord<'a> {
    /// The leader's settings. The first of these records ends the rules of protocol version 18. Lower limits drop nothing
    /// at once.
    Limits(SpillLimits),
    /// The findings of the leader's sweep.
    Swept(Ceiling),
    /// Deliveries leave the fronts of some spills: see [`Loads`].
    Loaded { bodies: &'a [u8], loads: &'a [u8] },
    /// An operator empties a spill. The begun deliveries stay if one of them has QoS 2.
    Purged { session: SessionId, spill: SpillId },
    /// The messages of the deliveries in the tail with these numbers, in little endian, have expired.
    Expired {
        session: SessionId,
        spill: SpillId,
        numbers: &'a [[u8; 8]],
    },
    /// A node has counted the deliveries of an offline session's spill that access rules deny.
    Denied {
        claim: Claim,
        spill: SpillId,
        denied: Denied,
    },
    /// Queues get parts of a backup: see [`Records::restore_block`](super::super::Records::restore_block). Without parts,
    /// it only writes deliveries to disk.
    Restored {
        backup_id: u64,
        bodies: &'a [u8],
        parts: &'a [u8],
    },
    /// A file gives way to one with its live `entries`, or to none: see [`Survey`](super::Survey). Counts only if the
    /// file has exactly `bytes`. The deliveries in `expired` leave their spills.
    Thinned {
        file: StreamId,
        bytes: u64,
        entries: &'a [u8],
        expired: &'a [u8],
    },
}

const LIMITS: u8 = 1;
const SWEPT: u8 = 2;
const LOADED: u8 = 3;
const PURGED: u8 = 4;
const EXPIRED: u8 = 5;
const THINNED: u8 = 6;
const DENIED: u8 = 7;
const RESTORED: u8 = 8;

impl<'a> SpillRecord<'a> {
    /// The record that removes a file in which no spill has a place any more.
    pub fn freeing(file: SpillFile) -> Self {
        SpillRecord::Thinned {
            file: file.id,
            bytes: file.bytes,
            entries: &[],
            expired: &[],
        }
    }

    pub(in crate::queues) fn append_to(&self, out: &mut Vec<u8>) {
        let mut put = |tag, numbers: &[u64], parts: &[&[u8]]| {
            out.push(tag);
            numbers.iter().for_each(|number| put_u64(out, *number));
            parts.iter().for_each(|part| put_bytes(out, part));
        };
        match *self {
            Self::Limits(limits) => {
                put(LIMITS, &[], &[]);
                limits.append_to(out);
            }
            Self::Swept(ceiling) => put(SWEPT, &[ceiling.spill_bytes, ceiling.dead_bytes], &[]),
            Self::Loaded { bodies, loads } => put(LOADED, &[], &[bodies, loads]),
            Self::Restored {
                backup_id,
                bodies,
                parts,
            } => put(RESTORED, &[backup_id], &[bodies, parts]),
            Self::Purged { session, spill } => put(PURGED, &[session.0, spill.0], &[]),
            Self::Expired {
                session,
                spill,
                numbers,
            } => put(EXPIRED, &[session.0, spill.0], &[numbers.as_flattened()]),
            Self::Denied {
                claim,
                spill,
                denied,
            } => {
                put(DENIED, &[claim.session.0, claim.epoch, spill.0], &[]);
                denied.append_to(out);
            }
            Self::Thinned {
                file,
                bytes,
                entries,
                expired,
            } => put(THINNED, &[file.0, bytes], &[entries, expired]),
        }
    }

    pub(in crate::queues) fn read(from: &mut Fields<'a>) -> Result<Self, Malformed> {
        Ok(match from.u8()? {
            LIMITS => Self::Limits(SpillLimits::read(from)?),
            SWEPT => Self::Swept(Ceiling::read(from)?),
            LOADED => Self::Loaded {
                bodies: from.bytes()?,
                loads: from.bytes()?,
            },
            RESTORED => Self::Restored {
                backup_id: from.u64()?,
                bodies: from.bytes()?,
                parts: from.bytes()?,
            },
            PURGED => Self::Purged {
                session: SessionId(from.u64()?),
                spill: SpillId(from.u64()?),
            },
            EXPIRED => Self::Expired {
                session: SessionId(from.u64()?),
                spill: SpillId(from.u64()?),
                numbers: from.packed()?,
            },
            DENIED => Self::Denied {
                claim: Claim {
                    session: SessionId(from.u64()?),
                    epoch: from.u64()?,
                },
                spill: SpillId(from.u64()?),
                denied: Denied::read(from)?,
            },
            THINNED => Self::Thinned {
                file: StreamId(from.u64()?),
                bytes: from.u64()?,
                entries: from.bytes()?,
                expired: from.bytes()?,
            },
            _ => return Err(Malformed),
        })
    }
}

impl SpillLimits {
    pub(in crate::queues) fn append_to(self, out: &mut Vec<u8>) {
        put_u64(out, self.disk_bytes);
        put_u64(out, self.memory_bytes);
        out.push(self.may_begin.into());
    }

    pub(in crate::queues) fn read(from: &mut Fields<'_>) -> Result<Self, Malformed> {
        Ok(SpillLimits {
            disk_bytes: from.u64()?,
            memory_bytes: from.u64()?,
            may_begin: from.u8()? != 0,
        })
    }
}

impl Ceiling {
    pub(super) fn read(from: &mut Fields<'_>) -> Result<Self, Malformed> {
        Ok(Ceiling {
            spill_bytes: from.u64()?,
            dead_bytes: from.u64()?,
        })
    }
}

/// Builds a [`SpillRecord::Loaded`]. A body that several of its loads have read stands in it once, and is in memory once.
#[derive(Debug, Default)]
pub struct Loads {
    bodies: Vec<u8>,
    positions: FxHashMap<(StreamId, u32), u32>,
    loads: Vec<u8>,
}

impl Loads {
    /// Adds a load, unless it is empty.
    pub fn push(&mut self, load: &Load) {
        if load.is_empty() {
            return;
        }
        let mut items = Vec::with_capacity(load.items.len());
        for (delivery, body) in load.deliveries().zip(&load.bodies) {
            let next = self.positions.len() as u32;
            let position = *self.positions.entry(body.place).or_insert(next);
            if position == next {
                put_u64(&mut self.bodies, body.at_ms);
                put_bytes(&mut self.bodies, &body.frame);
            }
            let item = Item {
                stage: delivery.stage,
                packet_id: delivery.packet_id,
                options: delivery.options,
                body: position,
                body_bytes: body.frame.len() as u32,
            };
            Item::append(Some(item), &mut items);
        }
        let out = &mut self.loads;
        let owner = [load.session.0, load.spill.0];
        let amounts = [load.first_place, load.place_count, load.tail_bytes];
        for number in owner.into_iter().chain(amounts) {
            put_u64(out, number);
        }
        put_u32(out, load.revision);
        out.push(load.is_eviction.into());
        load.passed.append_to(out);
        load.damaged.append_to(out);
        put_bytes(out, &items);
    }

    /// `None`: there is no load.
    pub fn record(&self) -> Option<SpillRecord<'_>> {
        (!self.loads.is_empty()).then_some(SpillRecord::Loaded {
            bodies: &self.bodies,
            loads: &self.loads,
        })
    }
}

/// A [`Load`] as its record has it.
pub(super) struct RecordedLoad<'a> {
    pub session: SessionId,
    pub spill: SpillId,
    pub first_place: u64,
    pub place_count: u64,
    pub tail_bytes: u64,
    pub revision: u32,
    pub is_eviction: bool,
    pub passed: Tally,
    pub damaged: Tally,
    pub items: Vec<Item<'a>>,
}

impl<'a> RecordedLoad<'a> {
    pub fn read(from: &mut Fields<'a>) -> Result<Self, Malformed> {
        Ok(RecordedLoad {
            session: SessionId(from.u64()?),
            spill: SpillId(from.u64()?),
            first_place: from.u64()?,
            place_count: from.u64()?,
            tail_bytes: from.u64()?,
            revision: from.u32()?,
            is_eviction: from.u8()? != 0,
            passed: Tally::read(from)?,
            damaged: Tally::read(from)?,
            items: Vec::from_iter(Item::read_all(Fields(from.bytes()?))?.into_iter().flatten()),
        })
    }
}
