//! Sends this node's batches to the leader, and repeats each one until it is committed.

use std::sync::Arc;
use std::time::{Duration, Instant};

use prost::Message;
use raftmq_proto::v1::QueueEntry;

use super::gathering::Gathering;
use super::health::Health;
use super::proposals::{Proposals, Urgency};
use crate::clock::Moment;
use crate::commands::batcher::EncodedBatch;
use crate::liveness::lease::Lease;
use crate::raft::leader::LeaderLink;

/// The longest wait of lazy proposals for an awaited one, whose commit they share. A chosen bound: a longer wait saves
/// more commits, but more deliveries are repeated if the node dies.
const LINGER: Duration = Duration::from_millis(20);
/// The pause after a refusal, unless the leader changes sooner.
const RETRY: Duration = Duration::from_millis(20);

pub(crate) struct Sender {
    pub(crate) proposals: Arc<Proposals>,
    pub(crate) leader: LeaderLink,
    pub(crate) lease: Lease,
    pub(crate) health: Arc<Health>,
}

impl Sender {
    pub(crate) async fn run(self) {
        let mut gathering = Gathering::default();
        loop {
            self.proposals.wait_for(Urgency::Lazy).await;
            let awaited = tokio::time::timeout(LINGER, self.proposals.wait_for(Urgency::Awaited));
            let urgency = awaited.await.map_or(Urgency::Lazy, |()| Urgency::Awaited);
            let Some((batch, mut over)) = self.proposals.next_batch() else {
                continue;
            };
            let (bytes, sent) = (batch.encoded_len() as u64, Instant::now());
            let entry = QueueEntry {
                batches: vec![batch],
            }
            .encode_to_vec()
            .into();
            self.health.set_uncommitted(Some(Moment::now()));
            let answered = tokio::select! {
                answered = &mut over => Some(answered),
                () = self.commit(EncodedBatch { entry, ops: 1, urgency }) => None,
            };
            self.health.set_uncommitted(None);
            let answered = match answered {
                Some(answered) => answered,
                None => over.await,
            };
            if let Ok(answered) = answered
                && let Some((more, limit)) = gathering.plan(answered.records, bytes, sent.elapsed())
            {
                let begun = Instant::now();
                let gathered = self.proposals.wait_for_records(answered.proposed + more);
                let _ = tokio::time::timeout(limit, gathered).await;
                gathering.waited(begun.elapsed(), limit);
            }
        }
    }

    /// Returns when the batch is committed, or when Raft has stopped.
    async fn commit(&self, batch: EncodedBatch) {
        let mut metrics = self.leader.raft.server_metrics();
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
