//! Messages of 8 MiB pass with the default settings, also on a small machine.

use base64::{Engine, engine::general_purpose::STANDARD};
use raftmq_cluster_tests::{Cluster, RawClient, START, Setup, kind, packet};
use serde_json::json;

/// It leaves room for the header of its packet.
const LARGE_BYTES: usize = (8 << 20) - 100;

/// Compose gives a node this budget on a machine with 2 GB.
async fn small_cluster(nodes: u64) -> Cluster {
    let setup = Setup::nodes(nodes).set("RAFTMQ_NODE_MAX_MEMORY", "580MB");
    setup.start().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_large_message_reaches_each_kind_of_subscriber_from_mqtt_and_http() {
    let cluster = small_cluster(3).await;
    crate::streams::add_stream(&cluster, "all", "large").await;
    let mut clean = cluster.connect(2, "clean").open().await;
    clean.subscribed("large", 1).await;
    let away = cluster.connect(3, "away").persistent().open().await;
    away.subscribed("large", 1).await;
    away.disconnect().await;

    let payload = vec![0xFF; LARGE_BYTES];
    let publisher = cluster.connect(1, "publisher").open().await;
    let sent = publisher.submit("large", 1, true, payload.clone()).await;
    assert_eq!(sent.expect("connected").wait().await, Ok(0));
    assert_eq!(clean.next_message(START).await.payload.len(), LARGE_BYTES);
    let http = cluster.node(1).http();
    let mut body = json!({"topic": "large", "qos": 1, "encoding": "base64", "payload": STANDARD.encode(&payload)});
    let answer = http.post("/api/v1/mqtt/publish", &body).await;
    assert_eq!(answer.status, 200, "{answer:?}");
    assert_eq!(clean.next_message(START).await.payload.len(), LARGE_BYTES);
    body["encoding"] = json!("plain");
    let answer = http.post("/api/v1/mqtt/publish", &body).await;
    assert_eq!(answer.status, 413, "{answer:?}");

    let mut away = cluster.connect(3, "away").persistent().open().await;
    let mut late = cluster.connect(2, "late").open().await;
    late.subscribed("large", 1).await;
    for _ in 0..2 {
        assert_eq!(away.next_message(START).await.payload.len(), LARGE_BYTES);
    }
    assert_eq!(late.next_message(START).await.payload.len(), LARGE_BYTES);
    let stream = http.json("/api/v1/streams/all").await;
    assert_eq!(stream["messages"], 2, "{stream}");
}

/// Zigbee2MQTT publishes its list of devices, and then their states.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_large_message_pushes_out_no_small_one_and_a_slow_reader_holds_only_one() {
    let cluster = small_cluster(1).await;
    let reader = RawClient::open(cluster.node(1).mqtt()).await;
    let mut reader = reader.connected(5, "reader").await;
    reader.send(&packet::subscribe(5, 1, "t", 0)).await;
    reader.next_frame(START).await.expect("a SUBACK");
    let publisher = cluster.connect(1, "publisher").open().await;
    for bytes in [LARGE_BYTES, 1, LARGE_BYTES, 2] {
        assert_eq!(publisher.publish("t", 1, vec![7; bytes]).await, Ok(0));
    }
    for bytes in [LARGE_BYTES, 1, 2] {
        let frame = reader.next_frame(START).await.expect("a message");
        assert_eq!(frame.body.len(), 4 + bytes);
    }
}

async fn subscribers_on_another_node_get_all(count: usize) {
    let cluster = small_cluster(3).await;
    let mut readers = Vec::new();
    for number in 0..count {
        let reader = RawClient::open(cluster.node(2).mqtt()).await;
        let mut reader = reader.connected(5, &format!("reader-{number}")).await;
        reader.send(&packet::subscribe(5, 1, "+", 0)).await;
        reader.next_frame(START).await.expect("a SUBACK");
        readers.push(reader);
    }
    let publisher = cluster.connect(1, "publisher").open().await;
    for (topic, bytes) in [("a", LARGE_BYTES), ("b", 1), ("c", 2)] {
        let sent = publisher.submit(topic, 0, false, vec![7; bytes]).await;
        sent.expect("connected");
    }
    let reading = readers.iter_mut().map(async |reader| {
        for bytes in [LARGE_BYTES, 1, 2] {
            let frame = reader.next_frame(START).await.expect("a message");
            assert_eq!(frame.body.len(), 4 + bytes);
        }
    });
    futures::future::join_all(reading).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_large_message_pushes_no_small_one_out_of_a_link() {
    subscribers_on_another_node_get_all(1).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_connect_has_at_most_1_mib() {
    let cluster = small_cluster(1).await;
    let mut client = RawClient::open(cluster.node(1).mqtt()).await;
    let connect = [packet::string("MQTT"), vec![5], vec![0; 1 << 20]].concat();
    client.send(&packet::framed(0x10, &connect)[..100]).await;
    let answer = client.next_frame(START).await.expect("a CONNACK");
    assert_eq!((answer.kind(), answer.body[1]), (kind::CONNACK, 0x95));
}

mod long {
    /// The copies exceed the node's buffers, so the subscribers take turns. None may pause for a second then.
    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    #[ignore = "long: scripts/test --long runs it"]
    async fn many_subscribers_get_a_large_message_and_the_small_ones_behind_it() {
        super::subscribers_on_another_node_get_all(30).await;
    }
}
