//! The messages of the streams on this node: one file for each segment, and the latest messages in memory.
//!
//! The files of [spills](crate::queues::Spill) have the same format, and each counts as a stream here.
//!
//! The log of group 1 is the write-ahead log. So the files need a flush only before a snapshot, and a start cuts them
//! back to the snapshot.
//!
//! | module | concern |
//! | --- | --- |
//! | `capture` | takes the effects of records |
//! | `memory`, `chunk` | the list of segments, and the messages that are in memory |
//! | `writer`, `space` | the thread that writes, flushes and removes files; how much of the disk it may use |
//! | `folder` | the names of the files; making the folder match a snapshot |
//! | `reading`, `blocks`, `cache` | serving readers; verified reads of a file; their results and the sparse index |
//! | `by_offset` | single entries of the files that spills share |
//! | `damage`, `repair` | the segments that this node lacks; the interface for copying between nodes |
//! | `resync` | the first intact message behind damage |
//! | `pin` | keeps the files of spills for an export |
//! | `offline` | the streams of a stopped node |

mod blocks;
mod by_offset;
mod cache;
mod capture;
mod chunk;
mod damage;
mod folder;
mod memory;
mod offline;
mod pin;
mod reading;
mod repair;
mod resync;
mod space;
#[cfg(test)]
mod tests;
mod writer;

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use raftmq_mqtt::budget::Budget;
use raftmq_platform::worker::Inbox;
use tokio::runtime::Handle;
use tokio::sync::{Notify, Semaphore, oneshot};

pub(crate) use self::blocks::is_damage;
pub use self::by_offset::SpillFiles;
use self::cache::Cache;
pub(crate) use self::capture::Capture;
pub use self::chunk::{StoredEntry, UserName};
pub(crate) use self::damage::DamagedSegment;
use self::folder::Folder;
pub use self::folder::STREAM_SEGMENT_FORMAT;
pub(crate) use self::folder::{SegmentKey, if_found};
use self::memory::Memory;
pub use self::offline::OfflineStreams;
pub use self::pin::SpillPin;
pub use self::reading::{Batch, ReadLimits, StreamReadError};
pub(crate) use self::repair::Held;
pub use self::space::DiskSpace;
pub(crate) use self::space::{MajoritySpace, Space};
use self::writer::{Job, Writer};
use crate::clock::Moment;
use crate::queues::{Effects, Queues};
use crate::storage::failure::Failure;
use crate::storage::reserve::Reserve;

/// Applying waits while this many bytes are not written. A node with little memory has less, as for the next two.
const BACKLOG_BYTES_MAX: u64 = 32 << 20;
/// Written messages that stay in memory for the readers at the end, over all streams.
const TAIL_BYTES_MAX: u64 = 16 << 20;
/// Blocks that readers have loaded from files, over all streams.
const LOADED_BYTES_MAX: u64 = 16 << 20;
/// Readers have no more requests in the disk's queue than this, so a flush of the log finds it short.
const DISK_READS_MAX: usize = 2;
/// How often a snapshot that waits for gaps looks at them.
const GAP_POLL: Duration = Duration::from_millis(20);
/// Nodes that are up confirm a gap within a fraction of this time.
const GAP_PATIENCE: Duration = Duration::from_secs(3);

/// The streams of this node. Clones are handles to the same files.
#[derive(Clone)]
pub struct StreamFiles {
    shared: Arc<Shared>,
    writer: Arc<Inbox<Writer>>,
}

/// The order of the locks: `changing_files`, then either `memory` or `cache`.
struct Shared {
    folder: Folder,
    space: Space,
    memory: Mutex<Memory>,
    cache: Mutex<Cache>,
    /// Held while a file is written, replaced or removed.
    changing_files: Mutex<()>,
    /// The version of the definitions in `memory`. This and the next two spare the lock while no stream changes.
    version: AtomicU64,
    has_news: AtomicBool,
    is_backlog_full: AtomicBool,
    backlog_shrank: Notify,
    disk_reads: Arc<Semaphore>,
    runtime: Handle,
}

impl StreamFiles {
    /// Starts the writer. No file is touched before [`StreamFiles::start_at`].
    pub(crate) fn new(
        data_dir: &Path,
        reserve: Reserve,
        budget: &Budget,
        failure: Failure,
    ) -> io::Result<Self> {
        let memory = Memory::new(
            budget.stage_bytes(BACKLOG_BYTES_MAX),
            budget.stage_bytes(TAIL_BYTES_MAX),
        );
        let shared = Arc::new(Shared {
            folder: Folder::of(data_dir),
            space: Space::new(data_dir, reserve),
            memory: Mutex::new(memory),
            cache: Mutex::new(Cache::new(budget.stage_bytes(LOADED_BYTES_MAX))),
            changing_files: Mutex::default(),
            version: AtomicU64::new(0),
            has_news: AtomicBool::new(false),
            is_backlog_full: AtomicBool::new(false),
            backlog_shrank: Notify::new(),
            disk_reads: Arc::new(Semaphore::new(DISK_READS_MAX)),
            runtime: Handle::try_current().map_err(io::Error::other)?,
        });
        let writer = Inbox::start("stream-files", Writer::new(Arc::clone(&shared), failure))?;
        Ok(Self {
            shared,
            writer: Arc::new(writer),
        })
    }

