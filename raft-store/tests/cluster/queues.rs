//! The group of the queues: proposals, leaders and lives.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use futures::future::try_join_all;
use raftmq_proto::v1::{RaftHeader, RaftVote, VoteRequest, raft_client::RaftClient};
use raftmq_store::queues::{
    Claim, Effects, Message, Options, Path, Queue, Record, Records, SessionId, Source, Target,
};
use raftmq_store::{QueueObserver, RecordsLost, RecordsProposal, Store, Urgency};
use tokio::time::timeout;

use crate::harness::{Cluster, Condition, PATIENCE, TestResult, note, propose_until_done, until};

const SESSION: SessionId = SessionId(7);

/// A message for the encoded `targets`. Its time serves as its number.
fn published(at_ms: u64, bytes: usize, targets: &[u8]) -> Records {
    let (mut records, frame) = (Records::default(), vec![at_ms as u8; bytes]);
    records.push(&Record::Published {
        source: Source::Unchecked,
        at_ms,
        frame: &frame,
        targets,
    });
    records
}

/// Proposes numbered messages for a queue without a limit.
pub fn propose(store: &Store, numbers: Range<u64>, bytes: usize) -> Vec<RecordsProposal> {
    let (mut targets, options) = (
        Vec::new(),
        Options {
            qos: 1,
            ..Options::default()
        },
    );
    let target = Target {
        session: SESSION,
        path: Path::InheritedQueue("client"),
        options,
    };
    target.append_to(&mut targets);
    let proposer = store.queues().proposer();
    numbers
        .map(|number| proposer.propose(published(number, bytes, &targets), Urgency::Awaited))
        .collect()
}

pub async fn applied(proposals: Vec<RecordsProposal>) -> TestResult {
    timeout(PATIENCE, try_join_all(proposals)).await??;
    Ok(())
}

pub async fn enqueue(store: &Store, numbers: Range<u64>) -> TestResult {
    applied(propose(store, numbers, 64)).await
}

/// Lengthens the log without changing the queues.
pub async fn log_bytes(store: &Store, bytes: usize) -> TestResult {
    let proposer = store.queues().proposer();
    applied(vec![
        proposer.propose(published(0, bytes, &[]), Urgency::Lazy),
    ])
    .await
}

pub fn numbers(store: &Store) -> Vec<u64> {
    let queues = store.queues().read();
    let deliveries = queues
        .queue(SESSION)
        .into_iter()
        .flat_map(|queue| queue.after(0));
    deliveries
        .map(|delivery| queues.message(delivery).at_ms)
        .collect()
}

/// All running nodes have the same hash, and exactly the messages `0..count`.
pub async fn all_hold(cluster: &Cluster, count: u64) -> TestResult {
    cluster.all_serve().await?;
    let first = cluster.store(cluster.running()[0]).queues();
    let index = timeout(PATIENCE, first.checkpoint()).await??;
    let expected = (first.hash_at(index).await?, Vec::from_iter(0..count));
    for id in cluster.running() {
        let store = cluster.store(id);
        let hash = timeout(PATIENCE, store.queues().hash_at(index)).await??;
        assert_eq!((hash, numbers(store)), expected, "node {id}");
    }
    Ok(())
}

async fn one_node_leads_both_groups(cluster: &Cluster) -> TestResult {
    until("one leader for both groups", || async {
        let leader = cluster.leader().await.ok()?;
        let agrees = |id| {
            let queues = cluster.store(id).queues();
            queues.status().leader == Some(leader) && queues.leads() == (id == leader)
        };
        cluster.running().into_iter().all(agrees).then_some(())
    })
    .await
}

/// Counts queued messages, and shows the count when the entries are applied.
struct Counter(u64, Arc<AtomicU64>);

impl Effects for Counter {
    fn queued(&mut self, _queue: &Queue, _message: &Message, _options: Options<'_>) {
        self.0 += 1;
    }
}

