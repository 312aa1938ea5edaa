//! Sends this node's batches to the leader, and repeats each one until it is committed.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use prost::Message;
use raftmq_proto::v1::QueueEntry;
use tokio::sync::oneshot;
use tokio::time::Instant;

use super::cadence::{Cadence, Urgency};
use super::gathering::Gathering;
use super::health::Health;
use super::proposals::{Answered, Proposals};
use crate::clock::Moment;
use crate::node::lease::Lease;
use crate::raft::leader::LeaderLink;
use crate::raft::merger::EncodedBatch;
use crate::raft::pipeline::Pipeline;

/// The pause after a refusal, unless the leader changes sooner.
const RETRY: Duration = Duration::from_millis(20);

pub(crate) struct Sender {
    pub(crate) proposals: Arc<Proposals>,
    pub(crate) leader: LeaderLink,
    pub(crate) lease: Lease,
    pub(crate) health: Arc<Health>,
    pub(crate) commit_delay: Duration,
}

/// The sender's state of a batch in flight.
struct Flight {
    /// Resolves when the batch is applied or lost.
    over: oneshot::Receiver<Answered>,
    /// `None` once the leader has confirmed the batch.
    uncommitted_since: Option<Moment>,
}

impl Sender {
    pub(crate) async fn run(self) {
        let mut gathering = Gathering::default();
        let mut pipeline = Pipeline::default();
        loop {
            let may_wait = self.until_due(pipeline.commit_time()).await;
            self.add_batch(&mut pipeline, may_wait);
            let Some(first) = pipeline.submission() else {
                continue;
            };
            let bytes = first.entry.len() as u64;
            if let Some(answered) = self.finish_batches(&mut pipeline, first).await
                && let Some((more, limit)) =
                    gathering.plan(answered.records, bytes, pipeline.commit_time())
            {
                let begun = Instant::now();
                let gathered = self.proposals.wait_for_records(answered.proposed + more);
                let _ = tokio::time::timeout(limit, gathered).await;
                gathering.waited(begun.elapsed(), limit);
            }
        }
    }

    fn add_batch(&self, pipeline: &mut Pipeline<Flight>, may_wait: bool) {
        let Some((batch, over)) = self.proposals.next_batch() else {
            return;
        };
        let batches = vec![batch];
        let encoded = EncodedBatch {
            entry: QueueEntry { batches }.encode_to_vec().into(),
            ops: 1,
            may_wait,
            from: Some(self.leader.local.raft_id),
        };
        let flight = Flight {
            over,
            uncommitted_since: Some(Moment::now()),
        };
        pipeline.push(encoded, flight);
    }

    /// Commits the first batch and those that follow it, until none is in flight. Returns the answer of the last one.
    async fn finish_batches(
        &self,
        pipeline: &mut Pipeline<Flight>,
        first: EncodedBatch,
    ) -> Option<Answered> {
        let mut committing = pin!(self.commit(first).fuse());
        let mut answered = None;
        loop {
            let uncommitted = pipeline
                .states()
                .find_map(|flight| flight.uncommitted_since);
            self.health.set_uncommitted(uncommitted);
            let successor = self.until_successor(pipeline);
            let Some(oldest) = pipeline.states().next() else {
                return answered;
            };
            tokio::select! {
                biased;
                over = &mut oldest.over => {
                    answered = over.ok();
                    pipeline.pop();
                }
                () = &mut committing => {
                    pipeline.states().for_each(|flight| flight.uncommitted_since = None);
                }
                () = successor => {
                    self.add_batch(pipeline, false);
                    committing.set(self.commit(pipeline.submission()?).fuse());
                }
            }
        }
    }

    /// Waits until a further batch should follow those in flight. A single voter has no second flush to overlap.
    fn until_successor<'s>(
        &'s self,
        pipeline: &Pipeline<Flight>,
    ) -> impl Future<Output = ()> + use<'s> {
        let due = pipeline.next_due();
        let free_bytes = pipeline.free_bytes() as u64;
        async move {
            if let Some(due) = due {
                self.proposals.wait_above(Some(Urgency::Lazy)).await;
                tokio::time::sleep_until(due).await;
                if self.proposals.unsent_bytes() <= free_bytes && !self.leader.is_only_voter() {
                    return;
                }
            }
            std::future::pending().await
        }
    }

    /// Waits until the next batch is due. Returns whether the leader may hold it for those of other nodes.
    async fn until_due(&self, commit_time: Duration) -> bool {
        let mut urgency = self.proposals.wait_above(None).await;
        let since = Instant::now();
        while urgency != Urgency::Awaited {
            let cadence = Cadence {
                delay: self.commit_delay,
                last_patient: *self.proposals.last_patient.lock(),
                has_peers: !self.leader.is_only_voter(),
                commit_time,
            };
            let (due, now) = (cadence.due(urgency, since), Instant::now());
            if due <= now {
                return cadence.expects_company(urgency, now);
            }
            match tokio::time::timeout_at(due, self.proposals.wait_above(Some(urgency))).await {
                Ok(greater) => urgency = greater,
                Err(_) => return cadence.expects_company(urgency, due),
            }
        }
        false
    }

    /// Returns when the batch is committed, or when Raft has stopped.
    async fn commit(&self, batch: EncodedBatch) {
        let mut metrics = self.leader.roles.clone();
        while metrics.has_changed().is_ok() {
            metrics.borrow_and_update();
            tokio::select! {
                submitted = self.leader.submit(batch.clone()) => if submitted.is_ok() { return },
                _ = metrics.changed() => continue,
            }
            // Without the lease as a condition, a leader that is cut off would fill its disk with copies.
            while tokio::time::timeout(RETRY, metrics.changed())
                .await
                .is_err()
                && !self.lease.is_held()
            {}
        }
    }
}
