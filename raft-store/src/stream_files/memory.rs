//! The segments of all streams, and the messages that are in memory.
//!
//! A message passes three stages: the open chunk of its stream, the backlog of the writer, and the written chunks.
//! Readers find it in all three. So a message that is not in memory is in its file, unless that is damaged.

mod offsets;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::{Arc, Weak};

use bytes::Bytes;
use tokio::sync::Notify;

use super::chunk::{CHUNK_BYTES, Chunk, Mark, Wanted};
use super::damage::Damages;
use super::folder::Sizes;
use super::writer::Job;
use super::{ReadLimits, SegmentKey, StreamReadError};
use crate::queues::{KnownIds, Message, Queues};
use crate::streams::{Entry, Segment, StreamId};

/// A backlog of this size is written at once. A smaller one waits for the writer's timer.
const WRITE_BYTES: u64 = 512 << 10;

pub(super) struct Memory {
    /// Tells whether an unknown stream is still to come, or has ended.
    known: KnownIds,
    streams: BTreeMap<StreamId, Stream>,
    /// The streams that the entry which is being applied has ended. `known` follows only after that entry.
    ended: Vec<StreamId>,
    /// While an export reads the spills, their segments stay. These are the drops that wait for its end.
    postponed: Option<BTreeMap<StreamId, u64>>,
    /// The exports that rely on `postponed`.
    pub(super) pins: Weak<()>,
    /// The streams whose readers have not been woken for the latest messages.
    grown: Vec<StreamId>,
    /// The streams that may have an open chunk. A terabyte of spills has 100,000 files, which no commit should visit.
    open: BTreeSet<StreamId>,
    /// Sealed chunks that are not written, the oldest first.
    backlog: VecDeque<Arc<Chunk>>,
    /// The memory of `backlog`, and the entries of the open chunks.
    backlog_bytes: u64,
    backlog_bytes_max: u64,
    written: VecDeque<Arc<Chunk>>,
    written_bytes: u64,
    written_bytes_max: u64,
    /// Dropped segments whose files still exist, with their sizes.
    pub(super) dropped: VecDeque<(SegmentKey, u64)>,
    /// The segments of an installed snapshot, until the writer has compared the folder with them.
    pub(super) unchecked: Option<Sizes>,
    pub(super) damages: Damages,
    pub(super) writer: WriterState,
}

/// Decides whether new work needs a call of the writer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum WriterState {
    Asleep,
    /// Its timer runs.
    Waiting,
    /// It cannot write. Its timer runs for the next attempt.
    Stuck,
    Called,
}

pub(super) struct Stream {
    pub(super) next: u64,
    pub(super) segments: VecDeque<Segment>,
    /// The latest sealed chunks, without gaps.
    tail: VecDeque<Arc<Chunk>>,
    open: Option<Chunk<Vec<u8>>>,
    /// The capacity of the next open chunk. It follows the latest ones, so that a chunk is seldom copied to grow.
    chunk_bytes: usize,
    has_grown: bool,
    pub(super) readers: Arc<Notify>,
}

/// Where a reader finds an entry.
pub(super) enum Place {
    /// Encoded entries from the wanted one on.
    Memory(Bytes),
    /// In the first `bytes` of this file, which have the messages before the number `end`.
    File {
        key: SegmentKey,
        bytes: u64,
        end: u64,
    },
}

impl Default for Stream {
    fn default() -> Self {
        Self {
            next: 1,
            segments: VecDeque::new(),
            tail: VecDeque::new(),
            open: None,
            chunk_bytes: 0,
            has_grown: false,
            readers: Arc::default(),
        }
    }
}

impl Stream {
    pub(super) fn first(&self) -> u64 {
        self.segments.front().map_or(self.next, |it| it.first)
    }

    /// `None`: the wanted entry has not arrived. The stream must not have dropped it, and a time must be above 0.
    pub(super) fn find(&self, id: StreamId, wanted: Wanted, limits: ReadLimits) -> Option<Place> {
        let segment = self
            .segments
            .get(self.segments.partition_point(|it| match wanted {
                Wanted::Sequence(sequence) => it.end() <= sequence,
                Wanted::Time(at_ms) => it.last_ms < at_ms,
            }))?;
        let key = SegmentKey {
            stream: id,
            first: segment.first,
        };
        // After a repair of the times, the entries ascend in time only within a segment.
        let is_before =
            |it: &Arc<Chunk>| it.key < key || (it.key == key && it.end.leads_to(wanted));
        let sealed = self.tail.partition_point(is_before);
        let sealed = self.tail.get(sealed).filter(|it| it.key == key);
        let open = self.open.as_ref().filter(|it| it.key == key);
        Some(match (sealed, open) {
            (Some(chunk), _) if chunk.contains(wanted) => {
                Place::Memory(chunk.slice(wanted, limits))
            }
            (_, Some(open)) if open.contains(wanted) => Place::Memory(open.copy(wanted, limits)),
            _ => {
                let in_memory = sealed.map(|it| it.start).or(open.map(|it| it.start));
                let bytes = in_memory.map_or(segment.bytes, |start| start.offset);
                let end = in_memory.map_or(segment.end(), |start| start.sequence);
                Place::File { key, bytes, end }
            }
        })
    }

