//! This node's proposals, from the call to the answer.
//!
//! The next batch grows while [earlier ones](crate::raft::pipeline) are in flight, so a busy node writes few large
//! entries. Proposals have no timeout: only the end of the node's life fails them.

use std::collections::VecDeque;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering};
use std::task::{Context, Poll};

use bytes::Bytes;
use parking_lot::Mutex;
use raftmq_proto::v1::QueueBatch;
use tokio::sync::{Notify, oneshot};
use tokio::time::Instant;

use super::cadence::Urgency;
use crate::commands::applied::LifeObserver;
use crate::queues::{Applied, BatchId, Records};

/// A larger proposal is sent in parts. A batch crosses a 10 Mbit/s link well within the timeout of a request.
const BATCH_BYTES_MAX: usize = 512 << 10;
/// Limit on the proposals of a batch, because they may be empty.
const BATCH_PROPOSALS_MAX: usize = 16_384;

/// The node is not up, or its life has ended. The records may or may not count.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("this node is not serving, so it cannot confirm the change of the queues")]
pub struct RecordsLost;

/// A pending proposal. Resolves with the result of [`Queues::apply`](crate::queues::Queues::apply) when this node
/// has applied it. Runs on any executor. Dropping it does not withdraw the records.
#[derive(Debug)]
pub struct RecordsProposal(oneshot::Receiver<Outcome>);

impl Future for RecordsProposal {
    type Output = Result<Applied, RecordsLost>;

    fn poll(mut self: Pin<&mut Self>, task: &mut Context<'_>) -> Poll<Self::Output> {
        let outcome = Pin::new(&mut self.0).poll(task);
        outcome
            .map_ok(|outcome| outcome.applied)
            .map_err(|_| RecordsLost)
    }
}

/// A series of proposals that are applied in the order of the calls, each at once and exactly once.
///
/// After one [`RecordsLost`] all later proposals are lost, too, so a series never has a gap. A series without a loss
/// continues in the node's next life. Clones belong to the same series.
#[derive(Clone, Debug)]
pub struct Proposer {
    proposals: Arc<Proposals>,
    /// Accessed only under the lock of `proposals`.
    has_lost: Arc<AtomicBool>,
}

impl Proposer {
    pub(super) fn new(proposals: Arc<Proposals>) -> Self {
        Self {
            proposals,
            has_lost: Arc::default(),
        }
    }

    /// Proposes records of any size. Never blocks, and may be called on any thread.
    pub fn propose(&self, records: Records, urgency: Urgency) -> RecordsProposal {
        RecordsProposal(self.add(Some(records), urgency))
    }

    pub(super) async fn checkpoint(self) -> Result<u64, RecordsLost> {
        let outcome = self.add(None, Urgency::Awaited).await;
        outcome
            .map(|outcome| outcome.index)
            .map_err(|_| RecordsLost)
    }

    fn add(&self, records: Option<Records>, urgency: Urgency) -> oneshot::Receiver<Outcome> {
        let awaited = records.as_ref().map_or(0, Records::awaited);
        let records = records.map(|records| Bytes::from(records.into_bytes()));
        let (reply, outcome) = oneshot::channel();
        let proposals = &self.proposals;
        let mut guard = proposals.life.lock();
        let Some(life) = guard
            .as_mut()
            .filter(|_| !self.has_lost.load(Ordering::Relaxed))
        else {
            self.has_lost.store(true, Ordering::Relaxed);
            return outcome;
        };
        let bytes = records.as_ref().map_or(0, Bytes::len) as u64;
        proposals.waiting_bytes.fetch_add(bytes, Ordering::Relaxed);
        let had = proposals.awaited.fetch_add(awaited, Ordering::Relaxed);
        let wanted = proposals.wanted.load(Ordering::Relaxed);
        proposals
            .allowance_bytes
            .fetch_sub(bytes as i64, Ordering::Relaxed);
        let before = life.urgency();
        let has_lost = Arc::clone(&self.has_lost);
        life.waiting.push_back((
            records,
            Answer {
                reply,
                has_lost,
                bytes,
                awaited,
            },
        ));
        life.urgency = life.urgency.max(urgency);
        let is_news = match had < wanted {
            true => had + awaited >= wanted,
            false => life.urgency() != before,
        };
        drop(guard);
        if is_news {
            proposals.more_urgent.notify_one();
        }
        outcome
    }
}

