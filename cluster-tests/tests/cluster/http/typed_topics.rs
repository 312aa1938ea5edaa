//! Topics and filters as people type them into curl, and as a proxy that decodes the path passes them on.

use raftmq_cluster_tests::SharedCluster;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn slashes_and_wildcards_need_no_escape() {
    let cluster = SharedCluster::borrow(3).await;
    let client = cluster.connect(2, "typed").open().await;
    for filter in ["dev/+/alarm", "dev/#", "/lead//x/", "explain/x", "+"] {
        client.subscribed(filter, 0).await;
    }
    for (path, filters) in [
        ("routes/dev/1/alarm", "dev/# dev/+/alarm"),
        ("routes/dev%2F1%2Falarm", "dev/# dev/+/alarm"),
        ("routes//lead//x/", "/lead//x/"),
        ("routes/explain/x", "explain/x"),
        ("routes?topic=dev/1", "dev/#"),
        ("routes?topic=dev/+/alarm", "dev/+/alarm"),
        ("routes?topic=dev/%23&_sort=-topic", "dev/#"),
        ("subscriptions?topic=dev/+/alarm", "dev/+/alarm"),
        ("subscriptions?topic=+", "+"),
    ] {
        let rows = cluster
            .node(1)
            .http()
            .json(&format!("/api/v1/{path}"))
            .await;
        let found = rows
            .as_array()
            .unwrap()
            .iter()
            .map(|row| row["topic"].as_str().unwrap());
        assert_eq!(found.collect::<Vec<_>>().join(" "), filters, "{path}");
    }
}