    /// The time of the last message in the segment of this message.
    pub(super) fn latest_ms_at(&self, sequence: u64) -> u64 {
        let found = self
            .segments
            .get(self.segments.partition_point(|it| it.end() <= sequence));
        found.map_or(u64::MAX, |it| it.last_ms)
    }

    fn segment(&self, first: u64) -> Option<&Segment> {
        let found = self.segments.binary_search_by_key(&first, |it| it.first);
        self.segments.get(found.ok()?)
    }

    /// Moves the open chunk to the backlog. Returns the memory that it takes beyond its entries.
    fn seal(&mut self, backlog: &mut VecDeque<Arc<Chunk>>) -> u64 {
        let Some(chunk) = self.open.take().map(|open| Arc::new(open.seal())) else {
            return 0;
        };
        let fitting = (chunk.size() as usize).next_power_of_two();
        self.chunk_bytes = fitting.max(self.chunk_bytes / 2).min(CHUNK_BYTES);
        self.tail.push_back(Arc::clone(&chunk));
        let overhead = chunk.memory_bytes() - chunk.size();
        backlog.push_back(chunk);
        overhead
    }
}

impl Memory {
    pub(super) fn new(backlog_bytes_max: u64, written_bytes_max: u64) -> Self {
        Self {
            known: KnownIds::default(),
            streams: BTreeMap::new(),
            ended: Vec::new(),
            postponed: None,
            pins: Weak::new(),
            grown: Vec::new(),
            open: BTreeSet::new(),
            backlog: VecDeque::new(),
            backlog_bytes: 0,
            backlog_bytes_max: backlog_bytes_max.max(WRITE_BYTES),
            written: VecDeque::new(),
            written_bytes: 0,
            written_bytes_max,
            dropped: VecDeque::new(),
            unchecked: None,
            damages: Damages::default(),
            writer: WriterState::Asleep,
        }
    }

    pub(super) fn is_used(&self) -> bool {
        self.known.version() != 0 || !self.streams.is_empty()
    }

    /// Forgets all messages, and takes the segments of a snapshot. Returns their sizes.
    pub(super) fn reset(&mut self, queues: &Queues) -> Sizes {
        for stream in std::mem::take(&mut self.streams).into_values() {
            stream.readers.notify_waiters();
        }
        (self.backlog, self.backlog_bytes) = Default::default();
        (self.written, self.written_bytes) = Default::default();
        self.known = queues.known_ids();
        let mut sizes = Sizes::new();
        (self.postponed, self.pins) = Default::default();
        for list in queues.segment_lists() {
            let (stream, known) = (list.id, self.streams.entry(list.id).or_default());
            (known.next, known.segments) = (list.next, list.segments.clone());
            for &Segment { first, bytes, .. } in list.segments {
                sizes.insert(SegmentKey { stream, first }, bytes);
            }
        }
        self.damages.reset(&sizes);
        sizes
    }

    /// Takes a new version of the definitions.
    pub(super) fn define(&mut self, queues: &Queues) {
        self.known = queues.known_ids();
        for (id, _) in queues.streams() {
            self.streams.entry(id).or_default();
        }
        // The end of a spill always has an effect.
        let defined = self.streams.keys().copied();
        let defined = defined.take_while(|id| !id.is_spill());
        let defined = defined.filter(|id| !self.known.may_come(*id));
        let ended = defined.filter(|id| queues.stream(*id).is_none());
        for id in ended.collect::<Vec<_>>() {
            self.drop_before(id, u64::MAX);
        }
        self.ended.clear();
    }

    /// A stream whose definition this node has not applied yet is empty.
    pub(super) fn stream(&mut self, id: StreamId) -> Result<&Stream, StreamReadError> {
        match self.may_come(id) {
            true => Ok(self.streams.entry(id).or_default()),
            false => self.streams.get(&id).ok_or(StreamReadError::Ended),
        }
    }

