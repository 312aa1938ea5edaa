//! `rmqtt-p2p-messaging`: a topic name addresses one client.

use std::assert_matches;

use raftmq_cluster_tests::{Client, NumberedStream, RawClient, SOON, START, numbered, packet};
use serde_json::json;

use super::{Plugged, subscriber, text, write};

const PLUGIN: &str = "rmqtt-p2p-messaging";
const NO_RECEIVER: u8 = 0x10;

/// Asserts the topic and the payload of the client's next message. Returns its QoS.
async fn gets(client: &mut Client, topic: &str, payload: &str) -> u8 {
    let message = client.next_message(SOON).await;
    assert_eq!(
        (message.topic.as_str(), text(&message).as_str()),
        (topic, payload)
    );
    assert!(!message.retain);
    message.qos
}

#[tokio::test]
async fn only_the_addressed_client_gets_the_message_on_any_node() {
    let startups = format!("rmqtt-retainer,{PLUGIN}");
    let plugged = Plugged::start(3, &startups, &[(PLUGIN, "mode = \"both\"")]).await;
    let cluster = &plugged.cluster;
    let mut others = subscriber(cluster, 1, "others", "#").await;
    // A persistent publisher sends QoS 2 through the queues' log.
    let publishers = [
        cluster.connect(1, "p").open().await,
        cluster.connect(1, "q").persistent().open().await,
    ];
    for (node, id) in [(1, "near"), (2, "far")] {
        let mut client = cluster.connect(node, id).open().await;
        for (publisher, qos) in publishers.iter().flat_map(|it| [(it, 0), (it, 1), (it, 2)]) {
            for name in [format!("p2p/{id}/a/b"), format!("a/b/p2p/{id}")] {
                assert_eq!(publisher.publish_retained(&name, qos, "x").await, Ok(0));
                assert_eq!(gets(&mut client, "a/b", "x").await, qos);
            }
        }
        let message = json!({"topic": format!("p2p/{id}/c"), "payload": "by HTTP", "qos": 1});
        assert_eq!(
            cluster
                .node(3)
                .http()
                .post("/api/v1/mqtt/publish", &message)
                .await
                .status,
            200
        );
        gets(&mut client, "c", "by HTTP").await;
    }
    let publisher = &publishers[0];
    assert_eq!(
        publisher.publish("p2p/nobody/a", 1, "x").await,
        Ok(NO_RECEIVER)
    );
    let (mut delaying, _) = RawClient::connect(cluster.node(1).mqtt(), 5, "d", true).await;
    delaying
        .send(&packet::publish(5, "$delayed/1/p2p/others/a", 1, 1, b"x"))
        .await;
    assert_eq!(
        delaying.next_frame(SOON).await.expect("PUBACK").body[2],
        0x90
    );
    others.expect_no_more(publisher, "fence").await;
    subscriber(cluster, 2, "late", "#")
        .await
        .expect_no_more(publisher, "fence")
        .await;
}

#[tokio::test]
async fn the_form_follows_the_file_and_ends_with_the_plugin() {
    let plugged = Plugged::start(1, PLUGIN, &[]).await;
    let mut all = subscriber(&plugged.cluster, 1, "c", "#").await;
    let publisher = plugged.cluster.connect(1, "p").open().await;
    write(&plugged.folder, PLUGIN, "mode = \"suffix\"");
    for (command, topics) in [
        ("", ["a", "a/p2p/c"]),
        ("config/reload", ["p2p/c/a", "a"]),
        ("unload", ["p2p/c/a", "a/p2p/c"]),
    ] {
        if !command.is_empty() {
            assert_eq!(plugged.command(1, 1, PLUGIN, command).await.0, 200);
        }
        for (name, topic) in ["p2p/c/a", "a/p2p/c"].into_iter().zip(topics) {
            assert_eq!(publisher.publish(name, 1, "x").await, Ok(0));
            gets(&mut all, topic, "x").await;
        }
    }
}

#[tokio::test]
async fn an_offline_session_gets_its_messages_after_the_death_of_both_nodes() {
    let mut plugged = Plugged::start(3, PLUGIN, &[]).await;
    let cluster = &mut plugged.cluster;
    cluster
        .connect(2, "c")
        .persistent()
        .open()
        .await
        .disconnect()
        .await;
    let publisher = cluster.connect(1, "p").persistent().open().await;
    for number in 0..40 {
        if number == 20 {
            cluster.node_mut(2).kill9();
        }
        let qos = 1 + (number / 10 % 2) as u8;
        assert_eq!(
            publisher.publish("p2p/c/a", qos, numbered(number)).await,
            Ok(0)
        );
    }
    cluster.node_mut(1).kill9();
    cluster.node_mut(2).start();
    cluster.ready(&[2, 3]).await;
    let mut client = cluster.connect(3, "c").persistent().open().await;
    NumberedStream::receive(&mut client, 39, START)
        .await
        .assert_exactly(40);
}

#[tokio::test]
async fn the_access_rules_judge_the_topic_for_publisher_and_receiver() {
    let rules = r#"rules = [
        ["deny", "all", "publish", ["unwritable"]],
        ["deny", "all", "subscribe", ["unsubscribable"]],
        ["deny", "all", "receive", ["unreadable"]],
        ["allow", "all"],
    ]"#;
    let plugged = Plugged::start(1, &format!("rmqtt-acl,{PLUGIN}"), &[("rmqtt-acl", rules)]).await;
    let cluster = &plugged.cluster;
    let mut raw = RawClient::connect(cluster.node(1).mqtt(), 5, "raw", true)
        .await
        .0;
    raw.send(&packet::publish(5, "p2p/raw/unwritable", 1, 1, b"x"))
        .await;
    assert_eq!(raw.next_frame(SOON).await.expect("PUBACK").body[2], 0x87);

    let publisher = cluster.connect(1, "p").persistent().open().await;
    let send_all = async |id: &str, qos| {
        for topic in ["unsubscribable", "unreadable", "open"] {
            let sent = publisher
                .publish(&format!("p2p/{id}/{topic}"), qos, "x")
                .await;
            assert_matches!(sent, Ok(0 | NO_RECEIVER));
        }
    };
    let ordinary = cluster.connect(1, "ordinary").open().await;
    let persistent = cluster.connect(1, "persistent").persistent().open().await;
    for mut client in [ordinary, persistent] {
        for qos in 0..=2 {
            send_all(client.id(), qos).await;
            gets(&mut client, "open", "x").await;
        }
    }
    cluster
        .connect(1, "offline")
        .persistent()
        .open()
        .await
        .disconnect()
        .await;
    send_all("offline", 1).await;
    gets(
        &mut cluster.connect(1, "offline").persistent().open().await,
        "open",
        "x",
    )
    .await;
}
