//! Lets a test fail one flush of a file, as Linux does: later flushes succeed, and reads return the unwritten data
//! until the file's cached pages are dropped.

use std::{
    collections::BTreeMap,
    io,
    path::{Path, PathBuf},
};

use parking_lot::Mutex;

/// The durable content of the files whose next flush fails, and of those whose flush has failed. Not thread-local,
/// because a log flushes on its own thread. The paths keep concurrent tests apart.
static FAILING: Mutex<BTreeMap<PathBuf, Vec<u8>>> = Mutex::new(BTreeMap::new());
static FAILED: Mutex<BTreeMap<PathBuf, Vec<u8>>> = Mutex::new(BTreeMap::new());

/// The file must have no unflushed writes.
pub(crate) fn fail_next_sync(path: PathBuf) -> io::Result<()> {
    let durable = std::fs::read(&path)?;
    FAILING.lock().insert(path, durable);
    Ok(())
}

pub(super) fn check_sync(path: &Path) -> io::Result<()> {
    let Some((path, durable)) = FAILING.lock().remove_entry(path) else {
        return Ok(());
    };
    FAILED.lock().insert(path, durable);
    Err(io::Error::other("injected flush error"))
}

pub(super) fn cache_dropped(path: &Path) -> io::Result<()> {
    let durable = FAILED.lock().remove(path);
    durable.map_or(Ok(()), |durable| std::fs::write(path, durable))
}
