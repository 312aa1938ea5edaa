//! One stream: it numbers its messages, divides them into segments, and drops the oldest segments for space.

use std::collections::VecDeque;

use super::super::{Effects, Message, SessionId};
use super::readers::Readers;
use super::{Entry, Limits, Reader, ReaderKey, StreamId};

/// Consecutive messages that share a file. A segment is never empty.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Segment {
    /// The sequence number of its first message.
    pub first: u64,
    /// The number of its messages.
    pub count: u64,
    /// The size of its file.
    pub bytes: u64,
    /// The time of its first message, in Unix milliseconds.
    pub first_ms: u64,
    /// The time of its last message.
    pub last_ms: u64,
}

impl Segment {
    /// The sequence number behind its last message.
    pub fn end(&self) -> u64 {
        self.first + self.count
    }
}

/// The replicated state of one stream.
#[derive(Clone, Debug)]
pub struct Stream {
    pub(super) limits: Limits,
    pub(super) next: u64,
    /// The time of the latest message, which may have been dropped.
    pub(super) last_ms: u64,
    pub(super) lost_unread: u64,
    pub(super) bytes: u64,
    pub(super) segments: VecDeque<Segment>,
    pub(super) readers: Readers,
}

impl Default for Stream {
    fn default() -> Stream {
        Stream {
            limits: Limits::UNDEFINED,
            next: 1,
            last_ms: 0,
            lost_unread: 0,
            bytes: 0,
            segments: VecDeque::new(),
            readers: Readers::default(),
        }
    }
}

impl Stream {
    /// The sequence number of the oldest message. Equals [`Stream::next`] in an empty stream.
    pub fn first(&self) -> u64 {
        self.segments
            .front()
            .map_or(self.next, |oldest| oldest.first)
    }

    /// The sequence number that the next message gets.
    pub fn next(&self) -> u64 {
        self.next
    }

    /// The size of all segments.
    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    /// The segments, without gaps, the oldest first. Only the last one can grow.
    pub fn segments(&self) -> &VecDeque<Segment> {
        &self.segments
    }

    /// The limits of the latest definition.
    pub fn limits(&self) -> Limits {
        self.limits
    }

    /// The number of messages that were dropped while they were at or above the position of a durable reader.
    pub fn lost_unread(&self) -> u64 {
        self.lost_unread
    }

    /// Whether the publisher of a message of `bytes` must be refused. The state itself refuses nothing, so messages
    /// that are on their way can take a stream beyond its limit.
    pub fn refuses(&self, bytes: u64) -> bool {
        let wanted = self
            .bytes
            .saturating_add(bytes)
            .saturating_add(Entry::OVERHEAD_BYTES);
        let mut excess = wanted.saturating_sub(self.limits.max_bytes);
        if !self.limits.refuses || excess == 0 {
            return false;
        }
        let passed = self.lowest_position().unwrap_or(0);
        let mut droppable = self
            .segments
            .iter()
            .take_while(|segment| segment.end() <= passed);
        !droppable.any(|segment| {
            excess = excess.saturating_sub(segment.bytes);
            excess == 0
        })
    }

    /// A durable reader.
    pub fn reader(&self, key: ReaderKey<'_>) -> Option<&Reader> {
        self.readers.get(key)
    }

    /// All durable readers, in an order that is equal on all nodes.
    pub fn readers(&self) -> impl Iterator<Item = (ReaderKey<'_>, &Reader)> {
        self.readers.iter().map(|reader| (reader.key(), reader))
    }

    /// The readers that are groups. This does not visit the sessions.
    pub fn groups(&self) -> impl Iterator<Item = (ReaderKey<'_>, &Reader)> {
        self.readers.groups().map(|reader| (reader.key(), reader))
    }

    /// The readers of one session.
    pub fn readers_of(&self, session: SessionId) -> impl Iterator<Item = (ReaderKey<'_>, &Reader)> {
        self.readers
            .of_session(session)
            .map(|reader| (reader.key(), reader))
    }

    /// The number of durable readers.
    pub fn reader_count(&self) -> usize {
        self.readers.count()
    }

    /// The lowest [`Reader::position`], without a visit to each reader. `None`: there is no durable reader.
    pub fn lowest_position(&self) -> Option<u64> {
        self.readers.lowest_position()
    }

    /// The memory of the readers and their leases.
    pub fn readers_bytes(&self) -> u64 {
        self.readers.bytes()
    }

    /// Whether this reader exists or can be created. If not, its subscription must be refused.
    pub fn has_room_for(&self, key: ReaderKey<'_>) -> bool {
        self.readers.get(key).is_some() || self.readers.has_room_for(key)
    }

    pub(super) fn append(
        &mut self,
        id: StreamId,
        user: &str,
        message: &Message,
        effects: &mut dyn Effects,
    ) {
        let (sequence, at_ms) = (self.next, message.at_ms.max(self.last_ms));
        let bytes = Entry::OVERHEAD_BYTES + (user.len() + message.frame.len()) as u64;
        let limits = self.limits;
        let has_space = |open: &Segment| {
            open.bytes + bytes <= limits.segment_bytes()
                && at_ms - open.first_ms <= limits.segment_ms()
        };
        let goes_on = self.segments.back().is_some_and(has_space);
        let open = goes_on.then(|| self.segments.pop_back()).flatten();
        let mut open = open.unwrap_or(Segment {
            first: sequence,
            first_ms: at_ms,
            ..Segment::default()
        });
        if at_ms == message.at_ms {
            effects.stream_appended(id, open.first, open.bytes, sequence, user, message);
        } else {
            let frame = message.frame.clone();
            effects.stream_appended(
                id,
                open.first,
                open.bytes,
                sequence,
                user,
                &Message { frame, at_ms },
            );
        }
        (open.count, open.bytes, open.last_ms) = (open.count + 1, open.bytes + bytes, at_ms);
        self.segments.push_back(open);
        (self.next, self.last_ms, self.bytes) = (sequence + 1, at_ms, self.bytes + bytes);
        self.make_space(id, effects);
    }

    /// Drops the oldest segments until the stream is within its size. The open one stays.
    #[inline]
    pub(super) fn make_space(&mut self, id: StreamId, effects: &mut dyn Effects) {
        if self.bytes <= self.limits.max_bytes {
            return;
        }
        let mut left = self.bytes;
        let kept = self.segments.iter().find(|segment| {
            let fits = left <= self.limits.max_bytes;
            left -= segment.bytes;
            fits || left == 0
        });
        let before = kept.map_or(0, |segment| segment.first);
        let passed = match self.limits.refuses {
            true => self.lowest_position().unwrap_or(0),
            false => u64::MAX,
        };
        self.trim(id, before.min(passed), effects);
    }

    /// Drops the segments that lie wholly below `before`.
    pub(super) fn trim(&mut self, id: StreamId, before: u64, effects: &mut dyn Effects) {
        let first = self.first();
        let count = self
            .segments
            .partition_point(|segment| segment.end() <= before);
        self.bytes -= self
            .segments
            .drain(..count)
            .map(|segment| segment.bytes)
            .sum::<u64>();
        if self.first() > first {
            let unread = self.lowest_position().unwrap_or(u64::MAX).max(first);
            self.lost_unread += self.first().saturating_sub(unread);
            effects.stream_dropped(id, self.first());
        }
    }

    /// Continues at a higher number. A stream has no gaps, so all earlier messages go.
    pub(super) fn skip_to(&mut self, id: StreamId, next: u64, effects: &mut dyn Effects) {
        if next > self.next {
            self.trim(id, u64::MAX, effects);
            self.next = next;
            effects.stream_dropped(id, next);
        }
    }
}
