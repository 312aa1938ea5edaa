//! The Raft logs of this node, one for each group.
//!
//! Raft §5.1 to §5.3: term, vote and entries are on stable storage before a node answers. openraft waits for each
//! append, except a leader's `early` ones. The latest entries are cached (`memory`); older ones are read from disk for
//! lagging followers. The log is purged after each snapshot, which bounds its length.
//!
//! | module | concern |
//! | --- | --- |
//! | `writer` | the thread that writes for all groups |
//! | `early` | entries that a leader sends during its own flush |
//! | `disk`, `record` | entries in [segments](crate::storage::segments) |
//! | `state`, `acked` | votes, and the last acknowledged position |
//! | `offline` | the logs of a stopped node |
//! | `sled_import` | migration of the log of version 0.1.0 |
//!
//! Entries are opaque to this module.

mod acked;
mod disk;
mod early;
mod flush_times;
mod memory;
pub(crate) mod offline;
mod open_error;
mod reader;
mod record;
mod sled_import;
mod sled_panics;
mod state;
#[cfg(test)]
mod tests;
mod writer;

use std::collections::{BTreeMap, VecDeque};
use std::fmt::Debug;
use std::io;
use std::ops::RangeBounds;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use openraft::storage::{LogFlushed, LogState, RaftLogStorage};
use openraft::{AnyError, EntryPayload, OptionalSend, RaftLogReader, StorageIOError};
use parking_lot::{Mutex, RwLock};
use raftmq_platform::raft::{Event, Recovered, report};
use raftmq_platform::worker::Inbox;
use tokio::sync::oneshot;

use self::disk::{LogDisk, RAFT_DIR};
pub(crate) use self::early::{EARLY_APPENDS_MAX, EarlyAppends, Permit};
pub use self::flush_times::FlushTimes;
use self::memory::Memory;
pub use self::open_error::LogOpenError;
use self::reader::EntryLoader;
pub use self::sled_panics::is_panic_handled;
use self::writer::{Flushed, Group, Job, Writer};
use crate::storage::failure::{Failure, REPLACE};
use crate::storage::reserve::Reserve;
use crate::storage::segments::Owner;
use crate::storage::snapshot::DurableSnapshot;
use crate::types::{LogEntry, LogId, StorageError, TypeConfig, Vote};

/// Bytes of entries in one AppendEntries request: far below the receiver's limit of 16 MiB, and small enough to send
/// well within a heartbeat.
pub(crate) const REPLICATION_BYTES_MAX: usize = 1 << 20;

/// Bytes counted for an entry in addition to its command.
const ENTRY_OVERHEAD_BYTES: usize = 64;

/// Version 0.1.0 had one group.
const GROUP_OF_THE_FIRST_VERSION: u32 = 0;

/// The log of one Raft group. Clones share it.
#[derive(Clone)]
pub(crate) struct LogStore {
    group: u32,
    memory: Arc<RwLock<Memory>>,
    early: EarlyAppends,
    shared: Arc<Shared>,
}

/// State shared by all groups.
struct Shared {
    writer: Inbox<Writer>,
    reader: Arc<EntryLoader>,
    flush_times: Arc<Mutex<FlushTimes>>,
    disk_bytes: Arc<AtomicU64>,
    failure: Failure,
}

/// Parameters for opening the logs.
pub(crate) struct LogConfig<'a> {
    /// The data directory.
    pub(crate) dir: &'a Path,
    pub(crate) owner: Owner,
    pub(crate) segment_bytes: u64,
    pub(crate) reserve: Reserve,
    pub(crate) failure: Failure,
}

