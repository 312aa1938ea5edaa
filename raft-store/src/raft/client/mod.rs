//! openraft's view of a peer: AppendEntries, RequestVote and InstallSnapshot as requests to it.
//!
//! | module | concern |
//! | --- | --- |
//! | `session` | a series of AppendEntries requests, and their replies |
//! | `append_size` | how much one request carries |
//! | `send_order` | whether entries go during the leader's flush |
//! | `early_commit` | which requests announce the commit of their own entries |
//! | `follower_state` | the knowledge that the clients of one follower share |

mod append_size;
mod early_commit;
mod follower_state;
mod send_order;
mod session;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::future::Future;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures::future::BoxFuture;
use futures::stream::BoxStream;
use futures::{FutureExt, Stream, StreamExt};
use openraft::errors::{RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::{
    Backoff, NetBackoff, NetSnapshot, NetStreamAppend, NetTransferLeader, NetVote, RPCOption,
    RaftNetworkFactory,
};
use openraft::raft::{
    ConflictHint, SnapshotResponse, TransferLeaderRequest, TransferLeaderResponse, VoteRequest,
    VoteResponse,
};
use openraft::{AnyError, OptionalSend};
use parking_lot::Mutex;
use raftmq_proto::v1 as proto;
use raftmq_proto::v1::raft_client::RaftClient;
use tokio::time::timeout;
use tonic::transport::Channel;
use tonic::{Status, Streaming};

use self::append_size::AppendSize;
use self::follower_state::FollowerState;
pub(crate) use self::send_order::SLOW_FLUSH;
pub(crate) use self::session::REQUESTS_IN_FLIGHT_MAX;
use self::session::Session;
use super::snapshot_stream;
use crate::clock::Moment;
use crate::config::Timing;
use crate::network::exchanges::Exchanges;
use crate::network::pool::{PeerPool, Purpose};
use crate::network::process_exits::ProcessExits;
use crate::network::purpose_of;
use crate::node::local::LocalNode;
use crate::raft::leader::LeaderSeen;
use crate::raft::quorum::QuorumContact;
use crate::raft::roles::Roles;
use crate::raft::snapshot_receivers::SnapshotReceivers;
use crate::storage::log::LogStore;
use crate::types::snapshot_file::SnapshotFile;
use crate::types::wire::{ToRaft, ToWire};
use crate::types::{
    AppendRequest, AppendResult, LogId, Member, RaftMetrics, Snapshot, TypeConfig, Vote, watch,
};

/// The pause after each failed request with entries. openraft's own grows to a second, for which a node that has just
/// returned would wait.
const BACKOFF: Duration = Duration::from_millis(50);

type ClientError = RPCError<TypeConfig>;
/// The group's own metrics, once it has started. They tell which entries a follower's copy commits.
type OwnMetrics = Arc<OnceLock<watch::Receiver<RaftMetrics>>>;

/// The parts of the store that the clients of a group use.
#[derive(Clone)]
pub(crate) struct Network {
    /// The group that the requests belong to.
    pub(crate) group: u32,
    pub(crate) local: Arc<LocalNode>,
    pub(crate) pool: Arc<PeerPool>,
    /// The table's members, whose addresses override those of this group. A group cannot record a new address while
    /// it needs that member to elect a leader.
    pub(crate) addresses: Option<Roles>,
    pub(crate) contact: Arc<QuorumContact>,
    pub(crate) receivers: Arc<SnapshotReceivers>,
    pub(crate) process_exits: ProcessExits,
    pub(crate) leader_seen: LeaderSeen,
    pub(crate) timing: Timing,
}

/// Creates the clients of a group, which share the connections.
pub(super) struct Clients {
    network: Network,
    log: LogStore,
    own_metrics: OwnMetrics,
    /// By Raft id.
    followers: BTreeMap<u64, Arc<Mutex<FollowerState>>>,
}

/// One of the Raft clients for a peer.
pub(super) struct PeerClient {
    network: Network,
    log: LogStore,
    own_metrics: OwnMetrics,
    raft_id: u64,
    member: Arc<Member>,
    follower: Arc<Mutex<FollowerState>>,
    append_size: AppendSize,
    /// Present while the peer answers. An error or a timeout ends it.
    stream: Option<Exchanges<proto::AppendRequest, Streaming<proto::AppendReply>>>,
    /// [`FollowerState::failures`] when the stream was opened.
    failures_before_stream: u64,
}

impl Clients {
    pub(super) fn new(network: Network, log: LogStore, own_metrics: OwnMetrics) -> Self {
        Self {
            network,
            log,
            own_metrics,
            followers: BTreeMap::new(),
        }
    }
}

impl RaftNetworkFactory<TypeConfig> for Clients {
    type Network = PeerClient;

    async fn new_client(&mut self, target: u64, node: &Arc<Member>) -> PeerClient {
        PeerClient {
            network: self.network.clone(),
            log: self.log.clone(),
            own_metrics: Arc::clone(&self.own_metrics),
            raft_id: target,
            member: Arc::clone(node),
            follower: Arc::clone(self.followers.entry(target).or_default()),
            append_size: AppendSize::new(&self.network.timing),
            stream: None,
            failures_before_stream: 0,
        }
    }
}

impl Network {
    /// Calls `work` with the latest address of a member.
    fn with_latest<T>(&self, raft_id: u64, member: &Member, work: impl FnOnce(&Member) -> T) -> T {
        let table = self.addresses.as_ref().map(Roles::borrow);
        let latest = table
            .as_ref()
            .and_then(|table| table.membership_config.membership().get_node(&raft_id));
        work(latest.map_or(member, Arc::as_ref))
    }
}

impl PeerClient {
    fn client(&self, purpose: Purpose) -> Result<RaftClient<Channel>, Status> {
        let client = |member: &Member| self.network.pool.client_of(member, purpose);
        self.network.with_latest(self.raft_id, &self.member, client)
    }

    fn note_failure(&self, status: &Status) {
        let (network, purpose) = (&self.network, purpose_of(self.network.group));
        let note = |member: &Member| network.pool.note_failure(member, purpose, status);
        network.with_latest(self.raft_id, &self.member, note);
    }

    /// A client for a snapshot, if the member answers. Raft retries a dead member many times a second, and each
    /// transfer would read megabytes and log a warning.
    async fn snapshot_client(&self) -> Result<RaftClient<Channel>, Status> {
        let mut client = self.client(Purpose::Snapshot)?;
        let request = proto::HelloRequest {
            header: self.header(),
            peers_hash: self.network.local.peers_hash,
        };
        let reply = timeout(self.network.timing.answer(), client.hello(request)).await;
        let reply = reply.map_err(|_| Status::deadline_exceeded("no answer in time"))??;
        match reply.get_ref().raft_id == self.raft_id {
            true => Ok(client),
            false => Err(Status::not_found("another data directory answers")),
        }
    }

    /// Whether the peer gets entries during the leader's flush.
    fn is_during_flush(&self) -> bool {
        let flush = self.log.average_flush();
        self.follower.lock().order.is_during(flush)
    }

    /// Call this only while no reply is awaited. An idle stream does not notice that its connection has died, and an
    /// earlier session can have left replies in it.
    fn drop_suspect_stream(&mut self) {
        let has_failed = self.follower.lock().failures != self.failures_before_stream;
        self.stream
            .take_if(|stream| has_failed || stream.is_awaited());
    }

    /// Sends a request that has `bytes`, and opens a stream if there is none.
    async fn send(&mut self, request: proto::AppendRequest, bytes: usize) -> Result<(), Status> {
        // No gRPC timeout: it could fire first and look like any other error. Dropping the stream ends its call.
        let limit = self.network.timing.answer();
        let sent = timeout(limit, self.send_without_limit(request)).await;
        sent.map_err(|_| self.timed_out(bytes))?
            .map_err(|status| self.failed(status))
    }

    async fn send_without_limit(&mut self, request: proto::AppendRequest) -> Result<(), Status> {
        match &mut self.stream {
            Some(stream) if request.is_notice => stream.notify(request).await,
            Some(stream) => stream.send(request).await,
            None => {
                self.failures_before_stream = self.follower.lock().failures;
                let mut client = self.client(purpose_of(self.network.group))?;
                let opening = Exchanges::open(request, |all| client.append_entries(all));
                self.stream = Some(Box::pin(opening).await?);
                Ok(())
            }
        }
    }

    /// Waits for the reply to the oldest request, which has `bytes` and has been the oldest `since` then. May be cancelled.
    async fn reply(&mut self, since: Moment, bytes: usize) -> Result<proto::AppendReply, Status> {
        let left = self
            .network
            .timing
            .answer()
            .saturating_sub(Moment::now().since(since));
        let stream = self.stream.as_mut();
        let stream = stream.ok_or_else(|| Status::unavailable("the stream has ended"))?;
        let Ok(reply) = timeout(left, stream.next_reply()).await else {
            return Err(self.timed_out(bytes));
        };
        let reply = reply.map_err(|status| self.failed(status))?;
        self.network.process_exits.may_run(self.member.node_id);
        Ok(reply)
    }

    /// On a slow link, even a new stream times out, because it waits behind the previous request.
    fn timed_out(&mut self, bytes: usize) -> Status {
        self.append_size.timed_out(bytes);
        self.end_stream();
        self.network.process_exits.may_run(self.member.node_id);
        Status::deadline_exceeded("no answer in time")
    }

    fn failed(&mut self, status: Status) -> Status {
        self.end_stream();
        self.network
            .process_exits
            .failed(self.member.node_id, &status);
        self.note_failure(&status);
        status
    }

    fn end_stream(&mut self) {
        self.stream = None;
        self.follower.lock().failures += 1;
    }

    /// Notes that the peer lacks the entry `missing`. If it had confirmed that one, openraft starts its search anew.
    fn note_conflict(&self, vote: Vote, missing: LogId) {
        if self.follower.lock().note_conflict(vote.leader_id, missing) {
            tracing::warn!(
                node = self.member.node_id,
                group = self.network.group,
                "a node has lost entries that it had confirmed: its data directory went back in time. It gets them again"
            );
        }
    }

    /// The hint for a peer of protocol 18, whose refusal has none. Without one, Raft finds the end of the peer's log by
    /// bisection. That takes seconds between distant nodes, and nothing may commit meanwhile.
    async fn ask_for_hint(&self) -> Option<ConflictHint<TypeConfig>> {
        let mut client = self.client(purpose_of(self.network.group)).ok()?;
        let asked = client.probe(proto::ProbeRequest {
            header: self.header(),
        });
        let reply = timeout(self.network.timing.quick_answer(), asked)
            .await
            .ok()?
            .ok()?;
        let last = reply.into_inner().last_log_id.map(ToRaft::to_raft);
        Some(ConflictHint::new(last.into_iter().collect()))
    }

    fn header(&self) -> Option<proto::RaftHeader> {
        let local = &self.network.local;
        Some(proto::RaftHeader {
            group_id: self.network.group,
            ..local.header(self.raft_id, &self.member.disk_id)
        })
    }
}

impl NetStreamAppend<TypeConfig> for PeerClient {
    fn stream_append<'s, S>(
        &'s mut self,
        requests: S,
        _option: RPCOption,
    ) -> BoxFuture<'s, Result<BoxStream<'s, Result<AppendResult, ClientError>>, ClientError>>
    where
        S: Stream<Item = AppendRequest> + OptionalSend + Unpin + 'static,
    {
        let session = Box::new(Session::new(self, requests));
        let results = futures::stream::unfold(session, |mut session| async move {
            let result = session.next_result().await?;
            Some((result.map_err(unreachable), session))
        });
        std::future::ready(Ok(results.boxed())).boxed()
    }
}

