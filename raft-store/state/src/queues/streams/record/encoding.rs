//! The records of streams as bytes in the log.

use super::{
    Applicant, Claim, GroupChange, LetterOrder, Progress, ReaderKey, Standing, StreamId,
    StreamRecord, When,
};
use crate::queues::fields::{Fields, Malformed, put_bytes, put_u64};

const DEFINED: u8 = 1;
const TRIMMED: u8 = 2;
const EMPTIED: u8 = 3;
const READER_SET: u8 = 4;
const READER_ENDED: u8 = 5;
const FED: u8 = 6;
const TAKEN: u8 = 7;
const FINISHED: u8 = 8;
const RETURNED: u8 = 9;
const RESTORED: u8 = 10;
const CONNECTORS: u8 = 11;
const CONNECTOR_BEGUN: u8 = 12;
const CONNECTOR_ADVANCED: u8 = 13;
const MISSED: u8 = 14;
const CALENDAR: u8 = 15;
const RETIMED: u8 = 16;
const LIMITED: u8 = 17;
const LETTERS_ORDERED: u8 = 18;
const BUDGETED: u8 = 19;
const JOINED: u8 = 20;
const FED_WITH_POSITIONS: u8 = 21;
const SALTED: u8 = 22;
const BRIDGE_LETTERS: u8 = 23;
const GAP_PASSED: u8 = 24;
const STANDING_SET: u8 = 25;
const EXTENDED: u8 = 26;
const GROUP: u8 = 27;
const CONNECTOR_BOOKMARKED: u8 = 60;

/// Each record begins with its tag, and with its stream, connector, version or time.
fn begin(out: &mut Vec<u8>, tag: u8, number: u64) {
    out.push(tag);
    put_u64(out, number);
}

