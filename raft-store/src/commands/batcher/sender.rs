//! The proposer's side of batching: packs commands into a batch, and resends it until this node has applied it.

use std::collections::VecDeque;
use std::pin::pin;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::FutureExt;
use raftmq_proto::v1::Op;
use tokio::sync::oneshot;

use super::encoding::{self, BatchId};
use super::in_flight::{InFlight, Waiting};
use super::linger;
use super::order;
use super::pace::{Load, PART_BYTES, Pace};
use super::parts::LargeCommands;
use super::queue::{Queued, Taker};
use crate::config::Limits;
use crate::error::ProposeError;
use crate::node::local::LocalNode;
use crate::raft::leader::LeaderLink;
use crate::raft::merger::{EncodedBatch, SubmitError};
use crate::raft::pipeline::Pipeline;

/// This node normally applies a committed batch within about a heartbeat. After this time it resends the batch, in case
/// a leader change lost the commit notification.
const APPLY_WAIT: Duration = Duration::from_millis(500);
/// Retry interval while there is no leader.
const RETRY: Duration = Duration::from_millis(20);
/// Timeout for a batch that carries only a part of a large command.
const PART_TIMEOUT: Duration = Duration::from_secs(10);

pub(crate) struct Sender {
    local: Arc<LocalNode>,
    queue: Taker,
    in_flight: Arc<InFlight>,
    leader: LeaderLink,
    limits: Limits,
    /// Dequeued commands that did not fit into the last batch, or were held back behind a large command.
    waiting: VecDeque<Queued>,
    large: LargeCommands,
    pace: Pace,
    pipeline: Pipeline<Flight>,
    /// The life that `next_seq` belongs to.
    incarnation: u64,
    next_seq: u64,
}

/// The sender's state of a batch in flight.
struct Flight {
    id: BatchId,
    /// Resolves when the batch is applied or has failed.
    left: oneshot::Receiver<Result<(), ProposeError>>,
    deadline: Instant,
}

/// Commands that are sent to the leader together.
#[derive(Default)]
struct Batch {
    ops: Vec<Op>,
    encoded: Vec<Vec<u8>>,
    bytes: usize,
    waiting: Waiting,
    only_in_term: u64,
    has_part: bool,
}

impl Sender {
    pub(crate) fn new(
        local: Arc<LocalNode>,
        queue: Taker,
        in_flight: Arc<InFlight>,
        leader: LeaderLink,
        limits: Limits,
    ) -> Self {
        Self {
            local,
            queue,
            in_flight,
            leader,
            limits,
            waiting: VecDeque::new(),
            large: LargeCommands::default(),
            pace: Pace::default(),
            pipeline: Pipeline::default(),
            incarnation: 0,
            next_seq: 1,
        }
    }

    pub(crate) async fn run(mut self) {
        loop {
            if self.waiting.is_empty() && self.large.is_empty() {
                let first = self.queue.take().await;
                self.waiting.push_back(first);
            }
            let batch = self.collect();
            let (ops, begun) = (batch.ops.len(), Instant::now());
            if ops > 0 {
                let load = batch.load();
                self.commit_batches(batch).await;
                self.pace.sent(load);
            }
            if self.waiting.is_empty() {
                self.await_companions(ops, begun.elapsed()).await;
            }
            if !self.large.is_empty() {
                self.pace.took(begun.elapsed());
            }
        }
    }

    /// After a batch of `ops` commands, waits briefly for the next commands of the clients that it answers.
    async fn await_companions(&mut self, ops: usize, commit: Duration) {
        if self.large.is_empty() {
            if let Some(limit) = linger::limit(ops, commit)
                && !self.leader.is_only_voter()
            {
                let more = linger::await_more(ops, &mut self.queue, &mut self.waiting);
                let _ = tokio::time::timeout(limit, more).await;
            }
        } else if let Some(limit) = self.pace.wait() {
            match tokio::time::timeout(limit, self.queue.take()).await {
                Ok(next) => self.waiting.push_back(next),
                Err(_) => self.pace.waited_in_vain(),
            }
        }
    }

