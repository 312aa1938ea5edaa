//! Reads and writes that bypass the page cache, which need whole blocks at aligned addresses.

use std::{fs::File, io, os::unix::fs::FileExt};

/// A multiple of the sector size of all common disks.
pub(super) const BLOCK_BYTES: usize = 4096;

/// A buffer with a larger capacity is freed after its use.
const KEPT_BYTES_MAX: usize = 4 << 20;

/// A reusable buffer that begins at a multiple of [`BLOCK_BYTES`].
#[derive(Debug, Default)]
pub(super) struct Blocks(Vec<u8>);

impl Blocks {
    /// The fewest blocks that hold `bytes`, with any content.
    pub fn holding(&mut self, bytes: usize) -> &mut [u8] {
        let bytes = bytes.next_multiple_of(BLOCK_BYTES);
        if self.0.len() < bytes + BLOCK_BYTES {
            self.0 = vec![0; bytes + BLOCK_BYTES];
        }
        let start = self.0.as_ptr().addr().wrapping_neg() % BLOCK_BYTES;
        &mut self.0[start..start + bytes]
    }

    pub fn free_if_large(&mut self) {
        if self.0.len() > KEPT_BYTES_MAX {
            self.0 = Vec::new();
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
    use crate::segments::open_uncached;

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
}
