//! A group's limit on deliveries turns a job on which its workers fail into a dead letter.

use raftmq_cluster_tests::{Cluster, RawClient, SOON, kind, number_of, packet};

use super::{add_stream, publish_numbers};
use crate::diagnostics::{printed, prints};

const FILTER: &str = "$share/billing/$stream/s@earliest";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_job_beyond_the_limit_can_be_read_restored_and_sent_again() {
    let mut cluster = Cluster::start(3).await;
    add_stream(&cluster, "s", "a").await;
    let first = cluster.connect(1, "first").open().await;
    first.subscribed(FILTER, 1).await;
    first.disconnect().await;
    let limit = "stream limit s --group billing --max-deliveries 3";
    printed(&cluster, limit).await;
    prints(&cluster, "stream readers s", &["at most 3 deliveries"]).await;
    let publisher = cluster.connect(1, "writer").open().await;
    publish_numbers(&publisher, "a", 1..=1).await;
    for node in 1..=3 {
        let at = cluster.node(node).mqtt();
        let (mut worker, _) = RawClient::connect(at, 4, &format!("failing-{node}"), true).await;
        worker.send(&packet::subscribe(4, 1, FILTER, 1)).await;
        while worker.next_frame(SOON).await.expect("a job").kind() != kind::PUBLISH {}
    }
    let letters = "stream dead-letters s --group billing";
    prints(&cluster, letters, &[r#""sequence":1"#, r#""topic":"a""#]).await;
    prints(&cluster, "doctor", &["stream s have dead letters: 1"]).await;
    let folder = tempfile::tempdir().expect("a folder");
    let file = folder.path().join("backup").display().to_string();
    printed(&cluster, &format!("export --with-messages {file}")).await;
    cluster.kill_all();
    cluster.start_all();
    cluster.all_ready().await;
    let restored = Cluster::start(1).await;
    printed(&restored, &format!("import {file}")).await;

    for cluster in [&cluster, &restored] {
        let state = "at most 3 deliveries of a job, and 1 dead letter";
        prints(cluster, "stream readers s", &[state]).await;
        let mut worker = cluster.connect(1, "mended").open().await;
        worker.subscribed(FILTER, 1).await;
        publish_numbers(&cluster.connect(1, "writer").open().await, "a", 2..=2).await;
        assert_eq!(number_of(&worker.next_message(SOON).await), 2);
        printed(cluster, "stream resend s --group billing").await;
        assert_eq!(number_of(&worker.next_message(SOON).await), 1);
        prints(cluster, "stream readers s", &["and 0 dead letters"]).await;
    }
}
