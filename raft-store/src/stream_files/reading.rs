//! Serves readers: from memory on the caller's thread, and from the files on the threads for blocking work.

use std::io;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use raftmq_mqtt::stream_filter::Start;

use super::blocks::is_damage;
use super::chunk::{Chunk, Wanted, decode};
use super::memory::{Memory, Place};
use super::{SegmentKey, StoredEntry, StreamFiles, cache};
use crate::streams::StreamId;

const ONE: ReadLimits = ReadLimits {
    messages: 1,
    bytes: 0,
};

/// The most that one read returns. It returns one message even if that exceeds them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReadLimits {
    /// The number of messages.
    pub messages: usize,
    /// Their bytes, as they are stored.
    pub bytes: usize,
}

/// The result of a read. It can be smaller than the limits although more messages follow.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Batch {
    /// Consecutive messages. Empty only at the end of the stream.
    pub entries: Vec<StoredEntry>,
    /// The sequence number at which the next read continues.
    pub next: u64,
    /// How many numbers from the requested one on the stream has dropped, or no member has intact.
    pub gap: u64,
    /// Whether this node had no later message.
    pub at_end: bool,
}

/// Why a stream cannot be read.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum StreamReadError {
    /// The stream was deleted.
    #[error("the stream has been deleted")]
    Ended,
    /// A file is damaged and awaits its repair, or the disk has a fault. Try again later, or on another node.
    #[error("this node cannot read this part of the stream at present: {0}")]
    Unavailable(String),
}

/// The result of reading a file.
enum Loaded {
    Block(Arc<Chunk>),
    /// The stream has dropped the segment meanwhile.
    Dropped,
    /// No member has these messages intact.
    Lost(Range<u64>),
}

/// A batch that grows part by part.
pub(super) struct Reading {
    pub(super) batch: Batch,
    /// The limits, less the entries of the batch.
    pub(super) left: ReadLimits,
    /// No entry of the next part counts as later. Only a repair of the times leaves later ones in a file.
    latest_ms: u64,
}

impl Reading {
    pub(super) fn new(from: u64, limits: ReadLimits) -> Self {
        let batch = Batch {
            next: from.max(1),
            ..Batch::default()
        };
        Self {
            batch,
            left: limits,
            latest_ms: u64::MAX,
        }
    }

    /// The place of the next entries. `None`: the batch is complete.
    pub(super) fn next_place(
        &mut self,
        memory: &mut Memory,
        id: StreamId,
    ) -> Result<Option<Place>, StreamReadError> {
        let (stream, batch) = (memory.stream(id)?, &mut self.batch);
        let gap = stream.first().saturating_sub(batch.next);
        if batch.entries.is_empty() {
            (batch.gap, batch.next) = (batch.gap + gap, batch.next + gap);
        } else if gap > 0 || self.left.messages == 0 || self.left.bytes == 0 {
            batch.at_end = batch.next >= stream.next;
            return Ok(None);
        }
        batch.at_end = batch.next >= stream.next;
        self.latest_ms = stream.latest_ms_at(batch.next);
        Ok(stream.find(id, self.wanted(), self.left))
    }

    pub(super) fn wanted(&self) -> Wanted {
        Wanted::Sequence(self.batch.next)
    }

    pub(super) fn add(&mut self, part: &Bytes) -> Result<(), StreamReadError> {
        let had = self.batch.entries.len();
        if had == 0 || part.len() <= self.left.bytes {
            decode_part(part, &mut self.batch.entries)?;
        }
        let late = self.batch.entries[had..].iter_mut().rev();
        late.take_while(|it| it.at_ms > self.latest_ms)
            .for_each(|it| it.at_ms = self.latest_ms);
        let count = self.batch.entries.len() - had;
        self.batch.next += count as u64;
        self.left.messages = self.left.messages.saturating_sub(count);
        self.left.bytes = self.left.bytes.saturating_sub(part.len());
        Ok(())
    }
}

fn decode_part(part: &Bytes, entries: &mut Vec<StoredEntry>) -> Result<(), StreamReadError> {
    decode(part, entries).map_err(|error| StreamReadError::Unavailable(error.to_string()))
}

pub(super) fn unavailable(key: SegmentKey, error: &io::Error) -> StreamReadError {
    StreamReadError::Unavailable(format!("segment {}: {error}", key.file_name()))
}