    fn may_come(&self, id: StreamId) -> bool {
        self.known.may_come(id) && !self.ended.contains(&id)
    }

    pub(super) fn segment(&self, key: SegmentKey) -> Option<&Segment> {
        self.streams.get(&key.stream)?.segment(key.first)
    }

    /// Whether the segment is gone for good. One that is still to come is not.
    pub(super) fn has_dropped(&self, key: SegmentKey) -> bool {
        let stream = self.streams.get(&key.stream);
        stream.map_or(!self.may_come(key.stream), |it| key.first < it.first())
    }

    /// The bytes of the segment that have left the backlog.
    pub(super) fn written_bytes_of(&self, key: SegmentKey) -> u64 {
        let sealed = self.backlog.iter().find(|chunk| chunk.key == key);
        let open = self
            .streams
            .get(&key.stream)
            .and_then(|it| it.open.as_ref());
        let open = open.filter(|chunk| chunk.key == key);
        match sealed.map(|it| it.start).or(open.map(|it| it.start)) {
            Some(unwritten) => unwritten.offset,
            None => self.segment(key).map_or(0, |segment| segment.bytes),
        }
    }

    /// Applying pauses only between two log entries, and one of them can fill hundreds of streams. So beyond the limit of
    /// the backlog, the streams share the message instead of copying it.
    pub(super) fn append(
        &mut self,
        key: SegmentKey,
        offset: u64,
        sequence: u64,
        user: &str,
        message: &Message,
    ) {
        let entry = Entry {
            sequence,
            at_ms: message.at_ms,
            user,
            frame: &message.frame,
        };
        // No account has the spare capacity of the open chunks.
        let capacity_max = self.backlog_bytes_max as usize / self.streams.len().max(1);
        let stream = self.streams.entry(key.stream).or_default();
        let size = entry.encoded_bytes();
        if let Some(open) = &stream.open
            && (open.key != key || open.size() + size > CHUNK_BYTES as u64)
        {
            self.backlog_bytes += stream.seal(&mut self.backlog);
        }
        let last = stream
            .segments
            .back_mut()
            .filter(|it| it.first == key.first);
        let previous_ms = last.as_ref().map_or(0, |segment| segment.last_ms);
        match last {
            Some(last) => {
                (last.count, last.bytes, last.last_ms) =
                    (last.count + 1, offset + size, entry.at_ms);
            }
            None => stream.segments.push_back(Segment {
                first: key.first,
                count: 1,
                bytes: size,
                first_ms: entry.at_ms,
                last_ms: entry.at_ms,
                // Only the state judges ages.
                offset_ms: 0,
            }),
        }
        let start = Mark {
            sequence: entry.sequence,
            offset,
            previous_ms,
        };
        let is_shared = self.backlog_bytes + size > self.backlog_bytes_max;
        let capacity = match is_shared {
            true => 0,
            false => stream.chunk_bytes.min(capacity_max).max(size as usize),
        };
        let new = || Chunk::new(key, start, Vec::with_capacity(capacity));
        if stream.open.is_none() {
            self.open.insert(key.stream);
        }
        let open = stream.open.get_or_insert_with(new);
        match is_shared || open.has_shared() {
            true => open.share(user, message),
            false => entry.append_to(key.stream, &mut open.bytes),
        }
        open.accept(size, entry.at_ms);
        stream.next = entry.sequence + 1;
        self.backlog_bytes += size;
        if !std::mem::replace(&mut stream.has_grown, true) {
            self.grown.push(key.stream);
        }
    }

    /// See [`Effects::stream_dropped`](crate::queues::Effects::stream_dropped).
    pub(super) fn drop_before(&mut self, id: StreamId, before: u64) {
        if let Some(postponed) = self.postponed.as_mut().filter(|_| id.is_spill()) {
            postponed.insert(id, before);
            return;
        }
        let stream = self.streams.entry(id).or_default();
        let count = stream.segments.partition_point(|it| it.first < before);
        for Segment { first, bytes, .. } in stream.segments.drain(..count) {
            let key = SegmentKey { stream: id, first };
            self.dropped.push_back((key, bytes));
            self.damages.forget(key);
        }
        let count = stream.tail.partition_point(|it| it.key.first < before);
        stream.tail.drain(..count);
        if let Some(open) = stream.open.take_if(|it| it.key.first < before) {
            self.backlog_bytes -= open.size();
        }
        if before > stream.next {
            stream.next = before;
            stream.readers.notify_waiters();
        }
        if before == u64::MAX {
            self.streams.remove(&id);
            if self.known.may_come(id) {
                self.ended.push(id);
            }
        }
    }

