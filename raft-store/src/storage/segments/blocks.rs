//! Reads and writes that bypass the page cache, which need whole blocks at aligned addresses.

use std::{fs::File, io, os::unix::fs::FileExt};

/// A multiple of the sector size of all common disks.
pub(super) const BLOCK_BYTES: usize = 4096;

/// A buffer with a larger capacity is freed after its use.
const KEPT_BYTES_MAX: usize = 4 << 20;

/// A reusable buffer that begins at a multiple of [`BLOCK_BYTES`].
#[derive(Debug, Default)]
pub(super) struct Blocks {
    buffer: Vec<u8>,
    /// The blocks have only zeros behind this many bytes.
    used_bytes: usize,
}

impl Blocks {
    /// The fewest blocks that hold `bytes`, with any content.
    pub fn holding(&mut self, bytes: usize) -> &mut [u8] {
        let bytes = bytes.next_multiple_of(BLOCK_BYTES);
        self.used_bytes = self.used_bytes.max(bytes);
        &mut self.aligned(bytes)[..bytes]
    }

    /// The fewest blocks that hold both parts and then `zeros`. Clears only the bytes of the previous use, because
    /// writing all zeros again would empty the processor's cache.
    pub fn filled_with(&mut self, [first, second]: [&[u8]; 2], zeros: usize) -> &[u8] {
        let filled = first.len() + second.len();
        let bytes = (filled + zeros).next_multiple_of(BLOCK_BYTES);
        let used = std::mem::replace(&mut self.used_bytes, filled).max(filled);
        let blocks = self.aligned(bytes.max(used));
        blocks[..first.len()].copy_from_slice(first);
        blocks[first.len()..filled].copy_from_slice(second);
        blocks[filled..used].fill(0);
        &blocks[..bytes]
    }

    /// At least `bytes`.
    fn aligned(&mut self, bytes: usize) -> &mut [u8] {
        if self.buffer.len() < bytes + BLOCK_BYTES {
            self.buffer = vec![0; bytes + BLOCK_BYTES];
        }
        let start = self.buffer.as_ptr().addr().wrapping_neg() % BLOCK_BYTES;
        &mut self.buffer[start..]
    }

    pub fn free_if_large(&mut self) {
        if self.buffer.len() > KEPT_BYTES_MAX {
            *self = Blocks::default();
        }
    }
}

/// Reads `length` bytes at any offset of a file that may be [uncached](super::open_uncached), and passes them to `parse`.
pub(crate) fn read_blocks<T>(
    file: &File,
    at: u64,
    length: usize,
    parse: impl FnOnce(&[u8]) -> io::Result<T>,
) -> io::Result<T> {
    let skipped = at as usize % BLOCK_BYTES;
    let mut blocks = Blocks::default();
    let (buffer, mut filled) = (blocks.holding(skipped + length), 0);
    // The last block of a file may be short.
    while filled < skipped + length {
        match file.read_at(&mut buffer[filled..], at - skipped as u64 + filled as u64) {
            Ok(0) => return Err(io::ErrorKind::UnexpectedEof.into()),
            Ok(count) => filled += count,
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
    parse(&buffer[skipped..skipped + length])
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storage::segments::open_uncached;

    #[test]
    fn any_range_of_an_uncached_file_can_be_read_but_none_beyond_its_end() {
        let dir = tempfile::tempdir().expect("a folder");
        let path = dir.path().join("file");
        let content: Vec<u8> = (0..10_000_u32).map(|at| (at % 251) as u8).collect();
        std::fs::write(&path, &content).expect("written");
        let file = open_uncached(File::options().read(true), &path).expect("a file");
        let read = |at, length| read_blocks(&file, at as u64, length, |bytes| Ok(bytes.to_vec()));
        for (at, length) in [(0, 1), (4_095, 2), (4_096, 4_096), (17, 9_983), (9_999, 1)] {
            assert_eq!(read(at, length).expect("read"), content[at..at + length]);
        }
        assert!(read(9_999, 2).is_err());
    }

    #[test]
    fn no_byte_of_an_earlier_use_follows_the_content() {
        let mut blocks = Blocks::default();
        blocks.holding(20_000).fill(9);
        for (bytes, zeros) in [(9_000, 0), (10, 0), (5, 30_000), (40_000, 1), (0, 50_000)] {
            let filled = blocks.filled_with([&[1], &vec![2; bytes]], zeros);
            let mut expected = [vec![1], vec![2; bytes]].concat();
            expected.resize((1 + bytes + zeros).next_multiple_of(BLOCK_BYTES), 0);
            assert!(filled == expected, "{bytes} bytes");
        }
    }
}
