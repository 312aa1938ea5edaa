//! Lagging followers on slow links.

use std::time::Duration;

use raftmq_proto::v1::{
    Ban, BanOf, Op, RaftLogId, RaftVote, SetBan, VoteRequest, op::Kind, raft_client::RaftClient,
};
use raftmq_store::Limits;

use crate::harness::{Cluster, Condition, TestResult, note, noted, propose_until_done, until};

/// Large enough that each message gets its own log entry.
const TEXT_BYTES: usize = 50_000;

async fn write(cluster: &Cluster, to: u64, count: usize) -> TestResult {
    let text = "x".repeat(TEXT_BYTES);
    let store = cluster.store(to);
    for first in (0..count).step_by(50) {
        let some = (first..count.min(first + 50)).map(|n| note(&format!("large/{n}"), &text));
        let proposals: Vec<_> = some.map(|op| store.propose(op)).collect();
        for proposal in proposals {
            proposal.await?;
        }
    }
    Ok(())
}

/// A single request with all missing entries would time out and be sent again.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long: scripts/test --long runs it"]
async fn a_follower_behind_a_slow_link_catches_up() -> TestResult {
    let mut cluster = Cluster::serving(3).await?;
    let leader = cluster.leader().await?;
    let away = 1 + leader % 3;
    cluster.kill(away).await?;
    // More than a full request of 1 MiB. The link forwards that in at least 16 steps, and the timeout allows 14.
    write(&cluster, leader, 26).await?;
    let slow = Condition::Slow(2 * cluster.timing.election_max / 14);
    cluster.set_all(|(from, to)| from == leader && to == away, slow);
    cluster.start(away).await?;
    until("the follower has the last entry", || async {
        noted(cluster.store(away), "large/25")
    })
    .await?;
    cluster.all_serve().await
}

/// The receiver gets no heartbeats during a snapshot transfer. If it stood for election, it would have to refuse the
/// snapshot, whose sender would have the lower term.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long: scripts/test --long runs it"]
async fn a_follower_that_the_quorum_needs_takes_its_snapshot() -> TestResult {
    let limits = Limits {
        snapshot_log_bytes: 1 << 20,
        log_keep_bytes: 256 << 10,
        ..Limits::default()
    };
    let mut cluster = Cluster::serving_with(3, limits).await?;
    let leader = cluster.leader().await?;
    let (away, last) = (1 + leader % 3, 1 + (leader + 1) % 3);
    cluster.kill(away).await?;
    let before = cluster.store(leader).status().applied_index;
    // Twice, because the kept log grows with the table.
    for _ in 0..2 {
        write(&cluster, leader, 160).await?;
    }
    until("the logs do not reach back", || async {
        let status = cluster.store(leader).status();
        (status.snapshot_index > Some(before) && status.log_bytes < 2 << 20).then_some(())
    })
    .await?;
    cluster.kill(last).await?;
    let slow = Condition::Slow(Duration::from_millis(40));
    cluster.set_all(|(from, to)| from == leader && to == away, slow);
    cluster.start(away).await?;
    cluster.all_serve().await?;
    assert!(noted(cluster.store(away), "large/159").is_some());
    Ok(())
}

/// Each hopeless candidacy would raise the term. Behind a slow link, the node that can win would always ask with an old one.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long: scripts/test --long runs it"]
async fn a_node_does_not_stand_if_it_needs_the_vote_of_a_longer_log() -> TestResult {
    let mut cluster = Cluster::serving(3).await?;
    let leader = cluster.leader().await?;
    let (away, last) = (1 + leader % 3, 1 + (leader + 1) % 3);
    cluster.kill(away).await?;
    propose_until_done(cluster.store(leader), &note("a", "1")).await?;
    cluster.kill(last).await?;
    cluster.set_all(|(from, to)| from == leader && to == away, Condition::Cut);
    cluster.start(away).await?;
    tokio::time::sleep(5 * cluster.timing.election_max).await;
    let terms = [away, leader].map(|id| cluster.store(id).status().term);
    assert!(terms[0] <= terms[1], "{terms:?}");
    cluster.heal_all();
    cluster.all_serve().await
}

/// Leases rely on this: as long as a quorum follows the leader, no voter of that quorum elects another one.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long: scripts/test --long runs it"]
async fn a_leader_with_a_quorum_votes_for_no_other_node() -> TestResult {
    let cluster = Cluster::serving(3).await?;
    let leader = cluster.leader().await?;
    propose_until_done(cluster.store(leader), &note("a", "1")).await?;
    // Wait, because a leader refuses votes just after its election anyway.
    tokio::time::sleep(2 * cluster.timing.election_max).await;
    let candidate = 1 + leader % 3;
    let header = cluster.header(candidate, leader)?;
    let request = VoteRequest {
        vote: Some(RaftVote {
            term: 1_000,
            node_id: header.from,
            committed: false,
        }),
        last_log_id: Some(RaftLogId {
            term: 999,
            leader_id: header.from,
            index: 1_000_000,
        }),
        header: Some(header),
    };
    let mut client = RaftClient::connect(format!("http://{}", cluster.address(leader))).await?;
    let reply = client.vote(request).await?.into_inner();
    assert!(!reply.granted);
    assert_eq!(cluster.leader().await?, leader);
    Ok(())
}

/// The leader checks for due work several times during one slow commit.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long: scripts/test --long runs it"]
async fn slow_commits_cause_no_backlog_of_ticks() -> TestResult {
    let cluster = Cluster::serving(3).await?;
    let leader = cluster.leader().await?;
    let store = cluster.store(leader);
    cluster.set_all(
        |(from, _)| from == leader,
        Condition::Slow(Duration::from_millis(100)),
    );
    let before = store.status().last_log_index;
    let ban = Ban {
        of: BanOf::Client.into(),
        who: "expired".into(),
        at_ms: 1,
        until_ms: Some(2),
        ..Ban::default()
    };
    let kind = Some(Kind::SetBan(SetBan { ban: Some(ban) }));
    propose_until_done(store, &Op { kind }).await?;
    until("the ban has expired", || async {
        store.table().read().next_due_ms().is_none().then_some(())
    })
    .await?;
    // This command follows all ticks.
    propose_until_done(store, &note("t", "x")).await?;
    let entries = store.status().last_log_index - before;
    assert!(
        entries <= 4,
        "{entries} entries for two commands and one tick"
    );
    Ok(())
}
