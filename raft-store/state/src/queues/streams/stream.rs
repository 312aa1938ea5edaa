//! One stream: it numbers its messages, divides them into segments, and drops the oldest segments for space.

use std::collections::VecDeque;

use super::super::{Effects, Message, SessionId};
use super::readers::Readers;
use super::{Entry, Limits, Reader, ReaderKey, Salts, Standing, StreamId};
use crate::rules::QueueRules;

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
    /// The lead of the calendar over the cluster's steady time at its last message.
    pub offset_ms: i64,
}

impl Segment {
    /// The steady time of its last message. Its age counts from there, so no jump of the clocks makes it older.
    pub fn last_steady_ms(&self) -> u64 {
        self.steady_ms(self.last_ms)
    }

    /// The steady time of one of its messages.
    pub fn steady_ms(&self, at_ms: u64) -> u64 {
        at_ms.saturating_add_signed(self.offset_ms.saturating_neg())
    }

    /// The sequence number behind its last message.
    pub fn end(&self) -> u64 {
        self.first + self.count
    }

    /// The size of its messages from `position` on. The state knows no single sizes, so it assumes equal ones.
    pub fn bytes_from(&self, position: u64) -> u64 {
        let messages = self.end().saturating_sub(position.max(self.first));
        self.bytes * messages / self.count
    }
}

/// The replicated state of one stream.
#[derive(Clone, Debug)]
pub struct Stream {
    pub(super) limits: Limits,
    /// See [`StreamRecord::Extended`](super::StreamRecord::Extended).
    pub(super) extension_bytes: u64,
    pub(super) next: u64,
    /// No further message gets an earlier time. If it is after the last message, that message has ended its segment.
    pub(super) last_ms: u64,
    pub(super) lost_unread: u64,
    pub(super) bytes: u64,
    pub(super) segments: VecDeque<Segment>,
    pub(super) readers: Readers,
    pub(super) salts: Salts,
}

impl Default for Stream {
    fn default() -> Stream {
        Stream {
            limits: Limits::UNDEFINED,
            extension_bytes: 0,
            next: 1,
            last_ms: 0,
            lost_unread: 0,
            bytes: 0,
            segments: VecDeque::new(),
            readers: Readers::default(),
            salts: Salts::default(),
        }
    }
}

impl Stream {
    /// An empty stream whose messages get this salt; 0: none. See also [`Salts::folded_from`].
    pub(super) fn with_salt(salt: u64, folded_from: Option<u64>) -> Stream {
        let mut stream = Stream::default();
        stream.salts.folded_from = folded_from;
        if salt != 0 {
            stream.salts.renew(salt, 1, 1);
        }
        stream
    }

    /// The salts for the ids of its messages. Get them after the messages, so that they include the latest.
    pub fn salts(&self) -> &Salts {
        &self.salts
    }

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

    /// The segment with this message.
    pub fn segment_of(&self, sequence: u64) -> Option<&Segment> {
        let found = self
            .segments
            .get(self.segments.partition_point(|it| it.end() <= sequence));
        found.filter(|it| it.first <= sequence)
    }

    /// The earliest time that the next message can get, in Unix milliseconds.
    pub fn last_ms(&self) -> u64 {
        self.last_ms
    }

    /// The limits of the latest definition.
    pub fn limits(&self) -> Limits {
        self.limits
    }

    /// The size that its unread messages may reach.
    #[inline]
    pub fn capacity_bytes(&self) -> u64 {
        self.limits.max_bytes.saturating_add(self.extension_bytes)
    }

    /// About the size of the messages from `position` on.
    pub fn bytes_from(&self, position: u64) -> u64 {
        let newest_first = self.segments.iter().rev();
        let segments = newest_first.take_while(|it| it.end() > position);
        segments.map(|segment| segment.bytes_from(position)).sum()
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
        let mut excess = wanted.saturating_sub(self.capacity_bytes());
        if !self.limits.refuses || excess == 0 {
            return false;
        }
        let passed = self.droppable_before();
        excess = excess.saturating_sub(self.read_bytes_of_oversized_segment(passed));
        if excess == 0 {
            return false;
        }
        let mut droppable = self
            .segments
            .iter()
            .take_while(|segment| segment.end() <= passed);
        !droppable.any(|segment| {
            excess = excess.saturating_sub(segment.bytes);
            excess == 0
        })
    }

