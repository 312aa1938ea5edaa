//! The leader's side of batching: merges queued batches into one log entry.
//!
//! openraft would append each batch as an entry of its own, without a bound on those that wait for their commit.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::errors::ClientWriteError;
use openraft::impls::ProgressResponder;
use openraft::raft::ClientWriteResult;
use parking_lot::Mutex;
use raftmq_telemetry::latency::Histogram;
use tokio::sync::{Semaphore, mpsc, oneshot};
use tokio::time::Instant;

use crate::config::Limits;
use crate::raft::Raft;
use crate::raft::client::SLOW_FLUSH;
use crate::storage::log::LogStore;
use crate::types::{Command, RaftMetrics, TypeConfig};

/// Capacity of the merge queue. Each node has a few submissions in flight, and may have resent them.
const WAITING_MAX: usize = 64;
/// Limit on uncommitted entries on a slow disk.
const ENTRIES_UNDER_WAY: usize = 8;
/// The share of that limit for an entry on a fast disk. The leader then writes a second entry while it replicates the
/// first, and keeps its large entries.
const FAST_DISK_PERMITS: u32 = ENTRIES_UNDER_WAY as u32 / 2;
/// Raft leaves a write unanswered while it finds no majority.
const WRITE_TIMEOUT: Duration = Duration::from_secs(3);
/// The wait of a batch for those of other nodes. It covers the difference between the timers of nodes that send together.
pub(crate) const COMPANY_WAIT: Duration = Duration::from_millis(1);
/// A batch of this size shows a busy node. A larger one spreads the cost of its commit alone. An estimate.
const BUSY_BYTES: Range<usize> = 2 << 10..32 << 10;
/// The time after such a batch in which the next one is expected: a few commits on a fast disk.
const BUSY_TIME: Duration = Duration::from_millis(10);

/// A log entry with one batch. Entries are merged by concatenation.
#[derive(Clone, Debug)]
pub(crate) struct EncodedBatch {
    pub(crate) entry: Bytes,
    /// Number of commands in the batch.
    pub(crate) ops: usize,
    /// Whether the leader may hold the batch briefly, for those of other nodes.
    pub(crate) may_wait: bool,
    /// The Raft id of the node, for a batch of the queues. The table gains nothing by waiting for busy nodes.
    pub(crate) from: Option<u64>,
}

/// Why the leader did not confirm a batch. The batch may still commit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SubmitError {
    /// Another node is leader; its Raft id, if it is known.
    NotLeader(Option<u64>),
    /// The queue is full, or the write failed or timed out.
    Busy,
}

type Committed = Result<u64, SubmitError>;

#[derive(Debug)]
struct Submission {
    batch: EncodedBatch,
    only_in_term: u64,
    reply: oneshot::Sender<Committed>,
}

impl Submission {
    /// The sender of a batch with many awaited records.
    fn busy_node(&self) -> Option<u64> {
        let batch = &self.batch;
        batch
            .from
            .filter(|_| !batch.may_wait && BUSY_BYTES.contains(&batch.entry.len()))
    }
}

/// Hands batches to this node's Raft, which has to be the leader. Clones share the queue.
#[derive(Clone, Debug)]
pub(crate) struct Merger {
    queue: mpsc::Sender<Submission>,
    closed: Arc<AtomicBool>,
    under_way: Arc<Semaphore>,
    commit_times: Arc<Mutex<Histogram>>,
}

impl Merger {
    /// Starts the task that merges.
    pub(crate) fn start(group: u32, raft: Raft, log: LogStore, limits: &Limits) -> Self {
        let (queue, receiver) = mpsc::channel(WAITING_MAX);
        let worker = Worker {
            group,
            raft,
            log,
            submissions: Submissions::new(receiver, limits),
            under_way: Arc::new(Semaphore::new(ENTRIES_UNDER_WAY)),
            commit_times: Arc::default(),
        };
        let under_way = Arc::clone(&worker.under_way);
        let commit_times = Arc::clone(&worker.commit_times);
        tokio::spawn(worker.run());
        Self {
            commit_times,
            under_way,
            queue,
            closed: Arc::default(),
        }
    }

    /// The time of each entry that this node has committed as the leader.
    pub(crate) fn commit_times(&self) -> Histogram {
        *self.commit_times.lock()
    }

    /// Refuses further batches, because the leader is stepping down.
    pub(crate) fn close(&self) {
        self.closed.store(true, Ordering::Release);
    }

    /// Accepts batches again: the node keeps running, as leader or follower.
    pub(crate) fn open(&self) {
        self.closed.store(false, Ordering::Release);
    }

    /// Whether the leader is stepping down.
    pub(crate) fn is_closed(&self) -> bool {
        self.closed.load(Ordering::Acquire)
    }