    /// Keeps the segments of all spills until [`Memory::unpin`]. Returns the share of one export.
    pub(super) fn pin(&mut self) -> Arc<()> {
        self.postponed.get_or_insert_default();
        let share = self.pins.upgrade().unwrap_or_default();
        self.pins = Arc::downgrade(&share);
        share
    }

    /// Drops the segments that were kept.
    pub(super) fn unpin(&mut self) {
        self.pins = Weak::new();
        for (id, before) in self.postponed.take().unwrap_or_default() {
            self.drop_before(id, before);
        }
    }

    /// See [`Effects::stream_retimed`](crate::queues::Effects::stream_retimed).
    pub(super) fn retime(&mut self, id: StreamId, latest_ms: u64) {
        for segment in self
            .streams
            .get_mut(&id)
            .into_iter()
            .flat_map(|it| &mut it.segments)
        {
            segment.first_ms = segment.first_ms.min(latest_ms);
            segment.last_ms = segment.last_ms.min(latest_ms);
        }
    }

    /// The waiting places of the streams that have grown since the last call.
    pub(super) fn take_grown(&mut self) -> Vec<Arc<Notify>> {
        let mut readers = Vec::with_capacity(self.grown.len());
        for id in self.grown.drain(..) {
            if let Some(stream) = self.streams.get_mut(&id) {
                stream.has_grown = false;
                readers.push(Arc::clone(&stream.readers));
            }
        }
        readers
    }

    pub(super) fn job_for_writer(&mut self) -> Option<Job> {
        let (state, job) = match self.writer {
            WriterState::Called => return None,
            WriterState::Stuck if !self.is_backlog_full() => return None,
            _ if self.backlog_bytes >= WRITE_BYTES => (WriterState::Called, Job::Write),
            WriterState::Asleep => (WriterState::Waiting, Job::WriteSoon),
            _ => return None,
        };
        self.writer = state;
        Some(job)
    }

    pub(super) fn backlog_bytes(&self) -> u64 {
        self.backlog_bytes
    }

    pub(super) fn is_backlog_full(&self) -> bool {
        self.backlog_bytes >= self.backlog_bytes_max
    }

    /// Seals the open chunks, and returns the backlog without the chunks of dropped segments.
    pub(super) fn due_chunks(&mut self) -> Vec<Arc<Chunk>> {
        for id in std::mem::take(&mut self.open) {
            if let Some(stream) = self.streams.get_mut(&id) {
                self.backlog_bytes += stream.seal(&mut self.backlog);
            }
        }
        for chunk in std::mem::take(&mut self.backlog) {
            match self.has_dropped(chunk.key) {
                true => self.backlog_bytes -= chunk.memory_bytes(),
                false => self.backlog.push_back(chunk),
            }
        }
        self.backlog.iter().cloned().collect()
    }

    /// Takes the oldest chunk out of the backlog. It stays in memory until newer ones need the room.
    pub(super) fn release(&mut self, chunk: &Arc<Chunk>) {
        // A snapshot may have replaced the backlog meanwhile.
        let Some(chunk) = take_front(&mut self.backlog, chunk) else {
            return;
        };
        self.backlog_bytes -= chunk.memory_bytes();
        self.written_bytes += chunk.memory_bytes();
        self.written.push_back(chunk);
        while self.written_bytes > self.written_bytes_max
            && let Some(oldest) = self.written.pop_front()
        {
            self.written_bytes -= oldest.memory_bytes();
            if let Some(stream) = self.streams.get_mut(&oldest.key.stream) {
                take_front(&mut stream.tail, &oldest);
            }
        }
    }

    /// Notes that the first `bytes` of a file need repair, unless the stream has dropped the segment.
    pub(super) fn note_damage(&mut self, key: SegmentKey, bytes: u64, reason: &str) {
        if self.segment(key).is_some() {
            self.damages.note(key, bytes, reason);
        }
    }
}

/// Removes the first chunk of the list if it is this one.
fn take_front(list: &mut VecDeque<Arc<Chunk>>, chunk: &Arc<Chunk>) -> Option<Arc<Chunk>> {
    let is_first = list.front().is_some_and(|it| Arc::ptr_eq(it, chunk));
    is_first.then(|| list.pop_front()).flatten()
}
