//! Diagnostics beyond the status: table hashes, configured peers that are not members, and disk latency.

use raftmq_proto::v1::{Checkpoint, Op, op::Kind};
use raftmq_telemetry::latency::Histogram;

use super::Store;
use crate::commands::checkpoints::NoTableHash;
use crate::config::Peer;
use crate::error::ProposeError;
use crate::storage::log::FlushTimes;
use crate::table::Outcome;

impl Store {
    /// The clock of this machine. `None`: the node does not have the cluster's time.
    pub fn clock(&self) -> Option<raftmq_proto::v1::ClockState> {
        self.inner.service.leases.time.state()
    }

    /// Writes an entry at which all nodes hash their tables, and returns its index when every node
    /// that is up has applied it.
    ///
    /// # Errors
    /// As [`Store::propose`].
    pub async fn checkpoint(&self) -> Result<u64, ProposeError> {
        let kind = Some(Kind::Checkpoint(Checkpoint {}));
        match self.propose(Op { kind }).await? {
            Outcome::Checkpoint { index } => Ok(index),
            refused => Err(ProposeError::NotReady(format!("{refused:?}"))),
        }
    }

    /// The hash of this node's table at the entry that a node's [`Store::checkpoint`] wrote. Waits until
    /// this node has applied it; the caller sets a deadline.
    ///
    /// # Errors
    /// [`NoTableHash`].
    pub async fn table_hash(&self, index: u64) -> Result<u64, NoTableHash> {
        let mut applied = self.inner.followers.progress.subscribe();
        let reached = applied.wait_for(|applied| *applied >= index).await;
        reached.map_err(|_| NoTableHash)?;
        self.inner.followers.checkpoints.at(index).await
    }

    /// Configured peers that are not members; the list of peers does not add nodes to an existing cluster. Empty until
    /// this node is a member.
    pub fn peers_outside(&self) -> Vec<Peer> {
        let members = self.members();
        let wanted = self.inner.local.wanted.borrow();
        let peers = wanted
            .as_ref()
            .map_or(&self.inner.peers[..], |wanted| &wanted.peers)
            .iter();
        let outside = peers.filter(|peer| !members.is_empty() && !members.contains_key(&peer.id));
        outside.cloned().collect()
    }

    /// Whether the [wanted members](Store::want_members) lack this node, and the cluster has yet to remove it.
    pub fn awaits_removal(&self) -> bool {
        let local = &self.inner.local;
        let lacks = |peers: &[Peer]| peers.iter().all(|peer| peer.id != local.node_id);
        let is_surplus = local
            .wanted
            .borrow()
            .as_ref()
            .is_some_and(|wanted| lacks(&wanted.peers));
        is_surplus && !local.is_removed() && self.members().contains_key(&local.node_id)
    }

    /// Warns the operator at startup. Before this node is a member, `formation` logs the reason for waiting.
    pub(super) fn warn_of_peers_outside(&self) {
        if self.inner.local.wanted.borrow().is_some() {
            return;
        }
        for peer in self.peers_outside() {
            tracing::warn!(
                node = peer.id,
                address = peer.address,
                "cluster.peers names a node that is not a member of the cluster. Without cluster.manage_members, the \
                 list adds no node to a cluster that exists: run 'raftmq ctl join', or take the node out of the list"
            );
        }
    }

    /// How long each member keeps the others waiting.
    pub fn delays(&self) -> Vec<raftmq_proto::v1::NodeDelay> {
        self.inner.service.leases.pings.delays()
    }

    /// The round trips to each other node.
    pub fn round_trips(&self) -> Vec<(u64, Histogram)> {
        self.inner.service.leases.pings.round_trips()
    }

    /// The commits of both Raft groups while this node was their leader.
    pub fn commit_times(&self) -> Histogram {
        let groups = [&self.inner.leader, &self.inner.queues.group.leader];
        groups.iter().map(|link| link.merger.commit_times()).sum()
    }

    /// Tells the other nodes how many connections this one has, and how many more it can take.
    pub fn report_capacity(&self, report: Vec<raftmq_proto::v1::Capacity>) {
        let capacities = &self.inner.service.leases.pings.capacities;
        capacities.set(self.inner.local.node_id, report);
    }

    /// Whether this node can hardly take further clients, while another one can.
    pub fn is_fuller_than_another(&self) -> bool {
        let own = self.inner.local.node_id;
        let capacities = &self.inner.service.leases.pings.capacities;
        capacities.is_fuller(own, || self.table().read().view().takers_beside(own))
    }

    /// Latency of log writes.
    pub fn flush_times(&self) -> FlushTimes {
        self.inner.log.flush_times()
    }
}
