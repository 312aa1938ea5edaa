//! The queue of commands for the next batch. Any thread can enqueue; a full queue refuses and never blocks.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use raftmq_proto::v1::Op;
use tokio::sync::{Notify, oneshot};

use super::{Answer, Outcomes, Proposal, Proposals, encoding};
use crate::config::Limits;
use crate::error::ProposeError;
use crate::table::SharedTable;
use raftmq_mqtt::budget::Holding;

/// Extra timeout for large commands.
const TIME_PER_MIB: Duration = Duration::from_secs(1);

/// A group of queued commands.
#[derive(Debug)]
pub(crate) struct Queued {
    pub(crate) ops: Vec<Op>,
    /// `ops`, encoded as fields of a batch.
    pub(crate) encoded: Vec<u8>,
    /// The incarnation of this node when the commands were proposed.
    pub(crate) incarnation: u64,
    /// If not 0, the command is valid only in this term of this node's leadership, and is not retried.
    pub(crate) only_in_term: u64,
    pub(crate) answer: Answer,
}

/// Commands that will be queued together.
#[derive(Default)]
struct Group {
    ops: Vec<Op>,
    encoded: Vec<u8>,
    growth: Option<Holding>,
}

/// Clones are handles to the same queue.
#[derive(Clone, Debug)]
pub(crate) struct ProposalQueue {
    shared: Arc<Shared>,
    limits: Limits,
    timeout: Duration,
    /// Decides whether a command has room.
    table: Option<Room>,
}

#[derive(Clone)]
struct Room(Arc<SharedTable>);

impl std::fmt::Debug for Room {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Room")
    }
}

#[derive(Debug)]
struct Shared {
    waiting: Mutex<VecDeque<Queued>>,
    filled: Notify,
    open: Arc<Open>,
    /// Set when the `Taker` is dropped.
    closed: AtomicBool,
}

/// Totals of the unanswered commands.
#[derive(Debug, Default)]
struct Open {
    commands: AtomicUsize,
    /// Bytes of large commands.
    large_bytes: AtomicUsize,
}

/// The queue capacity that commands occupy until they are answered.
#[derive(Debug)]
pub(super) struct Places {
    open: Arc<Open>,
    commands: usize,
    large_bytes: usize,
    /// The room of the commands in the table.
    _growth: Option<Holding>,
}

impl Drop for Places {
    fn drop(&mut self) {
        self.open
            .commands
            .fetch_sub(self.commands, Ordering::Relaxed);
        self.open
            .large_bytes
            .fetch_sub(self.large_bytes, Ordering::Relaxed);
    }
}

impl ProposalQueue {
    /// Returns the queue and its consumer end.
    pub(crate) fn new(limits: &Limits, timeout: Duration) -> (Self, Taker) {
        let shared = Arc::new(Shared {
            waiting: Mutex::default(),
            filled: Notify::new(),
            open: Arc::default(),
            closed: AtomicBool::new(false),
        });
        let taker = Taker {
            shared: Arc::clone(&shared),
        };
        let queue = Self {
            shared,
            limits: limits.clone(),
            timeout,
            table: None,
        };
        (queue, taker)
    }

    /// Makes the queue refuse commands for which this table has no room.
    pub(crate) fn within(mut self, table: Arc<SharedTable>) -> Self {
        self.table = Some(Room(table));
        self
    }

    fn admit(&self, op: &Op) -> Result<Option<Holding>, ProposeError> {
        let admitted = self.table.as_ref().map(|table| table.0.admit(op));
        admitted
            .unwrap_or(Ok(None))
            .map_err(|_| ProposeError::TableFull)
    }

    /// The size limit for one command.
    pub(crate) fn op_bytes_max(&self) -> usize {
        self.limits.op_bytes
    }

    /// Proposes a command in the given life of this node.
    pub(crate) fn propose(&self, op: Op, incarnation: u64) -> Proposal {
        self.propose_in_term(op, incarnation, 0)
    }

    /// Proposes a decision of the leader, which takes effect in term `only_in_term` or not at all.
    pub(crate) fn propose_in_term(&self, op: Op, incarnation: u64, only_in_term: u64) -> Proposal {
        let growth = match self.admit(&op) {
            Ok(growth) => growth,
            Err(error) => return super::refused(error),
        };
        let mut encoded = Vec::new();
        encoding::put_op(&op, &mut encoded);
        let ops = vec![op];
        let group = Group {
            ops,
            encoded,
            growth,
        };
        Proposal {
            outcome: self.enqueue(group, incarnation, only_in_term),
        }
    }