/// Opens or creates the logs of `groups`. `raise_format` must durably raise the format number of the data directory, so
/// that versions that cannot read this log refuse to start.
pub(crate) fn open(
    config: LogConfig<'_>,
    groups: &[(u32, DurableSnapshot)],
    raise_format: impl FnOnce() -> io::Result<()>,
) -> Result<Vec<LogStore>, LogOpenError> {
    let LogConfig {
        segment_bytes,
        dir,
        owner,
        reserve,
        failure,
    } = config;
    sled_import::migrate(dir, &owner, raise_format)?;
    let path = dir.join(RAFT_DIR);
    let io_error = |source| LogOpenError::Io {
        path: path.clone(),
        source,
    };
    std::fs::create_dir_all(&path).map_err(io_error)?;
    let ids: Vec<u32> = groups.iter().map(|(group, _)| *group).collect();
    let (disk, memories) = LogDisk::open(&path, dir, owner, &ids)?;
    crate::storage::segments::sync_dir(dir).map_err(io_error)?;
    let memories = memories.into_iter();
    let memories: BTreeMap<u32, _> = memories
        .map(|(group, memory)| (group, Arc::new(RwLock::new(memory))))
        .collect();
    let group_of = |(group, snapshot): &(u32, DurableSnapshot)| {
        let memory = Arc::clone(memories.get(group)?);
        let committed = memory.read().committed;
        let group_of = Group {
            memory,
            snapshot: snapshot.clone(),
            held: VecDeque::new(),
            committed,
        };
        Some((*group, group_of))
    };
    let reader = Arc::new(EntryLoader::new(path.clone(), disk.last_segment()));
    let flush_times = Arc::new(Mutex::new(FlushTimes::new(Instant::now())));
    let disk_bytes = Arc::new(AtomicU64::new(disk.bytes()));
    let writer = Writer {
        disk,
        disk_bytes: Arc::clone(&disk_bytes),
        groups: groups.iter().filter_map(group_of).collect(),
        reader: Arc::clone(&reader),
        flush_times: Arc::clone(&flush_times),
        reserve,
        failure: failure.clone(),
        waiting: Vec::new(),
        is_idle: false,
        segment_bytes,
    };
    let shared = Arc::new(Shared {
        writer: Inbox::start("raft-log", writer).map_err(io_error)?,
        reader,
        flush_times,
        disk_bytes,
        failure,
    });
    let store = |(group, memory): (u32, Arc<RwLock<Memory>>)| LogStore {
        group,
        memory,
        early: EarlyAppends::default(),
        shared: Arc::clone(&shared),
    };
    Ok(memories.into_iter().map(store).collect())
}

impl LogStore {
    /// Whether the last entry waits for the disk.
    pub(crate) fn is_flushing(&self) -> bool {
        let memory = self.memory.read();
        memory.last().is_some_and(|id| memory.awaits_disk(id.index))
    }

    pub(crate) fn early(&self) -> &EarlyAppends {
        &self.early
    }

    /// Makes the node `own` win another election if it was the leader. Call this before Raft starts, which would resume
    /// the term. After the loss of an early append, or with an older copy of the log, it would then write other entries
    /// under ids that its followers have.
    pub(crate) fn forget_leadership(&self, own: u64) {
        if let Some(vote) = &mut self.memory.write().vote {
            vote.committed &= vote.leader_id.node_id != own;
        }
    }

    /// Shows a simulation the log as it was opened. `snapshot` is the last index of the loaded snapshot.
    pub(crate) fn report_recovery(&self, raft_id: u64, snapshot: Option<u64>) {
        report(self.group, || {
            let memory = self.memory.read();
            Event::Recovered(Recovered {
                raft_id,
                snapshot,
                purged: memory.purged.map(|id| id.index),
                entries: memory.ids().map(crate::audit::entry_id).collect(),
                committed: memory.committed.map(crate::audit::entry_id),
            })
        });
    }

    /// The saved vote, and the last entry known to be committed.
    pub(crate) fn vote_and_commit(&self) -> (Option<Vote>, Option<LogId>) {
        let memory = self.memory.read();
        (memory.vote, memory.committed.max(memory.purged))
    }

    /// Whether the log has never held an entry or a vote.
    pub(crate) fn is_pristine(&self) -> bool {
        let memory = self.memory.read();
        memory.vote.is_none() && memory.last().is_none()
    }

    /// The last purged index.
    pub(crate) fn purged_index(&self) -> Option<u64> {
        self.memory.read().purged.map(|id| id.index)
    }

    /// Bytes of the entries in the log.
    pub(crate) fn bytes(&self) -> u64 {
        self.memory.read().bytes()
    }

    /// Whether the writer has put this entry on the disk.
    pub(crate) fn has_flushed(&self, entry: LogId) -> bool {
        self.memory.read().is_on_disk(entry)
    }

