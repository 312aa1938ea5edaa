//! Snapshots (Raft §7) as files.
//!
//! A snapshot is written from a frozen view while the state keeps changing. It is written under a temporary name and
//! then renamed, so a crash leaves either the old snapshot or the new one. It is never held in memory as a whole, and
//! is sent as a stream (`raft::snapshot_stream`).
//!
//! The flushes of the log wait behind other work on their disk. So a snapshot is flushed and freed in small steps.

mod durable;
mod file;

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering;

pub(crate) use self::durable::DurableSnapshot;
pub(crate) use self::file::{FileCheck, is_of_known_format, read, read_start, write};
use crate::storage::segments;
use crate::types::SnapshotMeta;
use crate::types::snapshot_file::{Descriptor, SnapshotFile};

/// A file that is being written is flushed after so many bytes. Smaller steps slow the snapshot down more.
const FLUSH_BYTES: u64 = 1 << 20;

impl SnapshotFile {
    pub(crate) fn open(path: PathBuf) -> io::Result<Self> {
        // Only freeing the file in steps needs the right to write.
        let writable = File::options().read(true).write(true).open(&path);
        let file = writable.or_else(|_| File::open(&path))?;
        let length_bytes = file.metadata()?.len();
        Ok(Self {
            path,
            file: Arc::new(Descriptor(file)),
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
            file: Arc::new(Descriptor(file)),
            length_bytes: 0,
            is_damaged: Arc::default(),
        })
    }

    /// Adds bytes at the end of an [incoming](Self::incoming) file. Blocks.
    pub(crate) fn append(&mut self, bytes: &[u8]) -> io::Result<()> {
        for step in bytes.chunks(FLUSH_BYTES as usize) {
            let at = self.length_bytes;
            segments::write_at(&self.file.0, &self.path, at, step)?;
            self.length_bytes += step.len() as u64;
            if self.length_bytes / FLUSH_BYTES > at / FLUSH_BYTES {
                segments::sync(&self.file.0, &self.path)?;
            }
        }
        Ok(())
    }

    /// Reads a part of the file. Blocks.
    pub(crate) fn read_at(&self, offset: u64, length: usize) -> io::Result<Vec<u8>> {
        let mut bytes = vec![0; length];
        self.file.0.read_exact_at(&mut bytes, offset)?;
        Ok(bytes)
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
        raftmq_platform::disk::sync_all(&self.file.0)?;
        let path = dir.join(name(group, meta));
        fs::rename(&self.path, &path)?;
        raftmq_platform::disk::sync_all(&File::open(dir)?)?;
        Ok(Self {
            path,
            ..self.clone()
        })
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

#[cfg(test)]
mod tests {
    use std::time::{Duration, Instant};

    use super::*;
    use crate::storage::segments::power_cut::{Change, recorded};

    #[test]
    fn no_flush_of_a_large_file_has_much_to_write() -> io::Result<()> {
        let dir = tempfile::tempdir()?;
        let mut file = SnapshotFile::incoming(dir.path())?;
        let lengths = [1, 3 << 20, 3 << 20, 13 << 20, 5];
        let append = |length: &usize| file.append(&vec![7; *length]);
        let (appended, changes) = recorded(|| lengths.iter().try_for_each(append));
        appended?;
        let mut unflushed = 0;
        for change in changes {
            match change {
                Change::Write(_, _, bytes) => unflushed += bytes.len() as u64,
                _ => unflushed = 0,
            }
            assert!(unflushed < 2 * FLUSH_BYTES);
        }
        assert!(fs::read(&file.path)? == vec![7; lengths.iter().sum()]);
        Ok(())
    }

    #[test]
    fn a_file_is_freed_only_when_it_has_neither_a_name_nor_a_reader() -> io::Result<()> {
        const BYTES: usize = 9 << 20;
        let dir = tempfile::tempdir()?;
        let (mut files, mut witnesses) = (Vec::new(), Vec::new());
        for _ in 0..3 {
            let mut file = SnapshotFile::incoming(dir.path())?;
            file.append(&vec![7; BYTES])?;
            witnesses.push(File::open(&file.path)?);
            files.push(file);
        }
        fs::hard_link(&files[0].path, dir.path().join("backup"))?;
        let reader = files[1].clone();
        for file in files {
            fs::remove_file(&file.path)?;
        }
        // Files are freed in order, so the others have had their turn then.
        let deadline = Instant::now() + Duration::from_secs(60);
        while witnesses[2].metadata()?.len() > 0 {
            assert!(Instant::now() < deadline, "the removed file stays");
            std::thread::sleep(Duration::from_millis(5));
        }
        assert_eq!(witnesses[0].metadata()?.len(), BYTES as u64);
        assert_eq!(reader.read_at(BYTES as u64 - 1, 1)?, [7]);
        Ok(())
    }
}
