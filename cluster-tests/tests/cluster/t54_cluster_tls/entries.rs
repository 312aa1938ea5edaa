//! Log entries have connections of their own. If those fail, gRPC takes over, so only the log shows the difference.

use raftmq_cluster_tests::{START, Setup, eventually};

use super::{cluster_ca, use_files};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn both_groups_send_entries_without_http_2_with_and_without_tls() {
    let folder = tempfile::tempdir().expect("a folder");
    let files = folder.path().join("tls");
    cluster_ca(&files, &[]).await;
    for files in [None, Some(&files)] {
        let mut cluster = Setup::nodes(3).build();
        for id in cluster.ids() {
            let node = cluster.node_mut(id);
            node.set("RAFTMQ_LOG_FILTER", "info,raftmq_store::network=debug");
            files.inspect(|files| use_files(node, files));
        }
        cluster.start_all();
        cluster.all_ready().await;
        let subscriber = cluster.connect(1, "subscriber").persistent().open().await;
        subscriber.subscribed("t", 1).await;
        let follower = cluster.node(cluster.roles().await.followers[0]);
        eventually("a connection for each group", START, async || {
            subscriber.publish("t", 1, "x").await.expect("PUBACK");
            let log = follower.log_text();
            let has = |group| log.contains(&format!("without HTTP/2 group={group}"));
            (has(0) && has(1)).then_some(()).ok_or(log)
        })
        .await;
    }
}
