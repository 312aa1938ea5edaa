//! One series of AppendEntries requests to a follower: a heartbeat, a probe, or all entries from some index on.
//!
//! openraft's own loop waits for the reply to each request. This one differs in four ways:
//!
//! - A request that only announces a commit goes as a *notice*, which gets no reply. That halves the replies. Raft hears
//!   nothing of it, because leases and reads rest on replies. The first request of a session is never a notice.
//! - A request can wait for the leader's flush ([`super::send_order`]), and announce its own commit ([`super::early_commit`]).
//! - On a slow disk, several requests are in flight. Otherwise an entry would wait for the follower's previous flush
//!   before it even leaves, and so would the news of a commit.
//! - No request goes during a flush that has taken longer than a heartbeat. So a leader whose disk hangs falls silent,
//!   loses its lease, and is replaced.
//!
//! A session ends when the follower has taken only a part of Raft's request. Raft then begins the next one there.

use std::collections::VecDeque;
use std::time::Duration;

use futures::{Stream, StreamExt};
use openraft::raft::AppendError;
use raftmq_proto::v1 as proto;
use raftmq_proto::versions::WITH_APPENDS_IN_FLIGHT;
use tonic::Status;

use super::PeerClient;
use super::early_commit::commits_with;
use crate::clock::Moment;
use crate::types::wire::{ToRaft, ToWire};
use crate::types::{AppendRequest, AppendResult, LogId, Vote};

/// The most requests that wait for their reply. It equals the entries that a leader has under way.
pub(crate) const REQUESTS_IN_FLIGHT_MAX: usize = 8;

/// Call [`Session::next_result`] until it returns `None`.
pub(super) struct Session<'a, Requests> {
    client: &'a mut PeerClient,
    /// Raft's requests. `None` once no further one may go.
    requests: Option<Requests>,
    /// Oldest first.
    in_flight: VecDeque<Sent>,
    /// When the oldest of them was sent, or its predecessor was answered.
    waits_since: Moment,
    /// The last entry that the follower has confirmed.
    confirmed: Option<LogId>,
    /// The latest commit that a request has carried.
    announced: Option<LogId>,
    has_begun: bool,
}

/// A request that waits for its reply.
struct Sent {
    vote: Vote,
    previous: Option<LogId>,
    end: Option<LogId>,
    entries: usize,
    bytes: usize,
    reports_loss: bool,
    at: Moment,
}

impl<'a, Requests: Stream<Item = AppendRequest> + Unpin> Session<'a, Requests> {
    pub(super) fn new(client: &'a mut PeerClient, requests: Requests) -> Self {
        Self {
            client,
            requests: Some(requests),
            in_flight: VecDeque::new(),
            waits_since: Moment::now(),
            confirmed: None,
            announced: None,
            has_begun: false,
        }
    }

    /// Sends Raft's requests until the follower answers one. `None` means that the session is over.
    pub(super) async fn next_result(&mut self) -> Option<Result<AppendResult, Status>> {
        let result = self.exchange().await.transpose()?;
        if result.is_err() {
            self.end();
        }
        Some(result)
    }

    async fn exchange(&mut self) -> Result<Option<AppendResult>, Status> {
        loop {
            let has_room = self.has_room();
            let request = match (&mut self.requests, self.in_flight.front()) {
                (None, None) => return Ok(None),
                (Some(requests), None) => requests.next().await,
                (requests, Some(oldest)) => {
                    let next_request = async {
                        match requests {
                            Some(requests) if has_room => requests.next().await,
                            _ => std::future::pending().await,
                        }
                    };
                    tokio::select! {
                        biased;
                        reply = self.client.reply(self.waits_since, oldest.bytes) => {
                            return self.take_reply(reply?).await.map(Some);
                        }
                        request = next_request => request,
                    }
                }
            };
            match request {
                Some(request) => self.send(request).await?,
                None => self.requests = None,
            }
        }
    }

    /// Whether a further request may join those in flight. On a fast disk, waiting gathers larger requests.
    fn has_room(&self) -> bool {
        if self.in_flight.is_empty() {
            return true;
        }
        // An older follower flushes each request by itself.
        let versions = &self.client.network.local.peer_versions;
        let bytes = self.in_flight.iter().map(|sent| sent.bytes).sum();
        self.client.is_during_flush()
            && versions.is_in_use(WITH_APPENDS_IN_FLIGHT)
            && self.in_flight.len() < REQUESTS_IN_FLIGHT_MAX
            && self.client.append_size.has_room_beside(bytes)
    }

