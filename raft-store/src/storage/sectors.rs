//! Reads a file whose disk has bad sectors, in order to save the rest.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;

use rustix::io::Errno;

/// The kernel fails a read for a whole page of its cache.
const PAGE_BYTES: u64 = 4096;

/// Whether the disk could not read a sector.
pub(crate) fn is_bad_sector(error: &io::Error) -> bool {
    Errno::from_io_error(error) == Some(Errno::IO)
}

/// Up to `size` bytes from `offset` on. Unreadable pages count as zeros, which no checksum accepts.
pub(crate) fn read_past_faults(file: &File, offset: u64, size: u64) -> io::Result<Vec<u8>> {
    let size = size.min(file.metadata()?.len().saturating_sub(offset));
    let mut bytes = vec![0; size as usize];
    let mut filled = 0;
    while filled < size {
        let at = offset + filled;
        filled += match file.read_at(&mut bytes[filled as usize..], at) {
            Ok(0) => break,
            Ok(count) => count as u64,
            Err(error) if error.kind() == io::ErrorKind::Interrupted => 0,
            Err(error) if is_bad_sector(&error) => PAGE_BYTES - at % PAGE_BYTES,
            Err(error) => return Err(error),
        };
    }
    Ok(bytes)
}
