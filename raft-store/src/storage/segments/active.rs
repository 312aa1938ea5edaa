//! The file of the segment that is being written.
//!
//! A flush is cheapest when it bypasses the page cache, and replaces blocks that the file already has: it then needs no
//! allocation and no metadata. So the file has zeros behind the last batch. Recovery removes them like a torn write.

use std::{
    fs::File,
    io,
    ops::RangeInclusive,
    path::{Path, PathBuf},
};

use super::{
    blocks::{BLOCK_BYTES, Blocks},
    files,
};

/// The zeros of one extension. They start few after a write without any, because more such writes may follow.
const ZEROS_BYTES: RangeInclusive<usize> = 16 << 10..=256 << 10;

/// The treatment of a write that lengthens the file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Growth {
    /// Zeros follow the bytes. That write takes longer, and the next ones take less time and less CPU.
    Ahead,
    /// The file grows by the blocks that the bytes need.
    Exact,
}

#[derive(Debug)]
pub(super) struct ActiveSegment {
    file: File,
    path: PathBuf,
    /// The bytes of the header and the batches.
    length: u64,
    /// The length of the file, which includes the zeros.
    file_length: u64,
    /// The content of the last block, if it is not full. The next write repeats it.
    tail: Vec<u8>,
    /// The size of the next extension.
    zeros_bytes: usize,
    blocks: Blocks,
}

impl ActiveSegment {
    /// Durably creates the file `path` in `dir`.
    pub fn create(dir: &Path, path: PathBuf, header: &[u8]) -> io::Result<ActiveSegment> {
        let mut segment = ActiveSegment {
            file: files::create(&path)?,
            path,
            length: 0,
            file_length: 0,
            tail: Vec::new(),
            zeros_bytes: *ZEROS_BYTES.start(),
            blocks: Blocks::default(),
        };
        segment.append(header, Growth::Exact)?;
        files::sync_dir(dir)?;
        Ok(segment)
    }

    pub fn length(&self) -> u64 {
        self.length
    }

    /// Appends bytes durably.
    pub fn append(&mut self, bytes: &[u8], growth: Growth) -> io::Result<()> {
        let at = self.length - self.tail.len() as u64;
        let filled = self.tail.len() + bytes.len();
        let zeros = match at + filled as u64 > self.file_length {
            true => self.extension(growth, bytes.len()),
            false => 0,
        };
        let blocks = self.blocks.filled_with([&self.tail, bytes], zeros);
        files::write_through(&self.file, &self.path, at, blocks)?;
        self.file_length = self.file_length.max(at + blocks.len() as u64);
        self.length += bytes.len() as u64;
        self.tail.clear();
        self.tail
            .extend_from_slice(&blocks[filled - filled % BLOCK_BYTES..filled]);
        self.blocks.free_if_large();
        Ok(())
    }

    /// The number of zeros behind a write of `bytes` that lengthens the file.
    fn extension(&mut self, growth: Growth, bytes: usize) -> usize {
        let (zeros, next) = match growth {
            Growth::Ahead => (self.zeros_bytes.max(bytes), self.zeros_bytes * 2),
            Growth::Exact => (0, 0),
        };
        self.zeros_bytes = next.clamp(*ZEROS_BYTES.start(), *ZEROS_BYTES.end());
        zeros
    }

    /// Durably removes the zeros. Only the last segment may end with anything but a batch.
    pub fn trim(&mut self) -> io::Result<()> {
        if self.file_length > self.length {
            files::truncate(&self.file, &self.path, self.length)?;
            self.file_length = self.length;
            files::sync(&self.file, &self.path)?;
        }
        Ok(())
    }
}

impl Drop for ActiveSegment {
    fn drop(&mut self) {
        // If this fails, the next start removes the zeros.
        let _ = self.trim();
    }
}