impl QueueObserver for Counter {
    fn applied(&mut self) {
        self.1.store(self.0, Ordering::SeqCst);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn proposals_of_any_size_are_applied_in_order_and_survive_a_crash_of_all_nodes() -> TestResult
{
    let mut cluster = Cluster::serving(3).await?;
    let follower = cluster.store(1 + cluster.leader().await? % 3);
    let observed = Arc::new(AtomicU64::new(0));
    follower
        .queues()
        .observe(Box::new(Counter(0, Arc::clone(&observed))));
    let mut proposals = propose(follower, 0..100, 64);
    proposals.extend(propose(follower, 100..102, 1_200_000));
    proposals.extend(propose(follower, 102..200, 0));
    applied(proposals).await?;
    assert_eq!(observed.load(Ordering::SeqCst), 200);
    assert!(follower.queues().bytes() > 2_400_000);

    let (mut stale, claim) = (
        Records::default(),
        Claim {
            session: SESSION,
            epoch: 9,
        },
    );
    stale.push(&Record::Released {
        claim,
        packet_id: 1,
    });
    let proposer = follower.queues().proposer();
    let both = [Records::default(), stale].map(|records| proposer.propose(records, Urgency::Lazy));
    let results = timeout(PATIENCE, try_join_all(both)).await??;
    let stale = Vec::from_iter(results.into_iter().map(|applied| applied.stale));
    assert_eq!(stale, [vec![], vec![claim]]);

    for id in 1..=3 {
        cluster.kill(id).await?;
    }
    for id in 1..=3 {
        cluster.start(id).await?;
    }
    all_hold(&cluster, 200).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_proposal_counts_once_when_the_leader_hands_over_stops_or_dies() -> TestResult {
    let mut cluster = Cluster::serving(3).await?;
    for round in 0..3 {
        let leader = cluster.leader().await?;
        let (follower, first) = (1 + leader % 3, round * 100);
        let mut proposals = propose(cluster.store(follower), first..first + 50, 30_000);
        match round {
            0 => _ = cluster.store(leader).hand_over_leadership(PATIENCE).await,
            1 => cluster.stop(leader).await?,
            _ => cluster.kill(leader).await?,
        }
        proposals.extend(propose(
            cluster.store(follower),
            first + 50..first + 100,
            64,
        ));
        applied(proposals).await?;
        one_node_leads_both_groups(&cluster).await?;
        if round > 0 {
            cluster.start(leader).await?;
        }
        all_hold(&cluster, first + 100).await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_replica_that_is_behind_keeps_its_lease_and_can_become_the_leader() -> TestResult {
    let mut cluster = Cluster::serving(3).await?;
    let leader = cluster.leader().await?;
    // With equal logs, the greater Raft id stands first for the table.
    let followers = (1..=3).filter(|id| *id != leader);
    let slow = followers
        .max_by_key(|id| cluster.store(*id).identity().raft_id)
        .ok_or("no follower")?;
    assert!(!cluster.store(slow).queues().is_behind());
    cluster.set_all(|ends| ends == (leader, slow), Condition::Choked);
    applied(propose(cluster.store(leader), 0..10, 100_000)).await?;
    until("the node knows that it is behind, and serves", || async {
        let store = cluster.store(slow);
        (store.queues().is_behind() && store.lease().is_held()).then_some(())
    })
    .await?;
    assert!(!cluster.store(slow).health().state.is_current());
    cluster.kill(leader).await?;
    enqueue(cluster.store(slow), 10..20).await?;
    one_node_leads_both_groups(&cluster).await?;
    all_hold(&cluster, 20).await
}

/// Counts the calls of `applied` that follow a new message.
struct Turns(bool, Arc<AtomicU64>);

impl Effects for Turns {
    fn queued(&mut self, _queue: &Queue, _message: &Message, _options: Options<'_>) {
        self.0 = true;
    }
}

impl QueueObserver for Turns {
    fn applied(&mut self) {
        let has_news = std::mem::take(&mut self.0);
        self.1.fetch_add(u64::from(has_news), Ordering::SeqCst);
    }
}

/// Each call costs a write to every subscriber.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_observer_hears_once_of_entries_that_arrive_together() -> TestResult {
    let cluster = Cluster::serving(3).await?;
    one_node_leads_both_groups(&cluster).await?;
    let leader = cluster.leader().await?;
    let (slow, turns) = (1 + leader % 3, Arc::new(AtomicU64::new(0)));
    let observer = Turns(false, Arc::clone(&turns));
    cluster.store(slow).queues().observe(Box::new(observer));
    cluster.set_all(|ends| ends == (leader, slow), Condition::Choked);
    for number in 0..30 {
        applied(propose(cluster.store(leader), number..number + 1, 10_000)).await?;
    }
    cluster.heal_all();
    all_hold(&cluster, 30).await?;
    let turns = turns.load(Ordering::SeqCst);
    assert!(turns < 30, "{turns}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_begins_no_life_before_it_has_the_queues() -> TestResult {
    let mut cluster = Cluster::serving(3).await?;
    let leader = cluster.leader().await?;
    let away = 1 + leader % 3;
    cluster.stop(away).await?;
    applied(propose(cluster.store(leader), 0..10, 100_000)).await?;
    cluster.set_all(|(_, to)| to == away, Condition::Choked);
    cluster.start(away).await?;
    // Enough commits of the table for a `NodeUp`, if the node proposed one.
    for _ in 0..20 {
        propose_until_done(cluster.store(leader), &note("t", "x")).await?;
        cluster.tables_agree().await?;
    }
    let refused = timeout(PATIENCE, cluster.store(away).queues().checkpoint()).await?;
    assert_eq!(refused, Err(RecordsLost));
    cluster.heal_all();
    cluster.all_serve().await?;
    assert_eq!(numbers(cluster.store(away)).len(), 10);
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_is_cut_off_gets_congested_and_loses_its_proposals_with_its_life() -> TestResult
{
    let cluster = Cluster::serving(3).await?;
    let leader = cluster.leader().await?;
    let away = 1 + leader % 3;
    let store = cluster.store(away);
    cluster.isolate(away);
    let proposals = propose(store, 99..100, 17 << 20);
    assert!(store.queues().is_congested());
    // The fence passes when the node has been declared down.
    propose_until_done(cluster.store(leader), &note("t", "x")).await?;
    cluster.set_all(|(from, to)| from == away || to == away, Condition::Choked);
    assert_eq!(
        timeout(PATIENCE, try_join_all(proposals)).await?,
        Err(RecordsLost)
    );
    assert!(!store.queues().is_congested());
    cluster.heal_all();
    cluster.all_serve().await?;
    enqueue(store, 0..5).await?;
    all_hold(&cluster, 5).await
}

/// The candidate died before it had sent the group's first entry.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_has_voted_without_a_log_forms_the_group() -> TestResult {
    let mut cluster = Cluster::new(2).await?;
    cluster.start(1).await?;
    let identity = cluster.store(1).identity();
    let header = RaftHeader {
        speaker: Some(cluster.store(1).peer_versions().own()),
        cluster_id: "test".into(),
        group_id: 1,
        from: 99,
        to: identity.raft_id,
        to_disk_id: identity.disk_id,
        ..RaftHeader::default()
    };
    let vote = RaftVote {
        term: 1,
        node_id: 99,
        committed: false,
    };
    let request = VoteRequest {
        header: Some(header),
        vote: Some(vote),
        last_log_id: None,
    };
    let mut client = RaftClient::connect(format!("http://{}", cluster.address(1))).await?;
    assert!(client.vote(request).await?.into_inner().granted);
    cluster.start(2).await?;
    all_hold(&cluster, 0).await
}

/// A notice of the commit would reach the followers only after the leader has applied the entry.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_follower_applies_an_entry_without_a_second_message_of_the_leader() -> TestResult {
    let cluster = Cluster::serving(3).await?;
    one_node_leads_both_groups(&cluster).await?;
    let leader = cluster.leader().await?;
    let delay = std::time::Duration::from_millis(100);
    cluster.set_all(|(from, _)| from == leader, Condition::Slow(delay));
    // A request that overtakes the leader's report of its own flush announces no commit, so the test tries again.
    for number in 0..20 {
        enqueue(cluster.store(leader), number..number + 1).await?;
        let mut followers = cluster.running().into_iter().filter(|id| *id != leader);
        if followers.any(|id| numbers(cluster.store(id)).contains(&number)) {
            return Ok(());
        }
    }
    Err("the leader always applied first".into())
}
