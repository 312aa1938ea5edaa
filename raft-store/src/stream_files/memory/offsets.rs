//! Finds an entry of a spill's file by its offset. The readers of streams ask by sequence number or time instead.

use super::super::{ReadLimits, SegmentKey, StreamReadError};
use super::{Memory, Place};

impl Memory {
    /// Where the entries from this offset of a segment on are. From memory they come up to `bytes`, and at least one.
    pub(in crate::stream_files) fn find_offset(
        &self,
        key: SegmentKey,
        offset: u64,
        bytes: u64,
    ) -> Result<Place, StreamReadError> {
        let stream = self.streams.get(&key.stream);
        let found = stream.and_then(|it| Some((it, it.segment(key.first)?)));
        let (stream, segment) = found.ok_or(StreamReadError::Ended)?;
        let limits = ReadLimits {
            messages: usize::MAX,
            bytes: bytes as usize,
        };
        let sealed = stream.tail.partition_point(|it| it.end.offset <= offset);
        let sealed = stream.tail.get(sealed);
        if let Some((chunk, wanted)) = sealed.and_then(|it| Some((it, it.entry_at(offset)?))) {
            return Ok(Place::Memory(chunk.slice(wanted, limits)));
        }
        let open = stream.open.as_ref();
        if let Some((chunk, wanted)) = open.and_then(|it| Some((it, it.entry_at(offset)?))) {
            return Ok(Place::Memory(chunk.copy(wanted, limits)));
        }
        let in_memory = sealed.map(|it| it.start).or(open.map(|it| it.start));
        Ok(Place::File {
            key,
            bytes: in_memory.map_or(segment.bytes, |start| start.offset),
            end: in_memory.map_or(segment.end(), |start| start.sequence),
        })
    }
}