/// These methods run on any executor, never block it, and may be cancelled. A stream whose definition this node has not
/// applied yet is empty.
impl StreamFiles {
    /// The messages from the sequence number `from` on, or from the oldest one.
    ///
    /// # Errors
    /// [`StreamReadError`].
    pub async fn read(
        &self,
        stream: StreamId,
        from: u64,
        limits: ReadLimits,
    ) -> Result<Batch, StreamReadError> {
        let mut reading = Reading::new(from, limits);
        loop {
            let place = reading.next_place(&mut self.shared.memory.lock(), stream)?;
            let part = match place {
                None => return Ok(reading.batch),
                Some(Place::Memory(part)) => part,
                Some(Place::File { key, bytes, end }) => {
                    match self.block(key, bytes, reading.wanted()).await {
                        Ok(Loaded::Block(block)) => {
                            // The segment may have grown meanwhile, and another reader may have loaded that much.
                            let mut memory = self.shared.memory.lock();
                            let grown = memory.stream(stream)?.latest_ms_at(reading.batch.next);
                            reading.latest_ms = grown;
                            block.slice(reading.wanted(), reading.left)
                        }
                        Ok(Loaded::Dropped) => continue,
                        Ok(Loaded::Lost(numbers)) if reading.batch.entries.is_empty() => {
                            let next = numbers.end.min(end);
                            reading.batch.gap += next - reading.batch.next;
                            reading.batch.next = next;
                            continue;
                        }
                        Err(error) if reading.batch.entries.is_empty() => return Err(error),
                        // The next read begins at the fault, and reports it.
                        Ok(Loaded::Lost(_)) | Err(_) => return Ok(reading.batch),
                    }
                }
            };
            reading.add(&part)?;
        }
    }

    /// The sequence number at which a reader with this start begins: at most that of the next message. A number that
    /// the stream has dropped stays, so that the first read reports the gap.
    ///
    /// # Errors
    /// [`StreamReadError`].
    pub async fn resolve(
        &self,
        stream: StreamId,
        start: Start,
        now_ms: u64,
    ) -> Result<u64, StreamReadError> {
        loop {
            let (wanted, place) = {
                let mut memory = self.shared.memory.lock();
                let known = memory.stream(stream)?;
                let at_ms = match start.in_stream(known.next) {
                    Start::Earliest => return Ok(known.first()),
                    Start::Latest => return Ok(known.next),
                    Start::Sequence(sequence) => return Ok(sequence.clamp(1, known.next)),
                    Start::UnixMs(at_ms) => at_ms,
                    Start::AgoMs(age_ms) => now_ms.saturating_sub(age_ms),
                };
                let older = known.segments.partition_point(|it| it.last_ms < at_ms);
                match known.segments.get(older) {
                    None => return Ok(known.next),
                    Some(segment) if at_ms <= segment.first_ms => return Ok(segment.first),
                    Some(_) => (
                        Wanted::Time(at_ms),
                        known.find(stream, Wanted::Time(at_ms), ONE),
                    ),
                }
            };
            let part = match place {
                Some(Place::Memory(part)) => Some(part),
                Some(Place::File { key, bytes, .. }) => match self.block(key, bytes, wanted).await?
                {
                    Loaded::Block(block) => Some(block.slice(wanted, ONE)),
                    Loaded::Dropped => None,
                    Loaded::Lost(numbers) => return Ok(numbers.start),
                },
                None => None,
            };
            let mut entries = Vec::new();
            decode_part(&part.unwrap_or_default(), &mut entries)?;
            if let Some(entry) = entries.first() {
                return Ok(entry.sequence);
            }
        }
    }

    /// Waits until this node has the message with this sequence number, or has dropped it.
    ///
    /// # Errors
    /// [`StreamReadError::Ended`].
    pub async fn wait_for(&self, stream: StreamId, sequence: u64) -> Result<(), StreamReadError> {
        loop {
            let readers;
            let grown = {
                let mut memory = self.shared.memory.lock();
                let known = memory.stream(stream)?;
                if sequence.max(1) < known.next {
                    return Ok(());
                }
                readers = Arc::clone(&known.readers);
                readers.notified()
            };
            grown.await;
        }
    }

    async fn block(
        &self,
        key: SegmentKey,
        bytes: u64,
        wanted: Wanted,
    ) -> Result<Loaded, StreamReadError> {
        if let Some(block) = self.shared.cache.lock().block(key, wanted) {
            return Ok(Loaded::Block(block));
        }
        let turn = Arc::clone(&self.shared.disk_reads).acquire_owned().await;
        let shared = Arc::clone(&self.shared);
        let load = move || {
            let _turn = turn;
            cache::load(&shared.cache, &shared.folder, key, bytes, wanted)
        };
        let loading = {
            let _runtime = self.shared.runtime.enter();
            raftmq_platform::spawn_blocking(load)
        };
        let stopping = |_| StreamReadError::Unavailable("the node is stopping".into());
        let cache::Fault { error, damaged } = match loading.await.map_err(stopping)? {
            Ok(block) => return Ok(Loaded::Block(block)),
            Err(fault) => fault,
        };
        let mut memory = self.shared.memory.lock();
        if memory.segment(key).is_none() {
            return Ok(Loaded::Dropped);
        }
        if is_damage(&error) {
            memory.note_damage(key, bytes, &error.to_string());
        }
        // An operator can move the reader of a stream past a missing file, but not the position of a spill.
        let whole = memory
            .segment(key)
            .map(|segment| segment.first..segment.end());
        let damaged = damaged
            .or(whole.filter(|_| key.stream.is_spill() && error.kind() == io::ErrorKind::NotFound));
        let lost = damaged.filter(|_| memory.damages.is_lost(key));
        lost.map(Loaded::Lost)
            .ok_or_else(|| unavailable(key, &error))
    }
}
