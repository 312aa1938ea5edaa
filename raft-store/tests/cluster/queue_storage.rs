//! The queues on disk: snapshots, the segments that they share with the table, and free space.

use std::sync::atomic::Ordering;

use raftmq_store::Limits;

use crate::harness::{Cluster, Condition, TestResult, note, noted, propose_until_done, until};
use crate::queues::{all_hold, enqueue, log_bytes, numbers};

/// The leader keeps 128 KiB for a follower that is down, and 2 MiB for one that is up.
fn small() -> Limits {
    Limits {
        snapshot_log_bytes: 32 << 10,
        log_keep_bytes: 16 << 10,
        ..Limits::default()
    }
}

async fn log_shrinks(cluster: &Cluster, id: u64) -> TestResult {
    until("the log is purged", || async {
        (cluster.store(id).queues().status().log_bytes < 64 << 10).then_some(())
    })
    .await
}

fn has_snapshot(cluster: &Cluster, id: u64) -> Option<()> {
    let mut files = std::fs::read_dir(cluster.data_dir(id).join("snapshots"))
        .ok()?
        .flatten();
    files
        .any(|file| {
            file.file_name()
                .to_string_lossy()
                .starts_with("snapshot-00000001-")
        })
        .then_some(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_idle_table_does_not_pin_the_segments_of_the_queues() -> TestResult {
    let mut cluster = Cluster::serving_with(1, small()).await?;
    propose_until_done(cluster.store(1), &note("t", "x")).await?;
    for number in 0..50 {
        log_bytes(cluster.store(1), 400 << 10).await?;
        enqueue(cluster.store(1), number..number + 1).await?;
    }
    let first = raftmq_store::segments::path_of(&cluster.data_dir(1).join("raft"), 1);
    until("the first segment is removed", || async {
        (!first.exists()).then_some(())
    })
    .await?;
    cluster.kill(1).await?;
    cluster.start(1).await?;
    all_hold(&cluster, 50).await?;
    assert_eq!(noted(cluster.store(1), "t").as_deref(), Some("x"));
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_log_is_kept_for_a_short_absence_and_a_snapshot_ends_a_long_one() -> TestResult {
    let mut cluster = Cluster::serving_with(3, small()).await?;
    let leader = cluster.leader().await?;
    let (away, other) = (1 + leader % 3, 1 + (leader + 1) % 3);
    cluster.stop(away).await?;
    enqueue(cluster.store(leader), 0..10).await?;
    log_bytes(cluster.store(leader), 100 << 10).await?;
    for id in [leader, other] {
        until("a snapshot", || async { has_snapshot(&cluster, id) }).await?;
    }
    log_shrinks(&cluster, other).await?;
    assert!(cluster.store(leader).queues().status().log_bytes > 100 << 10);
    log_bytes(cluster.store(leader), 200 << 10).await?;
    log_shrinks(&cluster, leader).await?;
    cluster.start(away).await?;
    cluster.all_serve().await?;
    assert_eq!(numbers(cluster.store(away)).len(), 10);
    assert_eq!(cluster.witness(away).lives_lost.load(Ordering::SeqCst), 0);
    all_hold(&cluster, 10).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_snapshot_ends_the_life_of_a_node_that_is_up() -> TestResult {
    let limits = Limits {
        log_keep_bytes: 1 << 10,
        ..small()
    };
    let cluster = Cluster::serving_with(3, limits).await?;
    let leader = cluster.leader().await?;
    let slow = 1 + leader % 3;
    cluster.set_all(|(_, to)| to == slow, Condition::Choked);
    log_bytes(cluster.store(leader), 400 << 10).await?;
    enqueue(cluster.store(leader), 0..10).await?;
    until("the node loses its life", || async {
        (cluster.witness(slow).lives_lost.load(Ordering::SeqCst) > 0).then_some(())
    })
    .await?;
    cluster.heal_all();
    cluster.all_serve().await?;
    enqueue(cluster.store(slow), 10..20).await?;
    all_hold(&cluster, 20).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_nearly_full_disk_stops_the_messages_of_others_only_if_the_majority_needs_it()
-> TestResult {
    let mut cluster = Cluster::new(3).await?;
    for id in [1, 2] {
        cluster.start(id).await?;
    }
    // One reserve is free on node 3, but not two.
    let disk = rustix::fs::statvfs(cluster.data_dir(1))?;
    cluster.limits.disk_reserve_bytes = disk.f_bavail * disk.f_frsize / 10 * 7;
    cluster.start(3).await?;
    cluster.all_serve().await?;
    let lacks = |cluster: &Cluster| [1, 3].map(|id| cluster.store(id).queues().lacks_disk_space());
    until("only node 3 refuses", || async {
        (lacks(&cluster) == [false, true]).then_some(())
    })
    .await?;
    cluster.stop(2).await?;
    until("both nodes refuse", || async {
        (lacks(&cluster) == [true, true]).then_some(())
    })
    .await?;
    // The log still accepts records, or the queues could never shrink.
    enqueue(cluster.store(3), 0..1).await
}
