//! Reads a segment file block by block, and verifies the checksum and the sequence number of each entry.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::Path;

use raftmq_platform::os;
use rustix::io::Errno;

use super::SegmentKey;
use super::chunk::{CHUNK_BYTES, Chunk, Mark};
use crate::storage::sectors::is_bad_sector;
use crate::streams::Entry;

/// The blocks of a file. A fault follows the intact entries before it, and is the last item.
pub(super) struct Blocks {
    file: File,
    key: SegmentKey,
    next: Mark,
    end_offset: u64,
    fault: Option<io::Error>,
}

impl Blocks {
    /// Reads from `start` up to `end_offset`, where an entry must end.
    pub(super) fn open(
        path: &Path,
        key: SegmentKey,
        start: Mark,
        end_offset: u64,
    ) -> io::Result<Self> {
        Ok(Self {
            file: File::open(path)?,
            key,
            next: start,
            end_offset,
            fault: None,
        })
    }

    /// Reads until `bytes` has `size` bytes, or the file ends.
    fn fill(&self, bytes: &mut Vec<u8>, size: usize) -> io::Result<()> {
        let offset = self.next.offset + bytes.len() as u64;
        let more = ((size - bytes.len()) as u64).min(self.end_offset - offset);
        let mut filled = bytes.len();
        bytes.reserve_exact(more as usize);
        bytes.resize(filled + more as usize, 0);
        while filled < bytes.len() {
            let offset = self.next.offset + filled as u64;
            match self.file.read_at(&mut bytes[filled..], offset) {
                Ok(0) => bytes.truncate(filled),
                Ok(count) => filled += count,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                // The entries before the sector are intact, and the next one counts as damaged.
                Err(error) if is_bad_sector(&error) => bytes.truncate(filled),
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    /// Fills the chunk with a block of whole entries. It has at least one, unless the result is an error.
    fn read_into(&self, chunk: &mut Chunk<Vec<u8>>) -> io::Result<()> {
        self.fill(&mut chunk.bytes, CHUNK_BYTES)?;
        while chunk.end.offset < self.end_offset {
            let (rest, at) = (&chunk.bytes[chunk.size() as usize..], chunk.end);
            let damaged = || {
                let text = format!(
                    "message {} is not intact at byte {}",
                    at.sequence, at.offset
                );
                io::Error::new(io::ErrorKind::InvalidData, text)
            };
            match Entry::parse(self.key.stream, rest).map_err(|_| damaged())? {
                Some((entry, size)) if entry.sequence == at.sequence => {
                    let at_ms = entry.at_ms;
                    chunk.accept(size as u64, at_ms);
                }
                Some(_) => return Err(damaged()),
                None if chunk.size() > 0 => break,
                None => {
                    // The first entry is larger than a block.
                    let had = rest.len();
                    let size = Entry::stated_bytes(rest)
                        .ok()
                        .flatten()
                        .ok_or_else(damaged)?;
                    self.fill(&mut chunk.bytes, size)?;
                    if chunk.bytes.len() == had {
                        return Err(damaged());
                    }
                }
            }
        }
        Ok(())
    }
}

impl Iterator for Blocks {
    type Item = io::Result<Chunk>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.next.offset < self.end_offset {
            let mut chunk = Chunk::new(self.key, self.next, Vec::new());
            self.fault = self.read_into(&mut chunk).err();
            self.next = chunk.end;
            if self.fault.is_some() {
                self.end_offset = 0;
            }
            if chunk.size() > 0 {
                return Some(Ok(chunk.seal()));
            }
        }
        self.fault.take().map(Err)
    }
}

/// Whether an error of a read blames the file, and not a lack of descriptors or memory.
pub(crate) fn is_damage(error: &io::Error) -> bool {
    let errno = Errno::from_io_error(error);
    !errno.is_some_and(|it| [Errno::MFILE, Errno::NFILE, Errno::NOMEM].contains(&it))
}

/// Checks that the first `bytes` of a file are whole, intact entries of this segment. Blocks.
///
/// The bytes come from the disk, and leave the page cache again. Docker and the kubelet count a page that was read twice as
/// memory of the container.
pub(super) fn verify(path: &Path, key: SegmentKey, bytes: u64) -> io::Result<()> {
    let mut blocks = Blocks::open(path, key, Mark::start_of(key), bytes)?;
    // A file system that refuses the advice has no damage.
    let _ = os::drop_cache(&blocks.file);
    let verified = blocks.try_for_each(|block| block.map(drop));
    let _ = os::drop_cache(&blocks.file);
    verified
}