    /// Cuts the files back to the snapshot that the node starts from. Blocks, but reads no messages.
    pub(crate) fn start_at(&self, queues: &Queues) -> io::Result<()> {
        let Shared { folder, memory, .. } = &*self.shared;
        let named = self.shared.reset(queues);
        let removed_bytes = folder.remove_strays(|key| named.contains_key(&key))?;
        self.shared
            .space
            .note_cut(removed_bytes + folder.cut_back(&named)?);
        for (key, bytes) in folder.incomplete(&named)? {
            memory.lock().note_damage(key, bytes, "it is incomplete");
        }
        Ok(())
    }

    /// Continues from an installed snapshot. The writer removes the files that it does not name, and notes the missing
    /// ones as damaged. Does not block.
    pub(crate) fn reset_to(&self, queues: &Queues) {
        let named = self.shared.reset(queues);
        if self.is_used() {
            self.shared.memory.lock().unchecked = Some(named);
            let _ = self.writer.send(Job::Write);
        }
    }

    /// The receiver of the effects of records. It passes all of them on to `next`.
    pub(crate) fn capture<'a>(&'a self, next: &'a mut dyn Effects) -> Capture<'a> {
        Capture {
            memory: &self.shared.memory,
            has_news: &self.shared.has_news,
            next,
        }
    }

    /// Follows each applied entry: new definitions have no effect of their own.
    pub(crate) fn follow(&self, queues: &Queues) {
        let version = queues.known_ids().version();
        if self.shared.version.load(Ordering::Relaxed) != version {
            self.shared.version.store(version, Ordering::Relaxed);
            self.shared.memory.lock().define(queues);
        }
    }

    /// Follows each series of applied entries: wakes the readers, and the writer if it is due.
    pub(crate) fn announce(&self) {
        if !self.shared.has_news.load(Ordering::Relaxed) {
            return;
        }
        self.shared.has_news.store(false, Ordering::Relaxed);
        let mut memory = self.shared.memory.lock();
        let (grown, job) = (memory.take_grown(), memory.job_for_writer());
        let is_full = memory.is_backlog_full();
        self.shared
            .is_backlog_full
            .store(is_full, Ordering::Relaxed);
        drop(memory);
        grown.iter().for_each(|readers| readers.notify_waiters());
        if let Some(job) = job {
            let _ = self.writer.send(job);
        }
    }

    /// Whether applying must wait for [`StreamFiles::backlog_has_room`].
    pub(crate) fn is_backlog_full(&self) -> bool {
        match self.shared.has_news.load(Ordering::Relaxed) {
            true => self.shared.memory.lock().is_backlog_full(),
            false => self.shared.is_backlog_full.load(Ordering::Relaxed),
        }
    }

    pub(crate) async fn backlog_has_room(&self) {
        loop {
            let shrank = self.shared.backlog_shrank.notified();
            if !self.is_backlog_full() {
                return;
            }
            shrank.await;
        }
    }

    /// Makes all applied messages durable in the files, except those of the segments that are noted as damaged.
    ///
    /// The snapshot that follows lets the node purge its log, which is its only copy of the messages in a gap. So this
    /// waits until each gap is repaired or dropped, or a majority without this node has it. Never returns after
    /// [`StreamFiles::close`]. An error means that the disk has failed.
    pub(crate) async fn flush(&self) -> io::Result<()> {
        if !self.is_used() {
            return Ok(());
        }
        let (reply, flushed) = oneshot::channel();
        let _ = self.writer.send(Job::Flush(reply));
        match flushed.await {
            Ok(result) => result?,
            Err(_) => std::future::pending().await,
        }
        self.await_gaps().await;
        Ok(())
    }

    /// Gaps that the writer leaves meanwhile are behind the snapshot, and do not count.
    async fn await_gaps(&self) {
        let (Shared { memory, space, .. }, since) = (&*self.shared, Moment::now());
        let mut gaps = memory.lock().damages.unsecured();
        while !gaps.is_empty() {
            if Moment::now().since(since) > GAP_PATIENCE && space.set_log_pinned(true) {
                tracing::warn!(
                    "the disk had no space for messages of streams, and too few other nodes have them, so this node keeps \
                     them in its log and refuses further ones; start all nodes, and free some space"
                );
            }
            tokio::time::sleep(GAP_POLL).await;
            let memory = memory.lock();
            gaps.retain(|key, end| !memory.damages.is_settled_up_to(*key, *end));
        }
        space.set_log_pinned(false);
    }

    /// Writes the backlog and ends the writer. Blocks.
    pub(crate) fn close(&self) {
        self.writer.close();
    }

    /// A reader of the files that the spills share, for a thread that may block.
    pub fn spill_files(&self) -> SpillFiles<'_> {
        SpillFiles::new(&self.shared.folder, &self.shared.memory)
    }

    /// The size and the free space of this node's disk.
    pub fn disk_space(&self) -> DiskSpace {
        self.shared.space.measure()
    }

    /// The bytes of applied messages that wait for the writer.
    pub fn backlog_bytes(&self) -> u64 {
        self.shared.memory.lock().backlog_bytes()
    }

    pub(crate) fn space(&self) -> &Space {
        &self.shared.space
    }

    /// Whether there is or was a stream.
    fn is_used(&self) -> bool {
        self.shared.memory.lock().is_used()
    }
}

impl Shared {
    fn reset(&self, queues: &Queues) -> folder::Sizes {
        let version = queues.known_ids().version();
        self.version.store(version, Ordering::Relaxed);
        self.memory.lock().reset(queues)
    }
}
