//! Makes a leader give way if its heartbeats arrive but it cannot serve.
//!
//! For openraft, a leader works while its heartbeats are answered, and its followers elect no other.
//! Yet a firewall can drop their requests, and a wrong MTU can drop all large packets, so that the queues commit nothing.
//! Every node therefore keeps sending requests for a lease, which also say whether its queues are stalled, and how fast
//! its disk is.
//!
//! The leader applies a commit only after its own flush, and a CONNECT needs several commits in a row. So a leader also
//! gives way if only its own disk is slow.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;

use raftmq_platform::clock::until_tick;

use crate::clock::Moment;
use crate::raft::leader::Leadership;
use crate::raft::leader::leads_others;
use crate::raft::leadership_transfer::LeadershipTransfer;
use crate::storage::log::FlushTimes;

/// A disk counts as fast if the leader's flushes take this many times as long.
const FAST_FACTOR: u32 = 4;

/// The time of each node's flushes if it reports one, by Raft id.
type Flushes = BTreeMap<u64, Option<Duration>>;

/// A node's request for a lease: when it came, and the flush time in it.
type Report = (Moment, Option<Duration>);

/// How well the group of the queues works on this node.
pub(crate) trait QueueHealth: Send + Sync {
    /// Whether this node's batch has found no commit for too long, or the group has no leader that reaches this node.
    fn is_stalled(&self) -> bool;

    /// The times of the flushes, which both groups share.
    fn flush_times(&self) -> FlushTimes;
}

/// When each node last reached this one and reported working queues, by Raft id. Clones share it.
#[derive(Clone, Debug, Default)]
pub(crate) struct Served(Arc<Mutex<BTreeMap<u64, Report>>>);

impl Served {
    pub(crate) fn note(&self, raft_id: u64, flush: Option<Duration>) {
        self.0.lock().insert(raft_id, (Moment::now(), flush));
    }

    fn since(&self, moment: Moment) -> Flushes {
        let mut served = self.0.lock();
        served.retain(|_, (at, _)| *at >= moment);
        served
            .iter()
            .map(|(id, (_, flush))| (*id, *flush))
            .collect()
    }
}

pub(crate) struct Abdication {
    pub(crate) transfer: Arc<LeadershipTransfer>,
    pub(crate) served: Served,
    pub(crate) queue_health: Arc<dyn QueueHealth>,
}

impl Abdication {
    /// Runs as long as the store.
    pub(crate) async fn run(self) {
        let timing = &self.transfer.timing;
        // The term, and the earliest time to give way in it.
        let mut due = (0, Moment::now());
        // A new leader may need an interim leader and two elections before the queues work.
        let first_grace = timing.answer() * 4;
        let mut grace = first_grace;
        loop {
            self.transfer.leader.wait_until(leads_others).await;
            tokio::time::sleep(until_tick(timing.heartbeat)).await;
            let now = Moment::now();
            let served = self.served.since(now - timing.lease);
            let Some(leadership) = self.transfer.leader.leadership() else {
                continue;
            };
            if due.0 != leadership.term {
                due = (leadership.term, now + grace);
            }
            match self.trouble(&leadership, &served, now) {
                None if now + timing.answer() > due.1 => {
                    (due.1, grace) = (now + timing.answer(), first_grace)
                }
                Some(reason) if now >= due.1 => {
                    tracing::warn!(
                        reason,
                        "this node leads, but cannot serve, and gives way to another one; check its disk, its firewall and the MTU"
                    );
                    self.transfer
                        .abdicate(|id| self.is_faster(id, &served))
                        .await;
                    // If all disks are slow, no leader does better, and each needs more time.
                    (due.0, grace) = (0, (grace * 2).min(first_grace * 16));
                }
                _ => {}
            }
        }
    }

    /// Whether this node's flushes take longer than a heartbeat, and that node's are fast.
    fn is_faster(&self, raft_id: u64, served: &Flushes) -> bool {
        let timing = &self.transfer.timing;
        let own = self.queue_health.flush_times().sustained(timing.answer());
        let other = served.get(&raft_id).copied().flatten();
        own > timing.heartbeat && other.is_some_and(|other| other < own / FAST_FACTOR)
    }

    /// Why the other voters would do better without this leader. They must be a majority by themselves.
    fn trouble(
        &self,
        leadership: &Leadership,
        served: &Flushes,
        now: Moment,
    ) -> Option<&'static str> {
        let LeadershipTransfer {
            local,
            contact,
            timing,
            ..
        } = &*self.transfer;
        let follows = |id: &&u64| {
            **id != local.raft_id
                && contact
                    .last_of(**id)
                    .is_some_and(|at| now.since(at) < timing.lease)
        };
        let are_majority = |counts: &dyn Fn(&u64) -> bool| {
            leadership.voters.iter().all(|voters| {
                let others = voters.iter().filter(follows).filter(|id| counts(id));
                2 * others.count() > voters.len()
            })
        };
        if are_majority(&|id| !served.contains_key(id)) {
            Some("a majority answers its heartbeats, but gets no lease or no commit from it")
        } else if self.queue_health.is_stalled() && are_majority(&|_| true) {
            Some("its queues commit nothing")
        } else if are_majority(&|id| self.is_faster(*id, served)) {
            Some("its disk is much slower than those of a majority")
        } else {
            None
        }
    }
}
