//! `rmqtt-message-storage`: a new subscription gets the unexpired messages that its client has not had.

use std::ops::RangeInclusive;

use raftmq_cluster_tests::{
    Client, Cluster, Filter, RawClient, SOON, START, Setup, eventually, number_of, packet,
};
use serde_json::Value;
use tempfile::TempDir;

use super::{STREAMS, publish_numbers, wait_for_last};

const PLUGIN: &str = "rmqtt-message-storage";
/// The keys of RMQTT's own file.
const OF_RMQTT: &str = r#"
storage.type = "ram"
storage.ram.cache_capacity = "64M"
storage.ram.cache_max_count = 100_000
storage.ram.encode = true
storage.redis.url = "redis://127.0.0.1:1/"
storage.redis.prefix = "of-{node}"
storage.redis-cluster.urls = ["redis://127.0.0.1:1/"]
storage.redis-cluster.prefix = "of-{node}"
cleanup_count = 100
"#;

/// A cluster whose storage has its stream, and a publisher on node 1.
async fn start_with(nodes: u64, files: &[(&str, &str)]) -> (TempDir, Cluster, Client) {
    let folder = tempfile::tempdir().expect("a folder");
    let startups = format!("rmqtt-retainer,{PLUGIN}");
    let cluster = Setup::nodes(nodes)
        .plugins(folder.path(), &startups, files)
        .start()
        .await;
    for node in cluster.ids() {
        let (http, path) = (cluster.node(node).http(), format!("{STREAMS}/{PLUGIN}"));
        eventually(&path, START, async || http.try_json(&path).await).await;
    }
    let writer = cluster.connect(1, "writer").open().await;
    (folder, cluster, writer)
}

async fn expect(client: &mut Client, numbers: RangeInclusive<u64>) {
    for number in numbers {
        assert_eq!(number_of(&client.next_message(SOON).await), number);
    }
}

/// Subscriptions get their stored messages in turn. So a stored message for a further one comes after all others.
async fn expect_no_more(client: &mut Client, writer: &Client, fence: &str) {
    writer.publish(fence, 1, "fence").await.expect("a PUBACK");
    client.subscribed(fence, 1).await;
    assert_eq!(client.next_message(SOON).await.topic, fence);
}

