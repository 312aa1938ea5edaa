//! Whether the leader that Raft names is one with a majority.
//!
//! Raft names the winner of the last election that it knows, however long ago the majority was lost. Monitoring must
//! see that outage, also on the leader itself and on a follower that still hears it.

use std::time::Duration;

use super::Store;
use crate::clock::Moment;
use crate::types::RaftMetrics;

impl Store {
    /// The Raft id of the leader, if there is recent evidence that it reaches a majority.
    pub(super) fn confirmed_leader(&self, metrics: &RaftMetrics) -> Option<u64> {
        let inner = &self.inner;
        // By then a failover or the longest tolerated flush is over, so a healthy cluster does not flap.
        let limit = inner.timing.patience() * 2;
        let now = Moment::now();
        let is_recent = |at: Option<Moment>| at.is_some_and(|at| now.since(at) < limit);
        let leader = metrics.current_leader?;
        let is_confirmed = if leader == inner.local.raft_id {
            let voters = metrics.membership_config.membership().get_joint_config();
            is_recent(
                inner
                    .contact
                    .last(leader, metrics.current_term, voters, now),
            )
        } else {
            is_recent(inner.service.leader_seen.at()) && !self.is_refused(now, limit)
        };
        is_confirmed.then_some(leader)
    }

    /// Whether the leader denies this follower the answers that need a majority: leases while the node is up, and read
    /// indexes while it waits to begin a life.
    fn is_refused(&self, now: Moment, limit: Duration) -> bool {
        match self.inner.followers.lease.end() {
            Some(end) => now.since(end) + self.inner.timing.lease >= limit,
            None => !self.inner.local.is_up() && self.inner.queues.group.read_index.is_failing(),
        }
    }
}
