//! Snapshots (Raft §7) as files.
//!
//! A snapshot is written from a frozen view while the state keeps changing. It is written under a temporary name and
//! then renamed, so a crash leaves either the old snapshot or the new one. It is never held in memory as a whole, and
//! is sent as a stream (`network::snapshot_stream`).

mod durable;
mod file;

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

pub(crate) use self::durable::DurableSnapshot;
pub(crate) use self::file::{FileCheck, is_of_known_format, read, read_start, write};
use crate::raft::types::SnapshotMeta;

/// A snapshot on disk. The open descriptor keeps it readable when a newer one replaces it.
#[derive(Clone, Debug)]
pub(crate) struct SnapshotFile {
    pub(crate) path: PathBuf,
    pub(crate) file: Arc<File>,
    pub(crate) length_bytes: u64,
    /// Clones share it.
    is_damaged: Arc<AtomicBool>,
}

impl SnapshotFile {
    pub(crate) fn open(path: PathBuf) -> io::Result<Self> {
        let file = File::open(&path)?;
        let length_bytes = file.metadata()?.len();
        Ok(Self {
            path,
            file: Arc::new(file),
            length_bytes,
            is_damaged: Arc::default(),
        })
    }

    /// An empty file that a snapshot can be received into.
    pub(crate) fn incoming(dir: &Path) -> io::Result<Self> {
        let path = dir.join(format!("incoming-{}.tmp", uuid::Uuid::new_v4()));
        let file = File::options()
            .create_new(true)
            .read(true)
            .write(true)
            .open(&path)?;
        Ok(Self {
            path,
            file: Arc::new(file),
            length_bytes: 0,
            is_damaged: Arc::default(),
        })
    }

    /// Whether a reader has found the file damaged. Compaction then writes a new snapshot from the state in memory.
    pub(crate) fn is_damaged(&self) -> bool {
        self.is_damaged.load(Ordering::Relaxed)
    }

    /// Records and logs that the file cannot be read, or fails its checksum.
    pub(crate) fn set_damaged(&self, error: &io::Error) {
        if !self.is_damaged.swap(true, Ordering::Relaxed) {
            tracing::error!(
                path = %self.path.display(),
                %error,
                "a snapshot file is damaged; this node writes it anew when its disk has the space. Check that disk"
            );
        }
    }

    /// Durably renames the file to its final name in `dir`.
    pub(crate) fn keep(&self, dir: &Path, group: u32, meta: &SnapshotMeta) -> io::Result<Self> {
        raftmq_platform::disk::sync_all(&self.file)?;
        let path = dir.join(name(group, meta));
        fs::rename(&self.path, &path)?;
        raftmq_platform::disk::sync_all(&File::open(dir)?)?;
        Self::open(path)
    }
}

/// Ordered by term and index, so that the greatest name is the latest snapshot.
pub(crate) fn name(group: u32, meta: &SnapshotMeta) -> String {
    let (term, index) = meta
        .last_log_id
        .map_or((0, 0), |id| (id.leader_id.term, id.index));
    format!("snapshot-{group:08x}-{term:016x}-{index:016x}")
}

/// The latest snapshot of the group in `dir`, if there is one.
pub(crate) fn latest(dir: &Path, group: u32) -> io::Result<Option<PathBuf>> {
    Ok(names(dir, group)?
        .into_iter()
        .next_back()
        .map(|name| dir.join(name)))
}

/// Removes all of the group's snapshots except `kept`.
pub(crate) fn remove_others(dir: &Path, group: u32, kept: Option<&Path>) -> io::Result<()> {
    for name in names(dir, group)? {
        let path = dir.join(name);
        if Some(path.as_path()) != kept {
            fs::remove_file(path)?;
        }
    }
    Ok(())
}

/// Removes files that an earlier process did not finish.
pub(crate) fn remove_unfinished(dir: &Path) -> io::Result<()> {
    for entry in fs::read_dir(dir)? {
        let path = entry?.path();
        if path.extension().is_some_and(|extension| extension == "tmp") {
            fs::remove_file(path)?;
        }
    }
    Ok(())
}

fn names(dir: &Path, group: u32) -> io::Result<Vec<String>> {
    let prefix = format!("snapshot-{group:08x}-");
    let mut names = Vec::new();
    for entry in fs::read_dir(dir)? {
        let Ok(name) = entry?.file_name().into_string() else {
            continue;
        };
        if name.starts_with(&prefix) && !name.ends_with(".tmp") {
            names.push(name);
        }
    }
    names.sort_unstable();
    Ok(names)
}
