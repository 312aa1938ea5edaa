//! The store's public interface.

mod diagnostics;
mod leader_contact;
mod lost_wills;
mod members;
mod open;
mod protocol;
mod queue_wiring;
mod readiness;
mod shutdown;
mod wiring;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use openraft::ServerState;
use parking_lot::Mutex;
use raftmq_proto::v1::raft_server::RaftServer;
use raftmq_proto::v1::{LargePledge, Op};
use tokio::sync::watch;
use tokio::task::JoinHandle;

use crate::clock::Moment;
use crate::commands::applied::Followers;
use crate::commands::batcher::{self, Proposal, ProposalQueue, Proposals};
use crate::commands::settled::Pledge;
use crate::config::{Peer, Timing};
use crate::error::{ProposeError, ReadError};
use crate::membership::Members;
use crate::membership::formation::Formation;
use crate::network::MESSAGE_BYTES_MAX;
use crate::network::peer_versions::PeerVersions;
use crate::node::lease::Lease;
use crate::node::local::LocalNode;
use crate::queue_log::QueueLog;
use crate::raft::election::Search;
use crate::raft::leader::LeaderLink;
use crate::raft::leadership_transfer::LeadershipTransfer;
use crate::raft::quorum::QuorumContact;
use crate::raft::read_index::{ReadIndex, Scope};
use crate::rollback::origin::Origin;
use crate::service::{RaftService, ServiceParts};
use crate::status::{ClusterStatus, MemberStatus, Role, one_for_each_node};
use crate::storage::failure::Failure;
use crate::storage::identity::Identity;
use crate::storage::log::LogStore;
use crate::table::{Drain, SharedTable};
use crate::types::{Member, RaftMetrics};

/// This node's replica of the table. Clones are handles to the same store. The node takes part in the cluster until
/// [`Store::shutdown`] or until the last handle is dropped.
#[derive(Clone)]
pub struct Store {
    pub(crate) inner: Arc<Inner>,
}

pub(crate) struct Inner {
    pub(crate) local: Arc<LocalNode>,
    /// The list of peers from this node's configuration.
    peers: Vec<Peer>,
    origin: Origin,
    timing: Timing,
    failure: Failure,
    log: LogStore,
    followers: Arc<Followers>,
    queues: QueueLog,
    pub(crate) leader: LeaderLink,
    search: Search,
    contact: Arc<QuorumContact>,
    queue: ProposalQueue,
    read_index: ReadIndex,
    formation: watch::Receiver<Formation>,
    pub(crate) service: Arc<ServiceParts>,
    members: Arc<Members>,
    hand_over: Arc<LeadershipTransfer>,
    tasks: Mutex<Vec<JoinHandle<()>>>,
}

impl Drop for Inner {
    fn drop(&mut self) {
        self.queues.replica.proposals.end_life();
        for task in self.tasks.lock().drain(..) {
            task.abort();
        }
    }
}

/// How long [`Store::settled`] waits at most.
const SETTLE_MAX: Duration = Duration::from_secs(1);
/// The limit of [`Store::large_settled`]. A command of 16 MiB times out sooner.
const LARGE_SETTLE_MAX: Duration = Duration::from_secs(30);

impl Store {
    /// The gRPC service that the other nodes call. Serve it at the configured RPC address from startup: the cluster
    /// cannot form without it.
    pub fn service(&self) -> RaftServer<RaftService> {
        RaftServer::new(RaftService {
            parts: Arc::clone(&self.inner.service),
        })
        .max_decoding_message_size(MESSAGE_BYTES_MAX)
        .max_encoding_message_size(MESSAGE_BYTES_MAX)
    }

    /// Proposes a command. Never blocks and may be called on any thread. The future resolves when the command has taken
    /// effect on every node that serves. Each error documents whether the command may still have taken effect.
    pub fn propose(&self, op: Op) -> Proposal {
        let inner = &self.inner;
        if inner.failure.reason().is_some() {
            return batcher::refused(ProposeError::Stopped);
        }
        if !inner.local.is_up() || inner.local.is_leaving() {
            return batcher::refused(ProposeError::NotReady(self.why_not_up()));
        }
        inner.queue.propose(op, inner.local.incarnation())
    }

