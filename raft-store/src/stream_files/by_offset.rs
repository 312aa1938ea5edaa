//! Reads single entries of the files that the spills share. A device's few commands need no block of 128 KiB.

use std::fs::File;
use std::io;

use bytes::Bytes;
use parking_lot::Mutex;

use super::blocks::is_damage;
use super::folder::Folder;
use super::memory::{Memory, Place};
use super::reading::unavailable;
use super::{SegmentKey, StreamReadError};
use crate::queues::{FileEntry, ReadEntry};
use crate::storage::sectors::read_past_faults;
use crate::streams::{Entry, StreamId};

/// The least that one read takes. Most lists and directories fit.
const READ_BYTES_MIN: u64 = 2 << 10;

/// Blocks. It keeps its latest read and its latest file.
pub struct SpillFiles<'f> {
    folder: &'f Folder,
    memory: &'f Mutex<Memory>,
    open: Option<(SegmentKey, File)>,
    window: Option<Window>,
}

/// Bytes of a file, from the beginning of an entry on.
struct Window {
    file: StreamId,
    offset: u64,
    bytes: Bytes,
}

impl<'f> SpillFiles<'f> {
    pub(super) fn new(folder: &'f Folder, memory: &'f Mutex<Memory>) -> Self {
        Self {
            folder,
            memory,
            open: None,
            window: None,
        }
    }

    /// The entry, if the window has all of it intact.
    fn in_window(&self, file: StreamId, offset: u64) -> Option<FileEntry> {
        let window = self.window.as_ref().filter(|window| window.file == file)?;
        let start = usize::try_from(offset.checked_sub(window.offset)?).ok()?;
        let (entry, _) = Entry::parse(file, window.bytes.get(start..)?).ok()??;
        let content = window.bytes.slice_ref(entry.frame);
        FileEntry::new(entry.user, entry.at_ms, content).ok()
    }

    /// At least `wanted_bytes` and one entry, within the first `end` bytes of the file.
    fn read(
        &mut self,
        key: SegmentKey,
        offset: u64,
        wanted_bytes: u64,
        end: u64,
    ) -> io::Result<Bytes> {
        let file = match self.open.take() {
            Some((open, file)) if open == key => file,
            _ => File::open(self.folder.file(key))?,
        };
        let left_bytes = end.saturating_sub(offset);
        let first_bytes = wanted_bytes.max(READ_BYTES_MIN).min(left_bytes);
        let mut bytes = read_past_faults(&file, offset, first_bytes)?;
        let stated_bytes = Entry::stated_bytes(&bytes).ok().flatten().unwrap_or(0) as u64;
        if (first_bytes + 1..=left_bytes).contains(&stated_bytes) {
            bytes = read_past_faults(&file, offset, stated_bytes)?;
        }
        self.open = Some((key, file));
        Ok(bytes.into())
    }
}

impl ReadEntry for SpillFiles<'_> {
    type Error = StreamReadError;

    fn entry_at(
        &mut self,
        file: StreamId,
        offset: u64,
        until: u64,
    ) -> Result<Option<FileEntry>, StreamReadError> {
        if let Some(entry) = self.in_window(file, offset) {
            return Ok(Some(entry));
        }
        let key = SegmentKey {
            stream: file,
            first: 1,
        };
        let wanted_bytes = until.saturating_sub(offset);
        let place = self.memory.lock().find_offset(key, offset, wanted_bytes)?;
        let (read, end) = match place {
            Place::Memory(bytes) => (Ok(bytes), 0),
            Place::File { bytes, .. } => (self.read(key, offset, wanted_bytes, bytes), bytes),
        };
        let error = match read {
            Ok(bytes) => {
                self.window = Some(Window {
                    file,
                    offset,
                    bytes,
                });
                if let Some(entry) = self.in_window(file, offset) {
                    return Ok(Some(entry));
                }
                let text = format!("the entry at byte {offset} is not intact");
                io::Error::new(io::ErrorKind::InvalidData, text)
            }
            Err(error) => error,
        };
        // A repair replaces the file.
        self.open = None;
        let mut memory = self.memory.lock();
        if memory.segment(key).is_none() {
            return Err(StreamReadError::Ended);
        }
        if !is_damage(&error) {
            return Err(unavailable(key, &error));
        }
        memory.note_damage(key, end, &error.to_string());
        if memory.damages.is_lost(key) {
            return Ok(None);
        }
        Err(unavailable(key, &error))
    }
}