    /// The bytes before `position` in its segment, if that segment is larger than the limit allows. They do not count
    /// against the limit.
    ///
    /// Read messages stay until their whole segment can go, which usually costs a small part of the limit. But a segment
    /// from before the limit was lowered can exceed all of it.
    pub(super) fn read_bytes_of_oversized_segment(&self, position: u64) -> u64 {
        match self.segment_of(position) {
            Some(segment) if segment.bytes > self.limits.segment_bytes() => {
                segment.bytes - segment.bytes_from(position)
            }
            _ => 0,
        }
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
        [Standing::Live, Standing::Suspended]
            .into_iter()
            .filter_map(|standing| self.readers.lowest_position(standing))
            .min()
    }

    /// The memory of the readers and their bookings.
    pub fn readers_bytes(&self) -> u64 {
        self.readers.bytes()
    }

    /// The number of groups.
    pub fn group_count(&self) -> usize {
        self.readers.group_count()
    }

    /// The number of groups that count for each user.
    pub fn groups_by_user(&self) -> impl Iterator<Item = (&str, u32)> {
        self.readers.groups_by_user()
    }

    /// The message has the steady time, and the calendar is `offset_ms` ahead of that.
    pub(super) fn append(
        &mut self,
        id: StreamId,
        user: &str,
        (message, offset_ms): (&Message, i64),
        rules: QueueRules,
        effects: &mut dyn Effects,
    ) {
        let on_calendar_ms = message.at_ms.saturating_add_signed(offset_ms);
        let (sequence, at_ms) = (self.next, on_calendar_ms.max(self.last_ms));
        let bytes = Entry::OVERHEAD_BYTES + (user.len() + message.frame.len()) as u64;
        let limits = self.limits;
        let has_space = |open: &Segment| {
            open.bytes + bytes <= limits.segment_bytes()
                && at_ms - open.first_ms <= limits.segment_ms()
                && open.last_ms == self.last_ms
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
        if offset_ms != 0 {
            open.offset_ms = at_ms.wrapping_sub(message.at_ms).cast_signed();
        }
        self.segments.push_back(open);
        (self.next, self.last_ms, self.bytes) = (sequence + 1, at_ms, self.bytes + bytes);
        self.make_space(id, rules, effects);
    }

    /// Leaves no time after `latest_ms`, which is `steady_ms` on the calendar. Returns whether there was one.
    pub(super) fn retime(&mut self, steady_ms: u64, latest_ms: u64) -> bool {
        if self.last_ms <= latest_ms {
            return false;
        }
        for segment in self.segments.iter_mut().filter(|it| it.last_ms > latest_ms) {
            let aged_from_ms = segment.last_steady_ms().min(steady_ms);
            (segment.first_ms, segment.last_ms) = (segment.first_ms.min(latest_ms), latest_ms);
            segment.offset_ms = latest_ms.wrapping_sub(aged_from_ms).cast_signed();
        }
        self.last_ms = latest_ms;
        // A further message would raise the time of this segment, and with it that of its repaired messages.
        self.end_segment();
        true
    }

    pub(super) fn has_offsets(&self) -> bool {
        self.segments.iter().any(|it| it.offset_ms != 0)
    }

    /// Makes the next message begin a segment.
    pub(super) fn end_segment(&mut self) {
        if let Some(open) = self.segments.back() {
            self.last_ms = self.last_ms.max(open.last_ms.saturating_add(1));
        }
    }

    /// Drops the oldest segments that exceed the stream's size.
    #[inline]
    pub(super) fn make_space(
        &mut self,
        id: StreamId,
        rules: QueueRules,
        effects: &mut dyn Effects,
    ) {
        if self.bytes > self.limits.max_bytes {
            self.trim(id, self.first_by_size(self.limits, rules), effects);
        }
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