    /// Like [`Store::propose`], for several commands. They are answered in groups.
    pub fn propose_all(&self, ops: Vec<Op>) -> Proposals {
        let inner = &self.inner;
        if inner.failure.reason().is_some() {
            return batcher::all_refused(ops.len(), ProposeError::Stopped);
        }
        if !inner.local.is_up() || inner.local.is_leaving() {
            let why = ProposeError::NotReady(self.why_not_up());
            return batcher::all_refused(ops.len(), why);
        }
        inner.queue.propose_all(ops, inner.local.incarnation())
    }

    /// The limit on a command's encoded size; see [`Limits::op_bytes`](crate::Limits::op_bytes).
    pub fn op_bytes_max(&self) -> usize {
        self.inner.queue.op_bytes_max()
    }

    /// The table as this node has applied it.
    pub fn table(&self) -> &Arc<SharedTable> {
        &self.inner.followers.table
    }

    /// The queues of the persistent sessions.
    pub fn queues(&self) -> &QueueLog {
        &self.inner.queues
    }

    /// A handle with which any thread can check whether this node may serve.
    pub fn lease(&self) -> Lease {
        self.inner.followers.lease.clone()
    }

    /// If this node leads, transfers leadership to a node that accepts clients and continues as a follower. Waits at
    /// most `limit`. Returns `true` if this node is not the leader afterwards.
    pub async fn hand_over_leadership(&self, limit: Duration) -> bool {
        self.inner.hand_over.transfer(limit).await
    }

    /// Whether this node's Raft considers itself the leader.
    pub fn leads(&self) -> bool {
        self.inner.hand_over.leads()
    }

    /// Watches the table's drain order for this node.
    pub fn own_drain(&self) -> watch::Receiver<Option<Drain>> {
        self.inner.followers.own_drain.subscribe()
    }

    /// Waits until this node's table shows everything that was committed before the call
    /// (linearizable read, Raft §6.4). Concurrent calls share one round.
    pub async fn read_barrier(&self) -> Result<(), ReadError> {
        let barrier = async {
            let index = loop {
                if self.inner.failure.reason().is_some() {
                    return Err(ReadError::Stopped);
                }
                match self.inner.read_index.ask(Scope::Cluster).await {
                    Ok(index) => break index,
                    Err(_) => {
                        self.inner
                            .leader
                            .changed_within(Duration::from_millis(20))
                            .await
                    }
                }
            };
            let mut applied = self.inner.followers.progress.subscribe();
            let reached = applied.wait_for(|applied| *applied >= index).await;
            reached.map(drop).map_err(|_| ReadError::Stopped)
        };
        tokio::time::timeout(self.inner.timing.propose, barrier)
            .await
            .unwrap_or(Err(ReadError::TimedOut))
    }

    /// Call this before reading the table for a command that will be proposed. Hold the pledge until the proposal has
    /// taken effect; see [`Store::settled`].
    pub fn pledge(&self) -> Pledge {
        self.inner.followers.settled.pledge()
    }

    /// Call this after a proposal has taken effect. Waits until the local table contains every command that a node
    /// pledged before it applied that proposal. Gives up after one second if a node is slow or cannot report.
    ///
    /// Does not wait for large messages, but returns them: see [`Store::large_settled`].
    pub async fn settled(&self) -> Vec<LargePledge> {
        let followers = &self.inner.followers;
        let applied = |node| {
            followers
                .progress
                .of(node, node == self.inner.local.node_id)
        };
        let up = followers
            .fence
            .routing()
            .into_iter()
            .chain([self.inner.local.node_id]);
        let up: Vec<_> = up.map(|node| (node, applied(node))).collect();
        let deadline = tokio::time::Instant::now() + SETTLE_MAX;
        let _ = tokio::time::timeout_at(deadline, followers.settled.reached(&up)).await;
        // Read before catching up, so that the table gets every large message that is missing in this list.
        let large = followers.settled.large();
        let _ = tokio::time::timeout_at(deadline, self.catch_up()).await;
        large
    }

    /// Waits until the local table contains these large messages, or until their nodes have given them up.
    pub async fn large_settled(&self, pledges: &[LargePledge]) {
        if pledges.is_empty() {
            return;
        }
        let settling = async {
            self.inner.followers.settled.large_ended(pledges).await;
            self.catch_up().await;
        };
        let _ = tokio::time::timeout(LARGE_SETTLE_MAX, settling).await;
    }

