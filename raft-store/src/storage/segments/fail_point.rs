//! Lets a test fail one flush of a file, as Linux does: later flushes succeed, and reads return the unwritten data
//! until the file's cached pages are dropped. Also lets a test hold flushes, as a disk that hangs.

use std::{
    collections::BTreeMap,
    io,
    path::{Path, PathBuf},
};

use parking_lot::{Condvar, Mutex};

/// The durable content of the files whose next flush fails, and of those whose flush has failed. Not thread-local,
/// because a log flushes on its own thread. The paths keep concurrent tests apart.
static FAILING: Mutex<BTreeMap<PathBuf, Vec<u8>>> = Mutex::new(BTreeMap::new());
static FAILED: Mutex<BTreeMap<PathBuf, Vec<u8>>> = Mutex::new(BTreeMap::new());

/// The flushes in each held directory.
static HELD: Mutex<BTreeMap<PathBuf, Flushes>> = Mutex::new(BTreeMap::new());
static RELEASED: Condvar = Condvar::new();

#[derive(Default)]
struct Flushes {
    begun: u64,
    allowed: u64,
}

/// Until this is dropped, a flush of a file in the directory blocks its thread.
pub(crate) struct Hold(PathBuf);

impl Hold {
    pub(crate) fn new(dir: PathBuf) -> Self {
        HELD.lock().insert(dir.clone(), Flushes::default());
        Self(dir)
    }

    /// Whether a flush waits.
    pub(crate) fn is_reached(&self) -> bool {
        let flushes = &HELD.lock()[&self.0];
        flushes.begun > flushes.allowed
    }

    /// Lets the waiting flush end, but not the next one.
    pub(crate) fn allow_one(&self) {
        if let Some(flushes) = HELD.lock().get_mut(&self.0) {
            flushes.allowed += 1;
        }
        RELEASED.notify_all();
    }
}

impl Drop for Hold {
    fn drop(&mut self) {
        HELD.lock().remove(&self.0);
        RELEASED.notify_all();
    }
}

fn await_release(path: &Path) {
    let mut held = HELD.lock();
    let Some((dir, flushes)) = held.iter_mut().find(|(dir, _)| path.starts_with(dir)) else {
        return;
    };
    flushes.begun += 1;
    let number = flushes.begun;
    let dir = dir.clone();
    RELEASED.wait_while(&mut held, |held| {
        held.get(&dir)
            .is_some_and(|flushes| flushes.allowed < number)
    });
}

/// The file must have no unflushed writes.
pub(crate) fn fail_next_sync(path: PathBuf) -> io::Result<()> {
    let durable = std::fs::read(&path)?;
    FAILING.lock().insert(path, durable);
    Ok(())
}

pub(super) fn check_sync(path: &Path) -> io::Result<()> {
    await_release(path);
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
