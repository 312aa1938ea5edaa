//! The one thread that writes the logs of all groups: votes and entries reach the disk in the order in which Raft
//! gave them, and no task of the runtime ever waits inside a flush.
//!
//! Queued jobs are written together, with one flush.
//!
//! After the first error the thread no longer touches the disk, and answers every job with that error ([`Failure`]).
//!
//! A vote and a truncation come after the flush of all earlier appends. A voter has compared the candidate's log with
//! entries that were only in memory. And the `acked` file would pass the end of the log, if an append shared the batch
//! that truncates it.

use std::collections::BTreeMap;
use std::io;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use openraft::storage::IOFlushed;
use parking_lot::{Mutex, RwLock};
use raftmq_platform::worker::Worker;
use tokio::sync::oneshot;

use super::disk::LogDisk;
use super::flush_times::FlushTimes;
use super::memory::Memory;
use super::reader::EntryLoader;
use super::unflushed::Unflushed;
use crate::storage::failure::Failure;
use crate::storage::reserve::Reserve;
use crate::storage::snapshot::DurableSnapshot;
use crate::types::{LogEntry, LogId, TypeConfig, Vote};

/// A committed index that no later batch has carried to the disk is written after this time.
const COMMITTED_FLUSH: Duration = Duration::from_millis(500);
/// Polling interval while segments wait for their removal.
const PURGE_LOOK: Duration = Duration::from_millis(10);

/// The pause after a slow flush is this part of its time, so it costs a client 5 % at most.
const PAUSE_DIVISOR: u32 = 20;
/// A shorter pause would end before a round trip in one data centre, and a longer one gains nothing.
const PAUSE: Range<Duration> = Duration::from_micros(100)..Duration::from_millis(1);

type Done = oneshot::Sender<io::Result<()>>;

/// The receivers of an append's result.
pub(super) struct Flushed {
    pub(super) unflushed: Unflushed,
    pub(super) raft: IOFlushed<TypeConfig>,
}

impl Flushed {
    fn report(self, result: io::Result<()>) {
        self.unflushed.finish_append(&result);
        self.raft.io_completed(result);
    }
}

/// A job for the writer thread. The queue is short, because a leader has only a few entries and requests in flight.
pub(super) enum Job {
    Append {
        entries: Vec<LogEntry>,
        done: Flushed,
    },
    Vote {
        vote: Vote,
        done: Done,
    },
    Truncate {
        since: u64,
        before: Option<LogId>,
        done: Done,
    },
    Purge {
        upto: LogId,
    },
    BeginSegment {
        done: oneshot::Sender<io::Result<u64>>,
    },
}

/// The writer's state for one group.
pub(super) struct Group {
    pub(super) memory: Arc<RwLock<Memory>>,
    pub(super) snapshot: DurableSnapshot,
    /// The committed index on disk.
    pub(super) committed: Option<LogId>,
}

pub(super) struct Writer {
    pub(super) disk: LogDisk,
    pub(super) groups: BTreeMap<u32, Group>,
    pub(super) reader: Arc<EntryLoader>,
    pub(super) flush_times: Arc<Mutex<FlushTimes>>,
    pub(super) disk_bytes: Arc<AtomicU64>,
    pub(super) reserve: Reserve,
    pub(super) failure: Failure,
    /// Jobs to answer when the next batch is written.
    pub(super) waiting: Vec<Waiting>,
    /// Whether the committed indexes were written since the last job.
    pub(super) is_idle: bool,
    /// See [`Limits::segment_bytes`](crate::Limits::segment_bytes).
    pub(super) segment_bytes: u64,
}

/// The reply channel of a job in the next batch.
pub(super) enum Waiting {
    Append(Flushed),
    Truncate(Done),
}

impl Worker for Writer {
    /// A group and its job.
    type Job = (u32, Job);

    fn take(&mut self, (group, job): (u32, Job)) {
        self.work(group, job);
    }

    fn finish_jobs(&mut self) {
        self.is_idle = false;
        self.write();
    }

    /// A group sends its next entries just after its flush, when the other group's write would have begun. Without a
    /// pause the two would take turns, and each flush would cost the time of two.
    fn pause(&self) -> Duration {
        let pause = self.flush_times.lock().average / PAUSE_DIVISOR;
        match pause < PAUSE.start {
            true => Duration::ZERO,
            false => pause.min(PAUSE.end),
        }
    }

    fn patience(&self) -> Option<Duration> {
        if self.has_obsolete() {
            return Some(PURGE_LOOK);
        }
        (!self.is_idle).then_some(COMMITTED_FLUSH)
    }

    /// Removes obsolete segments, and writes any new committed index.
    fn idle(&mut self) {
        if self.has_obsolete() {
            let _ = self.guarded(Self::roll_and_trim);
        }
        self.write_committed();
        self.is_idle = true;
    }

