//! The rules that a group adds to openraft, as follower and as leader.

use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::raft::AppendError;
use openraft::storage::{RaftLogStorage, RaftLogStorageExt};
use raftmq_proto::v1::{self as proto, append_reply};

use super::groups::Group;
use super::merger::EncodedBatch;
use crate::fixtures::group::{
    TERM, committing, id, open_log, request, start, start_leading, start_with,
};
use crate::fixtures::peer::Peer;
use crate::fixtures::waiting::{TestResult, soon, stays_pending, until};
use crate::storage::log::hold_writer;
use crate::types::{AppendRequest, AppendResult, LogId, Vote};

async fn append(group: &Group, request: AppendRequest) -> TestResult<AppendResult> {
    Ok(soon(group.append(request, Duration::MAX)).await??)
}

async fn accept(group: &Group, request: AppendRequest) -> TestResult {
    assert!(append(group, request).await?.is_ok());
    Ok(())
}

/// The latest commit that Raft has heard of. Raft acts on it as soon as it has the entry, flushed or not.
async fn heard_commit(group: &Group) -> TestResult<Option<LogId>> {
    let raft = &group.leader.raft;
    Ok(raft
        .with_raft_state(|state| state.cluster_committed().copied())
        .await?)
}

fn of_later_leader(request: AppendRequest) -> AppendRequest {
    AppendRequest {
        vote: Vote::new_committed(TERM + 1, 3),
        ..request
    }
}

fn batch() -> EncodedBatch {
    EncodedBatch {
        entry: Bytes::new(),
        ops: 1,
        may_wait: false,
        from: None,
    }
}

#[tokio::test]
async fn raft_hears_an_early_commit_only_after_the_flush_of_its_request() -> TestResult {
    let (dir, group) = start().await?;
    accept(&group, request(0..1)).await?;
    let hold = hold_writer(dir.path());
    let mut appending = Box::pin(append(&group, committing(1..2, 1)));
    assert!(appending.as_mut().now_or_never().is_none());
    until(|| hold.is_reached()).await?;
    assert_eq!(heard_commit(&group).await?, None);

    let mut notice = Box::pin(append(&group, committing(2..2, 1)));
    assert!(notice.as_mut().now_or_never().is_none());
    assert_eq!(heard_commit(&group).await?, None, "from a notice");
    drop(hold);
    assert_eq!(appending.await?, Ok(Some(id(1))));
    assert_eq!(heard_commit(&group).await?, Some(id(1)));
    Ok(())
}

#[tokio::test]
async fn raft_hears_no_early_commit_from_a_refused_request() -> TestResult {
    let (_dir, group) = start().await?;
    accept(&group, request(0..1)).await?;
    let refusal = append(&group, committing(5..6, 5)).await?;
    assert!(matches!(refusal, Err(AppendError::Conflict { .. })));
    assert_eq!(heard_commit(&group).await?, None, "after a conflict");

    group.vote(Vote::new(TERM + 1, 3), Some(id(0))).await?;
    let refusal = append(&group, committing(1..2, 1)).await?;
    assert!(matches!(refusal, Err(AppendError::HigherVote(_))));
    assert_eq!(heard_commit(&group).await?, None, "after a higher vote");
    Ok(())
}

/// Raft §5.4.2. openraft itself ignores the commit only if it has heard the later leader since its start.
#[tokio::test]
async fn a_copy_from_a_later_leader_does_not_make_an_early_commit_true() -> TestResult {
    let dir = tempfile::tempdir()?;
    let mut log = open_log(dir.path())?;
    let copy = of_later_leader(request(0..2));
    log.save_vote(&copy.vote).await?;
    log.blocking_append(copy.entries).await?;
    let group = start_with(dir.path(), log).await?;
    assert!(group.log.has_flushed(id(1)));
    assert!(append(&group, committing(1..2, 1)).await?.is_err());
    assert_eq!(heard_commit(&group).await?, None);
    Ok(())
}

#[tokio::test]
async fn an_entry_that_a_later_leader_replaces_before_the_reply_is_not_confirmed() -> TestResult {
    let (_dir, group) = start().await?;
    accept(&group, request(0..1)).await?;
    let mut appending = Box::pin(append(&group, request(1..2)));
    assert!(appending.as_mut().now_or_never().is_none());
    until(|| group.log.has_flushed(id(1))).await?;
    let mut replacing = of_later_leader(request(1..2));
    let later = replacing.vote;
    replacing.entries[0].log_id.leader_id = later.leader_id;
    accept(&group, replacing).await?;
    assert_eq!(appending.await?, Err(AppendError::HigherVote(later)));
    Ok(())
}

