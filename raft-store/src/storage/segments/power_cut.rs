//! Simulates power cuts: tests record each disk operation, and build a state that the files could have afterwards.
//!
//! A file keeps all flushed data. Each sector written since the last flush may or may not survive. A file that was
//! created or removed since the last flush of its directory may or may not exist.

use std::{
    cell::RefCell,
    collections::{BTreeMap, BTreeSet},
    io,
    path::{Path, PathBuf},
};

use rand::{RngExt, rngs::StdRng};

const SECTOR_BYTES: usize = 512;

/// One disk operation.
#[derive(Clone, Debug)]
pub(crate) enum Change {
    Create(PathBuf),
    Write(PathBuf, u64, Vec<u8>),
    Truncate(PathBuf, u64),
    Sync(PathBuf),
    Remove(PathBuf),
    SyncDir(PathBuf),
    /// A marker, not an operation: the highest number acknowledged so far.
    Acknowledged(u64),
}

thread_local! {
    static CHANGES: RefCell<Option<Vec<Change>>> = const { RefCell::new(None) };
}

/// Records a change if recording is active on this thread.
pub(crate) fn record(change: impl FnOnce() -> Change) {
    CHANGES.with_borrow_mut(|changes| {
        if let Some(changes) = changes {
            changes.push(change());
        }
    });
}

/// The changes that `run` makes on this thread.
pub(crate) fn recorded<T>(run: impl FnOnce() -> T) -> (T, Vec<Change>) {
    CHANGES.set(Some(Vec::new()));
    let result = run();
    (result, CHANGES.take().unwrap_or_default())
}

/// The last number that was acknowledged before the cut.
pub(crate) fn acknowledged(changes: &[Change]) -> Option<u64> {
    let mut latest = changes.iter().rev();
    latest.find_map(|change| match change {
        Change::Acknowledged(number) => Some(*number),
        _ => None,
    })
}

#[derive(Clone, Default)]
struct Content {
    durable: Vec<u8>,
    /// Written since the last flush.
    pending: Vec<(u64, Vec<u8>)>,
    /// Set since the last flush.
    new_length: Option<usize>,
    is_durably_named: bool,
    is_removed: bool,
}

/// Writes to `to` a random state that the files in `from` could have if the power failed after `changes`.
pub(crate) fn write_crash_state(
    changes: &[Change],
    from: &Path,
    to: &Path,
    rng: &mut StdRng,
) -> io::Result<()> {
    let mut files: BTreeMap<PathBuf, Content> = BTreeMap::new();
    let mut dirs = BTreeSet::new();
    for change in changes {
        match change {
            Change::Create(path) => {
                files.insert(path.clone(), Content::default());
            }
            Change::Write(path, at, bytes) => {
                // A file that was there before the recording began.
                let known = files.entry(path.clone()).or_insert_with(|| Content {
                    is_durably_named: true,
                    ..Content::default()
                });
                known.pending.push((*at, bytes.clone()));
            }
            Change::Truncate(path, length) => {
                files.entry(path.clone()).or_default().new_length = Some(*length as usize);
            }
            Change::Sync(path) => {
                let file = files.entry(path.clone()).or_default();
                for (at, bytes) in std::mem::take(&mut file.pending) {
                    put(&mut file.durable, at, &bytes);
                }
                file.durable
                    .truncate(file.new_length.take().unwrap_or(usize::MAX));
            }
            Change::Remove(path) => files.entry(path.clone()).or_default().is_removed = true,
            Change::SyncDir(dir) => {
                dirs.insert(dir.clone());
                files.retain(|path, file| {
                    let is_here = path.parent() == Some(dir);
                    file.is_durably_named |= is_here;
                    !(is_here && file.is_removed)
                });
            }
            Change::Acknowledged(_) => {}
        }
    }
    for (path, file) in files {
        let is_there = match (file.is_durably_named, file.is_removed) {
            (true, false) => true,
            _ => rng.random_bool(0.5),
        };
        if is_there {
            let place = to.join(path.strip_prefix(from).map_err(io::Error::other)?);
            std::fs::create_dir_all(place.parent().unwrap_or(to))?;
            std::fs::write(place, file.after_cut(rng))?;
        }
    }
    Ok(())
}

impl Content {
    fn after_cut(self, rng: &mut StdRng) -> Vec<u8> {
        let mut content = self.durable;
        let share = [0.0, 0.5, 0.9, 1.0][rng.random_range(0..4)];
        for (at, bytes) in self.pending {
            let first = SECTOR_BYTES - at as usize % SECTOR_BYTES;
            let (head, rest) = bytes.split_at(first.min(bytes.len()));
            let mut at = at;
            for sector in std::iter::once(head).chain(rest.chunks(SECTOR_BYTES)) {
                if rng.random_bool(share) {
                    put(&mut content, at, sector);
                }
                at += sector.len() as u64;
            }
        }
        if let Some(length) = self.new_length.filter(|_| rng.random_bool(0.5)) {
            content.truncate(length);
        }
        content
    }
}

/// Writes at offset `at`, filling any gap with zeros.
fn put(content: &mut Vec<u8>, at: u64, bytes: &[u8]) {
    let at = at as usize;
    let end = at + bytes.len();
    if content.len() < end {
        content.resize(end, 0);
    }
    content[at..end].copy_from_slice(bytes);
}
