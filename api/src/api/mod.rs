//! State shared by all handlers: the configuration, the replicated table, and the nodes to query.

pub(crate) mod bookmarks;
pub(crate) mod followers;
mod probes;
pub(crate) mod waiting;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, RwLock};
use std::time::{Duration, Instant};

use futures::future::{BoxFuture, join_all};
use raftmq_api_types::{Code, Finding};
use raftmq_store::health::{NodeHealth, NodeState};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, watch};

use self::bookmarks::Bookmarks;
use self::followers::Followers;
use self::probes::Probes;
use crate::config::ApiConfig;
use crate::error::ApiError;
use crate::node::{Identity, Node, NodeError, PeerNode, TimelineRecorder};
use crate::rate::RateLimits;
use crate::replicated::ReplicatedView;

/// How fresh an answer from replicated state has to be.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Consistency {
    /// The state that this node has applied.
    Local,
    /// Includes every write acknowledged before the request (a read index from the leader, Raft §8).
    Leader,
}

/// The lifecycle phase of the process, for `/ready`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Phase {
    /// Some listeners are not up yet.
    Starting,
    /// The listeners accept connections.
    Serving,
    /// The node is about to stop, or an operator is draining it.
    Draining,
}

impl Phase {
    /// The health of the process. While it neither starts nor stops, that is the health of the `member`.
    pub fn health(self, member: impl FnOnce() -> NodeHealth) -> NodeHealth {
        match self {
            Phase::Starting => NodeHealth::new(NodeState::Starting, "the listeners are not up yet"),
            Phase::Draining => NodeHealth::new(NodeState::Stopping, "this node is shutting down"),
            Phase::Serving => member(),
        }
    }
}

/// The HTTP API of one node. Cheap to clone.
#[derive(Clone)]
pub struct Api {
    inner: Arc<Inner>,
}

struct Inner {
    config: RwLock<Arc<ApiConfig>>,
    replicated: Arc<dyn ReplicatedView>,
    identity: Arc<Identity>,
    address: String,
    local: Arc<dyn Node>,
    peers: Mutex<BTreeMap<u64, Arc<PeerNode>>>,
    probes: Probes,
    phase: watch::Receiver<Phase>,
    /// One permit for each `/tail` listener.
    listeners: Arc<Semaphore>,
    followers: Arc<Followers>,
    waiting: waiting::WaitingRequests,
    comparing: Semaphore,
    findings: Mutex<Vec<Finding<'static>>>,
    timeline: Arc<TimelineRecorder>,
    examined_at: Mutex<Option<Instant>>,
    uneven_since: Mutex<Option<Instant>>,
    rate_limits: RateLimits,
    retained_bookmarks: Bookmarks<String>,
    delayed_bookmarks: Bookmarks<(u64, u64)>,
}

/// The parts of an [`Api`].
pub struct ApiParts {
    /// Limits and the token.
    pub config: ApiConfig,
    /// The replicated table.
    pub replicated: Arc<dyn ReplicatedView>,
    /// This node's identifier and, once known, its cluster's.
    pub identity: Arc<Identity>,
    /// This node's rpc address, shown in its name.
    pub address: String,
    /// This node.
    pub local: Arc<dyn Node>,
    /// The timeline that `local` reports.
    pub timeline: Arc<TimelineRecorder>,
    /// The configured peers. Nodes that the table knows and this list does not are asked at the
    /// address in the table.
    pub peers: Vec<PeerNode>,
    /// The lifecycle phase of the process.
    pub phase: watch::Receiver<Phase>,
}

/// A query in flight.
pub(crate) type Asked<T> = BoxFuture<'static, Result<T, NodeError>>;

/// A node of the cluster and how to ask it.
#[derive(Clone)]
pub(crate) struct Member {
    pub(crate) id: u64,
    /// `{id}@{address}`.
    pub(crate) name: String,
    node: Result<Arc<dyn Node>, NodeError>,
}

