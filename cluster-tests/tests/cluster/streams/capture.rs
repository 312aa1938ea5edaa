//! Messages enter a stream once, on every way into the broker, or their publisher is refused.

use std::time::{Duration, Instant};

use raftmq_cluster_tests::{
    Client, Cluster, LinkState, RawClient, SOON, START, Setup, SmallDisk, Will, eventually, packet,
};
use serde_json::{Value, json};

use super::{STREAMS, add_stream, add_stream_with, publish_numbers, read_all, wait_for_last};

const NO_MATCHING_SUBSCRIBERS: u8 = 0x10;
const QUOTA_EXCEEDED: u8 = 0x97;
const PUBLISH: &str = "/api/v1/mqtt/publish";

/// One field of each message, once `node` has exactly `last` of them.
async fn stored(
    cluster: &Cluster,
    node: u64,
    (name, last): (&str, u64),
    field: &str,
) -> Vec<Value> {
    wait_for_last(cluster, node, name, last).await;
    let messages = read_all(cluster, node, name).await;
    messages
        .iter()
        .map(|message| message[field].clone())
        .collect()
}

async fn first_sequence(cluster: &Cluster, node: u64, name: &str) -> Result<u64, String> {
    let stream = cluster
        .node(node)
        .http()
        .try_json(&format!("{STREAMS}/{name}"))
        .await?;
    stream["first_sequence"].as_u64().ok_or(stream.to_string())
}

