//! The changes of a consumer group that protocol version 19 has added, with their encoding.

use super::super::Claim;
use super::super::fields::{Fields, Malformed, put_bytes, put_u32, put_u64};
use super::{GroupRules, KeyOrder, Lane};

const CONFIGURED: u8 = 1;
const KEYED: u8 = 2;
const TAKEN_IN_ORDER: u8 = 3;
const SETTLED: u8 = 4;
const REFUSED: u8 = 5;
const HUNG: u8 = 6;
const RECOVERED: u8 = 7;

/// The member that books jobs of an ordered group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Taker {
    /// Its connection.
    pub claim: Claim,
    /// The connected members of the group.
    pub members: u32,
    /// Whether it has acknowledged nothing for a while. It may wait until it has a whole batch.
    pub is_silent: bool,
}

/// The content of [`StreamRecord::Group`](super::StreamRecord::Group).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs, reason = "each variant describes its fields")]
pub enum GroupChange<'a> {
    /// An operator sets the rules. Another order forgets the lanes.
    Configured(GroupRules),
    /// The jobs among the numbers `from` to below `upto`, each from [`encode_keyed`]. The other numbers need no delivery.
    /// Counts if the group has this order, and only for numbers that have neither a holder nor a lane.
    Keyed {
        order: KeyOrder,
        from: u64,
        upto: u64,
        jobs: &'a [[u8; 10]],
    },
    /// Like `Taken`, for an ordered group.
    TakenInOrder { taker: Taker, count: u64 },
    /// Like `Finished`, for jobs of an ordered group, by ascending numbers in little endian. It leaves a job that another
    /// member holds, because that one still works on the key.
    Settled {
        claim: Claim,
        numbers: &'a [[u8; 8]],
    },
    /// A member has answered a job with a reason code of 0x80 or above. That finishes the job.
    Refused { sequence: u64, reason_code: u8 },
    /// A member has missed the deadline. Its jobs wait for the others, unless they have moved that way before.
    Hung(Claim),
    /// A hung member has acknowledged a job.
    Recovered(Claim),
}

/// One job of [`GroupChange::Keyed`].
pub fn encode_keyed(sequence: u64, lane: Lane) -> [u8; 10] {
    let mut job = [0; 10];
    job[..8].copy_from_slice(&sequence.to_le_bytes());
    job[8..].copy_from_slice(&lane.0.to_le_bytes());
    job
}

pub(super) fn decode_keyed(&[sequence @ .., low, high]: &[u8; 10]) -> (u64, Lane) {
    (
        u64::from_le_bytes(sequence),
        Lane(u16::from_le_bytes([low, high])),
    )
}

impl<'a> GroupChange<'a> {
    pub(super) fn append_to(self, out: &mut Vec<u8>) {
        match self {
            Self::Configured(rules) => {
                out.push(CONFIGURED);
                rules.append_to(out);
            }
            Self::Keyed {
                order,
                from,
                upto,
                jobs,
            } => {
                out.push(KEYED);
                put_u32(out, order.0);
                put_u64(out, from);
                put_u64(out, upto);
                put_bytes(out, jobs.as_flattened());
            }
            Self::TakenInOrder { taker, count } => {
                out.push(TAKEN_IN_ORDER);
                taker.claim.append_to(out);
                put_u32(out, taker.members);
                out.push(taker.is_silent.into());
                put_u64(out, count);
            }
            Self::Settled { claim, numbers } => {
                out.push(SETTLED);
                claim.append_to(out);
                put_bytes(out, numbers.as_flattened());
            }
            Self::Refused {
                sequence,
                reason_code,
            } => {
                out.push(REFUSED);
                put_u64(out, sequence);
                out.push(reason_code);
            }
            Self::Hung(claim) => {
                out.push(HUNG);
                claim.append_to(out);
            }
            Self::Recovered(claim) => {
                out.push(RECOVERED);
                claim.append_to(out);
            }
        }
    }

    pub(super) fn read(from: &mut Fields<'a>) -> Result<Self, Malformed> {
        Ok(match from.u8()? {
            CONFIGURED => Self::Configured(GroupRules::read(from)?),
            KEYED => Self::Keyed {
                order: KeyOrder(from.u32()?),
                from: from.u64()?,
                upto: from.u64()?,
                jobs: from.packed()?,
            },
            TAKEN_IN_ORDER => Self::TakenInOrder {
                taker: Taker {
                    claim: Claim::read(from)?,
                    members: from.u32()?,
                    is_silent: from.u8()? != 0,
                },
                count: from.u64()?,
            },
            SETTLED => Self::Settled {
                claim: Claim::read(from)?,
                numbers: from.packed()?,
            },
            REFUSED => Self::Refused {
                sequence: from.u64()?,
                reason_code: from.u8()?,
            },
            HUNG => Self::Hung(Claim::read(from)?),
            RECOVERED => Self::Recovered(Claim::read(from)?),
            _ => return Err(Malformed),
        })
    }
}
