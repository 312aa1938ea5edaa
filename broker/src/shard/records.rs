//! The shard's records on their way to the replicated queues, and the work that waits for them.
//!
//! The records of a turn are one proposal. Proposals have positions from 1, and are applied in that order.

use super::sessions::SessionKey;
use crate::engine::Engine;
use raftmq_mqtt::publication::Publication;
use raftmq_store::{
    Proposer, RecordsLost, RecordsProposal, Urgency,
    queues::{Claim, Record, Records, Source},
};
use std::{
    collections::VecDeque,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, Waker},
};
use tokio::sync::oneshot;

/// Buffers do not keep a larger capacity from one turn to the next.
const CAPACITY_KEPT_BYTES: usize = 64 * 1024;

/// Work that waits for a proposal.
pub(super) enum Wait {
    /// A condition of this pending acknowledgement.
    Ack(usize),
    /// The session continues to read its queue.
    Serve(SessionKey),
    /// A task. The sender is dropped if the proposal is lost.
    Task(oneshot::Sender<()>),
}

pub(super) struct RecordBuffer {
    engine: Arc<Engine>,
    proposer: Proposer,
    staged: Records,
    urgency: Urgency,
    in_flight: VecDeque<RecordsProposal>,
    /// The position of the last proposal whose outcome the shard has handled.
    applied: u64,
    /// By ascending position.
    waits: VecDeque<(u64, Wait)>,
    /// Connections whose output waits for a proposal.
    pub held: Vec<SessionKey>,
    /// The encoded targets for the next call of [`RecordBuffer::publish`].
    pub targets: Vec<u8>,
    frame: Vec<u8>,
    poller: Option<Waker>,
}

impl RecordBuffer {
    pub fn new(engine: Arc<Engine>) -> RecordBuffer {
        RecordBuffer {
            proposer: engine.store.queues().proposer(),
            engine,
            staged: Records::default(),
            urgency: Urgency::Lazy,
            in_flight: VecDeque::new(),
            applied: 0,
            waits: VecDeque::new(),
            held: Vec::new(),
            targets: Vec::new(),
            frame: Vec::new(),
            poller: None,
        }
    }

    /// Stages a record. Nothing waits for `Done`, so that record alone is not worth a commit.
    pub fn push(&mut self, record: &Record<'_>) {
        if !matches!(record, Record::Done { .. }) {
            self.urgency = Urgency::Awaited;
        }
        self.staged.push(record);
    }

    pub fn append(&mut self, records: &Records) {
        self.urgency = Urgency::Awaited;
        self.staged.append(records);
    }

    /// Stages a message for the collected `targets`.
    pub fn publish(&mut self, source: Source, publication: &Publication<'_>, at_ms: u64) {
        let mut staged = std::mem::take(&mut self.staged);
        self.publish_into(&mut staged, source, publication, at_ms);
        (self.staged, self.urgency) = (staged, Urgency::Awaited);
    }

    /// Like `publish`, but appends the record to `records`.
    pub fn publish_into(
        &mut self,
        records: &mut Records,
        source: Source,
        publication: &Publication<'_>,
        at_ms: u64,
    ) {
        if !self.targets.is_empty() {
            publication.append_to(&mut self.frame);
        }
        records.push(&Record::Published {
            source,
            at_ms,
            frame: &self.frame,
            targets: &self.targets,
        });
        self.frame.clear();
        self.targets.clear();
    }

    /// Whether a message that nobody waits for must be dropped.
    pub fn is_full(&self) -> bool {
        self.engine.store.queues().is_congested() || self.engine.are_queues_full()
    }

    pub fn staged_bytes(&self) -> usize {
        self.staged.as_bytes().len()
    }

    /// The position of the proposal with the latest record.
    pub fn position(&self) -> u64 {
        self.proposed() + u64::from(!self.staged.is_empty())
    }

    pub fn proposed(&self) -> u64 {
        self.applied + self.in_flight.len() as u64
    }

    pub fn applied(&self) -> u64 {
        self.applied
    }

    /// Schedules work for the time when the record that was just staged is applied.
    pub fn wait(&mut self, wait: Wait) {
        debug_assert!(self.position() > self.applied);
        self.urgency = Urgency::Awaited;
        self.waits.push_back((self.position(), wait));
    }

    /// Resolves when all records so far are applied, and fails if one is lost.
    pub fn barrier(&mut self) -> oneshot::Receiver<()> {
        let (sender, receiver) = oneshot::channel();
        match self.position() == self.applied {
            true => _ = sender.send(()),
            false => self.wait(Wait::Task(sender)),
        }
        receiver
    }

    /// Proposes the staged records.
    pub fn hand_over(&mut self) {
        if self.staged.is_empty() {
            return;
        }
        let next = Records::with_capacity(self.staged_bytes().min(CAPACITY_KEPT_BYTES));
        let records = std::mem::replace(&mut self.staged, next);
        let urgency = std::mem::replace(&mut self.urgency, Urgency::Lazy);
        self.in_flight
            .push_back(self.proposer.propose(records, urgency));
        self.frame.shrink_to(CAPACITY_KEPT_BYTES);
        self.targets.shrink_to(CAPACITY_KEPT_BYTES);
        if let Some(poller) = self.poller.take() {
            poller.wake();
        }
    }

    /// The stale claims of the oldest proposal. Close their connections, then call [`RecordBuffer::advance`]. After an
    /// error, close all connections, then call [`RecordBuffer::abandon`].
    pub fn poll_outcome(&mut self, cx: &mut Context<'_>) -> Poll<Result<Vec<Claim>, RecordsLost>> {
        match self.in_flight.front_mut() {
            Some(oldest) => Pin::new(oldest).poll(cx),
            None => {
                self.poller = Some(cx.waker().clone());
                Poll::Pending
            }
        }
    }

    /// Counts the oldest proposal as applied, which releases the output that waited for it.
    pub fn advance(&mut self) {
        self.in_flight.pop_front();
        self.applied += 1;
    }

    /// The next work whose proposal is applied.
    pub fn pop_due(&mut self) -> Option<Wait> {
        self.waits
            .front()
            .filter(|(position, _)| *position <= self.applied)?;
        self.waits.pop_front().map(|(_, wait)| wait)
    }

    /// Gives up all records, and returns the work that waited for them.
    pub fn abandon(&mut self) -> impl Iterator<Item = Wait> + use<> {
        let fresh = RecordBuffer {
            applied: self.position(),
            ..RecordBuffer::new(self.engine.clone())
        };
        std::mem::replace(self, fresh)
            .waits
            .into_iter()
            .map(|(_, wait)| wait)
    }
}
