//! The thread that writes the backlog, flushes the files before a snapshot, and removes the files of dropped segments.
//!
//! A chunk that finds no space stays in the backlog. It becomes a gap in its file if the other nodes have space, or if the
//! backlog is full: applying must go on, so that an operator can delete a stream. The log then keeps its messages, see
//! [`StreamFiles::flush`](super::StreamFiles::flush).

use std::collections::BTreeSet;
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use raftmq_platform::worker::Worker;
use raftmq_telemetry::log_limit::LogLimit;
use tokio::sync::oneshot;

use super::chunk::Chunk;
use super::folder::if_found;
use super::memory::WriterState;
use super::{SegmentKey, Shared};
use crate::clock::Moment;
use crate::storage::failure::Failure;

/// The longest wait of a small backlog, and the time between two attempts to write.
const PATIENCE: Duration = Duration::from_millis(100);
/// The files are flushed after this many bytes. One large flush before a snapshot would delay the flushes of the log.
const UNFLUSHED_BYTES_MAX: u64 = 8 << 20;
/// Removing large files takes long, so the writer returns to the backlog after this many bytes.
const REMOVED_BYTES_AT_ONCE: u64 = 64 << 20;
/// The storage counts as failed when writes have failed for this long, for another reason than a full disk.
const FAULT_TIME_MAX: Duration = Duration::from_secs(10);

type Reply = oneshot::Sender<io::Result<()>>;

pub(super) enum Job {
    /// Starts the timer.
    WriteSoon,
    Write,
    Flush(Reply),
}

pub(super) struct Writer {
    shared: Arc<Shared>,
    failure: Failure,
    is_due: bool,
    has_timer: bool,
    flushes: Vec<Reply>,
    unflushed: BTreeSet<SegmentKey>,
    unflushed_bytes: u64,
    faulty_since: Option<Moment>,
    warnings: LogLimit,
}

impl Worker for Writer {
    type Job = Job;

    fn take(&mut self, job: Job) {
        self.has_timer = true;
        self.is_due |= !matches!(job, Job::WriteSoon);
        if let Job::Flush(reply) = job {
            self.flushes.push(reply);
        }
    }

    fn finish_jobs(&mut self) {
        if std::mem::take(&mut self.is_due) {
            self.work();
        }
    }

    fn patience(&self) -> Option<Duration> {
        self.has_timer.then_some(PATIENCE)
    }

    fn idle(&mut self) {
        self.work();
    }

    fn close(mut self) {
        self.flushes.clear();
        self.work();
    }
}

impl Writer {
    pub(super) fn new(shared: Arc<Shared>, failure: Failure) -> Self {
        Self {
            shared,
            failure,
            is_due: false,
            has_timer: false,
            flushes: Vec::new(),
            unflushed: BTreeSet::new(),
            unflushed_bytes: 0,
            faulty_since: None,
            warnings: LogLimit::new(1),
        }
    }

    fn work(&mut self) {
        let shared = Arc::clone(&self.shared);
        let _changing = shared.changing_files.lock();
        let result = self.check_folder().and_then(|()| {
            loop {
                let has_more = self.remove_some()?;
                let written = self.write_backlog();
                if !has_more {
                    return written.and_then(|()| self.answer_flushes());
                }
            }
        });
        self.judge(&result);
        self.flushes.retain(|reply| !reply.is_closed());
        shared.space.set_writer_stuck(result.is_err());
        let mut memory = shared.memory.lock();
        let has_work = memory.backlog_bytes() > 0 || !memory.dropped.is_empty();
        memory.writer = match result {
            Err(_) => WriterState::Stuck,
            // Jobs may have been sent meanwhile. They cause one more round.
            Ok(()) if has_work || !self.flushes.is_empty() => WriterState::Waiting,
            Ok(()) => WriterState::Asleep,
        };
        self.has_timer = memory.writer != WriterState::Asleep;
    }

    fn judge(&mut self, result: &io::Result<()>) {
        let Err(error) = result else {
            self.faulty_since = None;
            return;
        };
        if self.warnings.admit(Instant::now()).is_some() {
            tracing::warn!(%error, "this node cannot write the files of streams, and refuses messages for them");
        }
        let since = self.faulty_since.take().unwrap_or_else(Moment::now);
        self.faulty_since = (!is_full(error)).then_some(since);
        if !is_full(error) && Moment::now().since(since) > FAULT_TIME_MAX {
            self.failure
                .set(&format!("the files of streams cannot be written: {error}"));
        }
    }

    /// Compares the folder with an installed snapshot.
    fn check_folder(&mut self) -> io::Result<()> {
        let Shared { folder, memory, .. } = &*self.shared;
        let Some(named) = memory.lock().unchecked.clone() else {
            return Ok(());
        };
        folder.remove_strays(|key| !memory.lock().has_dropped(key))?;
        let incomplete = folder.incomplete(&named)?;
        let mut memory = memory.lock();
        for (key, bytes) in incomplete {
            memory.note_damage(key, bytes, "it is incomplete");
        }
        memory.unchecked.take_if(|latest| *latest == named);
        Ok(())
    }