    /// Whether the leader is stepping down, and has committed every batch that it accepted.
    pub(crate) fn is_drained(&self) -> bool {
        self.is_closed()
            && self.queue.capacity() == WAITING_MAX
            && self.under_way.available_permits() == ENTRIES_UNDER_WAY
    }

    /// Returns the index at which the batch is committed and applied by the leader.
    pub(crate) async fn submit(&self, batch: EncodedBatch, only_in_term: u64) -> Committed {
        if self.is_closed() {
            return Err(SubmitError::NotLeader(None));
        }
        let (reply, committed) = oneshot::channel();
        self.queue
            .try_send(Submission {
                batch,
                only_in_term,
                reply,
            })
            .map_err(|_| SubmitError::Busy)?;
        committed.await.unwrap_or(Err(SubmitError::Busy))
    }
}

struct Worker {
    group: u32,
    raft: Raft,
    log: LogStore,
    submissions: Submissions,
    under_way: Arc<Semaphore>,
    commit_times: Arc<Mutex<Histogram>>,
}

impl Worker {
    async fn run(mut self) {
        while let Some(first) = self.submissions.next().await {
            let is_slow = self.log.average_flush() > SLOW_FLUSH;
            let permits = if is_slow { 1 } else { FAST_DISK_PERMITS };
            let under_way = Arc::clone(&self.under_way);
            let Ok(permit) = under_way.acquire_many_owned(permits).await else {
                return;
            };
            if !is_slow {
                self.await_flush().await;
            }
            self.await_first_answers().await;
            let merged = self.submissions.collect(first).await;
            let (command, replies) = merge(merged);
            let began = Instant::now();
            let (responder, written) = ProgressResponder::complete_only();
            // If Raft has stopped, it drops the responder.
            let _ = self.raft.client_write_ff(command, Some(responder)).await;
            let commit_times = Arc::clone(&self.commit_times);
            tokio::spawn(async move {
                let committed = commit_of(self.group, written).await;
                // A write that has timed out counts, too, or the worst times would be missing.
                if !matches!(committed, Err(SubmitError::NotLeader(_))) {
                    commit_times.lock().record(began.elapsed());
                }
                for reply in replies {
                    let _ = reply.send(committed);
                }
                drop(permit);
            });
        }
    }

    /// Lets batches gather during the flush of the last entry. A further entry would not reach the disk earlier.
    async fn await_flush(&self) {
        let unflushed = self.log.unflushed();
        if !unflushed.is_empty() {
            // After a failure or the timeout, Raft's answer to the write tells the senders.
            let _ = tokio::time::timeout(WRITE_TIMEOUT, unflushed.flushed(u64::MAX)).await;
        }
    }

    /// A new leader refuses writes until a quorum has answered it. A heartbeat's answer needs no flush.
    async fn await_first_answers(&self) {
        let is_unanswered =
            |now: &RaftMetrics| now.state.is_leader() && now.last_quorum_acked.is_none();
        let mut metrics = self.raft.metrics();
        if !is_unanswered(&metrics.borrow()) {
            return;
        }
        // An error means that Raft has stopped. The write then fails, as it does after the timeout.
        let _ = self.raft.trigger().heartbeat().await;
        let answered = metrics.wait_until(|now| !is_unanswered(now));
        let _ = Box::pin(tokio::time::timeout(WRITE_TIMEOUT, answered)).await;
    }
}

/// The batches that wait for an entry.
struct Submissions {
    receiver: mpsc::Receiver<Submission>,
    /// Taken from the queue but too large for the last entry.
    left_over: Option<Submission>,
    entry_ops: usize,
    entry_bytes: usize,
    /// The busy nodes, each with the time of its last entry.
    busy: BTreeMap<u64, Instant>,
}

impl Submissions {
    fn new(receiver: mpsc::Receiver<Submission>, limits: &Limits) -> Self {
        Self {
            receiver,
            left_over: None,
            entry_ops: limits.entry_ops,
            entry_bytes: limits.entry_bytes,
            busy: BTreeMap::new(),
        }
    }

    async fn next(&mut self) -> Option<Submission> {
        match self.left_over.take() {
            Some(first) => Some(first),
            None => self.receiver.recv().await,
        }
    }