    /// Collects the queued commands that fit into one batch. A command that is bound to a term gets its own batch.
    /// Fails expired commands and commands from an earlier life.
    fn collect(&mut self) -> Batch {
        let incarnation = self.local.incarnation();
        if incarnation != self.incarnation {
            (self.incarnation, self.next_seq) = (incarnation, 1);
        }
        // Released commands are older than all that wait.
        for released in self.large.release().into_iter().rev() {
            self.waiting.push_front(released);
        }
        self.waiting
            .extend(std::iter::from_fn(|| self.queue.try_take()));
        order::put_node_down_first(&mut self.waiting);
        let mut batch = Batch::default();
        let now = Instant::now();
        while let Some(queued) = self.waiting.pop_front().or_else(|| self.queue.try_take()) {
            let Some(queued) = current(queued, incarnation, now) else {
                continue;
            };
            let Some(queued) = self.large.hold_back(queued) else {
                continue;
            };
            if queued.encoded.len() > self.limits.batch_bytes && queued.only_in_term == 0 {
                self.large.add(queued);
                continue;
            }
            if !batch.has_room(&queued, &self.limits) {
                self.waiting.push_front(queued);
                break;
            }
            batch.add(queued);
        }
        if batch.only_in_term == 0
            && self.pace.allows_part(batch.ops.len())
            && let Some(part) = self.large.next(incarnation, PART_BYTES)
        {
            batch.encoded.push(part.encoded());
            batch.ops.push(part.op);
            batch.has_part = true;
            match part.answer {
                Some(answer) => batch.waiting.answers.push(answer),
                None => batch.waiting.has_part = true,
            }
        }
        batch
    }

    /// Puts a batch in flight.
    fn add_batch(&mut self, batch: Batch) {
        let id = BatchId {
            node_id: self.local.node_id,
            incarnation: self.incarnation,
            first_seq: self.next_seq,
        };
        self.next_seq += batch.ops.len() as u64;
        let deadlines = batch.waiting.answers.iter().map(|answer| answer.deadline());
        let deadline = deadlines.max();
        let deadline = deadline.unwrap_or_else(|| Instant::now() + PART_TIMEOUT);
        let encoded = EncodedBatch {
            entry: encoding::entry(id, &batch.encoded),
            ops: batch.ops.len(),
            may_wait: false,
            from: None,
        };
        let entry = encoded.entry.clone();
        let left = self.in_flight.begin(id, entry, batch.ops, batch.waiting);
        self.pipeline.push(encoded, Flight { id, left, deadline });
    }

    /// Commits a batch and those that follow it, until none is in flight.
    async fn commit_batches(&mut self, first: Batch) {
        let (only_in_term, has_part) = (first.only_in_term, first.has_part);
        // A single voter has no second flush to overlap.
        let mut takes_successors =
            only_in_term == 0 && !has_part && self.large.is_empty() && !self.leader.is_only_voter();
        self.add_batch(first);
        let leader = self.leader.clone();
        let submit = |pipeline: &Pipeline<Flight>| {
            submit_until_cancelled(&leader, pipeline.submission(), only_in_term).fuse()
        };
        let mut submitting = pin!(submit(&self.pipeline));
        loop {
            let due = self.pipeline.next_due().filter(|_| takes_successors);
            let Some(oldest) = self.pipeline.states().next() else {
                return;
            };
            tokio::select! {
                biased;
                left = &mut oldest.left => {
                    if has_part && let Ok(Err(error)) = left {
                        self.large.failed(&error);
                    }
                    self.pipeline.pop();
                }
                () = &mut submitting => self.in_flight.fail(&ProposeError::Unknown),
                () = tokio::time::sleep_until(oldest.deadline.into()) => {
                    self.in_flight.fail_oldest(oldest.id, &ProposeError::TimedOut);
                }
                () = until_successor(due, &mut self.queue, &mut self.waiting) => {
                    match self.collect_successor() {
                        Some(batch) => {
                            self.add_batch(batch);
                            submitting.set(submit(&self.pipeline));
                        }
                        None => takes_successors = false,
                    }
                }
            }
        }
    }

