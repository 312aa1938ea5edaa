//! All nodes hold the same retained message for a topic (G4).

use std::collections::BTreeSet;

use raftmq_cluster_tests::{
    Cluster, Filter, RawClient, SOON, Setup, Version, eventually, kind, packet, rounds,
};
use serde_json::json;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_message_retained_on_one_node_is_sent_to_new_subscribers_of_every_node() {
    let cluster = Cluster::start(3).await;
    for from in cluster.ids() {
        let publisher = cluster.connect(from, "publisher").open().await;
        let topic = format!("kept/{from}");
        publisher
            .publish_retained(&topic, 1, "value")
            .await
            .unwrap();
        for at in cluster.ids() {
            let mut subscriber = cluster
                .connect(at, &format!("subscriber-{from}-{at}"))
                .open()
                .await;
            subscriber.subscribed(&topic, 1).await;
            let message = subscriber.next_message(SOON).await;
            assert_eq!(
                (message.topic.as_str(), &message.payload[..]),
                (topic.as_str(), &b"value"[..])
            );
            assert!(message.retain, "3.1.1 [MQTT-3.3.1-8]");
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_last_retained_message_wins_on_every_node() {
    let cluster = Cluster::start(3).await;
    for (round, node) in [1, 2, 3, 1].into_iter().enumerate() {
        let publisher = cluster.connect(node, "publisher").open().await;
        publisher
            .publish_retained("last", 1, round.to_string())
            .await
            .unwrap();
    }
    for at in cluster.ids() {
        let mut subscriber = cluster
            .connect(at, &format!("subscriber-{at}"))
            .open()
            .await;
        subscriber.subscribed("last", 0).await;
        assert_eq!(&subscriber.next_message(SOON).await.payload[..], b"3");
    }
}

/// Each subscriber gets the new message, live or from the table, and no older one after it [MQTT-3.3.1-9].
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_client_that_subscribes_while_a_retained_message_is_replaced_ends_with_the_new_one() {
    const ROUNDS: u64 = 90;
    let cluster = Cluster::start(3).await;
    let publisher = cluster.connect(1, "publisher").open().await;
    for round in 0..rounds(ROUNDS) {
        let topic = format!("replaced/{round}");
        let old = publisher.publish_retained(&topic, 1, "old").await;
        old.expect("PUBACK");
        let id = format!("subscriber-{round}");
        let mut subscriber = cluster.connect(1 + round % 3, &id).open().await;
        let replacing = publisher.publish_retained(&topic, (round % 2) as u8, "new");
        let (_, replaced) = tokio::join!(subscriber.subscribed(&topic, 1), replacing);
        replaced.expect("PUBACK");
        publisher.publish(&topic, 1, "end").await.expect("PUBACK");
        let mut got = Vec::new();
        while got.last().is_none_or(|last| last != "end") {
            got.push(subscriber.next_message(SOON).await.payload);
        }
        assert_eq!(got[got.len() - 2], "new", "round {round}: {got:?}");
    }
}

/// Retained messages are sent at the pace of the client [MQTT-3.3.1-9].
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_subscription_gets_more_retained_messages_than_a_queue_holds() {
    const MESSAGES: usize = 600;
    let cluster = Setup::nodes(3)
        .set("RAFTMQ_MQTT_MAX_QUEUED_MESSAGES", "10")
        .start()
        .await;
    let publisher = cluster.connect(1, "publisher").open().await;
    let payload = "x".repeat(4_096);
    let mut sent = Vec::new();
    for number in 0..MESSAGES {
        let topic = format!("many/{number}");
        let one = publisher.submit(&topic, 1, true, payload.clone()).await;
        sent.push(one.expect("connected"));
    }
    for acknowledged in sent {
        acknowledged.wait().await.expect("PUBACK");
    }
    for (qos, expiry_seconds) in [(0, 0), (1, 0), (2, 0), (0, 60), (1, 60)] {
        let id = format!("subscriber-{qos}-{expiry_seconds}");
        let mut subscriber = cluster
            .connect(2, &id)
            .expiry_seconds(expiry_seconds)
            .open()
            .await;
        subscriber.subscribed("many/+", qos).await;
        let mut topics = BTreeSet::new();
        for _ in 0..MESSAGES {
            let message = subscriber.next_message(SOON).await;
            assert!(message.retain && message.qos == qos.min(1), "{message:?}");
            topics.insert(message.topic);
        }
        assert_eq!(topics.len(), MESSAGES, "QoS {qos}");
        subscriber.expect_no_more(&publisher, "many/fence").await;
    }
}

/// A new session has no subscriptions, so it gets no messages of the old session [MQTT-3.1.2-4].
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_clean_start_ends_the_sending_of_retained_messages() {
    const WINDOW: usize = 5;
    let cluster = Setup::nodes(1)
        .set("RAFTMQ_MQTT_MAX_INFLIGHT", &WINDOW.to_string())
        .start()
        .await;
    let publisher = cluster.connect(1, "publisher").open().await;
    for number in 0..3 * WINDOW {
        let topic = format!("many/{number}");
        let kept = publisher.publish_retained(&topic, 1, "x").await;
        kept.expect("PUBACK");
    }
    let address = cluster.node(1).mqtt();
    let (mut client, _) = RawClient::connect(address, 4, "client", false).await;
    client.send(&packet::subscribe(4, 1, "many/+", 1)).await;
    let mut kinds = Vec::new();
    for _ in 0..=WINDOW {
        kinds.push(client.next_frame(SOON).await.expect("a packet").kind());
    }
    assert_eq!(kinds, [9, 3, 3, 3, 3, 3], "SUBACK, and as much as it takes");
    let (mut anew, _) = RawClient::connect(address, 4, "client", true).await;
    anew.send(&packet::subscribe(4, 1, "fence", 0)).await;
    publisher.publish("fence", 1, "x").await.expect("PUBACK");
    // The message may come before SUBACK.
    let mut frame = anew.next_frame(SOON).await.expect("a packet");
    while frame.kind() != kind::SUBACK {
        assert!(frame.body.starts_with(b"\0\x05fence"), "{frame:?}");
        frame = anew.next_frame(SOON).await.expect("SUBACK");
    }
    publisher
        .publish("fence", 1, "fence")
        .await
        .expect("PUBACK");
    let mut last = anew.next_frame(SOON).await.expect("PUBLISH");
    while !last.body.ends_with(b"fence") {
        assert!(last.body.starts_with(b"\0\x05fence"), "{last:?}");
        last = anew.next_frame(SOON).await.expect("PUBLISH");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_empty_retained_message_deletes_it_on_every_node() {
    let cluster = Cluster::start(3).await;
    let publisher = cluster.connect(1, "publisher").open().await;
    publisher
        .publish_retained("gone", 1, "value")
        .await
        .unwrap();
    let deleter = cluster.connect(2, "deleter").open().await;
    deleter.publish_retained("gone", 1, "").await.unwrap();
    for at in cluster.ids() {
        let mut subscriber = cluster
            .connect(at, &format!("subscriber-{at}"))
            .open()
            .await;
        subscriber
            .subscribe(&[Filter::new("gone", 1), Filter::new("fence", 1)])
            .await
            .unwrap();
        subscriber.expect_no_more(&publisher, "fence").await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_wildcard_subscription_gets_all_matching_retained_messages() {
    let cluster = Cluster::start(3).await;
    let publisher = cluster.connect(3, "publisher").open().await;
    for number in 0..50 {
        publisher
            .publish_retained(&format!("many/{number}/x"), 1, "x")
            .await
            .unwrap();
    }
    publisher
        .publish_retained("other/1/x", 1, "x")
        .await
        .unwrap();
    let mut subscriber = cluster.connect(1, "subscriber").open().await;
    subscriber
        .subscribe(&[Filter::new("many/+/x", 1), Filter::new("fence", 1)])
        .await
        .unwrap();
    let mut topics = Vec::new();
    for _ in 0..50 {
        topics.push(subscriber.next_message(SOON).await.topic);
    }
    let mut expected: Vec<_> = (0..50).map(|number| format!("many/{number}/x")).collect();
    topics.sort();
    expected.sort();
    assert_eq!(topics, expected);
    subscriber.expect_no_more(&publisher, "fence").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_live_subscriber_sees_the_retain_flag_only_as_published() {
    let cluster = Cluster::start(3).await;
    let mut plain = cluster.connect(2, "plain").open().await;
    plain.subscribe(&[Filter::new("flag", 1)]).await.unwrap();
    let mut as_published = cluster.connect(3, "as-published").open().await;
    as_published
        .subscribe(&[Filter::new("flag", 1).retain_as_published()])
        .await
        .unwrap();
    let publisher = cluster.connect(1, "publisher").open().await;
    publisher.publish_retained("flag", 1, "x").await.unwrap();
    assert!(!plain.next_message(SOON).await.retain, "[MQTT-3.3.1-12]");
    assert!(
        as_published.next_message(SOON).await.retain,
        "[MQTT-3.3.1-13]"
    );
}

const LARGE_BYTES: usize = 200 << 10;

/// Limits retained payloads to less than `LARGE_BYTES`.
const RETAINER: (&str, &str) = ("rmqtt-retainer", "max_payload_size = \"100KB\"");

/// Before MQTT 5 the publisher cannot be notified, so the node reports to the operator.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_message_that_is_too_large_to_be_retained_is_counted_and_logged() {
    let folder = tempfile::tempdir().expect("a folder");
    let cluster = Setup::nodes(1)
        .plugins(folder.path(), "rmqtt-retainer", &[RETAINER])
        .start()
        .await;
    let payload = "x".repeat(LARGE_BYTES);
    for (number, version) in [(0, Version::V4), (1, Version::V5)] {
        let publisher = cluster
            .connect(1, "publisher")
            .version(version)
            .open()
            .await;
        for qos in [1, 2, 0] {
            let topic = format!("a/\nb/{number}/{qos}");
            let done = publisher.publish_retained(&topic, qos, payload.clone());
            done.await.expect("an answer");
        }
    }
    let large = json!({"topic": "http", "payload": payload, "retain": true});
    let http = cluster.node(1).http();
    assert_eq!(http.post("/api/v1/mqtt/publish", &large).await.status, 413);
    eventually("all are counted", SOON, async || {
        let row = http.try_json("/api/v1/metrics/1").await?;
        let count = &row["metrics"]["messages.not_retained"];
        (count == 7).then_some(()).ok_or(count.to_string())
    })
    .await;
    let log = cluster.node(1).log_text();
    let told: Vec<_> = log
        .lines()
        .filter(|line| line.contains("not retained"))
        .collect();
    assert_eq!(told.len(), 1, "one a minute: {told:?}");
    for part in [r"a/\nb/0/1", &LARGE_BYTES.to_string(), "at most"] {
        assert!(told[0].contains(part), "{part}: {}", told[0]);
    }
}
