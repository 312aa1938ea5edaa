//! The records that concern spills. All need protocol version 18.

use super::super::SpillLimits;
use super::super::fields::{Fields, Malformed, put_bytes, put_u64};
use super::super::streams::StreamId;

/// One change of the spills.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs, reason = "each variant describes its fields")]
pub enum OwnSpillRecord<'a> {
    /// The leader's settings. No spill begins before the first of these records. Lower limits drop nothing at once.
    Limits(SpillLimits),
    /// The deliveries from the number `from` to before `next` leave the spill. Counts only if `from` is its position.
    /// `deliveries` are encoded [`ImportedDelivery`](super::super::ImportedDelivery)s, which enter the head. Of the
    /// others, `expired` have expired, and no member has the rest intact.
    Loaded {
        spill: StreamId,
        from: u64,
        next: u64,
        expired: u64,
        deliveries: &'a [u8],
    },
    /// An operator drops the deliveries below the number `before`.
    Purged { spill: StreamId, before: u64 },
    /// The deliveries below the number `before` give way, because the disks are nearly full.
    Evicted { spill: StreamId, before: u64 },
}

const LIMITS: u8 = 1;
const LOADED: u8 = 2;
const PURGED: u8 = 3;
const EVICTED: u8 = 4;

impl<'a> OwnSpillRecord<'a> {
    pub(in crate::queues) fn append_to(&self, out: &mut Vec<u8>) {
        let mut put = |tag, numbers: &[u64]| {
            out.push(tag);
            numbers.iter().for_each(|number| put_u64(out, *number));
        };
        match *self {
            Self::Limits(limits) => {
                put(LIMITS, &[]);
                limits.append_to(out);
            }
            Self::Loaded {
                spill,
                from,
                next,
                expired,
                deliveries,
            } => {
                put(LOADED, &[spill.0, from, next, expired]);
                put_bytes(out, deliveries);
            }
            Self::Purged { spill, before } => put(PURGED, &[spill.0, before]),
            Self::Evicted { spill, before } => put(EVICTED, &[spill.0, before]),
        }
    }

    pub(in crate::queues) fn read(from: &mut Fields<'a>) -> Result<Self, Malformed> {
        Ok(match from.u8()? {
            LIMITS => Self::Limits(SpillLimits::read(from)?),
            LOADED => Self::Loaded {
                spill: StreamId(from.u64()?),
                from: from.u64()?,
                next: from.u64()?,
                expired: from.u64()?,
                deliveries: from.bytes()?,
            },
            PURGED => Self::Purged {
                spill: StreamId(from.u64()?),
                before: from.u64()?,
            },
            EVICTED => Self::Evicted {
                spill: StreamId(from.u64()?),
                before: from.u64()?,
            },
            _ => return Err(Malformed),
        })
    }
}