#[derive(Debug)]
struct Outcome {
    index: u64,
    applied: Applied,
}

/// Dropping it yields [`RecordsLost`].
#[derive(Debug)]
struct Answer {
    reply: oneshot::Sender<Outcome>,
    has_lost: Arc<AtomicBool>,
    bytes: u64,
    /// See [`Records::awaited`].
    awaited: u64,
}

/// The [awaited](Records::awaited) records of a batch that was applied.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Answered {
    pub(super) records: u64,
    /// All that were proposed before any client could know of the batch.
    pub(super) proposed: u64,
}

#[derive(Debug)]
struct InFlight {
    id: BatchId,
    answers: Vec<Answer>,
    /// Dropping it wakes the sender, too.
    over: oneshot::Sender<Answered>,
}

/// The proposals of one life of the node.
#[derive(Debug)]
struct Life {
    last_batch: BatchId,
    /// Oldest first.
    in_flight: VecDeque<InFlight>,
    /// The unsent records of each proposal; `None` for a checkpoint.
    waiting: VecDeque<(Option<Bytes>, Answer)>,
    /// The greatest among `waiting`.
    urgency: Urgency,
}

impl Life {
    fn urgency(&self) -> Option<Urgency> {
        (!self.waiting.is_empty()).then_some(self.urgency)
    }

    /// Moves waiting proposals into the batch, or a part of a large one. Returns the answers of the complete ones.
    fn fill(&mut self, batch: &mut QueueBatch) -> Vec<Answer> {
        let (mut answers, mut free_bytes) = (Vec::new(), BATCH_BYTES_MAX);
        while answers.len() < BATCH_PROPOSALS_MAX
            && let Some((records, answer)) = self.waiting.pop_front()
        {
            batch.is_checkpoint |= records.is_none();
            let mut records = records.unwrap_or_default();
            if records.len() > free_bytes {
                if records.len() > BATCH_BYTES_MAX {
                    batch.part = records.split_to(free_bytes);
                }
                self.waiting.push_front((Some(records), answer));
                break;
            }
            free_bytes -= records.len();
            batch.proposals.push(records);
            answers.push(answer);
        }
        batch.is_patient = self.urgency == Urgency::Patient;
        self.urgency = match self.waiting.is_empty() {
            true => Urgency::Idle,
            false => Urgency::Awaited,
        };
        answers
    }
}

/// The unanswered proposals of all proposers.
#[derive(Debug, Default)]
pub(crate) struct Proposals {
    /// `None` while the node is not up.
    life: Mutex<Option<Life>>,
    is_up: AtomicBool,
    waiting_bytes: AtomicU64,
    /// The bytes that may be proposed before the disks are measured again.
    allowance_bytes: AtomicI64,
    more_urgent: Notify,
    /// The [awaited](Records::awaited) records that were ever proposed.
    awaited: AtomicU64,
    /// The value of `awaited` that the sender waits for, or 0.
    wanted: AtomicU64,
    /// When this node last applied a patient batch of any node.
    pub(super) last_patient: Mutex<Option<Instant>>,
}

impl LifeObserver for Proposals {
    fn life_began(&self, node_id: u64, index: u64) {
        self.begin_life(node_id, index);
    }

    fn life_ended(&self) {
        self.end_life();
    }
}

impl Proposals {
    /// `life` must be greater than for all earlier lives of the node, also those in other data directories.
    pub(crate) fn begin_life(&self, node: u64, life: u64) {
        self.end_life();
        let mut guard = self.life.lock();
        *guard = Some(Life {
            last_batch: BatchId {
                node,
                life,
                number: 0,
            },
            in_flight: VecDeque::new(),
            waiting: VecDeque::new(),
            urgency: Urgency::Idle,
        });
        self.is_up.store(true, Ordering::Release);
    }

    /// Fails all unanswered proposals. Returns whether the node was up.
    pub(crate) fn end_life(&self) -> bool {
        let mut guard = self.life.lock();
        let Some(life) = guard.take() else {
            return false;
        };
        self.is_up.store(false, Ordering::Release);
        self.waiting_bytes.store(0, Ordering::Relaxed);
        let sent = life.in_flight.iter().flat_map(|batch| &batch.answers);
        for answer in sent.chain(life.waiting.iter().map(|(_, answer)| answer)) {
            answer.has_lost.store(true, Ordering::Relaxed);
        }
        // Dropping `life` wakes the proposers, which must not happen under the lock.
        drop(guard);
        true
    }

