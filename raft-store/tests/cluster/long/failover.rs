//! An election follows quickly when the leader's process ends, but a short pause causes none.

use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use raftmq_store::Lease;
use tokio::sync::oneshot;

use crate::harness::{Cluster, Condition, TestResult, note, noted, propose_until_done, until};

const KILLS: usize = 5;
/// As long as a flush on a slow disk, or a stall of a process without CPU time.
const PAUSE: Duration = Duration::from_millis(300);

/// Resolves with whether one of these nodes had no lease at any moment until `done`.
async fn lost_lease(leases: Vec<Lease>, done: oneshot::Receiver<()>) -> bool {
    let mut lost = false;
    let watching = async {
        loop {
            lost |= leases.iter().any(|lease| !lease.is_held());
            tokio::time::sleep(Duration::from_millis(2)).await;
        }
    };
    tokio::select! { () = watching => {}, _ = done => {} }
    lost
}

fn lives_lost(cluster: &Cluster, ids: &[u64]) -> u64 {
    let lost = |id: &u64| cluster.witness(*id).lives_lost.load(Ordering::SeqCst);
    ids.iter().map(lost).sum()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long: scripts/test --long runs it"]
async fn a_killed_leader_is_replaced_by_one_election_and_soon_declared_down() -> TestResult {
    let mut cluster = Cluster::serving(3).await?;
    let (mut took, mut with_leases, mut with_one_election) = (Vec::new(), 0, 0);
    for round in 0..KILLS {
        let leader = cluster.leader().await?;
        let term = cluster.store(leader).status().term;
        let survivors: Vec<_> = (1..=3).filter(|id| *id != leader).collect();
        let leases = survivors.iter().map(|id| cluster.store(*id).lease());
        let (done, until_done) = oneshot::channel();
        let watching = tokio::spawn(lost_lease(leases.collect(), until_done));
        let killed = Instant::now();
        cluster.kill(leader).await?;
        let text = round.to_string();
        propose_until_done(cluster.store(survivors[round % 2]), &note("t", &text)).await?;
        took.push(killed.elapsed());
        let _ = done.send(());
        with_leases += usize::from(!watching.await?);
        for id in &survivors {
            assert_eq!(noted(cluster.store(*id), "t").as_ref(), Some(&text));
        }
        let next = cluster.leader().await?;
        with_one_election += usize::from(cluster.store(next).status().term == term + 1);
        assert_eq!(lives_lost(&cluster, &survivors), 0);
        cluster.start(leader).await?;
        cluster.all_serve().await?;
    }
    println!(
        "kill of the leader to the next resolved proposal: {took:?}, {with_leases} times without a gap"
    );
    took.sort_unstable();
    // Only most rounds have to pass, because a busy machine can delay a single one.
    assert!(with_one_election > KILLS / 2, "the votes are not split");
    assert!(with_leases > KILLS / 2, "the others serve all the while");
    assert!(took[KILLS / 2] < Duration::from_millis(1_500), "{took:?}");
    cluster.tables_agree().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long: scripts/test --long runs it"]
async fn a_pause_of_any_node_changes_neither_leader_nor_lives() -> TestResult {
    let cluster = Cluster::serving(3).await?;
    let leader = cluster.leader().await?;
    let term = cluster.store(leader).status().term;
    let ids = cluster.running();
    for paused in ids.iter().chain(&ids) {
        // Simulate a paused process: traffic in both directions is delayed, not lost.
        cluster.isolate(*paused);
        tokio::time::sleep(PAUSE).await;
        cluster.heal_all();
        for id in &ids {
            propose_until_done(cluster.store(*id), &note("t", &id.to_string())).await?;
        }
        assert_eq!(cluster.leader().await?, leader);
    }
    assert_eq!(cluster.store(leader).status().term, term);
    assert_eq!(lives_lost(&cluster, &ids), 0);
    Ok(())
}

/// The leader's machine is gone or paused for long, so there is no evidence that its process has ended.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long: scripts/test --long runs it"]
async fn a_silent_leader_is_replaced_too_and_keeps_its_life_for_a_while() -> TestResult {
    let cluster = Cluster::serving(3).await?;
    let leader = cluster.leader().await?;
    let others: Vec<_> = (1..=3).filter(|id| *id != leader).collect();
    let silent = Instant::now();
    // Every follower receives this entry, so no election timer starts before `silent`.
    propose_until_done(cluster.store(leader), &note("t", "last")).await?;
    cluster.isolate(leader);
    let next = until("another one leads", || async {
        let next = cluster.leader_of(&others).await.ok()?;
        (next != leader).then_some(next)
    })
    .await?;
    let took = silent.elapsed();
    println!("silence to the next leader: {took:?}");
    assert!(took >= cluster.timing.election_max, "{took:?}");
    cluster.set_all(|_| true, Condition::Open);
    cluster.all_serve().await?;
    assert_eq!(cluster.leader().await?, next);
    propose_until_done(cluster.store(leader), &note("t", "it goes on")).await?;
    assert_eq!(lives_lost(&cluster, &cluster.running()), 0);
    Ok(())
}

/// openraft's own timers would wait at least `election_min + election_max`.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long: scripts/test --long runs it"]
async fn an_election_follows_the_documented_silence() -> TestResult {
    let cluster = Cluster::serving(3).await?;
    let limit = cluster.timing.election_min + cluster.timing.election_max;
    let mut times = Vec::new();
    // A busy machine can delay a single round.
    while times.len() < KILLS && times.iter().all(|took| *took >= limit) {
        let leader = cluster.leader().await?;
        let term = cluster.store(leader).status().term;
        propose_until_done(cluster.store(leader), &note("t", "last")).await?;
        let silent = Instant::now();
        cluster.isolate(leader);
        until("a later term", || async {
            let mut terms = (1..=3).map(|id| cluster.store(id).status().term);
            terms.any(|later| later > term).then_some(())
        })
        .await?;
        times.push(silent.elapsed());
        cluster.heal_all();
        cluster.all_serve().await?;
        propose_until_done(cluster.store(leader), &note("t", "back")).await?;
    }
    println!("silence to the election: {times:?}");
    assert!(times.iter().any(|took| *took < limit), "{times:?}");
    Ok(())
}
