//! The streams of a stopped node: its files up to the snapshot, and the messages of its log in memory.

use std::io;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::atomic::AtomicBool;

use parking_lot::Mutex;

use super::cache::{self, Cache};
use super::folder::{Folder, Sizes};
use super::memory::{Memory, Place};
use super::reading::{Reading, unavailable};
use super::{Batch, Capture, ReadLimits, SpillFiles, StreamReadError};
use crate::queues::{Effects, Queues};
use crate::streams::StreamId;

/// Enough for one reader.
const LOADED_BYTES_MAX: u64 = 1 << 20;

/// Reads the streams of a data directory that no node uses. All methods block.
pub struct OfflineStreams {
    folder: Folder,
    /// The segments of the snapshot.
    named: Sizes,
    memory: Mutex<Memory>,
    cache: Mutex<Cache>,
    has_news: AtomicBool,
}

impl std::fmt::Debug for OfflineStreams {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("OfflineStreams")
            .field(&self.folder.path)
            .finish()
    }
}

impl OfflineStreams {
    /// Begins with the state of the directory's snapshot.
    pub(crate) fn new(data_dir: &Path, snapshot: &Queues) -> Self {
        let mut memory = Memory::new(u64::MAX, 0);
        Self {
            folder: Folder::of(data_dir),
            named: memory.reset(snapshot),
            memory: Mutex::new(memory),
            cache: Mutex::new(Cache::new(LOADED_BYTES_MAX)),
            has_news: AtomicBool::new(false),
        }
    }

    /// The receiver of the effects while the log is replayed. It passes all of them on to `next`.
    pub(crate) fn capture<'a>(&'a self, next: &'a mut dyn Effects) -> Capture<'a> {
        Capture {
            memory: &self.memory,
            has_news: &self.has_news,
            next,
        }
    }

    /// The folder of the files. It exists only once it has had one.
    pub(crate) fn path(&self) -> &Path {
        &self.folder.path
    }

    /// Takes the state at the end of the log.
    pub(crate) fn finish(&self, queues: &Queues) {
        self.memory.lock().define(queues);
    }

    /// Like [`StreamFiles::read`](super::StreamFiles::read).
    ///
    /// # Errors
    /// [`StreamReadError`].
    pub fn read(
        &self,
        stream: StreamId,
        from: u64,
        limits: ReadLimits,
    ) -> Result<Batch, StreamReadError> {
        let mut reading = Reading::new(from, limits);
        loop {
            let place = reading.next_place(&mut self.memory.lock(), stream)?;
            let part = match place {
                None => return Ok(reading.batch),
                Some(Place::Memory(part)) => part,
                Some(Place::File { key, bytes, .. }) => {
                    match cache::load(&self.cache, &self.folder, key, bytes, reading.wanted()) {
                        Ok(block) => block.slice(reading.wanted(), reading.left),
                        Err(fault) if reading.batch.entries.is_empty() => {
                            return Err(unavailable(key, &fault.error));
                        }
                        Err(_) => return Ok(reading.batch),
                    }
                }
            };
            reading.add(&part)?;
        }
    }

    /// Like [`StreamFiles::spill_files`](super::StreamFiles::spill_files).
    pub fn spill_files(&self) -> SpillFiles<'_> {
        SpillFiles::new(&self.folder, &self.memory)
    }

    /// Durably adds the messages of the log to the files, so that a snapshot can replace the log. The directory stays
    /// valid with its old snapshot and log, too.
    pub(crate) fn write_log_to_files(&self) -> io::Result<()> {
        self.folder.incomplete(&self.named)?;
        let mut chunks = self.memory.lock().due_chunks();
        chunks.sort_by_key(|chunk| chunk.key);
        for segment in chunks.chunk_by(|one, next| one.key == next.key) {
            let file = self.folder.open_to_write(segment[0].key)?;
            for chunk in segment {
                file.write_all_at(&chunk.encoded(), chunk.start.offset)?;
            }
            raftmq_platform::disk::sync_data(&file)?;
        }
        self.folder.flush()
    }
}
