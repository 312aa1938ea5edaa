//! The initial formation of the cluster.
//!
//! All nodes have the same list of peers and may start in any order, at any time. Only the node with the lowest id may
//! form the cluster, and only after every listed peer has confirmed that it has the same list and has never been part
//! of a cluster. So a single node decides, and never while a peer is missing. The initial membership names each node's
//! data directory. The other nodes become members with the first Raft request that names their directory
//! (`service::admission`).
//!
//! A node with an empty directory whose peers already form a cluster is new, or has lost its disk. Its empty log must
//! not vote in place of a lost one. So it reports the reason and waits until an operator admits it (`membership`).
//!
//! The list of a cluster that has grown can lack its other members. But these keep calling the lost directory, so a node
//! that lists only itself listens for a moment before it forms a cluster.

mod waiting_log;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use openraft::errors::{InitializeError, RaftError};
use raftmq_proto::v1 as proto;
use tokio::sync::watch;

use crate::clock::Moment;
use crate::config::{Peer, Timing};
use crate::health::{NodeHealth, NodeState};
use crate::network::cause::cause;
use crate::network::pool::{PeerPool, Purpose};
use crate::node::local::LocalNode;
use crate::raft::Raft;
use crate::raft::roles::Roles;
use crate::types::Member;
use waiting_log::WaitingLog;

const RETRY_FIRST: Duration = Duration::from_millis(50);
const RETRY_LAST: Duration = Duration::from_secs(1);
/// The command that admits a node.
const JOIN: &str = "raftmq ctl join";

/// This node's progress towards membership.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Formation {
    /// The node is waiting; holds the reason.
    Waiting(String),
    /// The node cannot join in its current state; holds the reason and the remedy.
    Refused(NodeHealth),
    Formed,
}

pub(crate) struct Forming {
    pub(crate) local: Arc<LocalNode>,
    pub(crate) raft: Raft,
    pub(crate) roles: Roles,
    pub(crate) pool: Arc<PeerPool>,
    pub(crate) peers: Vec<Peer>,
    /// See [`StoreConfig::joins`](crate::StoreConfig::joins).
    pub(crate) joins: bool,
    /// Whether another machine can have been a member: the node lists peers, or its address is not a loopback address.
    pub(crate) is_reachable: bool,
    pub(crate) timing: Timing,
    pub(crate) state: watch::Sender<Formation>,
}

/// The conclusion from the peers' answers.
enum Finding {
    /// All peers are ready; holds the initial members.
    Ready(BTreeMap<u64, Member>),
    /// A node does not answer.
    Silent(String),
    Waiting(String),
    Refused(NodeHealth),
}

impl Finding {
    /// A refusal that the admission of this node ends.
    fn not_joined(problem: String, advice: String) -> Self {
        Self::Refused(NodeHealth::new(NodeState::NotJoined, problem).advising(advice))
    }
}

impl Forming {
    /// Ends when this node is part of a cluster.
    pub(crate) async fn run(self) {
        let mut pause = RETRY_FIRST;
        let mut log = WaitingLog::default();
        if self.is_reachable && self.peers.len() == 1 && self.local.cluster_id().is_none() {
            tokio::time::sleep(self.timing.election_max).await;
        }
        loop {
            // Mark the current value as seen: a new receiver would report it as a change.
            let mut metrics = self.roles.clone();
            metrics.borrow_and_update();
            if self.is_member() {
                break;
            }
            match self.probe_peers().await {
                Finding::Ready(members) if self.forms() => self.initialize(members).await,
                Finding::Ready(_) if self.joins => self.set(Formation::Waiting(
                    "waiting for a cluster to join (cluster.join): none of the listed nodes is part of one".into(),
                )),
                Finding::Ready(_) => self.set(Formation::Waiting(
                    "waiting for the first node to form the cluster".into(),
                )),
                Finding::Silent(reason) | Finding::Waiting(reason) => self.set(Formation::Waiting(reason)),
                Finding::Refused(reason) => self.set(Formation::Refused(reason)),
            }
            self.log_waiting(&mut log);
            let _ = tokio::time::timeout(pause, metrics.changed()).await;
            pause = (pause * 2).min(RETRY_LAST);
        }
        self.set(Formation::Formed);
    }