impl<'a> StreamRecord<'a> {
    pub(in crate::queues) fn append_to(&self, out: &mut Vec<u8>) {
        match *self {
            Self::Defined { version, streams } => {
                begin(out, DEFINED, version);
                put_bytes(out, streams);
            }
            Self::Trimmed { stream, before } => {
                begin(out, TRIMMED, stream.0);
                put_u64(out, before);
            }
            Self::Extended { stream, bytes } => {
                begin(out, EXTENDED, stream.0);
                put_u64(out, bytes);
            }
            Self::Group {
                stream,
                reader,
                change,
            } => {
                begin(out, GROUP, stream.0);
                reader.append_to(out);
                change.append_to(out);
            }
            Self::Emptied { stream } => begin(out, EMPTIED, stream.0),
            Self::Retimed { at_ms } => begin(out, RETIMED, at_ms),
            Self::Calendar { offset_ms } => begin(out, CALENDAR, offset_ms.cast_unsigned()),
            Self::ReaderSet {
                stream,
                reader,
                next,
                start,
                when,
            } => {
                begin(out, READER_SET, stream.0);
                reader.append_to(out);
                put_u64(out, next);
                put_bytes(out, start.as_bytes());
                out.push(when as u8);
            }
            Self::Salted { salt } => begin(out, SALTED, salt),
            Self::StandingSet {
                stream,
                reader,
                standing,
            } => {
                begin(out, STANDING_SET, stream.0);
                reader.append_to(out);
                out.push(standing as u8);
            }
            Self::GapPassed {
                claim,
                stream,
                filter,
                next,
                gap,
            } => {
                begin(out, GAP_PASSED, stream.0);
                claim.append_to(out);
                put_bytes(out, filter.as_bytes());
                put_u64(out, next);
                put_u64(out, gap);
            }
            Self::BridgeLetters {
                stream,
                reader,
                added,
                removed,
                executed,
            } => {
                begin(out, BRIDGE_LETTERS, stream.0);
                reader.append_to(out);
                put_bytes(out, added);
                put_bytes(out, removed);
                out.push(executed);
            }
            Self::Budgeted => begin(out, BUDGETED, 0),
            Self::Joined {
                stream,
                reader,
                next,
                start,
                applicant,
            } => {
                begin(out, JOINED, stream.0);
                reader.append_to(out);
                put_u64(out, next);
                put_bytes(out, start.as_bytes());
                applicant.append_to(out);
            }
            Self::ReaderEnded { stream, reader } => {
                begin(out, READER_ENDED, stream.0);
                reader.append_to(out);
            }
            Self::Fed {
                claim,
                stream,
                filter,
                from,
                next,
                deliveries,
                positions,
            } => {
                let tag = if positions.is_empty() {
                    FED
                } else {
                    FED_WITH_POSITIONS
                };
                begin(out, tag, stream.0);
                claim.append_to(out);
                put_bytes(out, filter.as_bytes());
                put_u64(out, from);
                put_u64(out, next);
                put_bytes(out, deliveries);
                if tag == FED_WITH_POSITIONS {
                    put_bytes(out, positions);
                }
            }
            Self::Taken {
                stream,
                reader,
                claim,
                count,
            } => {
                begin(out, TAKEN, stream.0);
                reader.append_to(out);
                claim.append_to(out);
                put_u64(out, count);
            }
            Self::Finished {
                stream,
                reader,
                first,
                last,
            }
            | Self::Missed {
                stream,
                reader,
                first,
                last,
            } => {
                let is_missed = matches!(self, Self::Missed { .. });
                begin(out, if is_missed { MISSED } else { FINISHED }, stream.0);
                reader.append_to(out);
                put_u64(out, first);
                put_u64(out, last);
            }
            Self::Returned {
                stream,
                reader,
                claim,
            } => {
                begin(out, RETURNED, stream.0);
                reader.append_to(out);
                claim.append_to(out);
            }
            Self::Limited {
                stream,
                reader,
                deliveries_max,
                dead_letters,
            } => {
                begin(out, LIMITED, stream.0);
                reader.append_to(out);
                put_u64(out, deliveries_max.into());
                put_bytes(out, dead_letters);
            }
            Self::LettersOrdered {
                stream,
                reader,
                order,
            } => {
                begin(out, LETTERS_ORDERED, stream.0);
                reader.append_to(out);
                out.push(order as u8);
            }
            Self::Restored {
                stream,
                next,
                entries,
            } => {
                begin(out, RESTORED, stream.0);
                put_u64(out, next);
                put_bytes(out, entries);
            }
            Self::Connectors {
                version,
                connectors,
            } => {
                begin(out, CONNECTORS, version);
                put_bytes(out, connectors);
            }
            Self::ConnectorBegun { connector, epoch } => {
                begin(out, CONNECTOR_BEGUN, connector);
                put_u64(out, epoch);
            }
            Self::ConnectorBookmarked {
                connector,
                revision,
                bookmarks,
            } => {
                begin(out, CONNECTOR_BOOKMARKED, connector);
                put_u64(out, revision);
                put_bytes(out, bookmarks);
            }
            Self::ConnectorAdvanced {
                connector,
                revision,
                progress,
                dead_letters,
            } => {
                begin(out, CONNECTOR_ADVANCED, connector);
                put_u64(out, revision);
                progress.append_to(out);
                put_bytes(out, dead_letters);
            }
        }
    }

