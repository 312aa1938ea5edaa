//! The shard's records on their way to the replicated queues, and the work that waits for them.
//!
//! The records of a turn are one proposal. Proposals have positions from 1, and are applied in that order.

use super::{entries::SessionKey, unapplied::UnappliedMessages};
use crate::node::{
    engine::Engine,
    ids::AckId,
    router::{Addressee, GroupMember},
};
use raftmq_mqtt::publication::Publication;
use raftmq_store::{
    Proposer, RecordsLost, RecordsProposal, Urgency,
    queues::{Applied, Burst, Record, Records, Source, Target},
    streams::{GroupChange, StreamId, StreamRecord},
};
use std::{
    collections::VecDeque,
    pin::Pin,
    task::{Context, Poll, Waker},
};
use tokio::sync::oneshot;

/// Buffers do not keep a larger capacity from one turn to the next.
const CAPACITY_KEPT_BYTES: usize = 64 * 1024;

/// Work that waits for a proposal.
pub(crate) enum Wait {
    /// A condition of this pending acknowledgement: the record of its message, which ends at this offset of its proposal.
    Ack(AckId, usize),
    /// A condition of this pending acknowledgement: the release of the packet identifier of its dropped message.
    Released(AckId),
    /// The session continues to read its queue.
    Serve(SessionKey),
    /// The session's connection has had its CONNACK, and begins to read its queue.
    Claimed(SessionKey),
    /// A task. The sender is dropped if the proposal is lost.
    Task(oneshot::Sender<()>),
}

/// The staged records, and the positions of the proposals. [`RecordSender`] does the I/O.
pub(crate) struct RecordBuffer {
    staged: Records,
    urgency: Urgency,
    /// The position of the last proposal.
    proposed: u64,
    /// The position of the last proposal whose outcome the shard has handled.
    applied: u64,
    /// By ascending position.
    waits: VecDeque<(u64, Wait)>,
    /// Connections whose output waits for a proposal.
    held: Vec<SessionKey>,
    /// The last place of the table's outbox that was staged here.
    carried: u64,
    for_memory: UnappliedMessages,
    /// The encoded targets of the current [`Draft`].
    targets: Vec<u8>,
    frame: Vec<u8>,
}

impl Default for RecordBuffer {
    fn default() -> RecordBuffer {
        RecordBuffer {
            staged: Records::default(),
            urgency: Urgency::Idle,
            proposed: 0,
            applied: 0,
            waits: VecDeque::new(),
            held: Vec::new(),
            carried: 0,
            for_memory: UnappliedMessages::default(),
            targets: Vec::new(),
            frame: Vec::new(),
        }
    }
}

impl RecordBuffer {
    /// Stages a record. Nothing waits for the end of a delivery, so those records alone are not worth a commit.
    pub fn push(&mut self, record: &Record<'_>) {
        let urgency = match record {
            Record::Done { .. }
            | Record::Stream(
                StreamRecord::Finished { .. }
                | StreamRecord::Group {
                    change: GroupChange::Settled { .. } | GroupChange::Refused { .. },
                    ..
                },
            ) => Urgency::Lazy,
            _ => Urgency::Awaited,
        };
        self.push_as(record, urgency);
    }

    #[inline]
    pub fn push_as(&mut self, record: &Record<'_>, urgency: Urgency) {
        self.urgency = self.urgency.max(urgency);
        self.staged.push(record);
    }

    pub fn urgency(&self) -> Urgency {
        self.urgency
    }

    /// Notes that only a patient publisher waits for the records that have raised the urgency from `before`.
    pub fn relax(&mut self, before: Urgency) {
        self.urgency = self.urgency.min(before.max(Urgency::Patient));
    }

    /// Keeps the staged records from waiting for others.
    pub fn hurry(&mut self) {
        self.urgency = Urgency::Awaited;
    }

    pub fn append(&mut self, records: &Records) {
        self.urgency = Urgency::Awaited;
        self.staged.append(records);
    }

    /// Notes that the caller stages the table's outbox up to `place`. Returns the last place that was staged before.
    pub fn carry_upto(&mut self, place: u64) -> u64 {
        let before = self.carried;
        self.carried = before.max(place);
        before
    }

