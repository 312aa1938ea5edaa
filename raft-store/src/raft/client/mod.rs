//! openraft's view of a peer: AppendEntries, RequestVote and InstallSnapshot as requests to it.
//!
//! | module | concern |
//! | --- | --- |
//! | `append_size` | how much one request carries |
//! | `commit_notice` | which requests need no reply |
//! | `known_entries` | which entries need no request |
//! | `send_order`, `own_flush` | whether entries go during the leader's flush, and the waits that keep this safe |

mod append_size;
mod commit_notice;
mod known_entries;
mod own_flush;
mod send_order;

use std::error::Error;
use std::fmt;
use std::future::Future;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use openraft::error::{
    Fatal, PayloadTooLarge, RPCError, RaftError, ReplicationClosed, StreamingError, Unreachable,
};
use openraft::network::{Backoff, RPCOption, RaftNetwork, RaftNetworkFactory};
use openraft::raft::{
    AppendEntriesRequest, AppendEntriesResponse, SnapshotResponse, VoteRequest, VoteResponse,
};
use openraft::{AnyError, OptionalSend};
use raftmq_proto::v1 as proto;
use raftmq_proto::v1::raft_client::RaftClient;
use tokio::sync::watch;
use tonic::Streaming;
use tonic::transport::Channel;

use self::append_size::AppendSize;
use self::commit_notice::{Confirmed, commits_with};
use self::known_entries::KnownEntries;
use self::send_order::SendOrder;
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
use crate::raft::snapshot_receivers::SnapshotReceivers;
use crate::storage::log::LogStore;
use crate::types::wire::{ToRaft, ToWire};
use crate::types::{LogId, Member, RaftMetrics, ServerMetrics, Snapshot, TypeConfig, Vote};

/// Pause after a failed request. Short: while it lasts the peer gets no heartbeats.
const BACKOFF: Duration = Duration::from_millis(50);

type ClientError = RPCError<u64, Member, RaftError<u64>>;

/// Creates clients, which share the connections.
#[derive(Clone)]
pub(crate) struct Network {
    /// The group that the requests belong to.
    pub(crate) group: u32,
    pub(crate) local: Arc<LocalNode>,
    pub(crate) pool: Arc<PeerPool>,
    /// The table's members, whose addresses override those of this group. A group cannot record a new address while
    /// it needs that member to elect a leader.
    pub(crate) addresses: Option<watch::Receiver<ServerMetrics>>,
    /// The group's own metrics and log, once it has started. They tell when an entry may go to a follower, and which
    /// entries the follower may apply before the leader knows of the commit.
    pub(crate) own_raft: Arc<OnceLock<(watch::Receiver<RaftMetrics>, LogStore)>>,
    pub(crate) contact: Arc<QuorumContact>,
    pub(crate) receivers: Arc<SnapshotReceivers>,
    pub(crate) process_exits: ProcessExits,
    pub(crate) leader_seen: LeaderSeen,
    pub(crate) timing: Timing,
}

/// The Raft client for one peer.
pub(crate) struct PeerClient {
    network: Network,
    raft_id: u64,
    member: Member,
    append_size: AppendSize,
    /// Present between two requests while the peer answers. An error or a timeout ends it.
    stream: Option<Exchanges<proto::AppendRequest, Streaming<proto::AppendReply>>>,
    confirmed: Option<Confirmed>,
    /// The last entry that the peer has confirmed to this client.
    matched: Option<LogId>,
    /// The peer has lost that entry, and has not been told yet.
    has_lost_entries: bool,
    known: KnownEntries,
    order: SendOrder,
}

impl RaftNetworkFactory<TypeConfig> for Network {
    type Network = PeerClient;

    async fn new_client(&mut self, target: u64, node: &Member) -> PeerClient {
        PeerClient {
            network: self.clone(),
            raft_id: target,
            member: node.clone(),
            append_size: AppendSize::new(&self.timing),
            stream: None,
            confirmed: None,
            matched: None,
            has_lost_entries: false,
            known: KnownEntries::default(),
            order: SendOrder::default(),
        }
    }
}

