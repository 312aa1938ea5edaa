//! Damaged files on a single node, which has no copy to fetch.

use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use raftmq_cluster_tests::{Cluster, START, numbered, run_program};

use super::{add_stream, files::files_in, publish_numbers, read_all};
use crate::accounts::ctl::Ctl;

/// A stopped node with the numbers 1 to 9 in its stream, for which the session "reader" waits. It has lost a part of
/// its log, and has been recovered as it advises. So only the returned file has the messages.
async fn recovered() -> (Cluster, PathBuf) {
    let mut cluster = Cluster::start(1).await;
    add_stream(&cluster, "s", "a").await;
    let reader = cluster.connect(1, "reader").persistent().open().await;
    reader.subscribed("$stream/s", 1).await;
    reader.disconnect().await;
    cluster.node_mut(1).restart();
    cluster.all_ready().await;
    publish_numbers(&cluster.connect(1, "writer").open().await, "a", 1..=9).await;
    let node = cluster.node_mut(1);
    node.sigterm_and_wait(START).await;
    let dir = node.data_dir().to_owned();
    fs::remove_file(dir.join("raft/state/db")).expect("a file");
    node.start();
    node.wait_exit(START).await;
    let log = node.log_text();
    assert!(
        log.contains("raftmq recover") && !log.contains("with an empty data directory"),
        "{log}"
    );
    let ran = run_program(
        &["recover", "--yes", "--data-dir", &dir.display().to_string()],
        &[],
    )
    .await;
    assert_eq!(ran.code, Some(0), "{ran:?}");
    let (name, _) = files_in(&dir.join("streams"))
        .pop_first()
        .expect("a segment");
    (cluster, dir.join("streams").join(name))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_bad_bit_costs_one_message() {
    let (mut cluster, segment) = recovered().await;
    let mut bytes = fs::read(&segment).expect("a file");
    let middle = bytes.len() / 2;
    bytes[middle] ^= 1;
    fs::write(&segment, bytes).expect("a file");
    cluster.start_all();
    cluster.all_ready().await;
    publish_numbers(&cluster.connect(1, "writer").open().await, "a", 10..=10).await;
    let mut reader = cluster.connect(1, "reader").persistent().open().await;
    for number in (1..=10).filter(|number| *number != 5) {
        assert_eq!(reader.next_message(START).await.payload, numbered(number));
    }
    assert_eq!(read_all(&cluster, 1, "s").await.len(), 9);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_reader_waits_for_a_missing_file_until_an_operator_moves_it() {
    let (mut cluster, segment) = recovered().await;
    fs::remove_file(&segment).expect("a file");
    cluster.start_all();
    cluster.all_ready().await;
    let mut reader = cluster.connect(1, "reader").persistent().open().await;
    assert!(
        reader
            .message_within(Duration::from_millis(500))
            .await
            .is_none()
    );
    Ctl::of(&cluster)
        .await
        .ok("stream seek s --client reader --to latest --yes")
        .await;
    publish_numbers(&cluster.connect(1, "writer").open().await, "a", 10..=10).await;
    assert_eq!(reader.next_message(START).await.payload, numbered(10));
}