    pub(super) fn life_began_at(&self) -> Option<u64> {
        self.life.lock().as_ref().map(|it| it.last_batch.life)
    }

    pub(super) fn is_up(&self) -> bool {
        self.is_up.load(Ordering::Acquire)
    }

    /// The bytes of the proposals that are in no batch yet.
    pub(super) fn unsent_bytes(&self) -> u64 {
        let life = self.life.lock();
        let in_flight = life.iter().flat_map(|life| &life.in_flight);
        let sent = in_flight.flat_map(|batch| &batch.answers);
        self.waiting_bytes() - sent.map(|answer| answer.bytes).sum::<u64>()
    }

    pub(super) fn waiting_bytes(&self) -> u64 {
        self.waiting_bytes.load(Ordering::Relaxed)
    }

    /// Sets the bytes that fit on the disks. The unanswered proposals count against them.
    pub(super) fn allow(&self, bytes: i64) {
        let _no_proposal = self.life.lock();
        let left = bytes.saturating_sub_unsigned(self.waiting_bytes());
        self.allowance_bytes.store(left, Ordering::Relaxed);
    }

    pub(super) fn exceeds_allowance(&self) -> bool {
        self.allowance_bytes.load(Ordering::Relaxed) < 0
    }

    /// Whether less than `bytes` of the allowance are left.
    pub(super) fn allows_less_than(&self, bytes: i64) -> bool {
        self.allowance_bytes.load(Ordering::Relaxed) < bytes
    }

    /// Waits until the proposals are more urgent than `known`, and returns their urgency. Only one task may call it.
    pub(super) async fn wait_above(&self, known: Option<Urgency>) -> Urgency {
        loop {
            let urgency = {
                let life = self.life.lock();
                self.wanted.store(0, Ordering::Relaxed);
                life.as_ref().and_then(Life::urgency)
            };
            if let Some(urgency) = urgency.filter(|_| urgency > known) {
                return urgency;
            }
            self.more_urgent.notified().await;
        }
    }

    /// Waits until [`Answered::proposed`] would reach `wanted`. Only the task that calls `wait_above` may call it.
    pub(super) async fn wait_for_records(&self, wanted: u64) {
        {
            let _no_proposal = self.life.lock();
            self.wanted.store(wanted, Ordering::Relaxed);
        }
        while self.awaited.load(Ordering::Relaxed) < wanted {
            self.more_urgent.notified().await;
        }
    }

    /// Puts the next batch in flight. The receiver resolves when that batch is applied or lost.
    pub(super) fn next_batch(&self) -> Option<(QueueBatch, oneshot::Receiver<Answered>)> {
        let mut guard = self.life.lock();
        let life = guard.as_mut().filter(|life| !life.waiting.is_empty())?;
        life.last_batch.number += 1;
        let mut batch = super::state::empty_batch(life.last_batch);
        let answers = life.fill(&mut batch);
        let (over, answered) = oneshot::channel();
        let id = life.last_batch;
        life.in_flight.push_back(InFlight { id, answers, over });
        Some((batch, answered))
    }

