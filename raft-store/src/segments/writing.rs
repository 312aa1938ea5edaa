//! The write side of a log, used by a single thread.

use std::{
    collections::VecDeque,
    fs::File,
    io,
    ops::Range,
    path::{Path, PathBuf},
};

use super::{
    batch, files,
    header::{self, Format, Owner},
    recovery::Recovered,
};

/// A segment counts as full at this length.
pub const SEGMENT_BYTES: u64 = 16 << 20;
/// A buffer with a larger capacity is freed after the write.
const BUFFER_KEPT_BYTES: usize = 4 << 20;
/// The most that [`SegmentLog::preallocating`] extends a file at once.
const PREALLOCATED_BYTES: u64 = 256 << 10;
/// Preallocation writes each byte twice, which pays only for batches up to this size.
const SMALL_BATCH_BYTES: usize = 16 << 10;
/// Written in small pieces, because the kernel caches a large write in large pages, which make later flushes slower.
static ZEROS: [u8; 16 << 10] = [0; 16 << 10];

/// A position in a log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Place {
    /// Number of the segment.
    pub segment: u64,
    /// Byte offset in the segment.
    pub offset: u64,
}

/// A log that is open for appending.
#[derive(Debug)]
pub struct SegmentLog {
    dir: PathBuf,
    format: Format,
    owner: Owner,
    file: File,
    /// Number and length of each segment, ascending. The last one is active.
    segments: VecDeque<(u64, u64)>,
    last_batch: u64,
    /// The next batch: space for its header, then its records.
    buffer: Vec<u8>,
    is_preallocating: bool,
    /// The end of the zeros in the active segment.
    preallocated: u64,
    /// The size of the next extension. It starts small after a large batch, because the next large one would use up
    /// the zeros, and doubles while small batches follow.
    extension_bytes: u64,
}

impl SegmentLog {
    /// Truncates any torn write, and continues the recovered log in a new segment.
    ///
    /// # Errors
    /// The segment cannot be created.
    pub fn open(
        dir: &Path,
        format: Format,
        owner: Owner,
        recovered: Recovered,
    ) -> io::Result<SegmentLog> {
        recovered.cut_torn_end(dir)?;
        let mut segments = VecDeque::from(recovered.segments);
        let number = segments.back().map_or(1, |(number, _)| number + 1);
        let (file, length) = header::create(dir, number, format, &owner)?;
        segments.push_back((number, length));
        Ok(SegmentLog {
            dir: dir.to_owned(),
            format,
            owner,
            file,
            segments,
            last_batch: recovered.last_batch,
            buffer: vec![0; batch::HEADER_BYTES],
            is_preallocating: false,
            preallocated: 0,
            extension_bytes: PREALLOCATED_BYTES,
        })
    }

    /// Keeps zeros behind the last batch. A flush that does not change the file's length needs no commit of the file
    /// system's journal, and takes about a third less time. After a crash, recovery removes the zeros like a torn write.
    #[must_use]
    pub fn preallocating(mut self) -> SegmentLog {
        self.is_preallocating = true;
        self
    }

    /// The buffer of the next batch. Callers may only append to it.
    pub fn staged(&mut self) -> &mut Vec<u8> {
        &mut self.buffer
    }

    /// Whether the next batch has records.
    pub fn has_staged(&self) -> bool {
        self.buffer.len() > batch::HEADER_BYTES
    }

    /// Writes the batch durably. Returns the position of the first byte of [`SegmentLog::staged`].
    ///
    /// # Errors
    /// After an error the disk's contents are unknown, and the caller must not write again.
    pub fn commit(&mut self) -> io::Result<Place> {
        self.last_batch += 1;
        batch::seal(self.last_batch, &mut self.buffer);
        let (number, length) = self.segments.back_mut().ok_or_else(no_segment)?;
        let path = header::path_of(&self.dir, *number);
        files::write_at(&self.file, &path, *length, &self.buffer)?;
        let end = *length + self.buffer.len() as u64;
        if self.buffer.len() > SMALL_BATCH_BYTES {
            self.extension_bytes = ZEROS.len() as u64;
        } else if self.is_preallocating && end > self.preallocated {
            self.preallocated = (end + self.extension_bytes).min(SEGMENT_BYTES);
            self.extension_bytes = (self.extension_bytes * 2).min(PREALLOCATED_BYTES);
            write_zeros(&self.file, &path, end..self.preallocated)?;
        }
        files::sync(&self.file, &path)?;
        let place = Place {
            segment: *number,
            offset: *length,
        };
        *length = end;
        if self.buffer.capacity() > BUFFER_KEPT_BYTES {
            self.buffer = Vec::new();
        }
        self.buffer.clear();
        self.buffer.resize(batch::HEADER_BYTES, 0);
        Ok(place)
    }

    /// Begins a new segment if the active one is full. Call it after acknowledging a batch, so that it adds no latency.
    ///
    /// # Errors
    /// As [`SegmentLog::commit`].
    pub fn begin_segment_when_full(&mut self) -> io::Result<()> {
        let length = self.segments.back().map_or(0, |(_, length)| *length);
        if length >= SEGMENT_BYTES {
            self.begin_segment()?;
        }
        Ok(())
    }

    /// Begins a new segment and returns its number.
    ///
    /// # Errors
    /// As [`SegmentLog::commit`].
    pub fn begin_segment(&mut self) -> io::Result<u64> {
        self.remove_zeros()?;
        let number = self.last_segment() + 1;
        let (file, length) = header::create(&self.dir, number, self.format, &self.owner)?;
        self.file = file;
        self.segments.push_back((number, length));
        Ok(number)
    }

    /// Only the last segment may end with anything but a batch.
    fn remove_zeros(&mut self) -> io::Result<()> {
        let (_, length) = *self.segments.back().ok_or_else(no_segment)?;
        if std::mem::take(&mut self.preallocated) > length {
            self.file.set_len(length)?;
            self.file.sync_data()?;
        }
        Ok(())
    }

    /// Number of the active segment.
    pub fn last_segment(&self) -> u64 {
        self.segments.back().map_or(0, |(number, _)| *number)
    }

    /// Removes the segments before `number`, durably and oldest first, so that a crash leaves no gap.
    ///
    /// # Errors
    /// As [`SegmentLog::commit`].
    pub fn remove_before(&mut self, number: u64) -> io::Result<()> {
        while let Some((oldest, _)) = self.segments.front().copied() {
            if oldest >= number {
                break;
            }
            files::remove(&header::path_of(&self.dir, oldest))?;
            files::sync_dir(&self.dir)?;
            self.segments.pop_front();
        }
        Ok(())
    }

    /// Bytes in all segments.
    pub fn bytes(&self) -> u64 {
        self.segments.iter().map(|(_, length)| length).sum()
    }
}

impl Drop for SegmentLog {
    fn drop(&mut self) {
        // If this fails, the next start removes them.
        let _ = self.remove_zeros();
    }
}

fn write_zeros(file: &File, path: &Path, range: Range<u64>) -> io::Result<()> {
    range.clone().step_by(ZEROS.len()).try_for_each(|at| {
        let bytes = ZEROS.len().min((range.end - at) as usize);
        files::write_at(file, path, at, &ZEROS[..bytes])
    })
}

fn no_segment() -> io::Error {
    io::Error::other("the log has no segment")
}