    pub(crate) fn flush_times(&self) -> FlushTimes {
        *self.shared.flush_times.lock()
    }

    /// The moving average of [`LogStore::flush_times`].
    pub(crate) fn average_flush(&self) -> Duration {
        self.shared.flush_times.lock().average
    }

    /// The last index known to be committed: recovered at startup, then updated by Raft.
    pub(crate) fn committed_index(&self) -> Option<u64> {
        self.memory.read().committed.map(|id| id.index)
    }

    /// Bytes of the entries after `index`.
    pub(crate) fn bytes_after(&self, index: Option<u64>) -> u64 {
        self.memory.read().bytes_after(index)
    }

    /// The index to purge up to, so that at most `keep` bytes of the entries up to `snapshot` remain.
    pub(crate) fn purgeable_index(&self, snapshot: u64, keep: u64) -> Option<u64> {
        self.memory.read().purgeable_index(snapshot, keep)
    }

    /// The segment of this group's oldest entry.
    pub(crate) fn first_segment(&self) -> Option<u64> {
        self.memory.read().first_segment()
    }

    /// The last index and the bytes of this group's entries in the segments before `segment`.
    pub(crate) fn entries_before(&self, segment: u64) -> Option<(u64, u64)> {
        self.memory.read().entries_before(segment)
    }

    /// Bytes in the segments, which all groups share.
    pub(crate) fn disk_bytes(&self) -> u64 {
        self.shared.disk_bytes.load(Ordering::Relaxed)
    }

    /// Ends the active segment, so that it can be removed. Returns the number of the next one.
    pub(crate) async fn begin_segment(&self) -> io::Result<u64> {
        self.run(|done| Job::BeginSegment { done }).await
    }

    /// Finishes the pending writes of all groups and joins the writer thread. Later writes fail.
    pub(crate) fn close(&self) {
        self.shared.writer.close();
    }

    async fn run<T>(
        &self,
        job: impl FnOnce(oneshot::Sender<io::Result<T>>) -> Job,
    ) -> io::Result<T> {
        let (done, result) = oneshot::channel();
        self.send(job(done))?;
        result.await.unwrap_or_else(|_| Err(stopped()))
    }

    fn send(&self, job: Job) -> io::Result<()> {
        let is_sent = self.shared.writer.send((self.group, job));
        is_sent.then_some(()).ok_or_else(stopped)
    }

    /// The leading entries of `range` that fit into `bytes_max`, but at least one.
    async fn read(
        &self,
        range: impl RangeBounds<u64> + Clone,
        bytes_max: usize,
    ) -> Result<Vec<LogEntry>, StorageError> {
        loop {
            let (slice, purged) = {
                let memory = self.memory.read();
                (memory.slice(range.clone(), bytes_max), memory.purged)
            };
            if slice.on_disk.is_empty() {
                return Ok(slice.in_memory);
            }
            let reader = Arc::clone(&self.shared.reader);
            let reading = raftmq_platform::spawn_blocking(move || reader.read(&slice.on_disk));
            let read = reading
                .await
                .unwrap_or_else(|error| Err(io::Error::other(error)));
            match read {
                Ok(mut entries) => {
                    entries.extend(slice.in_memory);
                    return Ok(entries);
                }
                // The entries were purged meanwhile, and their segment is removed or shrinks.
                Err(error)
                    if matches!(
                        error.kind(),
                        io::ErrorKind::NotFound | io::ErrorKind::UnexpectedEof
                    ) && self.memory.read().purged > purged => {}
                Err(error) => {
                    self.shared.failure.set(&format!(
                        "the Raft log cannot be read: {error}. Start the node again. If it refuses its log, the file is damaged. {REPLACE}"
                    ));
                    return Err(StorageIOError::read_logs(&error).into());
                }
            }
        }
    }
}

fn stopped() -> io::Error {
    io::Error::other("the log's writer has stopped")
}

/// The approximate size of an entry in memory and on the wire.
pub(crate) fn entry_bytes(entry: &LogEntry) -> usize {
    ENTRY_OVERHEAD_BYTES
        + match &entry.payload {
            EntryPayload::Normal(command) => command.entry.len(),
            EntryPayload::Blank | EntryPayload::Membership(_) => 0,
        }
}