#[tokio::test]
async fn a_node_applies_a_committed_entry_only_after_its_own_flush() -> TestResult {
    let (dir, group) = start().await?;
    accept(&group, request(0..1)).await?;
    let hold = hold_writer(dir.path());
    // A commit beyond the end of the request rests on other nodes.
    let mut appending = Box::pin(append(&group, committing(1..2, 2)));
    assert!(appending.as_mut().now_or_never().is_none());
    until(|| group.log.committed_index() == Some(1)).await?;
    let applied = || until(|| group.metrics().last_applied == Some(id(1)));
    assert!(stays_pending(applied()).await);
    drop(hold);
    applied().await
}

#[tokio::test]
async fn a_follower_with_a_stalled_flush_answers_no_heartbeat() -> TestResult {
    let (dir, group) = start().await?;
    accept(&group, request(0..1)).await?;
    let hold = hold_writer(dir.path());
    let mut appending = Box::pin(append(&group, request(1..2)));
    assert!(appending.as_mut().now_or_never().is_none());
    let limit = Duration::from_millis(1);
    until(|| group.log.unflushed().stalled_for() > limit).await?;
    assert!(
        append(&group, request(1..1)).await?.is_ok(),
        "a short flush"
    );

    let mut heartbeat = Box::pin(group.append(request(1..1), limit));
    assert!(stays_pending(&mut heartbeat).await);
    drop(hold);
    assert_eq!(soon(heartbeat).await??, Ok(Some(id(0))));
    Ok(())
}

#[tokio::test]
async fn a_voter_grants_its_vote_although_the_lease_of_openraft_runs() -> TestResult {
    let (_dir, group) = start().await?;
    accept(&group, request(0..1)).await?;
    let response = group.vote(Vote::new(TERM + 1, 3), Some(id(0))).await?;
    assert!(response.vote_granted);
    Ok(())
}

#[tokio::test]
async fn only_a_new_leader_wakes_the_tasks_that_wait_for_roles() -> TestResult {
    let (_dir, group) = start().await?;
    let mut roles = group.leader.roles.clone();
    accept(&group, request(0..1)).await?;
    until(|| roles.borrow_and_update().vote == request(0..1).vote).await?;
    let mut metrics = group.leader.raft.server_metrics();
    drop(metrics.borrow_and_update());
    accept(&group, committing(1..2, 1)).await?;
    soon(metrics.changed()).await??;
    assert!(stays_pending(roles.changed()).await);
    accept(&group, of_later_leader(request(2..2))).await?;
    Ok(soon(roles.changed()).await??)
}

#[tokio::test]
async fn a_lone_write_succeeds_long_after_the_last_contact() -> TestResult {
    let mut peer = Peer::start().await?;
    let (_dir, group) = start_leading(&peer).await?;
    let write = || group.leader.merger.submit(batch(), 0);
    assert_eq!(peer.follow_during(write()).await?, Ok(2));
    // Longer than any lease that follows from the election timeout.
    tokio::time::sleep(crate::config::Timing::default().answer()).await;
    assert_eq!(peer.follow_during(write()).await?, Ok(3));
    Ok(())
}

#[tokio::test]
async fn a_new_leader_accepts_a_write_before_any_follower_has_answered() -> TestResult {
    let mut peer = Peer::start().await?;
    let (_dir, group) = start_leading(&peer).await?;
    let mut write = Box::pin(group.leader.merger.submit(batch(), 0));
    assert!(stays_pending(&mut write).await);
    assert_eq!(peer.follow_during(write).await?, Ok(2));
    Ok(())
}

#[tokio::test]
async fn the_rest_follows_when_a_session_ends_before_the_end_of_its_request() -> TestResult {
    let mut peer = Peer::start().await?;
    let (_dir, group) = start_leading(&peer).await?;
    let write = || group.leader.merger.submit(batch(), 0);
    assert_eq!(peer.follow_during(write()).await?, Ok(2));
    let mut written = Box::pin(write());
    assert!(written.as_mut().now_or_never().is_none());
    let mut received = peer.next().await?;
    while received.request.entries.is_empty() {
        received.confirm();
        received = peer.next().await?;
    }
    let up_to = received.request.previous;
    received.reply(append_reply::Result::Success(proto::AppendSuccess {
        up_to,
    }));
    assert!(
        stays_pending(&mut written).await,
        "the peer lacks the entry"
    );
    assert_eq!(peer.follow_during(written).await?, Ok(3));
    Ok(())
}
