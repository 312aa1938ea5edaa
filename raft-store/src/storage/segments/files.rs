//! One function for each disk operation of a log. Tests record the operations to simulate power cuts (`power_cut`).

use std::{
    fs::{File, OpenOptions},
    io,
    os::unix::fs::{FileExt, OpenOptionsExt},
    path::Path,
};

use super::blocks::BLOCK_BYTES;
#[cfg(test)]
use super::power_cut::{Change, record};

/// Creates an [uncached](open_uncached) file for [`write_through`]. It must not exist yet.
pub(super) fn create(path: &Path) -> io::Result<File> {
    let mut options = File::options();
    options
        .write(true)
        .create_new(true)
        .custom_flags(raftmq_platform::disk::write_through_flags().bits() as i32);
    let file = open_uncached(&options, path)?;
    #[cfg(test)]
    record(|| Change::Create(path.to_owned()));
    Ok(file)
}

/// Opens a file so that it bypasses the page cache, if its file system can do that in units of `BLOCK_BYTES`.
pub(crate) fn open_uncached(options: &OpenOptions, path: &Path) -> io::Result<File> {
    let file = options.open(path)?;
    if !raftmq_platform::is_simulated() {
        raftmq_platform::os::bypass_cache(&file, BLOCK_BYTES)?;
    }
    Ok(file)
}

pub(super) fn truncate(file: &File, path: &Path, length: u64) -> io::Result<()> {
    let _ = path;
    file.set_len(length)?;
    #[cfg(test)]
    record(|| Change::Truncate(path.to_owned(), length));
    Ok(())
}

pub(crate) fn write_at(file: &File, path: &Path, at: u64, bytes: &[u8]) -> io::Result<()> {
    let _ = path;
    file.write_all_at(bytes, at)?;
    #[cfg(test)]
    record(|| Change::Write(path.to_owned(), at, bytes.to_vec()));
    Ok(())
}

/// Writes durably to a file from [`create`]. Many disks do that in one operation, without flushing their whole cache.
pub(super) fn write_through(file: &File, path: &Path, at: u64, bytes: &[u8]) -> io::Result<()> {
    write_at(file, path, at, bytes)?;
    #[cfg(test)]
    {
        super::fail_point::check_sync(path)?;
        // The simulation believes only what the file itself says.
        if rustix::fs::fcntl_getfl(file)?.contains(raftmq_platform::disk::DATA_SYNC) {
            record(|| Change::Sync(path.to_owned()));
        }
    }
    raftmq_platform::disk::written_through(file, at..at + bytes.len() as u64)
}

/// Makes the file's contents durable.
pub(crate) fn sync(file: &File, path: &Path) -> io::Result<()> {
    let _ = path;
    #[cfg(test)]
    super::fail_point::check_sync(path)?;
    raftmq_platform::disk::sync_data(file)?;
    #[cfg(test)]
    record(|| Change::Sync(path.to_owned()));
    Ok(())
}

/// Removes a file; durable with the next [`sync_dir`].
pub(super) fn remove(path: &Path) -> io::Result<()> {
    std::fs::remove_file(path)?;
    #[cfg(test)]
    record(|| Change::Remove(path.to_owned()));
    Ok(())
}

/// Makes the creation and removal of files in `dir` durable.
pub(crate) fn sync_dir(dir: &Path) -> io::Result<()> {
    raftmq_platform::disk::sync_all(&File::open(dir)?)?;
    #[cfg(test)]
    record(|| Change::SyncDir(dir.to_owned()));
    Ok(())
}

/// Opens a file so that reads return only durable data. The page cache may hold more: unflushed writes of a killed
/// process, or pages that a failed flush did not write. A power cut could lose that data after this node has relied on
/// it.
pub(crate) fn open_synced(path: &Path) -> io::Result<File> {
    let file = File::open(path)?;
    sync(&file, path)?;
    // Only clean pages can be dropped from the cache, hence the flush first.
    drop_cache(&file, path)?;
    Ok(file)
}

fn drop_cache(file: &File, path: &Path) -> io::Result<()> {
    let _ = path;
    raftmq_platform::os::drop_cache(file)?;
    #[cfg(test)]
    super::fail_point::cache_dropped(path)?;
    Ok(())
}