    /// Returns whether more files wait for their removal.
    fn remove_some(&mut self) -> io::Result<bool> {
        let mut removed_bytes = 0;
        loop {
            let Some((key, bytes)) = self.shared.memory.lock().dropped.front().copied() else {
                return Ok(false);
            };
            if removed_bytes >= REMOVED_BYTES_AT_ONCE {
                return Ok(true);
            }
            self.shared.folder.remove(key)?;
            self.shared.memory.lock().dropped.pop_front();
            self.unflushed.remove(&key);
            removed_bytes += bytes;
        }
    }

    fn write_backlog(&mut self) -> io::Result<()> {
        let shared = Arc::clone(&self.shared);
        let chunks = {
            let mut memory = shared.memory.lock();
            if memory.unchecked.is_some() {
                // A write could hide that a file is too short. The job for the new snapshot is on its way.
                return Ok(());
            }
            // From here on, a new backlog calls the writer again.
            memory.writer = WriterState::Waiting;
            memory.due_chunks()
        };
        self.report_backlog();
        let due_bytes = chunks.iter().map(|chunk| chunk.size()).sum();
        let (mut room_bytes, mut open) = (shared.space.writable_bytes(due_bytes), None);
        for chunk in chunks {
            let written = match room_bytes.checked_sub(chunk.size()) {
                Some(left) => self.write(&chunk, &mut open).map(|()| room_bytes = left),
                None => Err(io::ErrorKind::StorageFull.into()),
            };
            written.or_else(|error| self.leave_gap(&chunk, error))?;
            shared.cache.lock().mark(chunk.key, chunk.start);
            shared.memory.lock().release(&chunk);
            self.report_backlog();
            if self.unflushed_bytes >= UNFLUSHED_BYTES_MAX {
                self.flush_files()?;
            }
        }
        Ok(())
    }

    fn report_backlog(&self) {
        let memory = self.shared.memory.lock();
        let is_full = memory.is_backlog_full();
        self.shared
            .is_backlog_full
            .store(is_full, Ordering::Relaxed);
        drop(memory);
        self.shared.backlog_shrank.notify_waiters();
    }

    fn write(&mut self, chunk: &Chunk, open: &mut Option<(SegmentKey, File)>) -> io::Result<()> {
        let file = match open.take() {
            Some((key, file)) if key == chunk.key => file,
            _ => self.shared.folder.open_to_write(chunk.key)?,
        };
        file.write_all_at(&chunk.encoded(), chunk.start.offset)?;
        *open = Some((chunk.key, file));
        self.unflushed.insert(chunk.key);
        self.unflushed_bytes += chunk.size();
        self.shared.space.note_written(chunk.size());
        Ok(())
    }

    /// Gives up a chunk that could not be written, or returns the error so that it stays in the backlog.
    fn leave_gap(&self, chunk: &Chunk, error: io::Error) -> io::Result<()> {
        let may_leave_gaps = self.shared.space.may_leave_gaps();
        let mut memory = self.shared.memory.lock();
        if !is_full(&error) || !(may_leave_gaps || memory.is_backlog_full()) {
            return Err(error);
        }
        memory.note_damage(chunk.key, chunk.end.offset, "the disk had no space for it");
        memory.damages.note_gap(chunk.key, chunk.end.offset);
        Ok(())
    }

    /// The content of a file is unknown after a failed flush, so the node stops. Its next start replays the log.
    fn flush_files(&mut self) -> io::Result<()> {
        while let Some(&key) = self.unflushed.first() {
            match if_found(File::open(self.shared.folder.file(key)))? {
                Some(file) => raftmq_platform::disk::sync_data(&file).inspect_err(|error| {
                    self.failure
                        .set(&format!("a file of a stream cannot be flushed: {error}"));
                })?,
                None => {
                    let mut memory = self.shared.memory.lock();
                    let bytes = memory.written_bytes_of(key);
                    memory.note_damage(key, bytes, "its file has vanished");
                }
            }
            self.unflushed.remove(&key);
        }
        self.unflushed_bytes = 0;
        Ok(())
    }

    /// Follows a complete write of the backlog.
    fn answer_flushes(&mut self) -> io::Result<()> {
        let shared = Arc::clone(&self.shared);
        if self.flushes.is_empty() || shared.memory.lock().unchecked.is_some() {
            return Ok(());
        }
        self.flush_files()?;
        let damaged = shared.memory.lock().damages.keys();
        damaged
            .into_iter()
            .try_for_each(|key| shared.folder.mark_damaged(key))?;
        shared.folder.flush()?;
        let failed = self.failure.reason();
        for reply in self.flushes.drain(..) {
            let _ = reply.send(failed.as_deref().map(io::Error::other).map_or(Ok(()), Err));
        }
        Ok(())
    }
}

fn is_full(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded
    )
}
