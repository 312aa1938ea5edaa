//! Replaces the files of a data directory. The directory itself stays, because it is often a mount point.
//!
//! The new files are first completed in `recovery/`. Then the old ones move out, `identity` first, and the new ones
//! move in, `identity` last. No version starts on a used directory without an identity. So a crash leaves the old
//! directory, the new one, or one that only [`finish`] accepts.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::{MetadataExt, lchown};
use std::path::{Path, PathBuf};

use crate::storage::identity::{IDENTITY, STAGING};
use crate::storage::segments::sync_dir;

/// Collects the old files inside the staging folder. It is gone when all of them have moved out.
const OLD: &str = "old";
/// With a number, the folder that keeps the old files after a recovery.
const KEPT: &str = "before-recovery-";
/// The other entries of a data directory that belong to one cluster.
const OF_THE_CLUSTER: [&str; 5] = ["acked", "acked-1", "origin", "raft", "snapshots"];

/// Lets `write` fill the staging folder, and makes its content durable. Changes nothing that a node reads.
pub(super) fn stage(dir: &Path, write: impl FnOnce(&Path) -> io::Result<()>) -> io::Result<()> {
    let staging = dir.join(STAGING);
    if staging.exists() {
        fs::remove_dir_all(&staging)?;
    }
    fs::create_dir_all(staging.join(OLD))?;
    let staged = write(&staging)
        .and_then(|()| hand_over(&staging, &dir.join(IDENTITY)))
        .and_then(|()| sync_dir(dir));
    // The usual cause is a full disk, on which the node would not start either.
    staged.inspect_err(|_| drop(fs::remove_dir_all(&staging)))
}

/// Flushes `path` and everything in it. Root also gives it to the owner of `model`, because the node runs as that user.
pub(super) fn hand_over(path: &Path, model: &Path) -> io::Result<()> {
    if fs::symlink_metadata(path)?.is_dir() {
        for entry in fs::read_dir(path)? {
            hand_over(&entry?.path(), model)?;
        }
    }
    if rustix::process::geteuid().is_root() {
        let model = fs::metadata(model)?;
        lchown(path, Some(model.uid()), Some(model.gid()))?;
    }
    raftmq_platform::disk::sync_all(&File::open(path)?)
}

/// Makes the remaining moves. Returns the folder with the old files.
pub(super) fn finish(dir: &Path) -> io::Result<PathBuf> {
    while step(dir)? {}
    fs::remove_dir_all(dir.join(STAGING))?;
    Ok(kept_folder(dir, last_kept(dir)?))
}

/// Makes the next move durably. Returns `false` if none was left.
pub(super) fn step(dir: &Path) -> io::Result<bool> {
    let Some((from, to)) = next_move(dir)? else {
        return Ok(false);
    };
    fs::rename(&from, &to)?;
    let mut folders = [&to, &from].into_iter().filter_map(|path| path.parent());
    folders.try_for_each(sync_dir).map(|()| true)
}

fn next_move(dir: &Path) -> io::Result<Option<(PathBuf, PathBuf)>> {
    let (staging, old) = (dir.join(STAGING), dir.join(STAGING).join(OLD));
    if old.exists() {
        let mut names = [IDENTITY].into_iter().chain(OF_THE_CLUSTER);
        return Ok(Some(match names.find(|name| dir.join(name).exists()) {
            Some(name) => (dir.join(name), old.join(name)),
            None => (old, kept_folder(dir, last_kept(dir)? + 1)),
        }));
    }
    let mut names = OF_THE_CLUSTER.into_iter().chain([IDENTITY]);
    let name = names.find(|name| staging.join(name).exists());
    Ok(name.map(|name| (staging.join(name), dir.join(name))))
}

fn kept_folder(dir: &Path, number: u64) -> PathBuf {
    dir.join(format!("{KEPT}{number}"))
}

/// The highest number of a folder with old files; 0: there is none.
fn last_kept(dir: &Path) -> io::Result<u64> {
    let mut last = 0;
    for entry in fs::read_dir(dir)? {
        let name = entry?.file_name();
        let number = name.to_str().and_then(|name| name.strip_prefix(KEPT));
        last = last.max(number.and_then(|n| n.parse::<u32>().ok()).unwrap_or(0));
    }
    Ok(last.into())
}
