//! Finds the first intact entry behind damage in a segment file, so that a bad sector costs only its own messages.

use std::fs::File;
use std::io;

use super::SegmentKey;
use super::chunk::{CHUNK_BYTES, Mark};
use crate::storage::sectors::read_past_faults;
use crate::streams::Entry;

/// An entry begins with its length and checksum, 4 bytes each, and its sequence number.
const HEAD_BYTES: usize = 16;

/// The place of the first intact entry behind `damaged`, in the first `bytes` of the file. Blocks.
pub(super) fn next_intact(
    file: &File,
    key: SegmentKey,
    damaged: Mark,
    bytes: u64,
) -> io::Result<Option<Mark>> {
    let entry_at = |offset: u64, head: &[u8]| -> io::Result<Option<Mark>> {
        let lost_max = (offset - damaged.offset) / Entry::OVERHEAD_BYTES;
        let sequence = head.last_chunk().copied().map_or(0, u64::from_le_bytes);
        let is_plausible = sequence > damaged.sequence && sequence - damaged.sequence <= lost_max;
        let Some(size) = stated_size(head).filter(|size| is_plausible && offset + size <= bytes)
        else {
            return Ok(None);
        };
        let whole = read_past_faults(file, offset, size)?;
        let entry = Entry::parse(key.stream, &whole).ok().flatten();
        // The time of the entry before it is unknown, and not later than this one's.
        Ok(entry.map(|(entry, _)| Mark {
            sequence,
            offset,
            previous_ms: entry.at_ms,
        }))
    };
    // A payload can look like an entry. So the search skips the damaged one's payload if its length is intact.
    let head_at = |offset| read_past_faults(file, offset, HEAD_BYTES as u64);
    if let Some(size) = stated_size(&head_at(damaged.offset)?)
        && let Some(next) = entry_at(damaged.offset + size, &head_at(damaged.offset + size)?)?
        && next.sequence == damaged.sequence + 1
    {
        return Ok(Some(next));
    }
    for start in (damaged.offset..bytes).step_by(CHUNK_BYTES) {
        let block = read_past_faults(file, start, (CHUNK_BYTES + HEAD_BYTES - 1) as u64)?;
        for (offset, head) in (start..).zip(block.windows(HEAD_BYTES)) {
            if let Some(next) = entry_at(offset, head)? {
                return Ok(Some(next));
            }
        }
    }
    Ok(None)
}

fn stated_size(head: &[u8]) -> Option<u64> {
    Some(Entry::stated_bytes(head).ok()?? as u64)
}