    fn close(mut self) {
        self.write_committed();
        if self.failure.reason().is_none() {
            let _ = self.guarded(|writer| writer.disk.flush_votes());
        }
    }
}

impl Writer {
    fn has_obsolete(&self) -> bool {
        self.disk.has_obsolete() && self.failure.reason().is_none()
    }

    fn work(&mut self, group: u32, job: Job) {
        match job {
            Job::Append { entries, done } => {
                for entry in &entries {
                    self.disk.stage_entry(group, entry);
                }
                self.waiting.push(Waiting::Append(done));
            }
            Job::Truncate {
                since,
                before,
                done,
            } => {
                self.write();
                let staged =
                    self.guarded(|writer| writer.disk.stage_truncation(group, since, before));
                match staged {
                    Ok(()) => self.waiting.push(Waiting::Truncate(done)),
                    Err(error) => answer(done, Err(error)),
                }
            }
            Job::Vote { vote, done } => {
                self.write();
                let saved = self.guarded(|writer| writer.disk.save_vote(group, vote));
                answer(done, saved);
            }
            Job::BeginSegment { done } => {
                self.write();
                let begun = self.guarded(|writer| {
                    let segment = writer.disk.begin_segment()?;
                    writer.roll_and_trim().map(|()| segment)
                });
                answer(done, begun);
            }
            Job::Purge { upto } => {
                self.write();
                let _ = self.guarded(|writer| writer.purge(group, upto));
            }
        }
    }

    /// openraft purges only after its snapshot is durable. The check is here because a mistake could not be undone.
    fn purge(&mut self, group: u32, upto: LogId) -> io::Result<()> {
        let is_covered = |known: &Group| known.snapshot.contains(upto.index);
        if !self.groups.get(&group).is_some_and(is_covered) {
            let why = format!("no snapshot on the disk has entry {upto}, which Raft purges");
            return Err(io::Error::other(why));
        }
        self.disk.purge(group, upto)?;
        self.roll_and_trim()
    }

    /// Writes the batch and answers its jobs.
    fn write(&mut self) {
        if self.waiting.is_empty() {
            return;
        }
        self.stage_committed();
        let written = self.guarded(|writer| {
            let space = writer.reserve.check_cached(Instant::now());
            space.map_err(io::Error::other)?;
            let begun = Instant::now();
            writer.commit()?;
            let took = raftmq_platform::disk_time_since(begun);
            writer.flush_times.lock().add(Instant::now(), took);
            Ok(())
        });
        for waiting in self.waiting.drain(..) {
            let result = match &written {
                Ok(()) => Ok(()),
                Err(error) => Err(io::Error::other(error.to_string())),
            };
            match waiting {
                Waiting::Append(done) => done.report(result),
                Waiting::Truncate(done) => answer(done, result),
            }
        }
        if written.is_ok() {
            let _ = self.guarded(Self::roll_and_trim);
        }
    }

    fn commit(&mut self) -> io::Result<()> {
        for (group, log_id, place) in self.disk.commit()? {
            if let Some(group) = self.groups.get(&group) {
                group.memory.write().written(log_id, place);
            }
        }
        Ok(())
    }

    /// Each removal takes a flush, and one purge can free hundreds of segments. So batches get their turn in between.
    fn roll_and_trim(&mut self) -> io::Result<()> {
        let removals = u64::from(!raftmq_platform::disposal::is_busy());
        self.disk.roll_and_trim(self.segment_bytes, removals)?;
        self.disk_bytes.store(self.disk.bytes(), Ordering::Relaxed);
        self.reader.forget_before(self.disk.first_segment());
        Ok(())
    }

    /// Adds the committed indexes that have advanced to the next batch. Returns whether there were any.
    fn stage_committed(&mut self) -> bool {
        let mut is_news = false;
        for (id, group) in &mut self.groups {
            let committed = group.memory.read().flushed_commit();
            if let Some(news) = committed
                && committed > group.committed
            {
                self.disk.stage_committed(*id, news);
                group.committed = committed;
                is_news = true;
            }
        }
        is_news
    }

    fn write_committed(&mut self) {
        if self.failure.reason().is_none() && self.stage_committed() {
            let _ = self.guarded(Self::commit);
        }
    }

    /// Runs one step on the disk, unless an earlier one failed. An error is final.
    fn guarded<T>(&mut self, step: impl FnOnce(&mut Self) -> io::Result<T>) -> io::Result<T> {
        if let Some(reason) = self.failure.reason() {
            return Err(io::Error::other(&*reason));
        }
        let result = step(self);
        if let Err(error) = &result {
            self.failure
                .set(&format!("the Raft log cannot be written: {error}"));
        }
        result
    }
}

fn answer<T>(done: oneshot::Sender<io::Result<T>>, result: io::Result<T>) {
    // The receiver is gone when Raft was stopped meanwhile.
    let _ = done.send(result);
}