impl Network {
    /// Calls `work` with the latest address of a member.
    fn with_latest<T>(&self, raft_id: u64, member: &Member, work: impl FnOnce(&Member) -> T) -> T {
        let table = self.addresses.as_ref().map(watch::Receiver::borrow);
        let latest = table
            .as_ref()
            .and_then(|table| table.membership_config.membership().get_node(&raft_id));
        work(latest.unwrap_or(member))
    }
}

impl PeerClient {
    fn client(&self, purpose: Purpose) -> Result<RaftClient<Channel>, tonic::Status> {
        let client = |member: &Member| self.network.pool.client_of(member, purpose);
        self.network.with_latest(self.raft_id, &self.member, client)
    }

    fn note_failure(&self, status: &tonic::Status) {
        let (network, purpose) = (&self.network, purpose_of(self.network.group));
        let note = |member: &Member| network.pool.note_failure(member, purpose, status);
        network.with_latest(self.raft_id, &self.member, note);
    }

    /// A client for a snapshot, if the member answers. Raft retries a dead member many times a second, and each
    /// transfer would read megabytes and log a warning.
    async fn snapshot_client(&self) -> Result<RaftClient<Channel>, tonic::Status> {
        let mut client = self.client(Purpose::Snapshot)?;
        let request = proto::HelloRequest {
            header: self.header(),
            peers_hash: self.network.local.peers_hash,
        };
        let reply = tokio::time::timeout(self.network.timing.answer(), client.hello(request)).await;
        let reply = reply.map_err(|_| tonic::Status::deadline_exceeded("no answer in time"))??;
        match reply.get_ref().raft_id == self.raft_id {
            true => Ok(client),
            false => Err(tonic::Status::not_found("another data directory answers")),
        }
    }

    async fn append(
        &mut self,
        request: proto::AppendRequest,
    ) -> Result<proto::AppendReply, tonic::Status> {
        if let Some(mut stream) = self.stream.take() {
            let reply = stream.ask(request).await?;
            self.stream = Some(stream);
            return Ok(reply);
        }
        let mut client = self.client(purpose_of(self.network.group))?;
        let mut stream = Exchanges::open(request, |all| client.append_entries(all)).await?;
        let reply = stream.reply().await?;
        self.stream = Some(stream);
        Ok(reply)
    }

    /// Handles a request that only announces a commit, without waiting for a reply. Returns whether it did.
    async fn announce(&mut self, rpc: &AppendEntriesRequest<TypeConfig>) -> bool {
        let (previous, commit) = (rpc.prev_log_id, rpc.leader_commit);
        let is_notice = |known: Confirmed| known.is_notice(previous, commit, Moment::now());
        if !rpc.entries.is_empty() || !self.confirmed.is_some_and(is_notice) {
            return false;
        }
        if let Some(confirmed) = self.confirmed.as_mut().filter(|known| known.told >= commit) {
            confirmed.commit = commit;
            return true;
        }
        let is_sent = self.notify(rpc.clone()).await;
        if let Some(confirmed) = self.confirmed.as_mut().filter(|_| is_sent) {
            confirmed.commit = commit;
        }
        is_sent
    }

    /// Sends a request without entries as a notice, if a stream is open. Returns whether it did.
    async fn notify(&mut self, rpc: AppendEntriesRequest<TypeConfig>) -> bool {
        let commit = rpc.leader_commit;
        let notice = proto::AppendRequest {
            is_notice: true,
            ..self.request(rpc)
        };
        let limit = self.network.timing.answer();
        let (Some(confirmed), Some(mut stream)) = (&mut self.confirmed, self.stream.take()) else {
            return false;
        };
        confirmed.told = commit;
        let sent = tokio::time::timeout(limit, stream.notify(notice)).await;
        let is_sent = matches!(sent, Ok(Ok(())));
        self.stream = is_sent.then_some(stream);
        is_sent
    }

    /// Answers a request whose first entries the peer is known to have.
    async fn skip_known(
        &mut self,
        rpc: &AppendEntriesRequest<TypeConfig>,
    ) -> Option<AppendEntriesResponse<u64>> {
        let last = rpc.entries.last()?.log_id;
        if self.known.should_ask(self.matched, rpc.leader_commit) {
            let end = Box::pin(self.log_end()).await;
            self.known.note(end, rpc.leader_commit);
        }
        let ids = rpc.entries.iter().map(|entry| entry.log_id);
        let held = ids.take_while(|id| self.known.contains(*id)).last()?;
        (self.matched, self.confirmed) = (Some(held), None);
        Some(match held == last {
            true => AppendEntriesResponse::Success,
            false => AppendEntriesResponse::PartialSuccess(Some(held)),
        })
    }

