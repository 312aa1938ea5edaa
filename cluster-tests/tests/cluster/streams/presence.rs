//! G15: a stream has one `connected` and one `disconnected` for each connection, and nothing that a client has made up.

use std::collections::BTreeMap;

use raftmq_cluster_tests::{Cluster, SOON, START, Setup, Will, eventually};
use serde_json::{Value, json};

use super::{add_stream, add_stream_with, read_all, wait_for_last};

const ALL: &str = "$SYS/presence/#";

/// The events of each client, such as "+2 -2 +1": online or offline, and the node.
async fn stories(cluster: &Cluster, node: u64) -> Value {
    let mut stories: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for message in read_all(cluster, node, "presence").await {
        let event: Value =
            serde_json::from_str(message["payload"].as_str().expect("a text")).expect("JSON");
        let sign = if event["online"] == true { '+' } else { '-' };
        let client_id = event["client_id"].as_str().expect("a text").to_owned();
        stories
            .entry(client_id)
            .or_default()
            .push(format!("{sign}{}", event["node_id"]));
    }
    stories
        .into_iter()
        .map(|(client_id, story)| (client_id, story.join(" ")))
        .collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_connection_has_its_two_events_in_order_through_a_kill_and_a_freeze() {
    let mut cluster = Setup::nodes(3).production_timing().start().await;
    let _older = cluster.connect(2, "older").open().await;
    add_stream(&cluster, "presence", ALL).await;
    let _killed = cluster.connect(2, "mover").persistent().open().await;
    cluster.node_mut(2).kill9();
    wait_for_last(&cluster, 1, "presence", 4).await;
    cluster.node_mut(2).start();
    cluster.all_ready().await;

    let _left_behind = cluster.connect(3, "mover").persistent().open().await;
    let mut frozen = cluster.connect(3, "frozen").open().await;
    cluster.node(3).sigstop().await;
    wait_for_last(&cluster, 1, "presence", 8).await;
    cluster.ready(&[1, 2]).await;
    let _taken_over = cluster.connect(1, "mover").persistent().open().await;
    // The node closes its old connections only now, when the client is online elsewhere.
    cluster.node(3).sigcont();
    frozen.wait_closed(START).await;
    cluster.all_ready().await;
    cluster.connect(3, "mover").open().await.disconnect().await;

    let expected = json!({"older": "+2 -2", "frozen": "+3 -3", "mover": "+2 -2 +3 -3 +1 -1 +3 -3"});
    for node in cluster.ids() {
        eventually("all events", START, async || {
            let found = stories(&cluster, node).await;
            (found == expected).then_some(()).ok_or(found.to_string())
        })
        .await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_client_with_all_rights_reads_events_and_cannot_forge_one() {
    let folder = tempfile::tempdir().expect("a folder");
    let rules = r##"rules = [["allow", "all", "pubsub", ["$SYS/#"]], ["allow", "all"]]"##;
    let cluster = Setup::nodes(1)
        .plugins(folder.path(), "rmqtt-acl", &[("rmqtt-acl", rules)])
        .start()
        .await;
    add_stream_with(
        &cluster,
        json!({"name": "presence", "topics": [ALL, "$SYS/#"]}),
    )
    .await;
    add_stream(&cluster, "other", "$SYS/#").await;

    let id = r#"a/+","client_id":"b\"#;
    let forger = cluster
        .connect(1, id)
        .username("u")
        .will(Will::new("$SYS/presence/b", "{}"))
        .open()
        .await;
    for (topic, qos) in [("$SYS/presence/b", 1), ("$SYS/presence", 2)] {
        forger.publish(topic, qos, "{}").await.expect("an answer");
    }
    forger.abort();
    wait_for_last(&cluster, 1, "other", 3).await;
    assert_eq!(stories(&cluster, 1).await, json!({id: "+1 -1"}));

    let mut reader = cluster.connect(1, "reader").open().await;
    reader.subscribed("$stream/presence@earliest", 2).await;
    let first = reader.next_message(SOON).await;
    assert_eq!(first.topic, r#"$SYS/presence/a%2F%2B","client_id":"b\"#);
    let event: Value = serde_json::from_slice(&first.payload).expect("JSON");
    assert_eq!(
        json!([event["event"], event["username"], event["reason"]]),
        json!(["connected", "u", null])
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_event_does_not_show_a_token() {
    let cluster = Cluster::start(1).await;
    add_stream(&cluster, "presence", ALL).await;
    let token = "eyJhbGciOiJIUzI1NiJ9.e30.signature";
    let mut client = cluster.connect(1, token).username(token).open().await;
    client.subscribed("$stream/presence@earliest", 1).await;
    let event = format!("{:?}", client.next_message(SOON).await);
    assert!(
        event.contains("connected") && !event.contains("signature"),
        "{event}"
    );
}