    /// Proposes several commands in the given life of this node. They are answered in groups.
    pub(crate) fn propose_all(&self, ops: Vec<Op>, incarnation: u64) -> Proposals {
        let mut groups = Vec::new();
        let close = |group: &mut Group, groups: &mut Vec<_>| {
            let group = std::mem::take(group);
            if !group.ops.is_empty() {
                groups.push((group.ops.len(), self.enqueue(group, incarnation, 0)));
            }
        };
        let mut group = Group::default();
        group.ops.reserve(ops.len().min(self.limits.batch_ops));
        for op in ops {
            let growth = match self.admit(&op) {
                Ok(growth) => growth,
                Err(error) => {
                    close(&mut group, &mut groups);
                    groups.push((1, super::refusal(error)));
                    continue;
                }
            };
            let before = group.encoded.len();
            encoding::put_op(&op, &mut group.encoded);
            // A group must fit into one batch. A large command gets a group of its own.
            if before > 0 && group.encoded.len() > self.limits.batch_bytes {
                let own = group.encoded.split_off(before);
                close(&mut group, &mut groups);
                group.encoded = own;
            }
            group.ops.push(op);
            match (&mut group.growth, growth) {
                (Some(held), Some(more)) => held.take_over(more),
                (held, more) => *held = held.take().or(more),
            }
            let Limits {
                batch_ops,
                batch_bytes,
                ..
            } = self.limits;
            if group.ops.len() == batch_ops || group.encoded.len() > batch_bytes {
                close(&mut group, &mut groups);
            }
        }
        close(&mut group, &mut groups);
        Proposals { groups }
    }

    fn enqueue(
        &self,
        group: Group,
        incarnation: u64,
        only_in_term: u64,
    ) -> oneshot::Receiver<Outcomes> {
        let Group {
            ops,
            encoded,
            growth,
        } = group;
        let (reply, outcomes) = oneshot::channel();
        let (commands, bytes) = (ops.len(), encoded.len());
        let places = match self.places(commands, bytes, growth) {
            Ok(places) => places,
            Err(error) => {
                let _ = reply.send(Err(error));
                return outcomes;
            }
        };
        let answer = Answer {
            reply,
            count: commands,
            deadline: Instant::now() + self.timeout + TIME_PER_MIB * (bytes >> 20) as u32,
            places,
        };
        let queued = Queued {
            ops,
            encoded,
            incarnation,
            only_in_term,
            answer,
        };
        let was_empty = {
            let mut waiting = self.shared.waiting.lock();
            waiting.push_back(queued);
            waiting.len() == 1
        };
        if was_empty {
            self.shared.filled.notify_one();
        }
        outcomes
    }

    fn places(
        &self,
        commands: usize,
        bytes: usize,
        growth: Option<Holding>,
    ) -> Result<Places, ProposeError> {
        if self.shared.closed.load(Ordering::Acquire) {
            return Err(ProposeError::Stopped);
        }
        if commands == 1 && bytes > self.limits.op_bytes {
            return Err(ProposeError::TooLarge {
                bytes,
                limit: self.limits.op_bytes,
            });
        }
        let large_bytes = match bytes > self.limits.batch_bytes {
            true => bytes,
            false => 0,
        };
        let open = &self.shared.open;
        let places = Places {
            open: Arc::clone(open),
            commands,
            large_bytes,
            _growth: growth,
        };
        let commands = open.commands.fetch_add(commands, Ordering::Relaxed) + commands;
        let before = open.large_bytes.fetch_add(large_bytes, Ordering::Relaxed);
        // The first large command is accepted even if it exceeds `large_bytes_waiting`.
        let is_much = before > 0 && large_bytes > 0;
        let is_full = is_much && before + large_bytes > self.limits.large_bytes_waiting;
        match commands > self.limits.proposals_waiting || is_full {
            true => Err(ProposeError::Overloaded),
            false => Ok(places),
        }
    }
}

/// The consumer end of the queue.
#[derive(Debug)]
pub(crate) struct Taker {
    shared: Arc<Shared>,
}

impl Taker {
    #[cfg(test)]
    pub(crate) fn is_empty(&self) -> bool {
        self.shared.waiting.lock().is_empty()
    }

