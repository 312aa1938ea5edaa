//! Access to the current leader: through the local Raft, or by RPC to another node. openraft only names the leader, and
//! forwards nothing.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use raftmq_proto::v1 as proto;
use raftmq_proto::v1::raft_client::RaftClient;
use tonic::transport::Channel;
use tonic::{Status, Streaming};

use crate::clock::Moment;
use crate::network::exchanges::Exchanges;
use crate::network::pool::PeerPool;
use crate::network::purpose_of;
use crate::node::local::LocalNode;
use crate::raft::Raft;
use crate::raft::merger::{EncodedBatch, Merger, SubmitError};
use crate::raft::roles::Roles;
use crate::types::{LeaderId, LogId, Member, ServerMetrics, StoredMembership, Vote};

/// A forwarded batch that is neither committed nor refused within this time is resent.
const FORWARD_TIMEOUT: Duration = Duration::from_secs(3);

/// A handle for reaching the leader. Clones share all state.
#[derive(Clone)]
pub(crate) struct LeaderLink {
    pub(crate) group: u32,
    pub(crate) local: Arc<LocalNode>,
    pub(crate) raft: Raft,
    pub(crate) roles: Roles,
    pub(crate) pool: Arc<PeerPool>,
    pub(crate) merger: Merger,
    pub(crate) forwards: Arc<tokio::sync::Mutex<Option<Forwards>>>,
}

/// The stream that carries this node's batches to one leader.
pub(crate) struct Forwards {
    /// The leader's Raft id and the term. A new term gets a new stream, so that no batch waits behind one that the old
    /// leadership cannot commit.
    to: (u64, u64),
    stream: Exchanges<proto::ForwardRequest, Streaming<proto::ForwardReply>>,
}

/// The current leader.
pub(crate) enum Leader {
    ThisNode,
    Other(u64, Arc<Member>),
}

/// The term in which this node is leader, as Raft last reported it.
#[derive(Clone, Debug)]
pub(crate) struct Leadership {
    pub(crate) term: u64,
    pub(crate) last_log_index: u64,
    pub(crate) voters: Vec<BTreeSet<u64>>,
}

/// When this node last heard from another leader, and when it last stood for election. Clones share it.
#[derive(Clone, Debug, Default)]
pub(crate) struct LeaderSeen {
    accepted: Arc<AtomicU64>,
    asked: Arc<AtomicU64>,
    /// Number of leader requests that the local Raft is processing.
    at_work: Arc<AtomicUsize>,
    stood: Arc<Mutex<Option<Stood>>>,
}

/// This node's latest candidacy, and when it was last in progress.
type Stood = (LeaderId, Moment);

impl LeaderSeen {
    /// Records that the local Raft has accepted another node as the leader.
    pub(crate) fn now(&self) {
        let now = Moment::now().as_nanos();
        self.accepted.fetch_max(now, Ordering::Relaxed);
    }

    /// When a leader was last accepted; `None` if not since the process started.
    pub(crate) fn at(&self) -> Option<Moment> {
        moment(&self.accepted)
    }

    /// Records the start of a leader's request. Call this before passing the request to Raft, which may accept the
    /// leader at any time after that. The request counts as in progress until the guard is dropped.
    pub(crate) fn asked_now(&self) -> Asked {
        let now = Moment::now().as_nanos();
        self.asked.fetch_max(now, Ordering::SeqCst);
        self.at_work.fetch_add(1, Ordering::Relaxed);
        Asked(Arc::clone(&self.at_work))
    }

    /// Whether this node is processing a leader's request, which can take long on a slow disk. Meanwhile it can
    /// neither vote nor stand for election.
    pub(crate) fn is_active(&self) -> bool {
        self.at_work.load(Ordering::Relaxed) > 0
    }

    /// When a leader's request last arrived. No leader can count on this node's support from a later time.
    pub(crate) fn asked_at(&self) -> Option<Moment> {
        moment(&self.asked)
    }

    /// Records that this node's candidacy has started or is still in progress.
    pub(crate) fn stands_now(&self, candidacy: LeaderId) {
        let mut stood = self.stood.lock();
        // A voter's answer can arrive after the next candidacy has begun.
        *stood = stood.max(Some((candidacy, Moment::now())));
    }

