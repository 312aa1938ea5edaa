//! The Raft logs of this node, one for each group.
//!
//! Raft §5.1 to §5.3: term, vote and entries are on stable storage before a node answers. openraft waits for votes
//! and truncations, and learns of the flush of an append from a callback. The latest entries are cached (`memory`); older ones are read from disk for
//! lagging followers. The log is purged after each snapshot, which bounds its length.
//!
//! | module | concern |
//! | --- | --- |
//! | `writer` | the thread that writes for all groups |
//! | `unflushed` | the writes that wait for the disk |
//! | `disk`, `record` | entries in [segments](crate::storage::segments) |
//! | `state`, `acked` | votes, and the last acknowledged position |
//! | `offline` | the logs of a stopped node |
//! | `sled_import` | migration of the log of version 0.1.0 |
//!
//! Entries are opaque to this module.

mod acked;
mod disk;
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
mod unflushed;
mod writer;

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::io;
use std::ops::RangeBounds;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use openraft::storage::{IOFlushed, LogState, RaftLogStorage};
use openraft::{EntryPayload, LogIdOptionExt, OptionalSend, RaftLogReader};
use parking_lot::{Mutex, RwLock};
use raftmq_platform::raft::{Event, Recovered, report};
use raftmq_platform::worker::Inbox;
use tokio::sync::oneshot;

use self::disk::{LogDisk, RAFT_DIR};
pub use self::flush_times::FlushTimes;
use self::memory::Memory;
pub use self::open_error::LogOpenError;
use self::reader::EntryLoader;
pub use self::sled_panics::is_panic_handled;
pub(crate) use self::unflushed::Unflushed;
use self::writer::{Flushed, Group, Job, Writer};
use crate::storage::failure::{Failure, REPLACE};
use crate::storage::reserve::Reserve;
use crate::storage::segments::Owner;
use crate::storage::snapshot::DurableSnapshot;
use crate::types::{LogEntry, LogId, TypeConfig, Vote};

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
    unflushed: Unflushed,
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
        unflushed: Unflushed::default(),
        shared: Arc::clone(&shared),
    };
    Ok(memories.into_iter().map(store).collect())
}

impl LogStore {
    pub(crate) fn unflushed(&self) -> &Unflushed {
        &self.unflushed
    }

    /// Makes the node `own` win another election if it was the leader. Call this before Raft starts. A leader that
    /// resumed its term after the loss of an unflushed entry, or with an older copy of the log, would write other entries
    /// under ids that its followers have. openraft does not resume it, but would still report the vote as won.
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

    /// Makes the disk count as slow or fast, whatever the machine of the test has.
    #[cfg(test)]
    pub(crate) fn set_average_flush(&self, average: Duration) {
        self.shared.flush_times.lock().average = average;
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
    ) -> io::Result<Vec<LogEntry>> {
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
                    return Err(error);
                }
            }
        }
    }
}

/// Holds the writer of the logs in the data directory `dir` in its next flush.
#[cfg(test)]
pub(crate) fn hold_writer(dir: &Path) -> crate::storage::segments::fail_point::Hold {
    crate::storage::segments::fail_point::Hold::new(dir.join(RAFT_DIR))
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
    ) -> io::Result<Vec<LogEntry>> {
        self.read(range, usize::MAX).await
    }

    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> io::Result<Vec<LogEntry>> {
        self.read(start..end, REPLICATION_BYTES_MAX).await
    }

    async fn read_vote(&mut self) -> io::Result<Option<Vote>> {
        Ok(self.memory.read().vote)
    }
}

impl RaftLogStorage<TypeConfig> for LogStore {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> io::Result<LogState<TypeConfig>> {
        let memory = self.memory.read();
        Ok(LogState {
            last_purged_log_id: memory.purged,
            last_log_id: memory.last(),
        })
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> io::Result<()> {
        let vote = *vote;
        let saved = self.run(|done| Job::Vote { vote, done });
        self.unflushed.blocking_raft(saved).await?;
        self.memory.write().vote = Some(vote);
        Ok(())
    }

    /// The next batch takes the index to the disk, as far as the entries are flushed.
    async fn save_committed(&mut self, committed: Option<LogId>) -> io::Result<()> {
        let mut memory = self.memory.write();
        memory.committed = committed.or(memory.committed);
        Ok(())
    }

    async fn read_committed(&mut self) -> io::Result<Option<LogId>> {
        Ok(self.memory.read().committed)
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<TypeConfig>) -> io::Result<()>
    where
        I: IntoIterator<Item = LogEntry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let entries: Vec<LogEntry> = entries.into_iter().collect();
        let first = {
            let mut memory = self.memory.write();
            let first = entries.first().map(|entry| entry.log_id.index);
            let first = first.unwrap_or_else(|| memory.next_index());
            if memory.would_have_gap_before(first) {
                let gap = format!("entry {first} does not follow the last one");
                return Err(io::Error::other(gap));
            }
            for entry in &entries {
                crate::audit::appends(self.group, entry);
                memory.insert(entry.clone());
            }
            first
        };
        self.unflushed.begin_append(first);
        let done = Flushed {
            unflushed: self.unflushed.clone(),
            raft: callback,
        };
        self.send(Job::Append { entries, done })
    }

    async fn truncate_after(&mut self, last: Option<LogId>) -> io::Result<()> {
        let since = last.next_index();
        let before = {
            let mut memory = self.memory.write();
            memory.remove_since(since);
            memory.last()
        };
        let truncated = self.run(|done| Job::Truncate {
            since,
            before,
            done,
        });
        self.unflushed.blocking_raft(truncated).await
    }

    /// Does not wait for the disk.
    async fn purge(&mut self, log_id: LogId) -> io::Result<()> {
        self.memory.write().purge(log_id);
        self.send(Job::Purge { upto: log_id })
    }
}
