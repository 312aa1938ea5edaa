//! The records that change streams and their readers. All need protocol version 10, those of connectors 11.

use super::super::Claim;
use super::super::fields::{Fields, Malformed, put_bytes, put_u64};
use super::{Applicant, Progress, ReaderKey, StreamId};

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
    /// From here on, the messages of all streams get this [salt](super::Salts). Protocol version 16.
    Salted { salt: u64 },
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
    /// Sets the progress, and appends encoded [`Entry`](super::Entry)s to the dead letters under new numbers. Counts
    /// if the connector's state has this revision.
    ConnectorAdvanced {
        connector: u64,
        revision: u64,
        progress: Progress,
        dead_letters: &'a [u8],
    },
}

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