    /// Records that a voter has rejected this node.
    pub(crate) fn note_rejection(&self) {
        *self.stood.lock() = None;
    }

    /// When this node's candidacy was last in progress; `None` after a rejection, and when this node's own `vote` has
    /// gone to a later candidate.
    pub(crate) fn stood_at(&self, vote: Vote) -> Option<Moment> {
        let (candidacy, at) = (*self.stood.lock())?;
        (vote.leader_id <= candidacy).then_some(at)
    }
}

/// A guard for a leader's request in progress.
#[must_use]
pub(crate) struct Asked(Arc<AtomicUsize>);

impl Drop for Asked {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

fn moment(nanos: &AtomicU64) -> Option<Moment> {
    let nanos = nanos.load(Ordering::SeqCst);
    (nanos != 0).then(|| Moment::from_nanos(nanos))
}

pub(crate) fn leads(metrics: &ServerMetrics) -> bool {
    metrics.state == openraft::ServerState::Leader
}

/// Whether this node leads, and has other members to lead.
pub(crate) fn leads_others(metrics: &ServerMetrics) -> bool {
    leads(metrics) && metrics.membership_config.nodes().nth(1).is_some()
}

impl LeaderLink {
    pub(crate) fn current(&self) -> Option<Leader> {
        let metrics = self.raft.server_metrics();
        let metrics = metrics.borrow();
        let id = metrics.current_leader?;
        if id == self.local.raft_id {
            return Some(Leader::ThisNode);
        }
        metrics
            .membership_config
            .membership()
            .get_node(&id)
            .map(|member| Leader::Other(id, member.clone()))
    }

    /// This node's leadership, if it is the leader.
    pub(crate) fn leadership(&self) -> Option<Leadership> {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow();
        let leads = metrics.state == openraft::ServerState::Leader && metrics.vote.committed;
        leads.then(|| Leadership {
            term: metrics.vote.leader_id.term,
            last_log_index: metrics.last_log_index.unwrap_or(0),
            voters: metrics
                .membership_config
                .membership()
                .get_joint_config()
                .clone(),
        })
    }

    /// The latest membership in the local log.
    pub(crate) fn membership(&self) -> Arc<StoredMembership> {
        Arc::clone(&self.raft.server_metrics().borrow().membership_config)
    }

    /// See [`Member::founding_version`].
    pub(crate) fn founding_version(&self) -> u32 {
        let stored = self.membership();
        let versions = stored.nodes().map(|(_, member)| member.founding_version);
        versions.max().unwrap_or(0)
    }

    pub(crate) fn is_voter(&self, raft_id: u64) -> bool {
        self.membership().voter_ids().any(|id| id == raft_id)
    }

    /// Whether this node is the only voter.
    pub(crate) fn is_only_voter(&self) -> bool {
        let metrics = self.raft.server_metrics();
        let metrics = metrics.borrow();
        let voters = metrics.membership_config.membership().get_joint_config();
        let is_own = |id: &u64| *id == self.local.raft_id;
        !voters.is_empty() && voters.iter().flatten().all(is_own)
    }

    /// The vote that this node's Raft has saved last.
    pub(crate) fn vote(&self) -> Vote {
        self.raft.server_metrics().borrow().vote
    }

    /// The term and node for which this node asks for votes if it stands now.
    pub(crate) fn next_candidacy(&self) -> LeaderId {
        LeaderId {
            term: self.vote().leader_id.term + 1,
            node_id: self.local.raft_id,
        }
    }

    /// The id of the last entry in the local log.
    pub(crate) fn log_end(&self) -> Option<LogId> {
        self.raft.data_metrics().borrow().last_log
    }

    /// A client for another node that leads, with the header of the request.
    pub(crate) fn client(
        &self,
        id: u64,
        member: &Member,
    ) -> Result<(RaftClient<Channel>, proto::RaftHeader), tonic::Status> {
        let client = self.pool.client_of(member, purpose_of(self.group))?;
        let mut header = self.local.header(id, &member.disk_id);
        header.group_id = self.group;
        Ok((client, header))
    }