    /// Answers the proposals of an applied batch, if it is the oldest one in flight.
    pub(super) fn applied(&self, id: BatchId, index: u64, results: Vec<Applied>) {
        let mut guard = self.life.lock();
        let in_flight = guard.as_mut().map(|life| &mut life.in_flight);
        let Some(batch) = in_flight.and_then(|all| all.pop_front_if(|batch| batch.id == id)) else {
            return;
        };
        let bytes = batch.answers.iter().map(|answer| answer.bytes).sum();
        self.waiting_bytes.fetch_sub(bytes, Ordering::Relaxed);
        let answered = Answered {
            records: batch.answers.iter().map(|answer| answer.awaited).sum(),
            proposed: self.awaited.load(Ordering::Relaxed),
        };
        drop(guard);
        let _ = batch.over.send(answered);
        for (answer, applied) in batch.answers.into_iter().zip(results) {
            // The proposer may have dropped its future.
            let _ = answer.reply.send(Outcome { index, applied });
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;
    use crate::queues::{Claim, Record, SessionId};

    fn propose(proposer: &Proposer, urgency: Urgency) -> RecordsProposal {
        let mut records = Records::default();
        records.push(&Record::Ended(SessionId(1)));
        proposer.propose(records, urgency)
    }

    fn up() -> (Arc<Proposals>, Proposer) {
        let proposals = Arc::new(Proposals::default());
        proposals.begin_life(1, 5);
        (Arc::clone(&proposals), Proposer::new(proposals))
    }

    #[test]
    fn only_a_proposer_without_a_loss_continues_in_the_next_life() {
        let (proposals, busy) = up();
        let idle = Proposer::new(Arc::clone(&proposals));
        let lost = propose(&busy, Urgency::Awaited);
        assert!(proposals.next_batch().is_some());
        proposals.begin_life(1, 9);
        for lost in [lost, propose(&busy, Urgency::Awaited)] {
            assert_eq!(lost.now_or_never(), Some(Err(RecordsLost)));
        }
        let mut next = propose(&idle, Urgency::Awaited);
        assert!(proposals.next_batch().is_some());
        for (life, outcome) in [(5, None), (9, Some(Ok(Applied::default())))] {
            proposals.applied(
                BatchId {
                    node: 1,
                    life,
                    number: 1,
                },
                7,
                vec![Applied::default()],
            );
            assert_eq!((&mut next).now_or_never(), outcome);
        }
        assert_eq!(proposals.waiting_bytes(), 0);
    }

    #[test]
    fn an_awaited_proposal_takes_lazy_ones_along() {
        let (proposals, proposer) = up();
        let mut awaited = Box::pin(proposals.wait_above(Some(Urgency::Patient)));
        for (urgency, is_due) in [(Urgency::Lazy, false), (Urgency::Awaited, true)] {
            drop(propose(&proposer, urgency));
            assert_eq!(awaited.as_mut().now_or_never().is_some(), is_due);
        }
        let (batch, _) = proposals.next_batch().expect("a batch");
        assert_eq!(batch.proposals.len(), 2);
    }

    #[test]
    fn one_proposal_wakes_a_sender_that_has_given_up_waiting_for_many() {
        let (proposals, proposer) = up();
        assert!(proposals.wait_for_records(100).now_or_never().is_none());
        let mut awaited = Box::pin(proposals.wait_above(Some(Urgency::Patient)));
        assert!(awaited.as_mut().now_or_never().is_none());
        drop(propose(&proposer, Urgency::Awaited));
        assert!(awaited.now_or_never().is_some());
    }

    #[test]
    fn a_burst_exceeds_the_allowance_before_it_reaches_the_disk() {
        let (proposals, proposer) = up();
        proposals.allow(10);
        for exceeds in [false, true] {
            drop(propose(&proposer, Urgency::Awaited));
            assert_eq!(proposals.exceeds_allowance(), exceeds);
        }
        proposals.allow(10);
        assert!(proposals.exceeds_allowance());
    }

    #[test]
    fn the_sender_waits_for_records_that_follow_the_answer_whatever_their_size() {
        let (proposals, proposer) = up();
        let propose = |record: Record<'_>| {
            let mut records = Records::default();
            records.push(&record);
            drop(proposer.propose(records, Urgency::Awaited));
        };
        let (awaited, claim) = (
            Record::Ended(SessionId(1)),
            Claim {
                session: SessionId(1),
                epoch: 1,
            },
        );
        let lazy = Record::Done {
            claim,
            first: 1,
            last: 1,
        };
        [awaited, lazy, awaited].into_iter().for_each(propose);
        let (batch, mut over) = proposals.next_batch().expect("a batch");
        propose(awaited);
        proposals.applied(
            super::super::state::id_of(&batch),
            1,
            vec![Applied::default(); 3],
        );
        let answered = over.try_recv().expect("an answer");
        assert_eq!((answered.records, answered.proposed), (2, 3));
        let mut gathered = std::pin::pin!(proposals.wait_for_records(5));
        let is_gathered = [awaited, lazy, awaited].map(|record| {
            propose(record);
            gathered.as_mut().now_or_never().is_some()
        });
        assert_eq!(is_gathered, [false, false, true]);
    }
}
