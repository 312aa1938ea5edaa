//! The write side of a log, used by a single thread.

use std::{
    collections::VecDeque,
    fs::File,
    io,
    path::{Path, PathBuf},
};

use super::{
    active::{ActiveSegment, Growth},
    batch, files,
    header::{self, Format, Owner},
    recovery::Recovered,
};

/// A segment counts as full at this length.
pub const SEGMENT_BYTES: u64 = 16 << 20;
/// A buffer with a larger capacity is freed after the write.
const BUFFER_KEPT_BYTES: usize = 4 << 20;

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
    active: ActiveSegment,
    /// Number and length of each segment, ascending. The last one is active.
    segments: VecDeque<(u64, u64)>,
    last_batch: u64,
    /// The next batch: space for its header, then its records.
    buffer: Vec<u8>,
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
        let active = header::create(dir, number, format, &owner)?;
        segments.push_back((number, active.length()));
        Ok(SegmentLog {
            dir: dir.to_owned(),
            format,
            owner,
            active,
            segments,
            last_batch: recovered.last_batch,
            buffer: vec![0; batch::HEADER_BYTES],
        })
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
    pub fn commit(&mut self, growth: Growth) -> io::Result<Place> {
        self.last_batch += 1;
        batch::seal(self.last_batch, &mut self.buffer);
        let (number, length) = self.segments.back_mut().ok_or_else(no_segment)?;
        self.active.append(&self.buffer, growth)?;
        let place = Place {
            segment: *number,
            offset: *length,
        };
        *length = self.active.length();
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
    pub fn begin_segment_when_full(&mut self, full_bytes: u64) -> io::Result<()> {
        if self.active.length() >= full_bytes {
            self.begin_segment()?;
        }
        Ok(())
    }

    /// Begins a new segment and returns its number.
    ///
    /// # Errors
    /// As [`SegmentLog::commit`].
    pub fn begin_segment(&mut self) -> io::Result<u64> {
        self.active.trim()?;
        let number = self.last_segment() + 1;
        self.active = header::create(&self.dir, number, self.format, &self.owner)?;
        self.segments.push_back((number, self.active.length()));
        Ok(number)
    }

    /// Number of the active segment.
    pub fn last_segment(&self) -> u64 {
        self.segments.back().map_or(0, |(number, _)| *number)
    }

    /// Number of the oldest file.
    pub fn first_segment(&self) -> u64 {
        self.segments.front().map_or(0, |(number, _)| *number)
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
            let path = header::path_of(&self.dir, oldest);
            // The open file keeps its blocks, so that the next batch does not wait while they are freed.
            let held = File::options().write(true).open(&path);
            files::remove(&path)?;
            files::sync_dir(&self.dir)?;
            if let Ok(held) = held {
                raftmq_platform::disposal::free_if_removed(&held);
            }
            self.segments.pop_front();
        }
        Ok(())
    }

    /// Bytes in all segments.
    pub fn bytes(&self) -> u64 {
        self.segments.iter().map(|(_, length)| length).sum()
    }
}

fn no_segment() -> io::Error {
    io::Error::other("the log has no segment")
}