async fn counts(cluster: &Cluster, messages: u64) -> Value {
    eventually("the number of stored messages", SOON, async || {
        let plugin = cluster
            .node(1)
            .http()
            .json(&format!("/api/v1/plugins/1/{PLUGIN}"))
            .await;
        let attributes = plugin["attrs"].clone();
        (attributes["messages"] == messages)
            .then_some(attributes)
            .ok_or(plugin.to_string())
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_client_gets_each_message_once_on_any_node_and_after_a_restart() {
    let (_folder, mut cluster, writer) = start_with(3, &[(PLUGIN, OF_RMQTT)]).await;
    publish_numbers(&writer, "a/x", 1..=3).await;
    let mut reader = cluster.connect(2, "reader").v4().open().await;
    reader.subscribed("a/+", 1).await;
    expect(&mut reader, 1..=3).await;
    publish_numbers(&writer, "a/x", 4..=4).await;
    expect(&mut reader, 4..=4).await;
    wait_for_last(&cluster, 2, PLUGIN, 4).await;
    reader.disconnect().await;
    // The fifth entry marks the messages that the reader has had.
    assert_eq!(
        wait_for_last(&cluster, 1, PLUGIN, 5).await["max_bytes"],
        64 << 20
    );
    publish_numbers(&writer, "a/x", 5..=6).await;

    cluster.kill_all();
    cluster.start_all();
    cluster.all_ready().await;
    let writer = cluster.connect(1, "writer").open().await;
    for (id, numbers) in [("reader", 5..=6), ("another", 1..=6)] {
        let mut client = cluster.connect(3, id).open().await;
        client.subscribed("a/#", 1).await;
        expect(&mut client, numbers).await;
        expect_no_more(&mut client, &writer, id).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn overlapping_repeated_and_taken_over_subscriptions_repeat_nothing() {
    let (_folder, cluster, writer) = start_with(1, &[(PLUGIN, OF_RMQTT)]).await;
    publish_numbers(&writer, "a/x", 1..=2).await;
    publish_numbers(&writer, "a/y", 3..=4).await;
    let mut reader = cluster.connect(1, "reader").open().await;
    let filters = [Filter::new("a/x", 1), Filter::new("a/#", 1)];
    reader.subscribe(&filters).await.expect("a SUBACK");
    expect(&mut reader, 1..=4).await;
    reader.subscribed("a/#", 1).await;
    expect_no_more(&mut reader, &writer, "first").await;

    reader.unsubscribe("a/#").await.expect("an UNSUBACK");
    publish_numbers(&writer, "a/y", 5..=5).await;
    reader.subscribed("a/y", 1).await;
    expect(&mut reader, 5..=5).await;
    expect_no_more(&mut reader, &writer, "second").await;

    let mut successor = cluster.connect(1, "reader").open().await;
    successor.subscribed("a/+", 1).await;
    expect_no_more(&mut successor, &writer, "third").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn more_messages_than_a_queue_holds_arrive_in_order() {
    let (_folder, cluster, writer) = start_with(1, &[(PLUGIN, OF_RMQTT)]).await;
    publish_numbers(&writer, "a", 1..=2_500).await;
    for (connect, qos) in [
        (cluster.connect(1, "plain"), 0),
        (cluster.connect(1, "ordinary"), 1),
        (cluster.connect(1, "persistent").persistent(), 1),
    ] {
        let mut reader = connect.open().await;
        reader.subscribed("+", qos).await;
        expect(&mut reader, 1..=2_500).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_message_ends_by_its_own_expiry_by_the_default_or_by_the_count() {
    let file = "message_expiry_interval = '2s'\nstorage.ram.cache_max_count = 3";
    let (_folder, cluster, writer) = start_with(1, &[(PLUGIN, file)]).await;
    let mut raw = RawClient::connect(cluster.node(1).mqtt(), 5, "raw", true)
        .await
        .0;
    for (payload, seconds) in [(b'1', 200), (b'2', 200), (b'3', 2)] {
        // QoS 1, with a Message Expiry Interval.
        let rest = [0, 1, 5, 2, 0, 0, 0, seconds, payload];
        raw.send(&packet::framed(
            0x32,
            &[&packet::string("a")[..], &rest[..]].concat(),
        ))
        .await;
        raw.next_frame(SOON).await.expect("a PUBACK");
    }
    publish_numbers(&writer, "a", 4..=4).await;
    assert_eq!(counts(&cluster, 3).await["displaced"], 1);
    counts(&cluster, 1).await;
    let mut reader = cluster.connect(1, "reader").open().await;
    reader.subscribed("a", 1).await;
    expect(&mut reader, 2..=2).await;
    expect_no_more(&mut reader, &writer, "fence").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn options_retained_messages_and_access_rules_hold() {
    let rules = r#"rules = [["deny", "all", "receive", ["a/secret"]], ["allow", "all", "subscribe", ["$stream/+"]],
        ["allow", "all"]]"#;
    let (_folder, cluster, writer) =
        start_with(1, &[(PLUGIN, OF_RMQTT), ("rmqtt-acl", rules)]).await;
    let mut reader = cluster.connect(1, "reader").open().await;
    for payload in ["replaced", "retained"] {
        writer
            .publish_retained("a/r", 1, payload)
            .await
            .expect("a PUBACK");
    }
    reader.publish("a/own", 1, "own").await.expect("a PUBACK");
    writer
        .publish("a/secret", 1, "secret")
        .await
        .expect("a PUBACK");
    writer.publish("a/x", 2, "last").await.expect("a PUBCOMP");
    reader.subscribed("$share/g/a/x", 1).await;
    reader
        .subscribed(&format!("$stream/{PLUGIN}/idle"), 1)
        .await;
    let filters = [Filter::new("a/#", 1).no_local()];
    reader
        .subscribe_with_id(&filters, 7)
        .await
        .expect("a SUBACK");
    for (payload, retain) in [("retained", true), ("replaced", false), ("last", false)] {
        let message = reader.next_message(SOON).await;
        assert_eq!(message.payload, payload);
        assert_eq!(
            (message.retain, message.qos, message.subscription_ids),
            (retain, 1, vec![7])
        );
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_reload_changes_the_limits_and_an_unload_keeps_the_stream() {
    let (folder, cluster, writer) = start_with(1, &[(PLUGIN, OF_RMQTT)]).await;
    let (http, plugin) = (
        cluster.node(1).http(),
        format!("/api/v1/plugins/1/{PLUGIN}"),
    );
    publish_numbers(&writer, "a", 1..=1).await;
    let file = folder.path().join(format!("{PLUGIN}.toml"));
    std::fs::write(file, "storage.ram.cache_capacity = '1M'").expect("a file");
    assert_eq!(
        http.put(&format!("{plugin}/config/reload")).await.status,
        200
    );
    eventually("the new limit", SOON, async || {
        let stream = wait_for_last(&cluster, 1, PLUGIN, 1).await;
        (stream["max_bytes"] == 1 << 20)
            .then_some(())
            .ok_or(stream.to_string())
    })
    .await;

    assert_eq!(http.put(&format!("{plugin}/unload")).await.status, 200);
    let mut early = cluster.connect(1, "early").open().await;
    early.subscribed("a", 1).await;
    assert_eq!(http.put(&format!("{plugin}/load")).await.status, 200);
    expect_no_more(&mut early, &writer, "fence").await;
    let mut late = cluster.connect(1, "late").open().await;
    late.subscribed("a", 1).await;
    expect(&mut late, 1..=1).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_smaller_storage_needs_consent_if_a_group_waits_for_its_messages() {
    let (folder, cluster, writer) = start_with(1, &[(PLUGIN, "")]).await;
    let http = cluster.node(1).http();
    let stream = format!("{STREAMS}/{PLUGIN}");
    let group = serde_json::json!({"kind": "group", "name": "g", "from": "earliest"});
    http.put_json(&format!("{stream}/readers"), &group).await;
    for _ in 0..10 {
        assert_eq!(writer.publish("t", 1, vec![0; 20_000]).await, Ok(0));
    }
    let file = folder.path().join(format!("{PLUGIN}.toml"));
    std::fs::write(file, "storage.ram.cache_capacity = '64K'").expect("a file");
    let reload = format!("/api/v1/plugins/1/{PLUGIN}/config/reload");
    assert_eq!(http.put(&reload).await.json()["code"], "loses_unread");
    assert_eq!(
        http.put(&format!("{reload}?allow_loss=true")).await.status,
        200
    );
    eventually("the new size", START, async || {
        let stream = http.try_json(&stream).await?;
        (stream["max_bytes"] == 64 << 10)
            .then_some(())
            .ok_or(stream.to_string())
    })
    .await;
}