    /// Collects the queued batches that fit into one entry. A batch that is bound to a term gets its own entry.
    async fn collect(&mut self, first: Submission) -> Vec<Submission> {
        let (mut ops, mut bytes) = (first.batch.ops, first.batch.entry.len());
        let bound = first.only_in_term != 0;
        let now = Instant::now();
        self.busy.retain(|_, at| now < *at + BUSY_TIME);
        let (mut merged, until) = (vec![first], now + COMPANY_WAIT);
        while !bound && let Some(next) = self.companion(&merged, until).await {
            ops += next.batch.ops;
            bytes += next.batch.entry.len();
            if next.only_in_term != 0 || ops > self.entry_ops || bytes > self.entry_bytes {
                self.left_over = Some(next);
                break;
            }
            merged.push(next);
        }
        let busy = merged.iter().filter_map(Submission::busy_node);
        self.busy.extend(busy.map(|node| (node, now)));
        merged
    }

    /// An entry waits if all its nodes allow that. Busy nodes wait only for each other, so a lone one never does.
    fn expects_company(&self, merged: &[Submission]) -> bool {
        let mut awaited = merged.iter().filter(|one| !one.batch.may_wait).peekable();
        let is_missing = |node: &u64| merged.iter().all(|one| one.batch.from != Some(*node));
        awaited.peek().is_none()
            || (awaited.all(|one| one.busy_node().is_some()) && self.busy.keys().any(is_missing))
    }

    /// Another batch for the entry of `merged`.
    async fn companion(&mut self, merged: &[Submission], until: Instant) -> Option<Submission> {
        if !self.expects_company(merged) {
            return self.receiver.try_recv().ok();
        }
        let next = tokio::time::timeout_at(until, self.receiver.recv());
        next.await.ok().flatten()
    }
}

/// One command with all batches, and the channels of their senders.
fn merge(merged: Vec<Submission>) -> (Command, Vec<oneshot::Sender<Committed>>) {
    let only_in_term = merged
        .first()
        .map_or(0, |submission| submission.only_in_term);
    let (mut entries, replies): (Vec<_>, Vec<_>) =
        merged.into_iter().map(|s| (s.batch.entry, s.reply)).unzip();
    // A concatenation of entries is a valid entry.
    let entry = match &entries[..] {
        [_] => entries.remove(0),
        _ => entries.concat().into(),
    };
    let command = Command {
        only_in_term,
        entry,
    };
    (command, replies)
}

async fn commit_of(
    group: u32,
    written: oneshot::Receiver<ClientWriteResult<TypeConfig>>,
) -> Committed {
    match tokio::time::timeout(WRITE_TIMEOUT, written).await {
        Ok(Ok(Ok(response))) => {
            crate::audit::answers(group, response.log_id);
            Ok(response.log_id.index)
        }
        // Another node may have a discarded entry, and still commit it.
        Ok(Ok(Err(
            ClientWriteError::ForwardToLeader(forward)
            | ClientWriteError::LogEntryDiscarded(forward),
        ))) => Err(SubmitError::NotLeader(forward.leader_id)),
        // Raft has stopped, which ends the store with the reason, or the write has timed out.
        _ => Err(SubmitError::Busy),
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use futures::FutureExt;

    use super::*;

    fn patient() -> Submission {
        let mut submission = awaited();
        submission.batch.may_wait = true;
        submission
    }

    fn awaited() -> Submission {
        Submission {
            batch: EncodedBatch {
                entry: Bytes::new(),
                ops: 1,
                may_wait: false,
                from: None,
            },
            only_in_term: 0,
            reply: oneshot::channel().0,
        }
    }

    #[tokio::test]
    async fn a_busy_node_waits_only_for_other_busy_nodes() {
        let busy = |node| {
            let mut submission = awaited();
            submission.batch.entry = vec![0; BUSY_BYTES.start].into();
            submission.batch.from = Some(node);
            submission
        };
        let (_queue, receiver) = mpsc::channel(WAITING_MAX);
        let mut submissions = Submissions::new(receiver, &Limits::default());
        submissions.collect(busy(1)).await;
        assert!(!submissions.expects_company(&[busy(1)]));
        assert!(submissions.expects_company(&[busy(2)]));
        assert!(!submissions.expects_company(&[busy(2), busy(1)]));
        assert!(!submissions.expects_company(&[busy(2), awaited()]));
    }

    #[tokio::test]
    async fn batches_wait_for_each_other_until_one_may_not() {
        let (queue, receiver) = mpsc::channel(WAITING_MAX);
        let mut submissions = Submissions::new(receiver, &Limits::default());
        let alone = submissions.collect(awaited()).now_or_never();
        assert_eq!(alone.map(|merged| merged.len()), Some(1));
        assert_eq!(submissions.collect(patient()).await.len(), 1);
        let mut merged = std::pin::pin!(submissions.collect(patient()));
        for next in [patient(), awaited()] {
            assert!(merged.as_mut().now_or_never().is_none());
            queue.try_send(next).expect("room");
        }
        assert_eq!(merged.now_or_never().map(|merged| merged.len()), Some(3));
    }
}
