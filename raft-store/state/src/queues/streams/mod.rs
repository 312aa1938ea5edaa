//! Streams in the state of group 1: sequence numbers, segments and durable readers. The messages are in files.
//!
//! The state decides the number, the time and the place of each message, so the files are equal on all nodes.
//!
//! | module | concern |
//! | --- | --- |
//! | `definition` | the limits that follow from a definition |
//! | `entry` | one message in a segment file |
//! | `stream` | one stream: appending, and dropping segments |
//! | `excess` | the oldest messages that a limit does not allow |
//! | `reader`, `readers` | one position with its bookings; all positions of a stream |
//! | `members`, `feeding` | the clients that get a position or join a group; messages for the queue of a reader |
//! | `group_rules`, `group_change` | the order and the deadline of a group; the records for these and for refusals |
//! | `outlook` | the time until the limits reach a position |
//! | `connectors` | the progress of the connectors |
//! | `bridge_letters`, `salts` | the messages that a bridge has skipped; the random part of the ids |
//! | `standing` | the readers and dead letters that give way in a full stream |
//! | `record`, `apply` | the records, and the effect of each |
//! | `snapshot` | the streams as items of the snapshot |

mod apply;
mod bridge_letters;
mod connectors;
mod definition;
mod entry;
mod excess;
mod feeding;
mod group_change;
mod group_rules;
mod members;
mod outlook;
mod reader;
mod readers;
mod record;
mod salts;
mod snapshot;
mod standing;
mod stream;

use std::collections::BTreeMap;
use std::fmt;

pub use self::bridge_letters::{BridgeLetters, encode_letters};
pub use self::connectors::{ConnectorState, Progress, encode_connectors};
pub use self::definition::{
    DEFAULT_MAX_AGE_SECONDS, DEFAULT_MAX_BYTES, Limits, SEGMENT_BYTES_MAX, STREAMS_MAX,
    encode_limits,
};
pub use self::entry::Entry;
pub use self::excess::Excess;
pub use self::group_change::{GroupChange, Taker, encode_keyed};
pub use self::group_rules::{DEFAULT_DEADLINE_SECONDS, GroupRules, KeyOrder, Lane};
pub use self::members::{Applicant, Likeness, Members, ReaderRefusal};
pub use self::outlook::Outlook;
pub use self::reader::{
    Booking, DEAD_LETTERS_MAX, DELIVERIES_MIN, HeldJobs, REFUSALS_LISTED_MAX, Reader, ReaderKey,
    RefusedJob, Unkeyed,
};
pub use self::readers::{GROUPS_MAX, READERS_BYTES_MAX};
pub use self::record::{LetterOrder, StreamRecord, When};
pub use self::salts::Salts;
pub use self::standing::Standing;
pub use self::stream::{Segment, Stream};
pub use super::Malformed;
use super::Queues;
use crate::rules::QueueRules;
pub use crate::stream_rules::{
    FILTER_BYTES_MAX, FILTERS_MAX, MAX_BYTES_MIN, check, check_name, connector_of,
    name_for_connector, name_for_dead_letters,
};

/// The highest sequence number that input from outside may set. Counting on from it cannot overflow.
pub const SEQUENCE_MAX: u64 = u64::MAX / 4;

/// Identifies a stream for its whole life: the epoch of the command that created it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct StreamId(pub u64);

impl StreamId {
    /// The files of [spills](super::OwnSpill) have the ids above this one, which no epoch reaches.
    pub(super) const SPILLS: StreamId = StreamId(1 << 63);

    /// Whether it names the files of a spill, and no stream.
    #[inline]
    pub fn is_spill(self) -> bool {
        self > StreamId::SPILLS
    }
}

impl fmt::Display for StreamId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// All streams of the state.
#[derive(Clone, Debug, Default)]
pub(super) struct Streams {
    /// The version of the latest [`StreamRecord::Defined`].
    version: u64,
    all: BTreeMap<StreamId, Stream>,
    /// By the id of the connector.
    connectors: BTreeMap<u64, ConnectorState>,
    /// That of the latest [`StreamRecord::Calendar`].
    calendar_offset_ms: i64,
    /// The sum of [`Stream::readers_bytes`].
    pub readers_bytes: u64,
    /// That of the latest [`StreamRecord::Salted`]; 0: none.
    pub salt: u64,
    /// The rules for the next record, of the queues as well as the streams.
    pub rules: QueueRules,
}

impl Streams {
    /// Whether there is or was a stream.
    pub fn is_used(&self) -> bool {
        self.version != 0
            || !self.all.is_empty()
            || self.calendar_offset_ms != 0
            || self.rules.is_budgeted
            || self.salt != 0
    }

    /// The latest position of the table's log that the streams name.
    pub fn highest_epoch(&self) -> u64 {
        let groups = self.all.values().flat_map(Stream::groups);
        let bookings = groups.flat_map(|(_, reader)| reader.bookings());
        let ids = self.all.keys().map(|id| id.0);
        let epochs = bookings.map(|booking| booking.claim.epoch).chain(ids);
        let claims = self.connectors.values().map(|state| state.epoch);
        epochs.chain(claims).fold(self.version, u64::max)
    }
}

impl Queues {
    /// A stream. `None`: it has ended, or no record has named it yet.
    pub fn stream(&self, id: StreamId) -> Option<&Stream> {
        self.streams.all.get(&id)
    }

    /// The messages of a stream that these limits do not allow, at the steady time `now_ms`.
    pub fn excess_of_stream(&self, stream: &Stream, limits: Limits, now_ms: u64) -> Excess {
        stream.excess(limits, self.streams.rules, now_ms)
    }

    /// All streams, by ascending id.
    pub fn streams(&self) -> impl ExactSizeIterator<Item = (StreamId, &Stream)> {
        self.streams.all.iter().map(|(id, stream)| (*id, stream))
    }

    /// A connector. `None`: it has ended, or no record has named it yet.
    pub fn connector(&self, id: u64) -> Option<&ConnectorState> {
        self.streams.connectors.get(&id)
    }

    /// The lead of the calendar over the steady time, as the streams have it.
    pub fn calendar_offset_ms(&self) -> i64 {
        self.streams.calendar_offset_ms
    }

    /// Whether a [`StreamRecord::Salted`] is applied.
    pub fn are_streams_salted(&self) -> bool {
        self.streams.salt != 0
    }

    /// Whether all nodes know [`StreamRecord::Group`].
    pub fn has_group_rules(&self) -> bool {
        self.streams.rules.has_group_rules()
    }

    /// The version of the table's definitions that the state has; 0: none.
    pub fn streams_version(&self) -> u64 {
        self.streams.version
    }
}