impl NetVote<TypeConfig> for PeerClient {
    async fn vote(
        &mut self,
        rpc: VoteRequest<TypeConfig>,
        _option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, ClientError> {
        // Raft has counted this node's own vote already, so it must not get any other.
        if rpc.last_log_id < self.network.local.votes_from(self.network.group) {
            self.network.leader_seen.note_rejection();
            return Err(unreachable(Status::aborted("this node doubts its log")));
        }
        let mut request = tonic::Request::new(proto::VoteRequest {
            header: self.header(),
            vote: Some(rpc.vote.to_wire()),
            last_log_id: rpc.last_log_id.map(ToWire::to_wire),
        });
        request.set_timeout(self.network.timing.answer());
        self.network.leader_seen.stands_now(rpc.vote.leader_id);
        let mut client = self
            .client(purpose_of(self.network.group))
            .map_err(unreachable)?;
        let reply = client
            .vote(request)
            .await
            .inspect_err(|status| self.note_failure(status))
            .map_err(unreachable)?
            .into_inner();
        let incomplete = || unreachable(Status::internal("the answer lacks its vote"));
        let vote: Vote = reply.vote.ok_or_else(incomplete)?.to_raft();
        if reply.granted {
            self.network.leader_seen.stands_now(rpc.vote.leader_id);
        } else {
            self.network.leader_seen.note_rejection();
        }
        Ok(VoteResponse {
            vote,
            vote_granted: reply.granted,
            last_log_id: reply.last_log_id.map(ToRaft::to_raft),
        })
    }
}

impl NetSnapshot<TypeConfig> for PeerClient {
    type SnapshotData = SnapshotFile;

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        _option: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        let client = self.snapshot_client().await;
        let client = client.map_err(|status| because(status.message()))?;
        let sending = snapshot_stream::send(client, self.header(), vote, snapshot);
        tokio::select! {
            closed = cancel => Err(StreamingError::Closed(closed)),
            never = self.network.receivers.track(self.raft_id) => match never {},
            sent = sending => match sent {
                Ok(vote) => Ok(SnapshotResponse::new(vote)),
                Err(reason) => {
                    tracing::warn!(to = self.member.name, reason, "a snapshot was not delivered");
                    let pool = &self.network.pool;
                    pool.redial(&pool.address_of(&self.member), Purpose::Snapshot);
                    Err(because(&reason).into())
                }
            },
        }
    }
}

/// The trait is required, but nothing asks Raft for a transfer: see `leadership_transfer`.
impl NetTransferLeader<TypeConfig> for PeerClient {
    async fn transfer_leader(
        &mut self,
        _request: TransferLeaderRequest<TypeConfig>,
        _option: RPCOption,
    ) -> Result<TransferLeaderResponse<TypeConfig>, ClientError> {
        Err(because("a transfer would break the leases").into())
    }
}

impl NetBackoff<TypeConfig> for PeerClient {
    fn backoff(&self) -> Option<Backoff> {
        Some(Backoff::new(std::iter::repeat(BACKOFF)))
    }
}

/// Every failure makes openraft pause briefly and try again.
fn unreachable(status: Status) -> ClientError {
    because(status.message()).into()
}

fn because(reason: &str) -> Unreachable<TypeConfig> {
    Unreachable::new(&AnyError::error(reason))
}
