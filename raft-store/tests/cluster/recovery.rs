//! A recovery from a directory with snapshots and purged logs.

use raftmq_store::{Limits, Mode, RecoverableDir};

use crate::harness::{Cluster, TestResult, note, noted, propose_until_done, until};
use crate::queues::{all_hold, enqueue, log_bytes};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_snapshots_and_the_logs_behind_them_are_recovered_and_reach_new_members() -> TestResult
{
    let limits = Limits {
        snapshot_log_bytes: 32 << 10,
        log_keep_bytes: 16 << 10,
        ..Limits::default()
    };
    let mut cluster = Cluster::serving_with(3, limits).await?;
    let dir = cluster.data_dir(2);
    enqueue(cluster.store(2), 0..10).await?;
    log_bytes(cluster.store(2), 100 << 10).await?;
    propose_until_done(cluster.store(2), &note("early", &"x".repeat(100 << 10))).await?;
    for prefix in ["snapshot-00000000-", "snapshot-00000001-"] {
        until("a snapshot", || async {
            let mut files = std::fs::read_dir(dir.join("snapshots")).ok()?.flatten();
            files.find(|file| file.file_name().to_string_lossy().starts_with(prefix))
        })
        .await?;
    }
    enqueue(cluster.store(2), 10..20).await?;
    propose_until_done(cluster.store(2), &note("late", "y")).await?;
    for id in 1..=3 {
        cluster.kill(id).await?;
    }
    for _ in 0..2 {
        let stopped = RecoverableDir::open(&dir)?;
        let node = stopped.read()?;
        stopped.recover(node)?;
    }
    cluster.start(2).await?;
    all_hold(&cluster, 20).await?;
    enqueue(cluster.store(2), 20..25).await?;
    std::fs::remove_dir_all(cluster.data_dir(1))?;
    cluster.start(1).await?;
    let address = cluster.address_for_others(1);
    cluster.store(2).admit(1, &address, Mode::Do).await?;
    all_hold(&cluster, 25).await?;
    cluster.tables_agree().await?;
    assert!(noted(cluster.store(1), "early").is_some());
    assert_eq!(noted(cluster.store(1), "late").as_deref(), Some("y"));
    Ok(())
}