    /// All waiting commands as a batch that follows those in flight. `None` if they need the rules of [`Sender::collect`].
    fn collect_successor(&mut self) -> Option<Batch> {
        self.waiting
            .extend(std::iter::from_fn(|| self.queue.try_take()));
        let now = Instant::now();
        let is_ordinary = |queued: &Queued| {
            queued.only_in_term == 0
                && queued.incarnation == self.incarnation
                && queued.answer.deadline() > now
        };
        let ops_in_flight = self.pipeline.submission()?.ops;
        let ops: usize = self.waiting.iter().map(|queued| queued.ops.len()).sum();
        let bytes: usize = self.waiting.iter().map(|queued| queued.encoded.len()).sum();
        let fits = ops_in_flight + ops <= self.limits.batch_ops
            && bytes <= self.pipeline.free_bytes().min(self.limits.batch_bytes);
        let is_same_life = self.local.incarnation() == self.incarnation;
        (fits && is_same_life && self.waiting.iter().all(is_ordinary)).then(|| {
            let mut batch = Batch::default();
            self.waiting.drain(..).for_each(|queued| batch.add(queued));
            batch
        })
    }
}

/// Waits until a command waits and `due` has come. Cancelling it loses no command.
async fn until_successor(
    due: Option<tokio::time::Instant>,
    queue: &mut Taker,
    waiting: &mut VecDeque<Queued>,
) {
    let Some(due) = due else {
        return std::future::pending().await;
    };
    if waiting.is_empty() {
        waiting.push_back(queue.take().await);
    }
    tokio::time::sleep_until(due).await;
}

/// Resends the batches until cancelled. A batch that is bound to a term is submitted once, to this node's Raft.
async fn submit_until_cancelled(
    leader: &LeaderLink,
    batches: Option<EncodedBatch>,
    only_in_term: u64,
) {
    let Some(batches) = batches else {
        return;
    };
    if only_in_term != 0 {
        if let Err(error) = leader.merger.submit(batches, only_in_term).await {
            tracing::debug!(?error, "a command of the leader was not committed");
        }
        return;
    }
    loop {
        // An unresponsive leader may never answer, so retry as soon as the leader changes.
        let submitted = tokio::select! {
            submitted = leader.submit(batches.clone()) => submitted,
            () = leader.changed_within(Duration::MAX) => continue,
        };
        match submitted {
            Ok(_) => tokio::time::sleep(APPLY_WAIT).await,
            Err(SubmitError::NotLeader(_) | SubmitError::Busy) => {
                leader.changed_within(RETRY).await
            }
        }
    }
}

impl Batch {
    fn load(&self) -> Load {
        match (self.has_part, self.ops.len()) {
            (false, _) => Load::Small,
            (true, 1) => Load::Part,
            (true, _) => Load::Both,
        }
    }

    fn has_room(&self, queued: &Queued, limits: &Limits) -> bool {
        self.ops.is_empty()
            || (self.ops.len() + queued.ops.len() <= limits.batch_ops
                && self.bytes + queued.encoded.len() <= limits.batch_bytes
                && self.only_in_term == 0
                && queued.only_in_term == 0)
    }

    fn add(&mut self, queued: Queued) {
        match self.ops.is_empty() {
            true => self.ops = queued.ops,
            false => self.ops.extend(queued.ops),
        }
        self.bytes += queued.encoded.len();
        self.encoded.push(queued.encoded);
        self.only_in_term = queued.only_in_term;
        self.waiting.answers.push(queued.answer);
    }
}

/// Fails the commands if they have expired or are from an earlier life. Otherwise returns them.
fn current(queued: Queued, incarnation: u64, now: Instant) -> Option<Queued> {
    if queued.incarnation != incarnation {
        queued.answer.give(Err(ProposeError::NotReady(
            "the node was declared down meanwhile".into(),
        )));
        return None;
    }
    if queued.answer.deadline() <= now {
        queued.answer.give(Err(ProposeError::TimedOut));
        return None;
    }
    Some(queued)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Store, fixtures};

    #[tokio::test]
    async fn a_sender_pauses_between_attempts_after_raft_has_stopped()
    -> Result<(), Box<dyn std::error::Error>> {
        let dir = tempfile::tempdir()?;
        let store = Store::open(fixtures::config(dir.path()), fixtures::NoObserver).await?;
        store.shutdown(Duration::ZERO).await;
        let pause = store.inner.leader.changed_within(Duration::from_secs(600));
        assert!(pause.now_or_never().is_none());
        Ok(())
    }
}