    #[inline(never)]
    pub(in crate::queues) fn read(from: &mut Fields<'a>) -> Result<Self, Malformed> {
        let (tag, stream) = (from.u8()?, StreamId(from.u64()?));
        let whens = [When::New, When::StartDiffers, When::Always];
        Ok(match tag {
            DEFINED => Self::Defined {
                version: stream.0,
                streams: from.bytes()?,
            },
            TRIMMED => Self::Trimmed {
                stream,
                before: from.u64()?,
            },
            EXTENDED => Self::Extended {
                stream,
                bytes: from.u64()?,
            },
            GROUP => Self::Group {
                stream,
                reader: ReaderKey::read(from)?,
                change: GroupChange::read(from)?,
            },
            EMPTIED => Self::Emptied { stream },
            RETIMED => Self::Retimed { at_ms: stream.0 },
            CALENDAR => Self::Calendar {
                offset_ms: stream.0.cast_signed(),
            },
            READER_SET => Self::ReaderSet {
                stream,
                reader: ReaderKey::read(from)?,
                next: from.u64()?,
                start: from.text()?,
                when: *whens.get(usize::from(from.u8()?)).ok_or(Malformed)?,
            },
            READER_ENDED => Self::ReaderEnded {
                stream,
                reader: ReaderKey::read(from)?,
            },
            SALTED => Self::Salted { salt: stream.0 },
            STANDING_SET => Self::StandingSet {
                stream,
                reader: ReaderKey::read(from)?,
                standing: match from.u8()? {
                    0 => Standing::Live,
                    1 => Standing::Suspended,
                    _ => return Err(Malformed),
                },
            },
            GAP_PASSED => Self::GapPassed {
                stream,
                claim: Claim::read(from)?,
                filter: from.text()?,
                next: from.u64()?,
                gap: from.u64()?,
            },
            BRIDGE_LETTERS => Self::BridgeLetters {
                stream,
                reader: ReaderKey::read(from)?,
                added: from.bytes()?,
                removed: from.bytes()?,
                executed: from.u8()?,
            },
            BUDGETED => Self::Budgeted,
            JOINED => Self::Joined {
                stream,
                reader: ReaderKey::read(from)?,
                next: from.u64()?,
                start: from.text()?,
                applicant: Applicant::read(from)?,
            },
            FED | FED_WITH_POSITIONS => Self::Fed {
                stream,
                claim: Claim::read(from)?,
                filter: from.text()?,
                from: from.u64()?,
                next: from.u64()?,
                deliveries: from.bytes()?,
                positions: if tag == FED { &[] } else { from.bytes()? },
            },
            TAKEN => Self::Taken {
                stream,
                reader: ReaderKey::read(from)?,
                claim: Claim::read(from)?,
                count: from.u64()?,
            },
            FINISHED => Self::Finished {
                stream,
                reader: ReaderKey::read(from)?,
                first: from.u64()?,
                last: from.u64()?,
            },
            MISSED => Self::Missed {
                stream,
                reader: ReaderKey::read(from)?,
                first: from.u64()?,
                last: from.u64()?,
            },
            RETURNED => Self::Returned {
                stream,
                reader: ReaderKey::read(from)?,
                claim: Claim::read(from)?,
            },
            LIMITED => Self::Limited {
                stream,
                reader: ReaderKey::read(from)?,
                deliveries_max: from.u64()?.try_into().map_err(|_| Malformed)?,
                dead_letters: from.bytes()?,
            },
            LETTERS_ORDERED => Self::LettersOrdered {
                stream,
                reader: ReaderKey::read(from)?,
                order: match from.u8()? {
                    0 => LetterOrder::Resend,
                    1 => LetterOrder::Discard,
                    2 => LetterOrder::Skip,
                    _ => return Err(Malformed),
                },
            },
            RESTORED => Self::Restored {
                stream,
                next: from.u64()?,
                entries: from.bytes()?,
            },
            CONNECTORS => Self::Connectors {
                version: stream.0,
                connectors: from.bytes()?,
            },
            CONNECTOR_BEGUN => Self::ConnectorBegun {
                connector: stream.0,
                epoch: from.u64()?,
            },
            CONNECTOR_BOOKMARKED => Self::ConnectorBookmarked {
                connector: stream.0,
                revision: from.u64()?,
                bookmarks: from.bytes()?,
            },
            CONNECTOR_ADVANCED => Self::ConnectorAdvanced {
                connector: stream.0,
                revision: from.u64()?,
                progress: Progress::read(from)?,
                dead_letters: from.bytes()?,
            },
            _ => return Err(Malformed),
        })
    }
}