    /// Raft has a membership that includes this node.
    fn is_member(&self) -> bool {
        let metrics = self.raft.server_metrics();
        let metrics = metrics.borrow();
        metrics
            .membership_config
            .membership()
            .get_node(&self.local.raft_id)
            .is_some()
    }

    /// Whether it is this node that forms the cluster.
    fn forms(&self) -> bool {
        let lowest = self.peers.iter().all(|peer| self.local.node_id <= peer.id);
        lowest && !self.joins
    }

    fn set(&self, mut formation: Formation) {
        let is_managed = self.local.wanted.borrow().is_some();
        if let Formation::Refused(refusal) = &mut formation
            && is_managed
            && refusal.state == NodeState::NotJoined
        {
            *refusal = refusal.clone().advising(
                "With cluster.manage_members, the cluster admits this node without a command",
            );
        }
        let changed = self.state.send_if_modified(|state| {
            let changed = *state != formation;
            state.clone_from(&formation);
            changed
        });
        if let Formation::Refused(refusal) = formation
            && changed
        {
            let reason = refusal.to_string();
            // Adding or replacing a node passes through this state.
            match refusal.state == NodeState::NotJoined {
                true => tracing::info!(reason, "this node waits for '{JOIN}'"),
                false => tracing::error!(reason, "this node cannot become part of the cluster"),
            }
        }
    }

    fn log_waiting(&self, log: &mut WaitingLog) {
        if let Formation::Waiting(reason) = &*self.state.borrow()
            && log.admits(reason, Moment::now())
        {
            tracing::warn!(
                reason,
                "this node is not part of a cluster yet and serves no clients"
            );
        }
    }

    async fn probe_peers(&self) -> Finding {
        let others: Vec<&Peer> = self
            .peers
            .iter()
            .filter(|peer| peer.id != self.local.node_id)
            .collect();
        let answers = futures::future::join_all(others.iter().map(|peer| self.hello(peer))).await;
        let mut members = BTreeMap::from([(self.local.raft_id, self.local.member())]);
        let (mut waiting, mut silent) = (None, Vec::new());
        for (peer, answer) in others.into_iter().zip(answers) {
            match answer.and_then(|reply| self.check_peer(peer, reply)) {
                Ok((raft_id, member)) => drop(members.insert(raft_id, member)),
                Err(finding @ Finding::Refused(_)) => return finding,
                Err(Finding::Silent(reason)) => silent.push(reason),
                Err(finding) => waiting = Some(finding),
            }
        }
        if !silent.is_empty() {
            return Finding::Waiting(silent.join("; "));
        }
        waiting
            .or_else(|| self.judge_callers())
            .unwrap_or(Finding::Ready(members))
    }

    /// Refuses while an unlisted member of a cluster calls an earlier directory of this node. A node without peers
    /// keeps refusing when the calls end, because it has no other evidence.
    fn judge_callers(&self) -> Option<Finding> {
        let (caller, at) = self.local.last_caller()?;
        let is_current = self.peers.len() == 1 || Moment::now().since(at) < self.timing.answer();
        is_current.then(|| {
            let id = self.local.node_id;
            Finding::not_joined(
                format!("node {caller} is part of a cluster in which node {id} is a member with another data directory"),
                format!(
                    "To take the place of the lost one: {JOIN} {id} {}. If a new cluster was wanted: stop the old nodes, \
                     and restart this one",
                    self.local.address,
                ),
            )
        })
    }

    async fn hello(&self, peer: &Peer) -> Result<proto::HelloReply, Finding> {
        let silent = |reason: &str| {
            let (id, address) = (peer.id, &peer.address);
            Finding::Silent(format!("node {id} ({address}) does not answer: {reason}"))
        };
        let client = self.pool.client(&peer.address, Purpose::Raft);
        let mut client = client.map_err(|status| silent(status.message()))?;
        let header = Some(self.local.header(peer.id, ""));
        let request = proto::HelloRequest {
            header,
            peers_hash: self.local.peers_hash,
        };
        let reply = tokio::time::timeout(self.timing.connect() * 2, client.hello(request)).await;
        let reply = reply.map_err(|_| silent("no answer in time"))?;
        if !matches!(&reply, Ok(reply) if reply.get_ref().node_id == peer.id) {
            self.pool.redial(&peer.address, Purpose::Raft);
        }
        let versions = &self.local.peer_versions;
        let failed = |status| match versions.refusal(peer.id, &status) {
            Some(reason) => Finding::Refused(NodeHealth::new(NodeState::Incompatible, reason)),
            None => silent(&cause(&status)),
        };
        reply.map(tonic::Response::into_inner).map_err(failed)
    }

