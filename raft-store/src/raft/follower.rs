//! The way of a peer's request into this node's Raft, with the rules that openraft does not know.

use std::time::Duration;

use openraft::raft::{AppendError, VoteRequest, VoteResponse};
use tonic::Status;

use super::groups::Group;
use crate::types::{AppendRequest, AppendResult, LogId, TypeConfig, Vote};

impl Group {
    /// Passes a leader's request to Raft. The request enters Raft when the future is first polled.
    ///
    /// Raft answers a heartbeat although the disk hangs. Leases, changes of the members and the choice of a successor all
    /// take an answer for a node that can store entries. So it waits for a flush that has taken longer than `heartbeat`.
    pub(crate) async fn append(
        &self,
        mut request: AppendRequest,
        heartbeat: Duration,
    ) -> Result<AppendResult, Status> {
        let raft = &self.leader.raft;
        let vote = request.vote;
        let early_commit = self.take_early_commit(&mut request);
        let result = raft.append_entries(request).await.map_err(unavailable)?;
        // Raft takes other requests during the flush, so a later leader may have replaced the entries already.
        if let (Some(own_vote), _) = self.log.vote_and_commit()
            && own_vote > vote
        {
            return Ok(Err(AppendError::HigherVote(own_vote)));
        }
        if let Ok(end) = result {
            crate::audit::confirms(self.leader.group, end);
        }
        if result.is_ok() && early_commit.is_some() {
            let announcement = AppendRequest {
                vote,
                prev_log_id: early_commit,
                entries: Vec::new(),
                leader_commit: early_commit,
            };
            // The commit holds now, even if a later leader has come meanwhile.
            let _ = raft
                .append_entries(announcement)
                .await
                .map_err(unavailable)?;
        }
        if !matches!(result, Err(AppendError::HigherVote(_))) {
            let stalled = self.log.unflushed().await_stalled(heartbeat);
            stalled.await.map_err(unavailable)?;
            self.leader_seen.now();
        }
        Ok(result)
    }

    /// Removes a commit that may hold only once this node has flushed the request: see `client::early_commit`.
    ///
    /// Raft would act on it at once, and even if it refuses the request. It would then apply entries that are on one
    /// disk, or that a later leader replaces.
    fn take_early_commit(&self, request: &mut AppendRequest) -> Option<LogId> {
        let end = request.last_log_id()?;
        if request.leader_commit != Some(end) {
            return None;
        }
        // A copy that came from a later leader does not commit the entry (Raft §5.4.2). That leader's vote is saved
        // before its entries, so the vote is read last.
        let is_flushed = self.log.has_flushed(end);
        let (vote, _) = self.log.vote_and_commit();
        if is_flushed && vote == Some(request.vote) {
            return None;
        }
        request.leader_commit.take()
    }

    /// Asks Raft for its vote, without regard to openraft's lease, which [never ends](super::config). The caller must
    /// refuse a candidate that would break one of our leases.
    pub(crate) async fn vote(
        &self,
        candidate: Vote,
        last_log_id: Option<LogId>,
    ) -> Result<VoteResponse<TypeConfig>, Status> {
        let raft = &self.leader.raft;
        let own_vote = raft.with_raft_state(|state| *state.vote_ref()).await;
        let request = VoteRequest {
            vote: candidate,
            last_log_id,
            leadership_transfer_from: Some(own_vote.map_err(unavailable)?),
        };
        raft.vote(request).await.map_err(unavailable)
    }
}

/// Raft has stopped, or the log cannot be written.
fn unavailable(error: impl std::error::Error) -> Status {
    Status::unavailable(error.to_string())
}