    /// Begins the record of a message.
    #[inline(always)]
    pub fn draft<'d>(&'d mut self, publication: &'d Publication<'d>) -> Draft<'d> {
        Draft {
            buffer: self,
            publication,
        }
    }

    /// Counts the staged record of a message for sessions in memory. Returns all such messages that are not applied.
    pub fn count_for_memory(&mut self, frame_bytes: u64) -> Burst {
        let position = self.position();
        self.for_memory.add(frame_bytes, position, self.applied)
    }

    pub fn staged_bytes(&self) -> usize {
        self.staged.as_bytes().len()
    }

    /// The position of the proposal with the latest record.
    pub fn position(&self) -> u64 {
        self.proposed() + u64::from(!self.staged.is_empty())
    }

    pub fn proposed(&self) -> u64 {
        self.proposed
    }

    pub fn applied(&self) -> u64 {
        self.applied
    }

    /// Schedules work for the time when the record that was just staged is applied.
    pub fn wait(&mut self, wait: Wait) {
        self.wait_as(wait, Urgency::Awaited);
    }

    /// Has an acknowledgement wait for the message that was just staged.
    pub fn wait_for_message(&mut self, ack: AckId) {
        self.wait(Wait::Ack(ack, self.staged_bytes()));
    }

    pub fn wait_as(&mut self, wait: Wait, urgency: Urgency) {
        debug_assert!(self.position() > self.applied);
        self.urgency = self.urgency.max(urgency);
        debug_assert!(
            self.waits
                .back()
                .is_none_or(|(last, _)| *last <= self.position())
        );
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

    /// The staged records as the next proposal.
    #[must_use]
    pub fn take_staged(&mut self) -> Option<(Records, Urgency)> {
        if self.staged.is_empty() {
            return None;
        }
        let next = Records::with_capacity(self.staged_bytes().min(CAPACITY_KEPT_BYTES));
        let records = std::mem::replace(&mut self.staged, next);
        let urgency = std::mem::replace(&mut self.urgency, Urgency::Idle);
        self.proposed += 1;
        self.frame.shrink_to(CAPACITY_KEPT_BYTES);
        self.targets.shrink_to(CAPACITY_KEPT_BYTES);
        Some((records, urgency))
    }

    /// Counts the oldest proposal as applied, which releases the output that waited for it.
    pub fn advance(&mut self) {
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
            proposed: self.position(),
            ..RecordBuffer::default()
        };
        std::mem::replace(self, fresh)
            .waits
            .into_iter()
            .map(|(_, wait)| wait)
    }

    /// Remembers a connection whose output waits for a proposal.
    pub fn hold(&mut self, key: SessionKey) {
        self.held.push(key);
    }

    /// The next connection to write again after a proposal was applied.
    pub fn pop_held(&mut self) -> Option<SessionKey> {
        self.held.pop()
    }
}

/// The record of a message while its targets are collected. It borrows the buffer, so the targets cannot end up in the
/// record of another message.
#[must_use = "the targets get nothing unless the record is staged"]
pub(crate) struct Draft<'d> {
    buffer: &'d mut RecordBuffer,
    publication: &'d Publication<'d>,
}

impl Draft<'_> {
    pub fn add_target(&mut self, target: Target<'_>) {
        target.append_to(&mut self.buffer.targets);
    }

    /// Adds streams, which keep the publisher's user name with the message.
    pub fn add_streams(&mut self, streams: &[StreamId], user: &str) {
        for id in streams {
            self.add_target(Target::stream(*id, user));
        }
    }

    /// Adds a subscriber, unless its options exclude the message.
    #[inline(always)]
    pub fn add_subscriber(&mut self, subscriber: &Addressee) {
        subscriber.append_target(self.publication, &mut self.buffer.targets);
    }

    #[inline(always)]
    pub fn add_member(&mut self, group: &str, member: &GroupMember) {
        member.append_target(group, self.publication, &mut self.buffer.targets);
    }

    #[inline(always)]
    fn has_targets(&self) -> bool {
        !self.buffer.targets.is_empty()
    }

    /// Stages the record for the proposal of this turn.
    pub fn stage(mut self, source: Source, at_ms: u64) {
        self.append_to(None, source, at_ms);
        self.buffer.urgency = Urgency::Awaited;
    }

    /// Like `stage`, but discards a record without targets. Returns whether it was staged.
    #[inline(always)]
    pub fn stage_if_addressed(self, source: Source, at_ms: u64) -> bool {
        let has_targets = self.has_targets();
        if has_targets {
            self.stage(source, at_ms);
        }
        has_targets
    }

    /// The record, for a later [`RecordBuffer::append`].
    pub fn into_record(mut self, source: Source, at_ms: u64) -> Records {
        let mut record = Records::default();
        self.append_to(Some(&mut record), source, at_ms);
        record
    }

    /// Appends the record to `records`, or else to the staged ones.
    #[inline(always)]
    fn append_to(&mut self, records: Option<&mut Records>, source: Source, at_ms: u64) {
        if self.has_targets() {
            self.publication.append_to(&mut self.buffer.frame);
        }
        let records = records.unwrap_or(&mut self.buffer.staged);
        records.push(&Record::Published {
            source,
            at_ms,
            frame: &self.buffer.frame,
            targets: &self.buffer.targets,
        });
        self.buffer.frame.clear();
    }
}