    /// Returns the peer as an initial member, or the reason why the cluster cannot be formed with it now.
    fn check_peer(&self, peer: &Peer, reply: proto::HelloReply) -> Result<(u64, Member), Finding> {
        let local = &self.local;
        if reply.node_id != peer.id {
            return Err(Finding::Waiting(format!(
                "{} is the address of node {}, the list of peers says {}",
                peer.address, reply.node_id, peer.id
            )));
        }
        if reply.initialized {
            return Err(self.judge_existing(peer, &reply));
        }
        if reply.peers_hash != local.peers_hash {
            return Err(Finding::Waiting(format!(
                "node {} ({}) has another list of peers than this node: make them the same",
                peer.id, peer.address
            )));
        }
        if !reply.cluster_id.is_empty() && Some(reply.cluster_id.as_str()) != local.cluster_id() {
            return Err(Finding::Waiting(format!(
                "node {} is forming cluster {}",
                peer.id, reply.cluster_id
            )));
        }
        let member = Member {
            node_id: peer.id,
            name: reply.name,
            address: peer.address.clone(),
            disk_id: reply.disk_id,
            address_is_fixed: false,
            founding_version: reply.newest_version,
        };
        Ok((reply.raft_id, member))
    }

    /// Handles a peer that is already part of a cluster.
    fn judge_existing(&self, peer: &Peer, reply: &proto::HelloReply) -> Finding {
        let local = &self.local;
        let members = reply
            .membership
            .iter()
            .flat_map(|membership| &membership.members);
        let same = members
            .clone()
            .find(|member| member.node_id == local.node_id);
        let id = local.node_id;
        let cluster = &reply.cluster_id;
        let join = format!("{JOIN} {id} {}", local.address);
        match same {
            Some(member) if member.disk_id == local.disk_id => Finding::Waiting(format!(
                "waiting for the leader of cluster {}",
                reply.cluster_id
            )),
            Some(_) => Finding::not_joined(
                format!(
                    "node {id} is already a member of cluster {cluster}, with another data directory"
                ),
                format!(
                    "This node's directory is empty, and an empty log must not vote in the place of a lost one. Give the \
                     node its old directory back, or have it take the place of the lost one: {join}. That needs a \
                     majority of the members with their data; without one, see 'raftmq recover --help'"
                ),
            ),
            None if members.clone().next().is_some() => Finding::not_joined(
                format!(
                    "node {} is part of cluster {cluster}, of which this node is not a member",
                    peer.id
                ),
                format!(
                    "To add this node: {join}. If a new cluster was wanted: all its nodes have to start with empty data \
                     directories"
                ),
            ),
            None => Finding::Waiting(format!(
                "waiting for node {} to learn its cluster's members",
                peer.id
            )),
        }
    }

    async fn initialize(&self, mut members: BTreeMap<u64, Member>) {
        // Only now is each member sure to have answered. Each carries the result, because any other can be removed.
        let spoken = members.values().map(|member| member.founding_version);
        let common = spoken.min().unwrap_or(0);
        for member in members.values_mut() {
            member.founding_version = common;
        }
        let cluster_id = match self.local.cluster_id() {
            Some(cluster_id) => cluster_id.to_owned(),
            None => uuid::Uuid::new_v4().to_string(),
        };
        if let Err(error) = self.local.join_cluster(&cluster_id) {
            self.set(Formation::Waiting(format!(
                "the identity cannot be written: {error}"
            )));
            return;
        }
        let members = members
            .into_iter()
            .map(|(id, member)| (id, Arc::new(member)));
        match self.raft.initialize(BTreeMap::from_iter(members)).await {
            Ok(()) => tracing::info!(cluster_id, "formed a new cluster"),
            Err(RaftError::APIError(InitializeError::NotAllowed(_))) => {}
            Err(error) => self.set(Formation::Waiting(format!(
                "the cluster cannot be formed: {error}"
            ))),
        }
    }
}
