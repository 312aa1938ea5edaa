//! The leader's side of batching: merges queued batches into one log entry.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use openraft::error::{ClientWriteError, RaftError};
use tokio::sync::{Semaphore, mpsc, oneshot};
use tokio::time::Instant;

use super::EncodedBatch;
use crate::config::Limits;
use crate::queue_log::Urgency;
use crate::raft::types::{Command, Raft};

/// Capacity of the merge queue. Each node has one batch in flight, but may have resent it.
const WAITING_MAX: usize = 64;
/// Limit on uncommitted entries. The leader writes the second entry to disk while it replicates the first.
const ENTRIES_UNDER_WAY: usize = 2;
/// Raft may leave a write unanswered when leadership changes at the wrong moment.
const WRITE_TIMEOUT: Duration = Duration::from_secs(3);
/// A lazy batch waits for an awaited one until this long after the previous awaited one. On a busy leader the next one
/// comes sooner, and both share a commit. On an idle leader nothing waits. An estimate.
const LAZY_WAIT: Duration = Duration::from_millis(4);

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

/// Hands batches to this node's Raft, which has to be the leader. Clones share the queue.
#[derive(Clone, Debug)]
pub(crate) struct Merger {
    queue: mpsc::Sender<Submission>,
    closed: Arc<AtomicBool>,
    under_way: Arc<Semaphore>,
}

impl Merger {
    /// Starts the task that merges.
    pub(crate) fn start(raft: Raft, limits: &Limits) -> Self {
        let (queue, receiver) = mpsc::channel(WAITING_MAX);
        let worker = Worker {
            raft,
            submissions: Submissions::new(receiver, limits),
            under_way: Arc::new(Semaphore::new(ENTRIES_UNDER_WAY)),
        };
        let under_way = Arc::clone(&worker.under_way);
        tokio::spawn(worker.run());
        Self {
            under_way,
            queue,
            closed: Arc::default(),
        }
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
    raft: Raft,
    submissions: Submissions,
    under_way: Arc<Semaphore>,
}

impl Worker {
    async fn run(mut self) {
        let mut metrics = self.raft.metrics();
        while let Some(first) = self.submissions.next().await {
            let Ok(permit) = Arc::clone(&self.under_way).acquire_owned().await else {
                return;
            };
            let merged = self.submissions.collect(first).await;
            let raft = self.raft.clone();
            let before = metrics.borrow().last_log_index;
            let writing = tokio::spawn(async move {
                // Spawning would copy this large future several times.
                Box::pin(write(raft, merged)).await;
                drop(permit);
            });
            // Raft flushes all entries that wait before it reads its followers' answers, and sends them nothing until
            // then. Two slow flushes in a row would cause an election. It reports its metrics after those answers.
            tokio::select! {
                _ = metrics.wait_for(|metrics| metrics.last_log_index != before) => {}
                _ = writing => {}
            }
        }
    }
}

/// The batches that wait for an entry.
struct Submissions {
    receiver: mpsc::Receiver<Submission>,
    /// Taken from the queue but too large for the last entry.
    left_over: Option<Submission>,
    entry_ops: usize,
    entry_bytes: usize,
    /// See [`LAZY_WAIT`].
    lazy_until: Instant,
}

impl Submissions {
    fn new(receiver: mpsc::Receiver<Submission>, limits: &Limits) -> Self {
        Self {
            receiver,
            left_over: None,
            entry_ops: limits.entry_ops,
            entry_bytes: limits.entry_bytes,
            lazy_until: Instant::now(),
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
        let mut merged = vec![first];
        while !bound && let Some(next) = self.companion(urgency_of(&merged)).await {
            ops += next.batch.ops;
            bytes += next.batch.entry.len();
            if next.only_in_term != 0 || ops > self.entry_ops || bytes > self.entry_bytes {
                self.left_over = Some(next);
                break;
            }
            merged.push(next);
        }
        if urgency_of(&merged) == Urgency::Awaited {
            self.lazy_until = Instant::now() + LAZY_WAIT;
        }
        merged
    }

    /// Another batch for an entry with this urgency.
    async fn companion(&mut self, urgency: Urgency) -> Option<Submission> {
        if urgency == Urgency::Awaited || self.lazy_until <= Instant::now() {
            return self.receiver.try_recv().ok();
        }
        let next = tokio::time::timeout_at(self.lazy_until, self.receiver.recv());
        next.await.ok().flatten()
    }
}

fn urgency_of(merged: &[Submission]) -> Urgency {
    match merged.iter().all(|one| one.batch.urgency == Urgency::Lazy) {
        true => Urgency::Lazy,
        false => Urgency::Awaited,
    }
}

async fn write(raft: Raft, merged: Vec<Submission>) {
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
    let committed = write_entry(
        &raft,
        Command {
            only_in_term,
            entry,
        },
    )
    .await;
    for reply in replies {
        let _ = reply.send(committed);
    }
}

async fn write_entry(raft: &Raft, command: Command) -> Committed {
    match tokio::time::timeout(WRITE_TIMEOUT, raft.client_write(command)).await {
        Ok(Ok(response)) => Ok(response.log_id.index),
        Ok(Err(RaftError::APIError(ClientWriteError::ForwardToLeader(forward)))) => {
            Err(SubmitError::NotLeader(forward.leader_id))
        }
        // Raft has stopped, which ends the store with the reason, or the write has timed out.
        Ok(Err(_)) | Err(_) => Err(SubmitError::Busy),
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use futures::FutureExt;

    use super::*;

    fn submission(urgency: Urgency) -> Submission {
        Submission {
            batch: EncodedBatch {
                entry: Bytes::new(),
                ops: 1,
                urgency,
            },
            only_in_term: 0,
            reply: oneshot::channel().0,
        }
    }

    #[tokio::test]
    async fn a_lazy_batch_waits_for_an_awaited_one_only_on_a_busy_leader() {
        let (queue, receiver) = mpsc::channel(WAITING_MAX);
        let mut submissions = Submissions::new(receiver, &Limits::default());
        let idle = submissions.lazy_until;
        for urgency in [Urgency::Lazy, Urgency::Awaited] {
            let alone = submissions.collect(submission(urgency)).now_or_never();
            assert_eq!(alone.map(|merged| merged.len()), Some(1));
        }
        assert!(submissions.lazy_until >= idle + LAZY_WAIT);
        submissions.lazy_until += Duration::from_secs(60);
        let mut merged = std::pin::pin!(submissions.collect(submission(Urgency::Lazy)));
        assert!(merged.as_mut().now_or_never().is_none());
        queue.try_send(submission(Urgency::Awaited)).expect("room");
        assert_eq!(merged.now_or_never().map(|merged| merged.len()), Some(2));
    }
}