impl Drop for Draft<'_> {
    #[inline(always)]
    fn drop(&mut self) {
        self.buffer.targets.clear();
    }
}

/// One series of proposals. After a loss the shard needs a new one.
pub(crate) struct RecordSender {
    proposer: Proposer,
    in_flight: VecDeque<RecordsProposal>,
    poller: Option<Waker>,
}

impl RecordSender {
    pub fn new(engine: &Engine) -> RecordSender {
        RecordSender {
            proposer: engine.store.queues().proposer(),
            in_flight: VecDeque::new(),
            poller: None,
        }
    }

    /// Proposes the staged records.
    pub fn send(&mut self, buffer: &mut RecordBuffer) {
        let Some((records, urgency)) = buffer.take_staged() else {
            return;
        };
        self.in_flight
            .push_back(self.proposer.propose(records, urgency));
        if let Some(poller) = self.poller.take() {
            poller.wake();
        }
    }

    /// The results of the oldest proposal. Close its stale connections, then call [`RecordBuffer::advance`]. After an
    /// error, close all connections, then call [`RecordBuffer::abandon`].
    pub fn poll_outcome(&mut self, cx: &mut Context<'_>) -> Poll<Result<Applied, RecordsLost>> {
        match self.in_flight.front_mut() {
            Some(oldest) => {
                let outcome = std::task::ready!(Pin::new(oldest).poll(cx));
                self.in_flight.pop_front();
                Poll::Ready(outcome)
            }
            None => {
                self.poller = Some(cx.waker().clone());
                Poll::Pending
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{CLAIM, publication};
    use raftmq_mqtt::codec::QoS;
    use raftmq_store::queues::{Options, Path};

    const DONE: Record<'static> = Record::Done {
        claim: CLAIM,
        first: 1,
        last: 1,
    };

    fn propose(records: &mut RecordBuffer) -> Urgency {
        records.take_staged().expect("staged records").1
    }

    #[test]
    fn work_waits_for_its_own_proposal_and_makes_it_urgent() {
        let mut records = RecordBuffer::default();
        assert!(records.barrier().try_recv().is_ok());
        records.push(&DONE);
        assert_eq!(propose(&mut records), Urgency::Lazy);
        records.push(&DONE);
        let _applied = records.barrier();
        assert_eq!(propose(&mut records), Urgency::Awaited);
        records.advance();
        assert!(records.pop_due().is_none());
        records.advance();
        assert!(matches!(records.pop_due(), Some(Wait::Task(_))));
    }

    #[test]
    fn a_patient_publisher_holds_back_no_record_that_another_client_awaits() {
        let mut records = RecordBuffer::default();
        for (first, both) in [
            (Urgency::Idle, Urgency::Patient),
            (Urgency::Awaited, Urgency::Awaited),
        ] {
            records.push_as(&DONE, first);
            let before = records.urgency();
            records.hurry();
            records.relax(before);
            assert_eq!(propose(&mut records), both);
        }
    }

    #[test]
    fn the_targets_of_an_abandoned_draft_do_not_get_the_next_message() {
        let (mut records, message) = (RecordBuffer::default(), publication(QoS::AtLeastOnce));
        let mut draft = records.draft(&message);
        let options = Options {
            qos: 1,
            retain: false,
            packed_ids: &[],
            group: "",
        };
        draft.add_target(Target {
            session: CLAIM.session,
            path: Path::Queue,
            options,
        });
        assert!(draft.has_targets());
        drop(draft);
        assert!(
            !records
                .draft(&message)
                .stage_if_addressed(Source::Unchecked, 0)
        );
        assert!(records.take_staged().is_none());
    }

    #[test]
    fn lost_records_fail_their_waiters_and_positions_go_on() {
        let mut records = RecordBuffer::default();
        records.push(&DONE);
        propose(&mut records);
        records.push(&DONE);
        let mut applied = records.barrier();
        assert_eq!(records.abandon().count(), 1);
        assert_eq!(
            applied.try_recv(),
            Err(oneshot::error::TryRecvError::Closed)
        );
        records.push(&DONE);
        assert_eq!((records.applied(), records.position()), (2, 3));
    }
}