    /// Waits until this node has applied every entry that another node has reported as applied.
    async fn catch_up(&self) {
        let index = self.inner.followers.settled.highest_applied();
        let mut applied = self.inner.followers.progress.subscribe();
        let _ = applied.wait_for(|applied| *applied >= index).await;
    }

    /// Which version of the protocol this node speaks with each of the others.
    pub fn peer_versions(&self) -> &PeerVersions {
        &self.inner.local.peer_versions
    }

    /// This node's identity.
    pub fn identity(&self) -> Identity {
        self.inner.local.identity()
    }

    /// The incarnation stored on disk; see [`Identity::incarnation`].
    pub fn incarnation(&self) -> u64 {
        self.inner.local.incarnation()
    }

    /// Whether this node has needed a snapshot while it served, and waits to be declared down.
    pub fn has_given_up(&self) -> bool {
        self.inner.local.has_given_up()
    }

    /// Resolves with the reason when this node's storage fails. The node then stops serving and must be restarted.
    pub async fn failed(&self) -> String {
        self.inner.failure.failed().await.to_string()
    }

    /// This node's view of the cluster.
    pub fn status(&self) -> ClusterStatus {
        let inner = &self.inner;
        let metrics = inner.leader.raft.metrics().borrow().clone();
        let membership = metrics.membership_config.membership();
        let leader = self
            .confirmed_leader(&metrics)
            .and_then(|id| membership.get_node(&id))
            .map(|member| member.node_id);
        let members = membership
            .nodes()
            .map(|(id, member)| self.member_status(*id, member, &metrics));
        ClusterStatus {
            cluster_id: inner.local.cluster_id().map(str::to_owned),
            leader,
            term: metrics.current_term,
            role: role(&metrics, leader),
            last_log_index: metrics.last_log_index.unwrap_or(0),
            committed_index: inner.log.committed_index().unwrap_or(0),
            applied_index: inner.followers.progress.own(),
            snapshot_index: metrics.snapshot.map(|id| id.index),
            log_bytes: inner.log.bytes(),
            members: one_for_each_node(members.collect()),
        }
    }

    /// The address of each member, by node id. The members come from the Raft log, not from the configured list of
    /// peers. Empty before the node is part of a cluster.
    pub fn members(&self) -> BTreeMap<u64, String> {
        let leader = &self.inner.leader;
        let metrics = leader.raft.server_metrics();
        let metrics = metrics.borrow();
        let membership = metrics.membership_config.membership();
        let mut members: Vec<_> = membership.nodes().collect();
        // Learners sort last and win in the map: during a replacement, the new data directory is the learner.
        members.sort_unstable_by_key(|(id, _)| !membership.voter_ids().any(|voter| voter == **id));
        let reached = members
            .into_iter()
            .map(|(_, member)| (member.node_id, leader.pool.address_of(member)));
        reached.collect()
    }

    fn member_status(&self, raft_id: u64, member: &Member, metrics: &RaftMetrics) -> MemberStatus {
        let followers = &self.inner.followers;
        let is_self = raft_id == self.inner.local.raft_id;
        let replicated = metrics
            .replication
            .as_ref()
            .and_then(|replication| replication.get(&raft_id).copied().flatten());
        let contact = self
            .inner
            .contact
            .last_of(raft_id)
            .filter(|_| metrics.state == ServerState::Leader && !is_self);
        MemberStatus {
            node_id: member.node_id,
            name: member.name.clone(),
            address: self.inner.leader.pool.address_of(member),
            is_voter: metrics
                .membership_config
                .membership()
                .voter_ids()
                .any(|id| id == raft_id),
            is_up: followers
                .lives
                .get()
                .get(&member.node_id)
                .is_some_and(|life| life.is_up),
            applied_index: followers.progress.of(member.node_id, is_self),
            replicated_index: replicated.map(|id| id.index),
            last_contact: contact.map(|at| Moment::now().since(at)),
        }
    }
}

fn role(metrics: &RaftMetrics, leader: Option<u64>) -> Role {
    match metrics.state {
        ServerState::Learner => Role::Learner,
        ServerState::Follower => Role::Follower,
        ServerState::Candidate => Role::Candidate,
        ServerState::Leader if leader.is_none() => Role::Follower,
        ServerState::Leader => Role::Leader,
        ServerState::Shutdown => Role::Stopped,
    }
}
