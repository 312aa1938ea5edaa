//! The dry run of each bulk deletion counts, and deletes nothing.

use raftmq_cluster_tests::{Cluster, SOON, eventually};
use serde_json::json;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn dry_runs_can_be_repeated() {
    let cluster = Cluster::start(1).await;
    let http = cluster.node(1).http();
    let client = cluster.connect(1, "meter").persistent().open().await;
    client.subscribed("a/#", 1).await;
    client.disconnect().await;
    let target = format!("http://{}/live", cluster.node(1).http_address());
    for (path, body) in [
        ("streams", json!({"name": "s", "topics": ["a/#"]})),
        (
            "connectors?test=false",
            json!({"name": "c", "topics": ["a/#"], "url": target}),
        ),
        ("connectors/c/pause", json!({})),
        (
            "mqtt/publish",
            json!({"topics": "a/1,a/2", "payload": "p", "qos": 1, "retain": true}),
        ),
    ] {
        let answer = http.post(&format!("/api/v1/{path}"), &body).await;
        assert_eq!(answer.status, 200, "{answer:?}");
    }
    let group = json!({"kind": "group", "name": "g", "from": "earliest"});
    assert_eq!(
        http.put_json("/api/v1/streams/s/readers", &group)
            .await
            .status,
        200
    );
    let forecasts = [
        (
            "client/queue?clientid=meter",
            r#"{"count":2,"dry_run":true}"#,
        ),
        ("clients/offlines?", r#"{"count":1,"#),
        ("retains/matching?topic_filter=a/+", r#"{"count":2,"#),
        (
            "streams/s/dead-letters?group=g",
            "would delete 0 dead letters",
        ),
        ("streams/s/messages?", "would delete 2 messages"),
        ("streams/s?", "would delete 2 messages and 1 readers"),
        (
            "connectors/c/dead-letters?",
            r#"{"count":0,"dry_run":true}"#,
        ),
        ("connectors/c?", "would delete 2 unsent messages"),
    ];
    for (path, forecast) in forecasts.repeat(2) {
        eventually(path, SOON, async || {
            let answer = http.delete(&format!("/api/v1/{path}&dry_run=true")).await;
            answer
                .body
                .contains(forecast)
                .then_some(())
                .ok_or(answer.body)
        })
        .await;
    }
}
