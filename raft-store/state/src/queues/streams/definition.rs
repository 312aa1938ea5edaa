//! The limits that group 1 takes from the definition of a stream.

use raftmq_proto::v1;

use super::super::fields::{Fields, Malformed, put_u64};
use super::StreamId;

/// The size of a stream whose definition names none: 1 GiB.
pub const DEFAULT_MAX_BYTES: u64 = 1 << 30;
/// The age at which messages go if the definition names none: 7 days.
pub const DEFAULT_MAX_AGE_SECONDS: u64 = 7 * 24 * 3600;
/// The most streams of a cluster.
pub const STREAMS_MAX: usize = 256;
/// Only a segment with a single message is larger.
pub const SEGMENT_BYTES_MAX: u64 = 64 << 20;

/// A stream drops whole segments, so it meets its limits to within this part of them.
const SEGMENTS_PER_LIMIT: u64 = 16;

/// The limits of one stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// The limit for the sum of its segments.
    pub max_bytes: u64,
    /// The age at which the leader drops a segment; 0: none.
    pub max_age_ms: u64,
    /// Whether a full stream keeps unread messages, and nodes refuse the publishers.
    pub refuses: bool,
}

impl From<&v1::Stream> for Limits {
    fn from(stream: &v1::Stream) -> Limits {
        Limits {
            max_bytes: stream.max_bytes,
            max_age_ms: stream.max_age_seconds.saturating_mul(1000),
            refuses: stream.refuses,
        }
    }
}

impl Limits {
    /// The limits of a stream whose first message has overtaken its definition. They drop nothing.
    pub const UNDEFINED: Limits = Limits {
        max_bytes: u64::MAX,
        max_age_ms: 0,
        refuses: false,
    };

    pub(super) fn segment_bytes(self) -> u64 {
        (self.max_bytes / SEGMENTS_PER_LIMIT).min(SEGMENT_BYTES_MAX)
    }

    /// The longest time between the first and the last message of a segment.
    pub(super) fn segment_ms(self) -> u64 {
        match self.max_age_ms {
            0 => u64::MAX,
            age_ms => age_ms / SEGMENTS_PER_LIMIT,
        }
    }

    pub(super) fn append_to(self, out: &mut Vec<u8>) {
        put_u64(out, self.max_bytes);
        put_u64(out, self.max_age_ms);
        out.push(self.refuses.into());
    }

    pub(super) fn read(from: &mut Fields<'_>) -> Result<Limits, Malformed> {
        Ok(Limits {
            max_bytes: from.u64()?,
            max_age_ms: from.u64()?,
            refuses: from.u8()? != 0,
        })
    }
}

/// The `streams` of [`StreamRecord::Defined`](super::StreamRecord::Defined).
pub fn encode_limits(streams: impl IntoIterator<Item = (StreamId, Limits)>) -> Vec<u8> {
    let mut out = Vec::new();
    for (id, limits) in streams {
        put_u64(&mut out, id.0);
        limits.append_to(&mut out);
    }
    out
}
