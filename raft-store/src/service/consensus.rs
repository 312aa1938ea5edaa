//! The handlers for AppendEntries and RequestVote. They check a request before Raft sees it.

use openraft::LogIdOptionExt;
use openraft::raft::{AppendError, VoteResponse};
use raftmq_proto::v1 as proto;
use tonic::Status;

use super::{COMPACTION_PAUSE, ServiceParts, required};
use crate::raft::leader::Asked;
use crate::rollback::contradiction;
use crate::types::wire::{Incomplete, ToRaft, ToWire};
use crate::types::{AppendRequest, AppendResult, LogEntry, LogId, TABLE_GROUP, TypeConfig, Vote};

impl ServiceParts {
    /// Calls that are first polled in some order reach Raft in that order.
    pub(super) async fn append(
        &self,
        request: proto::AppendRequest,
    ) -> Result<proto::AppendReply, Status> {
        self.working()?;
        let header = self.admission.raft(request.header)?;
        let group = self.groups.of(&header)?;
        let is_table = header.group_id == TABLE_GROUP;
        let entry_bytes: usize = request
            .entries
            .iter()
            .map(prost::Message::encoded_len)
            .sum();
        let entries: Result<Vec<LogEntry>, Incomplete> =
            request.entries.into_iter().map(ToRaft::to_raft).collect();
        let mut rpc = AppendRequest {
            vote: required(request.vote, "vote")?.to_raft(),
            prev_log_id: request.previous.map(ToRaft::to_raft),
            entries: entries.map_err(|error| Status::invalid_argument(error.to_string()))?,
            leader_commit: request.leader_commit.map(ToRaft::to_raft),
        };
        let first = rpc.entries.first().map(|entry| entry.log_id.index);
        let has_gap = first.is_some_and(|first| first != rpc.prev_log_id.next_index());
        if has_gap || request.has_lost_entries {
            self.doubt_log();
        }
        if has_gap {
            return Err(Status::invalid_argument(
                "the entries do not follow the previous one",
            ));
        }
        self.local.doubt.check_leader(header.group_id, rpc.vote)?;
        let ids = rpc.entries.iter().map(|entry| entry.log_id);
        contradiction::check(group, rpc.vote, ids.chain(rpc.prev_log_id))?;
        let _asked = if is_table {
            self.support(rpc.vote).await
        } else {
            None
        };
        let may_postpone = !is_table && !rpc.entries.is_empty();
        let postponed = if may_postpone && self.queue_health.postpones(entry_bytes as u64) {
            postpone_entries(&mut rpc)
        } else {
            None
        };
        let result = group.append(rpc, self.leases.timing.heartbeat).await?;
        if postponed.is_some() && result.is_ok() {
            // A leader of protocol 18 sends the entries again at once.
            tokio::time::sleep(COMPACTION_PAUSE).await;
        }
        Ok(append_reply(result, postponed))
    }

    /// Records a request of the table's `leader`, after which this node refuses candidates. Waits for a vote in progress.
    async fn support(&self, leader: Vote) -> Option<Asked> {
        let _no_vote = self.voting.lock().await;
        let is_current = leader >= self.leases.leader.vote();
        is_current.then(|| self.leader_seen.asked_now())
    }

    fn doubt_log(&self) {
        if self.local.doubt.raise() {
            tracing::warn!(
                "this node has lost entries that it had confirmed: its data directory went back in time. The leader sends them again"
            );
        }
    }

    /// Must run to completion even if the candidate cancels the request: see [`QuorumContact::close`].
    ///
    /// [`QuorumContact::close`]: crate::raft::quorum::QuorumContact::close
    pub(super) async fn vote(
        &self,
        request: proto::VoteRequest,
    ) -> Result<proto::VoteReply, Status> {
        self.working()?;
        let header = self.admission.raft(request.header)?;
        let group = self.groups.of(&header)?;
        let vote: Vote = required(request.vote, "vote")?.to_raft();
        let last_log_id = request.last_log_id.map(ToRaft::to_raft);
        let refusal = || proto::VoteReply {
            vote: Some(group.leader.vote().to_wire()),
            granted: false,
            last_log_id: None,
        };
        if last_log_id < self.local.votes_from(header.group_id) {
            return Ok(refusal());
        }
        // No lease rests on the queues.
        if header.group_id != TABLE_GROUP {
            return group.vote(vote, last_log_id).await.map(vote_reply);
        }
        let _voting = self.voting.lock().await;
        let Some(closed) = self.leases.check_vote(vote.leader_id.term) else {
            return Ok(refusal());
        };
        let response = group.vote(vote, last_log_id).await;
        let is_refused = response
            .as_ref()
            .is_ok_and(|response| !response.vote_granted);
        if !is_refused {
            closed.make_permanent();
        }
        response.map(vote_reply)
    }
}

/// Removes the entries of a request for which the disk has no space yet. Returns the entry before them.
fn postpone_entries(rpc: &mut AppendRequest) -> Option<LogId> {
    let previous = rpc.prev_log_id?;
    rpc.entries.clear();
    // The leader may count on this node's copy for the commit, which holds only for entries of its term (Raft §5.4.2).
    if previous.leader_id.term == rpc.vote.leader_id.term {
        rpc.leader_commit = rpc.leader_commit.min(Some(previous));
    } else {
        rpc.leader_commit = None;
    }
    Some(previous)
}

fn vote_reply(response: VoteResponse<TypeConfig>) -> proto::VoteReply {
    proto::VoteReply {
        vote: Some(response.vote.to_wire()),
        granted: response.vote_granted,
        last_log_id: response.last_log_id.map(ToWire::to_wire),
    }
}

/// `up_to` is the last entry that Raft was given, if that is not the end of the request.
fn append_reply(result: AppendResult, up_to: Option<LogId>) -> proto::AppendReply {
    use proto::append_reply::Result as Reply;
    let reply = match result {
        Ok(_) => Reply::Success(proto::AppendSuccess {
            up_to: up_to.map(ToWire::to_wire),
        }),
        Err(AppendError::Conflict { hint, .. }) => Reply::Conflict(proto::AppendConflict {
            hint: hint.map(ToWire::to_wire),
        }),
        Err(AppendError::HigherVote(vote)) => Reply::HigherVote(vote.to_wire()),
    };
    proto::AppendReply {
        result: Some(reply),
    }
}
