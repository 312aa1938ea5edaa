//! Leadership transfer.
//!
//! openraft's own transfer lets the voters forget the leader at once. But our leases rest on their refusal to vote within
//! `Timing::refusal` of a request, and nodes of protocol 18 have no such message. So the leader stops accepting commands,
//! sends no heartbeats for that long, and then asks the most up-to-date follower to stand for election. Leases outlast
//! the pause (`Timing::lease`), so all nodes keep serving.

use std::mem::DropGuard;
use std::sync::Arc;
use std::time::{Duration, Instant};

use raftmq_proto::v1 as proto;

use crate::clock::Moment;
use crate::config::Timing;
use crate::network::pool::Purpose;
use crate::node::local::LocalNode;
use crate::raft::leader::{Leader, LeaderLink};
use crate::raft::quorum::QuorumContact;
use crate::table::SharedTable;
use crate::types::Member;

/// Transfers this node's leadership to another node.
pub(crate) struct LeadershipTransfer {
    pub(crate) local: Arc<LocalNode>,
    pub(crate) leader: LeaderLink,
    pub(crate) table: Arc<SharedTable>,
    pub(crate) timing: Timing,
    pub(crate) contact: Arc<QuorumContact>,
    /// Held during a transfer.
    pub(crate) lock: tokio::sync::Mutex<()>,
}

impl LeadershipTransfer {
    /// If this node leads, transfers leadership to a node that accepts clients and continues as a follower. Waits at
    /// most `limit`. Returns `true` if this node is not the leader afterwards.
    pub(crate) async fn transfer(&self, limit: Duration) -> bool {
        let _alone = self.lock.lock().await;
        if !self.leads() {
            return true;
        }
        let Some(successor) = self
            .successor()
            .filter(|(_, member)| self.takes_clients(member))
        else {
            return false;
        };
        if self.local.is_leaving() {
            return false;
        }
        let _back = DropGuard::new(self, Self::resume_service);
        let end = Instant::now() + limit;
        let _ = tokio::time::timeout(limit, self.pause_heartbeats_for(successor, end)).await;
        !self.leads()
    }

    /// Like [`LeadershipTransfer::transfer`], but for shutdown: any voter that is up qualifies, and commands stay
    /// refused.
    pub(crate) async fn transfer_for_shutdown(&self, end: Instant) {
        let _alone = self.lock.lock().await;
        if !self.leads() {
            return;
        }
        // A successor that is down is usually stopping, too. Otherwise a normal election follows.
        if let Some(successor) = self.successor().filter(|(_, member)| self.is_up(member)) {
            self.pause_heartbeats_for(successor, end).await;
        }
    }

    /// Lets any other voter take over, also one that is down because of this leader, but first one that
    /// `is_preferred`. If the successor cannot be asked, the silence leads to a normal election.
    pub(crate) async fn abdicate(&self, is_preferred: impl Fn(u64) -> bool) {
        let _alone = self.lock.lock().await;
        let Some(successor) = self.best_successor(is_preferred) else {
            return;
        };
        let _back = DropGuard::new(self, Self::resume_service);
        let limit = self.timing.answer() * 2;
        let deposed = async {
            self.pause_heartbeats_for(successor, Instant::now() + limit)
                .await;
            while self.leads() {
                self.leader.changed_within(self.timing.heartbeat).await;
            }
        };
        let _ = tokio::time::timeout(limit, deposed).await;
    }

    /// Whether this node's Raft considers itself the leader.
    pub(crate) fn leads(&self) -> bool {
        matches!(self.leader.current(), Some(Leader::ThisNode))
    }

    async fn pause_heartbeats_for(&self, (id, successor): (u64, Arc<Member>), end: Instant) {
        // Closing the merger also stops the heartbeats.
        self.leader.merger.close();
        self.silence(end).await;
        tracing::info!(to = successor.name, "handing over leadership");
        if let Ok(mut client) = self.leader.pool.client_of(&successor, Purpose::Raft) {
            let header = Some(self.local.header(id, &successor.disk_id));
            let campaign = client.campaign(proto::CampaignRequest { header }).await;
            if let Err(status) = campaign {
                tracing::info!(to = successor.name, %status, "it does not take it over");
                return;
            }
        }
        while self.leads() && Instant::now() < end {
            self.leader.changed_within(Duration::from_millis(20)).await;
        }
    }

    /// Waits until no voter has heard from this leader for long enough to vote for another node. Entries that were
    /// still in flight count as heartbeats, and so do the notices of their commits.
    async fn silence(&self, end: Instant) {
        let quiet = self.timing.refusal() + self.timing.heartbeat / 2;
        let begun = Moment::now();
        while Instant::now() < end {
            let voters: Vec<u64> = {
                let metrics = self.leader.raft.server_metrics();
                let metrics = metrics.borrow();
                metrics.membership_config.membership().voter_ids().collect()
            };
            let heard = voters.into_iter().filter_map(|id| self.contact.last_of(id));
            let heard = heard.chain(self.contact.last_notice());
            let last = heard.max().map_or(begun, |heard| heard.max(begun));
            let passed = Moment::now().since(last);
            if passed >= quiet {
                return;
            }
            tokio::time::sleep(quiet - passed).await;
        }
    }

    /// The other voter with the longest log, preferring voters that accept clients.
    fn successor(&self) -> Option<(u64, Arc<Member>)> {
        self.best_successor(|_| true)
    }

    fn best_successor(&self, is_preferred: impl Fn(u64) -> bool) -> Option<(u64, Arc<Member>)> {
        let metrics = self.leader.raft.metrics().borrow().clone();
        let membership = metrics.membership_config.membership();
        let replication = metrics.replication.as_ref()?;
        let others = membership
            .voter_ids()
            .filter(|id| *id != self.local.raft_id)
            .filter_map(|id| Some((id, membership.get_node(&id)?.clone())));
        others.max_by_key(|(id, member)| {
            let replicated = replication.get(id).copied().flatten();
            (self.takes_clients(member), is_preferred(*id), replicated)
        })
    }

    fn is_up(&self, member: &Member) -> bool {
        let table = self.table.read();
        table.is_node_up(member.node_id.into())
    }

    fn takes_clients(&self, member: &Member) -> bool {
        let table = self.table.read();
        let mut nodes = table.nodes();
        nodes.any(|(id, node)| u64::from(id) == member.node_id && node.takes_clients())
    }

    /// Resumes heartbeats and commands. A guard calls it, whether the transfer succeeded, failed or was cancelled.
    fn resume_service(&self) {
        if !self.local.is_leaving() {
            self.leader.merger.open();
        }
    }
}
