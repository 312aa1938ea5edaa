//! The files that the state names: the segments of streams and of spills. The store needs to know no more of either.

use std::collections::VecDeque;

use super::Queues;
use super::streams::{Segment, StreamId};

/// The files of one stream or own spill, or one file that the spills share.
#[derive(Clone, Copy, Debug)]
pub struct SegmentList<'q> {
    /// The stream or spill.
    pub id: StreamId,
    /// Without gaps, the oldest first. Only the last one can grow.
    pub segments: &'q VecDeque<Segment>,
    /// The sequence number of the next message.
    pub next: u64,
}

/// Tells an id that the state has not had yet from one that has ended.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct KnownIds {
    streams_version: u64,
    spills: u64,
}

impl KnownIds {
    /// Whether a stream or spill with this id is still to come, if the state lacks it.
    pub fn may_come(self, id: StreamId) -> bool {
        match id.is_spill() {
            true => id.0 - StreamId::SPILLS.0 > self.spills,
            false => id.0 > self.streams_version,
        }
    }

    /// A number that rises with each change. It is 0 until the first stream or spill.
    pub fn version(self) -> u64 {
        self.streams_version + self.spills
    }
}

impl Queues {
    /// The files of all streams and spills, by ascending id.
    pub fn segment_lists(&self) -> impl Iterator<Item = SegmentList<'_>> {
        let streams = self.streams().map(|(id, stream)| SegmentList {
            id,
            segments: stream.segments(),
            next: stream.next(),
        });
        let own = self.own_spills().iter().map(|spill| SegmentList {
            id: spill.id(),
            segments: spill.segments(),
            next: spill.numbers().end,
        });
        streams.chain(own).chain(self.spills.segment_lists())
    }

    /// The ids that the state has had.
    #[inline]
    pub fn known_ids(&self) -> KnownIds {
        KnownIds {
            streams_version: self.streams_version(),
            spills: self.own_spills.begun().max(self.spills.last_file()),
        }
    }
}
