//! The data directories of running brokers.

use std::fs::File;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use rustix::fs::{Advice, fadvise};

/// The space that a folder takes. A running node can remove a file meanwhile, which then does not count.
pub(super) fn disk_bytes(path: &Path) -> io::Result<u64> {
    const BLOCK_BYTES: u64 = 512;
    let metadata = match std::fs::metadata(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(0),
        other => other?,
    };
    if !metadata.is_dir() {
        return Ok(metadata.blocks() * BLOCK_BYTES);
    }
    std::fs::read_dir(path)?
        .map(|entry| disk_bytes(&entry?.path()))
        .sum()
}

/// Takes the files of a folder out of the page cache, so that the next read waits for the disk.
pub(super) fn forget_cached(path: &Path) -> io::Result<()> {
    if path.is_dir() {
        return std::fs::read_dir(path)?.try_for_each(|entry| forget_cached(&entry?.path()));
    }
    // It may be a socket, or have been removed meanwhile.
    let Ok(file) = File::open(path) else {
        return Ok(());
    };
    file.sync_data()?;
    Ok(fadvise(&file, 0, None, Advice::DontNeed)?)
}