    /// The peer's last entry. Without a quick answer, the ordinary requests find it.
    async fn log_end(&self) -> Option<LogId> {
        let mut client = self.client(purpose_of(self.network.group)).ok()?;
        let asked = client.probe(proto::ProbeRequest {
            header: self.header(),
        });
        let reply = tokio::time::timeout(self.network.timing.heartbeat * 2, asked).await;
        reply
            .ok()?
            .ok()?
            .into_inner()
            .last_log_id
            .map(ToRaft::to_raft)
    }

    /// Notes that the peer lacks the entry `previous`. If it had confirmed that one, openraft starts its search anew.
    fn note_conflict(&mut self, previous: Option<LogId>) {
        self.known.forget();
        if previous <= self.matched {
            tracing::warn!(
                node = self.member.node_id,
                group = self.network.group,
                "a node has lost entries that it had confirmed: its data directory went back in time. It gets them again"
            );
            (self.matched, self.has_lost_entries) = (None, true);
        }
    }

    /// `entry`, if it is committed as soon as the peer has it.
    fn early_commit(&self, vote: Vote, entry: Option<LogId>) -> Option<LogId> {
        let (metrics, log) = self.network.own_raft.get()?;
        let entry = entry.filter(|entry| log.has_flushed(*entry))?;
        commits_with(&metrics.borrow(), vote, self.raft_id, entry).then_some(entry)
    }

    fn request(&self, rpc: AppendEntriesRequest<TypeConfig>) -> proto::AppendRequest {
        proto::AppendRequest {
            header: self.header(),
            vote: Some(rpc.vote.to_wire()),
            previous: rpc.prev_log_id.map(ToWire::to_wire),
            entries: rpc.entries.into_iter().map(ToWire::to_wire).collect(),
            leader_commit: rpc.leader_commit.map(ToWire::to_wire),
            is_notice: false,
            has_lost_entries: self.has_lost_entries,
        }
    }

    fn header(&self) -> Option<proto::RaftHeader> {
        let local = &self.network.local;
        Some(proto::RaftHeader {
            group_id: self.network.group,
            ..local.header(self.raft_id, &self.member.disk_id)
        })
    }
}

impl RaftNetwork<TypeConfig> for PeerClient {
    async fn append_entries(
        &mut self,
        mut rpc: AppendEntriesRequest<TypeConfig>,
        _option: RPCOption,
    ) -> Result<AppendEntriesResponse<u64>, ClientError> {
        if self.announce(&rpc).await {
            return Ok(AppendEntriesResponse::Success);
        }
        if let Some(response) = self.skip_known(&rpc).await {
            return Ok(response);
        }
        self.confirmed = None;
        let vote = rpc.vote;
        let wanted = rpc.entries.len();
        let bytes = self.append_size.cut(&mut rpc.entries);
        let count = rpc.entries.len();
        let last = rpc.entries.last().map(|entry| entry.log_id);
        let previous = rpc.prev_log_id;
        let (matching, commit) = (last.or(previous), rpc.leader_commit);
        self.await_turn(matching).await.map_err(unreachable)?;
        let told = commit.max(self.early_commit(vote, matching));
        rpc.leader_commit = told;
        let request = self.request(rpc);
        // No gRPC timeout: it could fire first and look like any other error. Dropping the request ends its call or stream.
        let limit = self.network.timing.answer();
        let sent = Moment::now();
        let Ok(reply) = tokio::time::timeout(limit, self.append(request)).await else {
            self.network.process_exits.may_run(self.member.node_id);
            return Err(match self.append_size.timed_out(bytes) && count > 1 {
                true => PayloadTooLarge::new_entries_hint(count as u64 / 2).into(),
                false => unreachable(tonic::Status::deadline_exceeded("no answer in time")),
            });
        };
        let reply = reply.map_err(|status| {
            let process_exits = &self.network.process_exits;
            process_exits.failed(self.member.node_id, &status);
            self.note_failure(&status);
            unreachable(status)
        });
        let response = append_response(reply?)?;
        self.network.process_exits.may_run(self.member.node_id);
        self.has_lost_entries = false;
        if matches!(response, AppendEntriesResponse::Conflict) {
            self.note_conflict(previous);
        }
        if !matches!(response, AppendEntriesResponse::HigherVote(_)) {
            let term = vote.leader_id.term;
            self.network.contact.acknowledged(self.raft_id, term, sent);
        }
        if let AppendEntriesResponse::PartialSuccess(up_to) = response {
            self.await_own_flush(up_to).await.map_err(unreachable)?;
        }
        // A peer that rejects the entries does not flush, so its answer is not comparable.
        if matches!(response, AppendEntriesResponse::Success) {
            let took = Moment::now().since(sent);
            self.append_size.answered(count, bytes, took);
            if count == 0 {
                self.order.note_round_trip(took);
            }
            self.choose_order(vote);
            self.matched = matching;
            self.await_own_flush(matching).await.map_err(unreachable)?;
            self.confirmed = Some(Confirmed {
                matching,
                commit,
                told,
                sent,
            });
            if self.order.is_during_flush() {
                Box::pin(self.announce_own_flush(vote, matching)).await;
            }
        }
        Ok(match response {
            AppendEntriesResponse::Success if count < wanted => {
                AppendEntriesResponse::PartialSuccess(last)
            }
            response => response,
        })
    }

