//! Delivered messages are removed from the disk.

use std::io;
use std::path::Path;

use bytes::Bytes;
use raftmq_cluster_tests::{Cluster, SOON, START, eventually};

use super::{publish_all, resumes_with, subscribe_and_leave};

const TRAFFIC_BYTES: usize = 300 << 20;
const PAYLOAD_BYTES: usize = 256 << 10;
/// The log grows by 72 MiB between snapshots, and keeps 32 MiB below one. The table may pin 32 MiB more, and the log
/// begins and ends with a partly used segment of 16 MiB.
const DISK_BYTES_MAX: u64 = 176 << 20;

fn bytes_in(path: &Path) -> io::Result<u64> {
    match path.is_dir() {
        true => path.read_dir()?.map(|entry| bytes_in(&entry?.path())).sum(),
        false => Ok(path.metadata()?.len()),
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_disk_holds_pending_messages_and_not_delivered_ones() {
    let mut cluster = Cluster::start(1).await;
    subscribe_and_leave(cluster.connect(1, "sleeper"), "pending").await;
    let mut subscriber = cluster.connect(1, "subscriber").persistent().open().await;
    subscriber.subscribed("much", 1).await;
    let publisher = cluster.connect(1, "publisher").open().await;
    publish_all(&publisher, "pending", 2, 0..10).await;
    let payload = Bytes::from(vec![b'x'; PAYLOAD_BYTES]);
    for _ in 0..TRAFFIC_BYTES / PAYLOAD_BYTES {
        assert_eq!(publisher.publish("much", 1, payload.clone()).await, Ok(0));
        subscriber.next_message(SOON).await;
    }
    eventually("a compacted log", START, async || {
        match bytes_in(cluster.node(1).data_dir()) {
            Ok(..DISK_BYTES_MAX) => Ok(()),
            other => Err(format!("{other:?}")),
        }
    })
    .await;
    let stats = cluster.node(1).http().json("/api/v1/stats/1").await;
    let most = stats["stats"]["journal_bytes.max"].as_u64();
    assert!(most > Some(PAYLOAD_BYTES as u64), "it was written: {stats}");
    publish_all(&publisher, "pending", 2, 10..20).await;
    cluster.node_mut(1).restart();
    cluster.all_ready().await;
    resumes_with(cluster.connect(1, "sleeper"), 20).await;
}