    /// Passes on the failure of a request that used [`LeaderLink::client`].
    pub(crate) fn note_failure(&self, member: &Member, status: &Status) {
        self.pool
            .note_failure(member, purpose_of(self.group), status);
    }

    /// Asks a member for its vote and log in `group`. Call it on the table's link, whose connections are open already
    /// and carry no large batches.
    pub(crate) async fn probe(
        &self,
        group: u32,
        id: u64,
        member: &Member,
        limit: Duration,
    ) -> Option<(u64, proto::ProbeReply)> {
        let (mut client, mut header) = self.client(id, member).ok()?;
        header.group_id = group;
        let asked = client.probe(proto::ProbeRequest {
            header: Some(header),
        });
        let reply = tokio::time::timeout(limit, asked).await.ok()?.ok()?;
        Some((id, reply.into_inner()))
    }

    /// Hands a log entry with this node's batches to the leader; returns the index at which it is committed. An error does not mean
    /// that it will not be committed.
    pub(crate) async fn submit(&self, batch: EncodedBatch) -> Result<u64, SubmitError> {
        match self.current() {
            None => Err(SubmitError::NotLeader(None)),
            Some(Leader::ThisNode) => self.merger.submit(batch, 0).await,
            Some(Leader::Other(id, member)) => self.forward(id, &member, batch).await,
        }
    }

    async fn forward(
        &self,
        id: u64,
        member: &Member,
        batch: EncodedBatch,
    ) -> Result<u64, SubmitError> {
        let mut forwards = self.forwards.lock().await;
        let exchange = self.exchange(&mut forwards, id, member, batch);
        let reply = tokio::time::timeout(FORWARD_TIMEOUT, exchange).await;
        let reply = reply.unwrap_or_else(|_| Err(Status::deadline_exceeded("no answer in time")));
        let reply = reply.map_err(|status| {
            *forwards = None;
            self.note_failure(member, &status);
            tracing::debug!(
                to = member.name,
                reason = status.message(),
                "a batch was not forwarded"
            );
            SubmitError::Busy
        })?;
        use proto::forward_reply::Result as Reply;
        match reply.result {
            Some(Reply::CommittedIndex(index)) => Ok(index),
            Some(Reply::NotLeader(proto::NotLeader { leader_id })) => Err(SubmitError::NotLeader(
                (leader_id != 0).then_some(leader_id),
            )),
            Some(Reply::Busy(proto::ForwardBusy {})) | None => Err(SubmitError::Busy),
        }
    }

    /// A follower often applies its batch before the leader answers, and cancels this call. The stream stays open then.
    async fn exchange(
        &self,
        forwards: &mut Option<Forwards>,
        id: u64,
        member: &Member,
        batch: EncodedBatch,
    ) -> Result<proto::ForwardReply, Status> {
        let (mut client, header) = self.client(id, member)?;
        let to = (id, self.vote().leader_id.term);
        let request = proto::ForwardRequest {
            header: Some(header),
            entry: batch.entry,
            ops: batch.ops as u32,
            is_lazy: batch.may_wait,
        };
        if let Some(open) = forwards.as_mut().filter(|open| open.to == to) {
            return open.stream.ask(request).await;
        }
        let stream = Exchanges::open(request, |requests| client.forward(requests)).await?;
        forwards
            .insert(Forwards { to, stream })
            .stream
            .reply()
            .await
    }

    /// Returns at once, or as soon as Raft's role and members fulfil `is_met`. Periodic tasks sleep here while they can have
    /// no work.
    pub(crate) async fn wait_until(&self, is_met: impl FnMut(&ServerMetrics) -> bool) {
        let has_stopped = self.roles.clone().wait_for(is_met).await.is_err();
        if has_stopped {
            std::future::pending().await
        }
    }

    /// Waits at most `wait` for Raft's role, term or leader to change.
    pub(crate) async fn changed_within(&self, wait: Duration) {
        let mut metrics = self.roles.clone();
        // Mark the current value as seen: a new receiver would report it as a change.
        metrics.borrow_and_update();
        let changed = async {
            // After Raft has stopped, a caller that retries must still pause.
            if metrics.changed().await.is_err() {
                std::future::pending().await
            }
        };
        let _ = tokio::time::timeout(wait, changed).await;
    }
}