impl Member {
    /// Asks the node, for at most `deadline`.
    pub(crate) async fn ask<T>(
        &self,
        deadline: Duration,
        question: impl FnOnce(Arc<dyn Node>) -> Asked<T>,
    ) -> Result<T, NodeError> {
        let node = self.node.clone()?;
        let answer = tokio::time::timeout(deadline, question(node)).await;
        answer.unwrap_or_else(|_| Err(self.late(deadline)))
    }

    fn late(&self, deadline: Duration) -> NodeError {
        NodeError::Late(self.name.clone(), deadline)
    }
}

impl Api {
    /// Assembles the API. Does no I/O.
    pub fn new(parts: ApiParts) -> Self {
        let peers = parts
            .peers
            .into_iter()
            .map(|peer| (peer.id(), Arc::new(peer)));
        let inner = Inner {
            listeners: Arc::new(Semaphore::new(parts.config.max_listeners)),
            followers: Arc::default(),
            waiting: waiting::WaitingRequests::default(),
            rate_limits: RateLimits::new(&parts.config),
            retained_bookmarks: Bookmarks::default(),
            delayed_bookmarks: Bookmarks::default(),
            config: RwLock::new(Arc::new(parts.config)),
            replicated: parts.replicated,
            identity: parts.identity,
            address: parts.address,
            local: parts.local,
            peers: Mutex::new(peers.collect()),
            probes: Probes::default(),
            phase: parts.phase,
            comparing: Semaphore::new(1),
            findings: Mutex::default(),
            timeline: parts.timeline,
            examined_at: Mutex::default(),
            uneven_since: Mutex::default(),
        };
        Self {
            inner: Arc::new(inner),
        }
    }