/// Publishes until the reason code is `code`. Returns the number of messages that were accepted.
async fn publish_until(publisher: &Client, topic: &str, bytes: usize, code: u8) -> u64 {
    let mut accepted = 0;
    eventually(&format!("the reason code {code:#x}"), START, async || {
        let answer = publisher.publish(topic, 1, vec![b'x'; bytes]).await;
        accepted += u64::from(answer == Ok(0));
        (answer == Ok(code))
            .then_some(())
            .ok_or(format!("{answer:?}"))
    })
    .await;
    accepted
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_kind_of_publication_is_captured_once_and_still_reaches_its_subscribers() {
    let cluster = Cluster::start(3).await;
    cluster.links_up().await;
    add_stream_with(&cluster, json!({"name": "all", "topics": ["a/#", "a/+"]})).await;
    add_stream(&cluster, "late", "a/delayed/#").await;
    let mut subscribers = [
        cluster.connect(1, "near").open().await,
        cluster.connect(2, "far").open().await,
        cluster.connect(3, "kept").persistent().open().await,
    ];
    for subscriber in &subscribers {
        subscriber.subscribed("a/#", 1).await;
    }
    let ordinary = cluster.connect(1, "ordinary").username("ann").open().await;
    let persistent = cluster
        .connect(2, "persistent")
        .username("bob")
        .persistent()
        .open()
        .await;
    let mut expected = Vec::new();
    // Each message arrives before the next is published, so the order is certain.
    let mut arrives = async |topic: &str, qos: u8, retain: bool, user: Option<&str>| {
        expected.push(json!([topic, qos, retain, user]));
        wait_for_last(&cluster, 1, "all", expected.len() as u64).await;
        for subscriber in &mut subscribers {
            assert_eq!(subscriber.next_message(SOON).await.topic, topic);
        }
    };
    for qos in [0, 1, 2] {
        for (publisher, user) in [(&ordinary, "ann"), (&persistent, "bob")] {
            for retain in [false, true] {
                let sent = publisher.submit("a/b", qos, retain, "x").await;
                assert_eq!(sent.expect("a connection").wait().await, Ok(0));
                arrives("a/b", qos, retain, Some(user)).await;
            }
        }
        let body = json!({"topic": "a/http", "payload": "x", "qos": qos});
        assert_eq!(
            cluster.node(3).http().post(PUBLISH, &body).await.status,
            200
        );
        arrives("a/http", qos, false, None).await;
        let will = Will {
            qos,
            ..Will::new("a/will", "x")
        };
        let dying = cluster.connect(3, "dying").username("eve").will(will);
        dying.open().await.abort();
        arrives("a/will", qos, false, Some("eve")).await;
        assert_eq!(
            persistent.publish("$delayed/1/a/delayed", qos, "x").await,
            Ok(0)
        );
        arrives("a/delayed", qos, false, Some("bob")).await;
    }
    assert_eq!(
        ordinary.publish("b", 1, "x").await,
        Ok(NO_MATCHING_SUBSCRIBERS)
    );
    assert_eq!(ordinary.publish("a/last", 1, "x").await, Ok(0));
    arrives("a/last", 1, false, Some("ann")).await;

    for node in cluster.ids() {
        wait_for_last(&cluster, node, "all", expected.len() as u64).await;
        let facts = |it: &Value| json!([it["topic"], it["qos"], it["retain"], it["username"]]);
        let found: Vec<_> = read_all(&cluster, node, "all")
            .await
            .iter()
            .map(facts)
            .collect();
        assert_eq!(found, expected, "on node {node}");
        assert_eq!(stored(&cluster, node, ("late", 3), "qos").await, [0, 1, 2]);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_message_that_a_bridge_brings_in_is_captured_once() {
    const INGRESS: &str = "rmqtt-bridge-ingress-mqtt";
    let (remote, folder) = (
        Cluster::start(1).await,
        tempfile::tempdir().expect("a folder"),
    );
    let file = format!(
        "[[bridges]]\nname = 'b'\nserver = '{}'\n[[bridges.entries]]\nremote.topic = 'out'\nremote.qos = 2\nlocal.topic = 'in'\n",
        remote.node(1).mqtt()
    );
    let setup = Setup::nodes(3).plugins(folder.path(), INGRESS, &[(INGRESS, &file)]);
    let cluster = setup.start().await;
    add_stream(&cluster, "s", "in").await;
    let publisher = remote.connect(1, "publisher").open().await;
    // The first message that has a subscriber.
    publish_until(&publisher, "out", 1, 0).await;
    for (last, qos) in [(1, 0), (2, 2)] {
        wait_for_last(&cluster, 2, "s", last).await;
        assert_eq!(publisher.publish("out", qos, "x").await, Ok(0));
    }
    assert_eq!(stored(&cluster, 2, ("s", 3), "qos").await, [1, 0, 2]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_change_of_the_streams_holds_on_every_node_when_its_command_returns() {
    let cluster = Cluster::start(3).await;
    let (publisher, http) = (
        cluster.connect(3, "publisher").open().await,
        cluster.node(1).http(),
    );
    let path = format!("{STREAMS}/s");
    for _ in 0..3 {
        // Node 3 has both routes in its cache from here on.
        for topic in ["a", "b"] {
            assert_eq!(
                publisher.publish(topic, 1, "x").await,
                Ok(NO_MATCHING_SUBSCRIBERS)
            );
        }
        add_stream(&cluster, "s", "a").await;
        assert_eq!(publisher.publish("a", 1, "x").await, Ok(0));
        assert_eq!(
            http.put_json(&path, &json!({"topics": ["b"]})).await.status,
            200
        );
        assert_eq!(
            publisher.publish("a", 1, "x").await,
            Ok(NO_MATCHING_SUBSCRIBERS)
        );
        assert_eq!(publisher.publish("b", 1, "x").await, Ok(0));
        assert_eq!(stored(&cluster, 2, ("s", 2), "topic").await, ["a", "b"]);
        assert!(http.delete(&path).await.status < 300);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_acknowledgement_waits_for_a_majority_also_with_sessions_in_memory() {
    const DELAY: Duration = Duration::from_millis(100);
    let setup = Setup::nodes(3)
        .production_timing()
        .linked()
        .set("RAFTMQ_MQTT_SESSIONS", "memory");
    let cluster = setup.start().await;
    add_stream(&cluster, "s", "a").await;
    let subscriber = cluster.connect(1, "subscriber").persistent().open().await;
    subscriber.subscribed("a", 1).await;
    let publisher = cluster.connect(1, "publisher").persistent().open().await;
    cluster.set_links_of(1, LinkState::Delayed(DELAY));
    for qos in [1, 2] {
        let start = Instant::now();
        assert_eq!(publisher.publish("a", qos, "x").await, Ok(0));
        assert!(start.elapsed() >= DELAY, "QoS {qos}");
    }
    assert_eq!(stored(&cluster, 2, ("s", 2), "qos").await, [1, 2]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn qos_0_for_a_congested_log_is_dropped_and_counted_but_reaches_subscribers() {
    const COUNT: u64 = 24;
    let cluster = Setup::nodes(3)
        .production_timing()
        .linked()
        .set("RAFTMQ_CLUSTER_LEASE", "10s")
        .start()
        .await;
    add_stream(&cluster, "s", "a").await;
    let node = cluster.roles().await.followers[0];
    let mut client = cluster.connect(node, "publisher").open().await;
    client.subscribed("a", 0).await;
    cluster.set_links_of(node, LinkState::BlackHole);
    for _ in 0..COUNT {
        assert_eq!(client.publish("a", 0, vec![0; 500_000]).await, Ok(0));
        client.next_message(SOON).await;
    }
    cluster.heal();
    assert_eq!(client.publish("a", 1, "last").await, Ok(0));
    let dropped = cluster
        .reported_loss("messages.dropped.not_stored", "publisher")
        .await;
    wait_for_last(&cluster, node, "s", COUNT + 1 - dropped).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn qos_2_that_a_persistent_publisher_repeats_after_the_death_of_its_node_is_captured_once() {
    const PUBREC: u8 = 5;
    let mut cluster = Cluster::start(3).await;
    add_stream(&cluster, "s", "a").await;
    let sends = async |cluster: &Cluster, node: u64, packet_ids: &[u16]| {
        let mut client = eventually("a session", START, async || {
            let connected =
                RawClient::try_connect(cluster.node(node).mqtt(), 5, "publisher", false).await;
            let accepted = connected.filter(|(_, connack)| connack.connack_code() == 0);
            accepted
                .map(|(client, _)| client)
                .ok_or("refused".to_owned())
        })
        .await;
        for id in packet_ids {
            client
                .send(&packet::publish(5, "a", 2, *id, id.to_string().as_bytes()))
                .await;
            assert_eq!(
                client.next_frame(START).await.expect("PUBREC").kind(),
                PUBREC
            );
        }
        client
    };
    let _first = sends(&cluster, 1, &[1]).await;
    cluster.node_mut(1).kill9();
    let _second = sends(&cluster, 2, &[1, 2]).await;
    assert_eq!(stored(&cluster, 3, ("s", 2), "payload").await, ["1", "2"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_full_stream_that_refuses_takes_nothing_until_its_reader_has_moved_on() {
    let cluster = Cluster::start(1).await;
    let definition =
        json!({"name": "s", "topics": ["a"], "max_bytes": 65_536, "when_full": "refuse"});
    add_stream_with(&cluster, definition).await;
    add_stream(&cluster, "other", "a").await;
    let (http, large) = (cluster.node(1).http(), "x".repeat(10_000));
    let publisher = cluster.connect(1, "publisher").persistent().open().await;
    assert_eq!(
        publish_until(&publisher, "a", large.len(), QUOTA_EXCEEDED).await,
        6
    );

    let mut subscriber = cluster.connect(1, "subscriber").open().await;
    subscriber.subscribed("a", 0).await;
    for (topic, qos) in [("a", 2), ("$delayed/1/a", 1)] {
        assert_eq!(
            publisher.publish(topic, qos, large.clone()).await,
            Ok(QUOTA_EXCEEDED)
        );
    }
    // Before MQTT 5 there is no negative acknowledgement.
    let older = cluster.connect(1, "older").v4().open().await;
    assert!(older.publish("a", 1, large.clone()).await.is_err());
    let body = json!({"topic": "a", "payload": large, "qos": 1});
    assert_eq!(http.post(PUBLISH, &body).await.status, 503);

    // Messages that nobody can refuse reach the subscriber and the other stream.
    assert_eq!(
        publisher.publish("a", 0, "0".repeat(large.len())).await,
        Ok(0)
    );
    assert_eq!(subscriber.next_message(SOON).await.payload[0], b'0');
    assert_eq!(
        cluster
            .reported_loss("messages.dropped.not_stored", "publisher")
            .await,
        1
    );
    let will = Will {
        payload: vec![b'w'; large.len()].into(),
        ..Will::new("a", "")
    };
    cluster.connect(1, "dying").will(will).open().await.abort();
    assert_eq!(subscriber.next_message(SOON).await.payload[0], b'w');
    wait_for_last(&cluster, 1, "other", 8).await;
    wait_for_last(&cluster, 1, "s", 6).await;

    let seek = json!({"kind": "group", "name": "g", "from": "latest"});
    let moved = http.put_json(&format!("{STREAMS}/s/readers"), &seek).await;
    assert!(moved.status < 300, "{moved:?}");
    assert_eq!(publisher.publish("a", 1, large).await, Ok(0));
    assert_eq!(wait_for_last(&cluster, 1, "s", 7).await["lost_unread"], 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_dry_run_names_the_streams_and_their_answers() {
    let cluster = Cluster::start(1).await;
    let definition =
        json!({"name": "small", "topics": ["a/b"], "max_bytes": 65_536, "when_full": "refuse"});
    add_stream_with(&cluster, definition).await;
    add_stream(&cluster, "wide", "a/#").await;
    let (http, publisher) = (
        cluster.node(1).http(),
        cluster.connect(1, "publisher").open().await,
    );
    publisher.subscribed("a/b", 0).await;
    let outcomes = async |query: &str| {
        let answer = http.json(&format!("/api/v1/routes/explain?{query}")).await;
        let streams = answer["streams"].as_array().into_iter().flatten();
        let streams: Vec<_> = streams
            .map(|it| json!([it["name"], it["outcome"]]))
            .collect();
        json!([streams, answer["subscribers"][0]["outcome"]])
    };
    assert_eq!(outcomes("topic=b").await, json!([[], null]));
    let both = json!([[["small", "captured"], ["wide", "captured"]], "sent"]);
    assert_eq!(outcomes("topic=a/b&qos=1").await, both);
    // A lower limit leaves no space even for an empty message.
    let (path, limit) = (
        format!("{STREAMS}/small"),
        |bytes: u64| json!({"max_bytes": bytes}),
    );
    assert_eq!(http.put_json(&path, &limit(1 << 20)).await.status, 200);
    assert_eq!(publisher.publish("a/b", 1, vec![0; 70_000]).await, Ok(0));
    assert_eq!(http.put_json(&path, &limit(65_536)).await.status, 200);
    let refused = json!([
        [["small", "refused"], ["wide", "not_captured"]],
        "not_delivered"
    ]);
    assert_eq!(outcomes("topic=a/b&qos=1").await, refused);
    let dropped = json!([[["small", "not_captured"], ["wide", "captured"]], "sent"]);
    assert_eq!(outcomes("topic=a/b&qos=0").await, dropped);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_leader_drops_the_messages_that_are_too_old() {
    let mut cluster = Cluster::start(3).await;
    add_stream_with(
        &cluster,
        json!({"name": "brief", "topics": ["a"], "max_age_seconds": 3}),
    )
    .await;
    add_stream(&cluster, "long", "a").await;
    let roles = cluster.roles().await;
    let follower = roles.followers[0];
    publish_numbers(
        &cluster.connect(follower, "publisher").open().await,
        "a",
        1..=5,
    )
    .await;
    cluster.node_mut(roles.leader).kill9();
    eventually("an empty stream", START, async || {
        let first = first_sequence(&cluster, follower, "brief").await?;
        (first == 6).then_some(()).ok_or(first.to_string())
    })
    .await;
    assert_eq!(read_all(&cluster, follower, "long").await.len(), 5);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_disk_that_streams_cannot_relieve_refuses_and_costs_no_history() {
    let (mut cluster, folder) = (
        Setup::nodes(1).build(),
        tempfile::tempdir().expect("a folder"),
    );
    let Some(disk) = SmallDisk::mount(&folder.path().join("disk"), 192 << 20) else {
        return;
    };
    cluster.node_mut(1).set_data_dir(&disk.path().join("node"));
    cluster.start_all();
    cluster.all_ready().await;
    add_stream_with(
        &cluster,
        json!({"name": "s", "topics": ["a"], "max_bytes": 1 << 20}),
    )
    .await;
    let publisher = cluster.connect(1, "publisher").open().await;
    for _ in 0..5 {
        assert_eq!(publisher.publish("a", 1, vec![0; 60_000]).await, Ok(0));
    }
    disk.fill(40 << 20);
    let mut last = 5 + publish_until(&publisher, "a", 1, QUOTA_EXCEEDED).await;
    assert_eq!(
        publisher.publish("b", 1, "x").await,
        Ok(NO_MATCHING_SUBSCRIBERS)
    );
    disk.make_room();
    last += publish_until(&publisher, "a", 1, 0).await;
    assert_eq!(
        wait_for_last(&cluster, 1, "s", last).await["first_sequence"],
        1
    );
}