    async fn send(&mut self, mut request: AppendRequest) -> Result<(), Status> {
        let is_only_commit = self.has_begun && request.entries.is_empty();
        if is_only_commit && request.leader_commit <= self.announced {
            return Ok(());
        }
        self.has_begun = true;
        let wanted = request.entries.len();
        let bytes = self.client.append_size.cut(&mut request.entries);
        if request.entries.len() < wanted {
            self.requests = None;
        }
        await_turn(self.client, &request).await?;
        let end = request.last_log_id();
        let early_commit = self.early_commit(request.vote, end);
        let commit = early_commit.or_else(|| self.early_commit(request.vote, self.confirmed));
        request.leader_commit = request.leader_commit.max(commit);
        self.announced = self.announced.max(request.leader_commit);
        if self.in_flight.is_empty() {
            self.client.drop_suspect_stream();
            self.waits_since = Moment::now();
        }
        let is_notice = is_only_commit && self.client.stream.is_some();
        let sent = Sent {
            vote: request.vote,
            previous: request.prev_log_id,
            end,
            entries: request.entries.len(),
            bytes,
            reports_loss: self.client.follower.lock().has_lost_entries,
            at: Moment::now(),
        };
        let message = proto::AppendRequest {
            header: self.client.header(),
            vote: Some(request.vote.to_wire()),
            previous: request.prev_log_id.map(ToWire::to_wire),
            entries: request.entries.into_iter().map(ToWire::to_wire).collect(),
            leader_commit: request.leader_commit.map(ToWire::to_wire),
            is_notice,
            has_lost_entries: sent.reports_loss,
        };
        if is_notice {
            self.client.network.contact.note_notice();
        } else {
            self.in_flight.push_back(sent);
        }
        self.client.send(message, bytes).await
    }

    /// `entry`, if it is committed as soon as the follower has flushed it.
    fn early_commit(&self, vote: Vote, entry: Option<LogId>) -> Option<LogId> {
        let entry = entry.filter(|entry| self.client.log.has_flushed(*entry))?;
        let metrics = self.client.own_metrics.get()?.borrow();
        commits_with(&metrics, vote, self.client.raft_id, entry).then_some(entry)
    }

    /// Takes the reply to the oldest request in flight.
    async fn take_reply(&mut self, reply: proto::AppendReply) -> Result<AppendResult, Status> {
        use proto::append_reply::Result as Reply;
        let unfit = || Status::internal("the answer does not fit its request");
        let (sent, reply) = self
            .in_flight
            .pop_front()
            .zip(reply.result)
            .ok_or_else(unfit)?;
        if sent.reports_loss {
            self.client.follower.lock().has_lost_entries = false;
        }
        if !matches!(reply, Reply::HigherVote(_)) {
            let contact = &self.client.network.contact;
            contact.acknowledged(self.client.raft_id, sent.vote.leader_id.term, sent.at);
        }
        let result = match reply {
            Reply::Success(proto::AppendSuccess { up_to: None }) => {
                self.note_success(&sent);
                self.announce_confirmed(sent.vote).await?;
                return Ok(Ok(sent.end));
            }
            Reply::Success(proto::AppendSuccess { up_to: Some(last) }) => Ok(Some(last.to_raft())),
            Reply::HigherVote(vote) => Err(AppendError::HigherVote(vote.to_raft())),
            Reply::Conflict(conflict) => {
                let log_id = sent.previous.ok_or_else(unfit)?;
                self.client.note_conflict(sent.vote, log_id);
                let hint = match conflict.hint {
                    Some(hint) => Some(hint.to_raft()),
                    None => Box::pin(self.client.ask_for_hint()).await,
                };
                Err(AppendError::Conflict { log_id, hint })
            }
        };
        self.end();
        Ok(result)
    }

    /// Tells the follower at once if its reply has completed a majority. Raft would first apply the entry here, or send
    /// the news with the next entries.
    async fn announce_confirmed(&mut self, vote: Vote) -> Result<(), Status> {
        if self.announced >= self.confirmed {
            return Ok(());
        }
        let announcement = AppendRequest {
            vote,
            prev_log_id: self.confirmed,
            entries: Vec::new(),
            leader_commit: self.early_commit(vote, self.confirmed),
        };
        self.send(announcement).await
    }

    fn note_success(&mut self, sent: &Sent) {
        let now = Moment::now();
        let took = now.since(self.waits_since);
        self.waits_since = now;
        self.confirmed = sent.end;
        self.client
            .append_size
            .answered(sent.entries, sent.bytes, took);
        let mut follower = self.client.follower.lock();
        follower.note_success(sent.vote.leader_id, sent.end);
        if sent.entries == 0 {
            follower.order.note_round_trip(now.since(sent.at));
        }
    }

    /// The follower refuses the requests that are still in flight, because it lacks their predecessor.
    fn end(&mut self) {
        self.requests = None;
        self.in_flight.clear();
    }
}

/// Waits for the leader's own disk, if that hangs or the entries go after its flush.
async fn await_turn(client: &PeerClient, request: &AppendRequest) -> Result<(), Status> {
    let failed = |error: std::io::Error| Status::unavailable(error.to_string());
    let unflushed = client.log.unflushed();
    if client.is_during_flush() {
        let heartbeat = client.network.timing.heartbeat;
        return unflushed.await_stalled(heartbeat).await.map_err(failed);
    }
    // One more heartbeat would delay the replacement of a leader whose disk has just stopped.
    unflushed
        .await_stalled(Duration::ZERO)
        .await
        .map_err(failed)?;
    if let Some(last) = request.entries.last() {
        unflushed.flushed(last.log_id.index).await.map_err(failed)?;
    }
    Ok(())
}