impl RaftLogReader<TypeConfig> for LogStore {
    async fn try_get_log_entries<RB: RangeBounds<u64> + Clone + Debug + OptionalSend>(
        &mut self,
        range: RB,
    ) -> Result<Vec<LogEntry>, StorageError> {
        self.read(range, usize::MAX).await
    }

    async fn limited_get_log_entries(
        &mut self,
        start: u64,
        end: u64,
    ) -> Result<Vec<LogEntry>, StorageError> {
        self.read(start..end, REPLICATION_BYTES_MAX).await
    }
}

impl RaftLogStorage<TypeConfig> for LogStore {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> Result<LogState<TypeConfig>, StorageError> {
        let memory = self.memory.read();
        Ok(LogState {
            last_purged_log_id: memory.purged,
            last_log_id: memory.last(),
        })
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> Result<(), StorageError> {
        let vote = *vote;
        // The writer lets a vote overtake entries that wait behind a purge.
        let flushed = self.early.flushed(u64::MAX).await;
        flushed.map_err(|e| StorageIOError::write_logs(&e))?;
        self.run(|done| Job::Vote { vote, done })
            .await
            .map_err(|e| StorageIOError::write_vote(&e))?;
        self.memory.write().vote = Some(vote);
        Ok(())
    }

    async fn read_vote(&mut self) -> Result<Option<Vote>, StorageError> {
        Ok(self.memory.read().vote)
    }

    /// The index is written to disk with the next batch.
    async fn save_committed(&mut self, committed: Option<LogId>) -> Result<(), StorageError> {
        let mut memory = self.memory.write();
        // No commit may count this node's copy before its flush: see `early` and `raft::client::commit_notice`.
        if let Some(early) = committed.filter(|id| memory.awaits_disk(id.index)) {
            let error = AnyError::error(format!("entry {early} is committed before it is on disk"));
            return Err(StorageIOError::write_logs(error).into());
        }
        memory.committed = committed.or(memory.committed);
        Ok(())
    }

    async fn read_committed(&mut self) -> Result<Option<LogId>, StorageError> {
        Ok(self.memory.read().committed)
    }

    async fn append<I>(
        &mut self,
        entries: I,
        callback: LogFlushed<TypeConfig>,
    ) -> Result<(), StorageError>
    where
        I: IntoIterator<Item = LogEntry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let entries: Vec<LogEntry> = entries.into_iter().collect();
        let vote = {
            let mut memory = self.memory.write();
            let first = entries.first().map_or(0, |entry| entry.log_id.index);
            if memory.would_have_gap_before(first) {
                let error = AnyError::error(format!("entry {first} does not follow the last one"));
                return Err(StorageIOError::write_logs(error).into());
            }
            for entry in &entries {
                crate::audit::appends(self.group, entry);
                memory.insert(entry.clone());
            }
            memory.vote
        };
        let done = match self.early.begin(vote, &entries) {
            true => {
                callback.log_io_completed(Ok(()));
                Flushed::Early(self.early.clone())
            }
            false => Flushed::Raft(callback),
        };
        self.send(Job::Append { entries, done })
            .map_err(|e| StorageIOError::write_logs(AnyError::new(&e)).into())
    }

    async fn truncate(&mut self, log_id: LogId) -> Result<(), StorageError> {
        // The `acked` file would pass the log's end if an append shared the batch. The successor's vote has waited for it.
        debug_assert!(self.early.oldest_unflushed().is_none());
        let since = log_id.index;
        let before = {
            let mut memory = self.memory.write();
            memory.remove_since(since);
            memory.last()
        };
        self.run(|done| Job::Truncate {
            since,
            before,
            done,
        })
        .await
        .map_err(|e| StorageIOError::write_logs(&e).into())
    }

    /// Does not wait for the disk. The entries stay on disk until a durable snapshot covers them.
    async fn purge(&mut self, log_id: LogId) -> Result<(), StorageError> {
        self.memory.write().purge(log_id);
        self.send(Job::Purge { upto: log_id })
            .map_err(|e| StorageIOError::write_logs(AnyError::new(&e)).into())
    }
}
