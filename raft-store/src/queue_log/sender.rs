//! Sends this node's batches to the leader, and repeats each one until it is committed.

use std::sync::Arc;
use std::time::Duration;

use prost::Message;
use raftmq_proto::v1::QueueEntry;
use tokio::time::Instant;

use super::cadence::{Cadence, Urgency};
use super::gathering::Gathering;
use super::health::Health;
use super::proposals::Proposals;
use crate::clock::Moment;
use crate::node::lease::Lease;
use crate::raft::leader::LeaderLink;
use crate::raft::merger::EncodedBatch;

/// The pause after a refusal, unless the leader changes sooner.
const RETRY: Duration = Duration::from_millis(20);

pub(crate) struct Sender {
    pub(crate) proposals: Arc<Proposals>,
    pub(crate) leader: LeaderLink,
    pub(crate) lease: Lease,
    pub(crate) health: Arc<Health>,
    pub(crate) commit_delay: Duration,
}

impl Sender {
    pub(crate) async fn run(self) {
        let mut gathering = Gathering::default();
        loop {
            let may_wait = self.until_due().await;
            let Some((batch, mut over)) = self.proposals.next_batch() else {
                continue;
            };
            let (bytes, sent) = (batch.encoded_len() as u64, Instant::now());
            let entry = QueueEntry {
                batches: vec![batch],
            }
            .encode_to_vec()
            .into();
            let from = Some(self.leader.local.raft_id);
            self.health.set_uncommitted(Some(Moment::now()));
            let answered = tokio::select! {
                answered = &mut over => Some(answered),
                () = self.commit(EncodedBatch { entry, ops: 1, may_wait, from }) => None,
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

    /// Waits until the next batch is due. Returns whether the leader may hold it for those of other nodes.
    async fn until_due(&self) -> bool {
        let mut urgency = self.proposals.wait_above(None).await;
        let since = Instant::now();
        while urgency != Urgency::Awaited {
            let cadence = Cadence {
                delay: self.commit_delay,
                last_patient: *self.proposals.last_patient.lock(),
                has_peers: !self.leader.is_only_voter(),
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