    /// The current configuration.
    pub(crate) fn config(&self) -> Arc<ApiConfig> {
        let config = self.inner.config.read();
        config.unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Replaces the tokens and the row limit for new requests. `None` is the default of each.
    pub fn reconfigure(
        &self,
        http_bearer_token: Option<String>,
        http_read_only_token: Option<String>,
        max_row_limit: Option<u32>,
    ) {
        let config = self.inner.config.write();
        let mut config = config.unwrap_or_else(PoisonError::into_inner);
        *config = Arc::new(ApiConfig {
            http_bearer_token,
            http_read_only_token,
            max_row_limit: max_row_limit
                .unwrap_or(ApiConfig::default().max_row_limit)
                .max(1),
            is_row_limit_set: max_row_limit.is_some(),
            ..(**config).clone()
        });
    }

    /// Records that the API has moved to another address.
    pub fn listens_at(&self, address: std::net::IpAddr) {
        let config = self.inner.config.write();
        let mut config = config.unwrap_or_else(PoisonError::into_inner);
        Arc::make_mut(&mut config).listens_on_loopback = address.is_loopback();
    }

    /// The rate limits, fixed at startup.
    pub(crate) fn rate_limits(&self) -> &RateLimits {
        &self.inner.rate_limits
    }

    pub(crate) fn retained_bookmarks(&self) -> &Bookmarks<String> {
        &self.inner.retained_bookmarks
    }

    pub(crate) fn delayed_bookmarks(&self) -> &Bookmarks<(u64, u64)> {
        &self.inner.delayed_bookmarks
    }

    pub(crate) fn replicated(&self) -> &dyn ReplicatedView {
        self.inner.replicated.as_ref()
    }

    pub(crate) fn own_id(&self) -> u64 {
        self.inner.identity.node_id()
    }

    pub(crate) fn local(&self) -> &Arc<dyn Node> {
        &self.inner.local
    }

    /// Serializes table comparisons, because each one makes every node scan its table.
    pub(crate) fn comparing(&self) -> &Semaphore {
        &self.inner.comparing
    }

    /// The findings of the doctor's latest round on this node.
    pub(crate) fn findings(&self) -> MutexGuard<'_, Vec<Finding<'static>>> {
        let findings = self.inner.findings.lock();
        findings.unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn timeline(&self) -> &TimelineRecorder {
        &self.inner.timeline
    }

    /// When the latest examination in the timeline began; `None` while the node starts.
    pub(crate) fn examined_at(&self) -> MutexGuard<'_, Option<Instant>> {
        let at = self.inner.examined_at.lock();
        at.unwrap_or_else(PoisonError::into_inner)
    }

    /// The name for people: `cluster.name`, or else the beginning of the cluster's identifier.
    pub(crate) fn cluster_name(&self) -> Option<String> {
        let by_id = || Some(format!("Cluster {:.8}", self.inner.identity.cluster_id()?));
        self.config().cluster_name.clone().or_else(by_id)
    }

    /// Since when each of the doctor's rounds has found the clients spread unevenly.
    pub(crate) fn uneven_since(&self) -> MutexGuard<'_, Option<Instant>> {
        let since = self.inner.uneven_since.lock();
        since.unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn uneven_for(&self) -> Duration {
        self.uneven_since()
            .map_or(Duration::ZERO, |since| since.elapsed())
    }

    /// Checks that this node has joined its cluster, which queries between nodes require.
    pub(crate) fn knows_its_cluster(&self) -> Result<(), String> {
        match self.inner.identity.cluster_id() {
            Some(_) => Ok(()),
            None => Err("this node has not joined its cluster yet".to_owned()),
        }
    }

    pub(crate) fn phase(&self) -> Phase {
        *self.inner.phase.borrow()
    }

    /// Resolves when the node begins to stop.
    pub(crate) fn draining(&self) -> impl Future<Output = ()> + Send + use<> {
        let mut phase = self.inner.phase.clone();
        async move {
            let _ = phase.wait_for(|phase| *phase == Phase::Draining).await;
        }
    }

    /// A permit for one more `/tail` listener; `None` if the limit is reached.
    pub(crate) fn listener_place(&self) -> Result<OwnedSemaphorePermit, ApiError> {
        self.inner
            .listeners
            .clone()
            .try_acquire_owned()
            .map_err(|_| {
                let most = self.config().max_listeners;
                let message = format!("{most} listen already on this node; ask another one.");
                ApiError::new(Code::TooManyListeners, message)
            })
    }

    pub(crate) fn followers(&self) -> &Arc<Followers> {
        &self.inner.followers
    }

    /// Gives a node on standby every change that has returned, as the lease does for other nodes (G7, G10).
    pub(crate) async fn catch_up_on_standby(&self) -> Result<(), ApiError> {
        let view = self.replicated();
        if !view.may_be_standby() || !view.has_lease() {
            return Ok(());
        }
        match self.freshen(Consistency::Leader).await {
            Err(error) if view.has_lease() => Err(error),
            // Without a lease, the node answers as any other that is cut off.
            _ => Ok(()),
        }
    }

    /// Waits until this node's state is as fresh as asked for.
    ///
    /// Fails on a node that has not joined a cluster: its empty table says nothing about the cluster.
    pub(crate) async fn freshen(&self, consistency: Consistency) -> Result<(), ApiError> {
        // The API learns the cluster's identifier a moment after the node begins to serve.
        if self.knows_its_cluster().is_err() && !self.replicated().health().state.takes_clients() {
            let message = "This node has not joined its cluster yet, so the cluster's data is \
                unknown here. Ask another node.";
            return Err(ApiError::new(Code::NoLeader, message));
        }
        if consistency == Consistency::Local {
            return Ok(());
        }
        self.require_quorum()?;
        let limit = self.config().peer_timeout;
        let barrier = tokio::time::timeout(limit, self.replicated().read_barrier()).await;
        let failed = match barrier {
            Ok(Ok(())) => return Ok(()),
            Ok(Err(error)) => error.to_string(),
            Err(_) => format!("the leader did not answer in {limit:?}"),
        };
        Err(ApiError::new(Code::NoLeader, failed))
    }

    /// This node and the members of the cluster, ordered by identifier. Until the membership is known, the configured
    /// peers and the nodes in the table count as members.
    pub(crate) fn members(&self) -> Vec<Member> {
        let own = self.inner.identity.node_id();
        let mut members = BTreeMap::new();
        members.insert(
            own,
            self.member(own, &self.inner.address, Ok(self.inner.local.clone())),
        );
        let known = self.replicated().members();
        if !known.is_empty() {
            for (id, address) in known.iter().filter(|(id, _)| **id != own) {
                let node = self.learn(*id, address);
                let node = node.map(|peer| peer as Arc<dyn Node>);
                members.insert(*id, self.member(*id, address, node));
            }
            return members.into_values().collect();
        }
        for known in self
            .replicated()
            .nodes()
            .iter()
            .filter(|known| known.id != own && !self.is_configured(known.id))
        {
            if let Err(error) = self.learn(known.id, &known.rpc_address) {
                members.insert(
                    known.id,
                    self.member(known.id, &known.rpc_address, Err(error)),
                );
            }
        }
        let peers = self
            .inner
            .peers
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        for (id, peer) in peers.iter().filter(|(id, _)| **id != own) {
            members.insert(
                *id,
                self.member(*id, peer.address(), Ok(peer.clone() as Arc<dyn Node>)),
            );
        }
        members.into_values().collect()
    }

    fn member(&self, id: u64, address: &str, node: Result<Arc<dyn Node>, NodeError>) -> Member {
        Member {
            id,
            name: format!("{id}@{address}"),
            node,
        }
    }

    fn is_configured(&self, id: u64) -> bool {
        let peers = self.inner.peers.lock();
        let peers = peers.unwrap_or_else(PoisonError::into_inner);
        peers.contains_key(&id)
    }

    /// The client for a node at that address, created on first use.
    fn learn(&self, id: u64, address: &str) -> Result<Arc<PeerNode>, NodeError> {
        let mut peers = self
            .inner
            .peers
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        if let Some(known) = peers.get(&id).filter(|known| known.address() == address) {
            return Ok(known.clone());
        }
        let identity = self.inner.identity.clone();
        let peer = PeerNode::new(identity, id, address, self.config().peer_timeout)?;
        let peer = Arc::new(peer);
        peers.insert(id, peer.clone());
        Ok(peer)
    }

    /// One node; 404 when there is none with this identifier.
    pub(crate) fn known_member(&self, id: u64) -> Result<Member, ApiError> {
        let members = self.members();
        let known: Vec<_> = members.iter().map(|member| member.id.to_string()).collect();
        let member = members.into_iter().find(|member| member.id == id);
        member.ok_or_else(|| {
            let message = format!(
                "The cluster has no node {id}. Its nodes: {}.",
                known.join(", ")
            );
            ApiError::new(Code::UnknownNode, message)
        })
    }

    /// Asks one node. Does not wait for a node that is down and silent.
    pub(crate) async fn ask<T>(
        &self,
        member: &Member,
        question: impl FnOnce(Arc<dyn Node>) -> Asked<T>,
    ) -> Result<T, NodeError> {
        let deadline = self.config().peer_timeout;
        tokio::select! {
            biased;
            silence = self.silence_of(member.id) => Err(silence),
            answer = member.ask(deadline, question) => answer,
        }
    }

    /// Asks all nodes at the same time; answers are in ascending order of node identifier.
    pub(crate) async fn ask_all<T>(
        &self,
        question: impl Fn(Arc<dyn Node>) -> Asked<T>,
    ) -> Vec<(Member, Result<T, NodeError>)> {
        let question = &question;
        let ask = |member: Member| async move {
            let answer = self.ask(&member, question).await;
            (member, answer)
        };
        join_all(self.members().into_iter().map(ask)).await
    }
}
