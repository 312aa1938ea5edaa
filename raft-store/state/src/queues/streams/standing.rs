//! Suspended readers and the dead letters of bridges give way before a full stream refuses a publisher.
//!
//! Both stay while the stream has space. The messages that it then drops count as missed by their reader.

use super::{Limits, ReaderKey, Stream, StreamId, Streams};

/// Whether a stream that refuses publishers waits for a reader. A group is always live, because its jobs outlast its
/// members.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Standing {
    /// The stream keeps the reader's unread messages.
    Live = 0,
    /// Access rules deny the session's subscription, and its position is kept only for a correction.
    Suspended = 1,
}

impl Stream {
    /// The sequence number below which the stream may drop messages for lack of space.
    ///
    /// A stream that refuses drops no message that nobody has read. So suspended readers count if no live one is left.
    pub fn droppable_before(&self) -> u64 {
        self.droppable_under(self.limits)
    }

    /// Like [`Stream::droppable_before`], if the stream had these limits.
    pub(super) fn droppable_under(&self, limits: Limits) -> u64 {
        if !limits.refuses {
            return u64::MAX;
        }
        let live = self.readers.lowest_position(Standing::Live);
        live.or_else(|| self.readers.lowest_position(Standing::Suspended))
            .unwrap_or(0)
    }
}

impl Streams {
    /// Applies [`Record::LiveFirst`](crate::queues::Record::LiveFirst), also to the dead letters that bridges have now.
    pub(in crate::queues) fn put_live_first(&mut self) {
        self.rules.is_live_first = true;
        for stream in self.all.values_mut() {
            stream.salts.folded_from.get_or_insert(stream.next);
            let readers = stream.readers.clone();
            for bridge in readers
                .iter()
                .filter(|reader| reader.bridge_letters.is_some())
            {
                stream.readers.change(bridge.key(), |reader| {
                    reader.bridge_letters.get_or_insert_default().are_kept = false;
                });
            }
        }
    }

    /// Returns `None` if there is no such reader, or readers cannot be suspended yet.
    pub(super) fn set_standing(
        &mut self,
        id: StreamId,
        key: ReaderKey<'_>,
        standing: Standing,
    ) -> Option<()> {
        if !self.rules.suspends_readers() {
            return None;
        }
        let stream = self.all.get_mut(&id)?;
        stream
            .readers
            .change(key, |reader| reader.standing = standing)
    }
}