    /// Removes the oldest group, if any.
    pub(super) fn try_take(&mut self) -> Option<Queued> {
        self.shared.waiting.lock().pop_front()
    }

    /// Removes the oldest group; waits while the queue is empty.
    pub(super) async fn take(&mut self) -> Queued {
        loop {
            if let Some(queued) = self.try_take() {
                return queued;
            }
            self.shared.filled.notified().await;
        }
    }
}

impl Drop for Taker {
    fn drop(&mut self) {
        self.shared.closed.store(true, Ordering::Release);
        self.shared.waiting.lock().clear();
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use raftmq_proto::v1::{Message as MqttMessage, SetRetained, op::Kind};

    use super::*;
    use crate::table::Outcome;

    fn op(payload_bytes: usize) -> Op {
        let message = MqttMessage {
            payload: vec![0; payload_bytes].into(),
            ..Default::default()
        };
        Op {
            kind: Some(Kind::SetRetained(SetRetained {
                message: Some(message),
                epoch: 0,
            })),
        }
    }

    fn queue(limits: &Limits) -> (ProposalQueue, Taker) {
        ProposalQueue::new(limits, Duration::from_secs(1))
    }

    #[tokio::test]
    async fn a_full_queue_refuses_and_an_answer_frees_capacity() {
        let limits = Limits {
            proposals_waiting: 2,
            ..Limits::default()
        };
        let (queue, mut taker) = queue(&limits);
        let _first = queue.propose(op(1), 1);
        let _second = queue.propose(op(1), 1);
        assert_eq!(queue.propose(op(1), 1).await, Err(ProposeError::Overloaded));
        let taken = taker.take().await;
        assert_eq!(
            queue.propose(op(1), 1).await,
            Err(ProposeError::Overloaded),
            "taken is not answered"
        );
        drop(taken);
        let _third = queue.propose(op(1), 1);
        assert!(taker.try_take().is_some() && taker.try_take().is_some());
    }

    #[tokio::test]
    async fn only_the_first_large_command_may_exceed_the_queues_byte_limit() {
        let limits = Limits {
            large_bytes_waiting: 2 << 20,
            op_bytes: 4 << 20,
            ..Limits::default()
        };
        let (queue, mut taker) = queue(&limits);
        let refused = queue.propose(op(5 << 20), 1).await;
        assert_matches!(refused, Err(ProposeError::TooLarge { .. }));
        let _large = queue.propose(op(3 << 20), 1);
        let another = queue.propose(op(1 << 20), 1);
        assert_eq!(another.await, Err(ProposeError::Overloaded));
        let _small = queue.propose(op(1), 1);
        drop(taker.take().await);
        let _another = queue.propose(op(1 << 20), 1);
        assert!(taker.try_take().is_some() && taker.try_take().is_some());
    }

    #[tokio::test]
    async fn proposals_fail_when_the_sender_has_stopped() {
        let (queue, taker) = queue(&Limits::default());
        let proposal = queue.propose(op(1), 1);
        drop(taker);
        assert_eq!(proposal.await, Err(ProposeError::Stopped));
        assert_eq!(queue.propose(op(1), 1).await, Err(ProposeError::Stopped));
    }

    /// Each group fits into a batch, or is one large command.
    #[tokio::test]
    async fn commands_that_are_proposed_together_are_taken_in_groups() {
        let limits = Limits {
            batch_ops: 3,
            batch_bytes: 1000,
            ..Limits::default()
        };
        let (queue, mut taker) = queue(&limits);
        let sizes = [1, 1, 1, 1, 600, 600, 5000, 1];
        let proposals = queue.propose_all(sizes.map(op).to_vec(), 1);
        let mut groups = Vec::new();
        while let Some(queued) = taker.try_take() {
            groups.push(queued.ops.len());
            let outcomes = queued.ops.iter().map(|_| Outcome::Retained);
            match groups.len() {
                2 => queued.answer.give(Err(ProposeError::Unknown)),
                _ => queued.answer.give(Ok(outcomes.collect())),
            }
        }
        assert_eq!(groups, [3, 2, 1, 1, 1]);
        let outcomes = proposals.outcomes().await;
        let failed: Vec<_> = outcomes.iter().map(Result::is_err).collect();
        assert_eq!(
            failed,
            [false, false, false, true, true, false, false, false]
        );
    }
}
