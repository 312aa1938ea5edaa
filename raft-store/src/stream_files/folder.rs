//! The folder `streams` of the data directory: the names of its files, and making it match a snapshot.
//!
//! An empty file with the extension `damaged` marks a segment that needs repair. New messages are written behind a gap,
//! so the size of such a segment can be right.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use raftmq_platform::disk::sync_all;

use crate::streams::StreamId;

/// The layout of a segment file of a stream. The file's extension states it.
pub const STREAM_SEGMENT_FORMAT: u32 = 1;

const MARKER: &str = "damaged";
/// The unit of `st_blocks`.
const STAT_BLOCK_BYTES: u64 = 512;

/// Identifies a segment on all nodes. No two segments ever have the same key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct SegmentKey {
    pub(crate) stream: StreamId,
    /// The sequence number of its first message.
    pub(crate) first: u64,
}

/// The sizes of the segments that a snapshot names.
pub(crate) type Sizes = BTreeMap<SegmentKey, u64>;

impl SegmentKey {
    pub(crate) fn file_name(self) -> String {
        let Self { stream, first } = self;
        format!("{:016x}-{first:016x}.v{STREAM_SEGMENT_FORMAT}", stream.0)
    }

    /// The key of a segment's file or marker.
    fn of(name: &str) -> Option<Self> {
        let (stream, first) = name.split_once('.')?.0.split_once('-')?;
        Some(Self {
            stream: StreamId(u64::from_str_radix(stream, 16).ok()?),
            first: u64::from_str_radix(first, 16).ok()?,
        })
    }
}

/// All methods that return a result block. The folder exists only once it has had a file.
pub(super) struct Folder {
    data_dir: PathBuf,
    pub(super) path: PathBuf,
}

impl Folder {
    pub(super) fn of(data_dir: &Path) -> Self {
        Self {
            data_dir: data_dir.to_owned(),
            path: data_dir.join("streams"),
        }
    }

    pub(super) fn file(&self, key: SegmentKey) -> PathBuf {
        self.path.join(key.file_name())
    }

    fn marker(&self, key: SegmentKey) -> PathBuf {
        self.file(key).with_extension(MARKER)
    }

    pub(super) fn create(&self) -> io::Result<()> {
        match fs::create_dir(&self.path) {
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => Ok(()),
            created => created,
        }
    }

    /// Creates the file if it is missing.
    pub(super) fn open_to_write(&self, key: SegmentKey) -> io::Result<File> {
        self.open_or_create(&self.file(key))
    }

    fn open_or_create(&self, path: &Path) -> io::Result<File> {
        let mut options = File::options();
        options.write(true).create(true).truncate(false);
        match if_found(options.open(path))? {
            Some(file) => Ok(file),
            None => self.create().and_then(|()| options.open(path)),
        }
    }

    pub(super) fn mark_damaged(&self, key: SegmentKey) -> io::Result<()> {
        self.open_or_create(&self.marker(key)).map(drop)
    }

    pub(super) fn unmark(&self, key: SegmentKey) -> io::Result<()> {
        if_found(fs::remove_file(self.marker(key))).map(drop)
    }

    pub(super) fn remove(&self, key: SegmentKey) -> io::Result<()> {
        if_found(fs::remove_file(self.file(key)))?;
        self.unmark(key)
    }

    /// Makes the folder and its list of files durable.
    pub(super) fn flush(&self) -> io::Result<()> {
        let Some(folder) = if_found(File::open(&self.path))? else {
            return Ok(());
        };
        sync_all(&folder)?;
        sync_all(&File::open(&self.data_dir)?)
    }

    /// Removes the files of unknown segments. Files with other names stay. Returns the freed bytes.
    pub(super) fn remove_strays(&self, is_known: impl Fn(SegmentKey) -> bool) -> io::Result<u64> {
        let mut strays = Vec::new();
        for entry in if_found(fs::read_dir(&self.path))?.into_iter().flatten() {
            let key = entry?.file_name().to_str().and_then(SegmentKey::of);
            strays.extend(key.filter(|key| !is_known(*key)));
        }
        let mut freed_bytes = 0;
        for key in strays {
            freed_bytes += self.stored_bytes(key)?;
            self.remove(key)?;
        }
        Ok(freed_bytes)
    }

    /// Removes the bytes behind the snapshot, which a power cut may have torn. Returns the freed bytes.
    pub(super) fn cut_back(&self, named: &Sizes) -> io::Result<u64> {
        let mut freed_bytes = 0;
        for (&key, &bytes) in named {
            if self.size(key)? > bytes {
                let before = self.stored_bytes(key)?;
                self.open_to_write(key)?.set_len(bytes)?;
                freed_bytes += before.saturating_sub(self.stored_bytes(key)?);
            }
        }
        Ok(freed_bytes)
    }

    /// The segments that are marked as damaged, or too short. Marks the latter, before a write can hide the gap.
    pub(super) fn incomplete(&self, named: &Sizes) -> io::Result<Sizes> {
        let mut incomplete = Sizes::new();
        for (&key, &bytes) in named {
            if self.size(key)? < bytes || self.marker(key).try_exists()? {
                self.mark_damaged(key)?;
                incomplete.insert(key, bytes);
            }
        }
        if !incomplete.is_empty() {
            self.flush()?;
        }
        Ok(incomplete)
    }

    /// The space that a file takes, in which a gap does not count.
    fn stored_bytes(&self, key: SegmentKey) -> io::Result<u64> {
        let file = if_found(fs::metadata(self.file(key)))?;
        Ok(file.map_or(0, |file| file.len().min(file.blocks() * STAT_BLOCK_BYTES)))
    }

    /// 0 for a missing file.
    pub(super) fn size(&self, key: SegmentKey) -> io::Result<u64> {
        Ok(if_found(fs::metadata(self.file(key)))?.map_or(0, |file| file.len()))
    }
}

/// Turns the error for a missing file into `None`.
pub(crate) fn if_found<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        other => other.map(Some),
    }
}
