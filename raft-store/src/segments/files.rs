//! One function for each disk operation of a log. Tests record the operations to simulate power cuts (`power_cut`).

use std::{
    fs::{File, OpenOptions},
    io,
    os::unix::fs::FileExt,
    path::Path,
};

#[cfg(test)]
use super::power_cut::{Change, record};

/// Creates a file for writing. It must not exist yet.
pub(super) fn create(path: &Path) -> io::Result<File> {
    let mut options = OpenOptions::new();
    let file = options.write(true).create_new(true).open(path)?;
    #[cfg(test)]
    record(|| Change::Create(path.to_owned()));
    Ok(file)
}

pub(crate) fn write_at(file: &File, path: &Path, at: u64, bytes: &[u8]) -> io::Result<()> {
    let _ = path;
    file.write_all_at(bytes, at)?;
    #[cfg(test)]
    record(|| Change::Write(path.to_owned(), at, bytes.to_vec()));
    Ok(())
}

/// Makes the file's contents durable.
pub(crate) fn sync(file: &File, path: &Path) -> io::Result<()> {
    let _ = path;
    #[cfg(test)]
    super::fail_point::check_sync(path)?;
    file.sync_data()?;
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
    File::open(dir)?.sync_all()?;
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
    rustix::fs::fadvise(file, 0, None, rustix::fs::Advice::DontNeed)?;
    #[cfg(test)]
    super::fail_point::cache_dropped(path)?;
    Ok(())
}