    async fn vote(
        &mut self,
        rpc: VoteRequest<u64>,
        _option: RPCOption,
    ) -> Result<VoteResponse<u64>, ClientError> {
        // Raft has counted this node's own vote already, so it must not get any other.
        if rpc.last_log_id < self.network.local.votes_from(self.network.group) {
            self.network.leader_seen.note_rejection();
            return Err(unreachable(tonic::Status::aborted(
                "this node doubts its log",
            )));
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
        let vote: Vote = reply.vote.ok_or_else(|| incomplete("vote"))?.to_raft();
        match reply.granted {
            true => self.network.leader_seen.stands_now(rpc.vote.leader_id),
            false => self.network.leader_seen.note_rejection(),
        }
        Ok(VoteResponse {
            vote,
            vote_granted: reply.granted,
            last_log_id: reply.last_log_id.map(ToRaft::to_raft),
        })
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        _option: RPCOption,
    ) -> Result<SnapshotResponse<u64>, StreamingError<TypeConfig, Fatal<u64>>> {
        let client = self.snapshot_client().await;
        let client = client.map_err(|error| {
            StreamingError::Unreachable(Unreachable::new(&Described(error.to_string())))
        })?;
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
                    Err(StreamingError::Unreachable(Unreachable::new(&Described(reason))))
                }
            },
        }
    }

    fn backoff(&self) -> Backoff {
        Backoff::new(std::iter::repeat(BACKOFF))
    }
}

fn append_response(reply: proto::AppendReply) -> Result<AppendEntriesResponse<u64>, ClientError> {
    use proto::append_reply::Result as Reply;
    Ok(match reply.result.ok_or_else(|| incomplete("result"))? {
        Reply::Success(proto::AppendSuccess { up_to: None }) => AppendEntriesResponse::Success,
        Reply::Success(proto::AppendSuccess { up_to }) => {
            AppendEntriesResponse::PartialSuccess(up_to.map(ToRaft::to_raft))
        }
        Reply::Conflict(proto::AppendConflict {}) => AppendEntriesResponse::Conflict,
        Reply::HigherVote(vote) => AppendEntriesResponse::HigherVote(vote.to_raft()),
    })
}

/// Every failure makes openraft pause and try again; the pause is short (`BACKOFF`).
fn unreachable(status: tonic::Status) -> ClientError {
    RPCError::Unreachable(Unreachable::new(&Described(status.message().to_owned())))
}

fn incomplete(part: &str) -> ClientError {
    RPCError::Unreachable(Unreachable::new(&AnyError::error(format!(
        "the answer lacks its {part}"
    ))))
}

/// An error that consists only of a message.
#[derive(Debug)]
struct Described(String);

impl fmt::Display for Described {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl Error for Described {}
