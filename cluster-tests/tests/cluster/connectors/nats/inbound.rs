//! From NATS to the broker.

use async_nats::{ConnectOptions, HeaderMap};
use futures::StreamExt;
use raftmq_cluster_tests::{Client, Cluster, Nats, NumberedStream, START, eventually, within};
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;

use super::{PORT, inbound, outbound, store_numbers, with_stream};
use crate::connectors::{add_connector, dead_letters, error_with, refusal_of, runner_of};
use crate::streams::{add_stream, add_stream_with, publish_numbers, read_all, wait_for_last};

const CONSUMER: &str = "CONSUMER.INFO.S.raftmq-in";

async fn subscriber(cluster: &Cluster, node: u64) -> Client {
    let client = cluster.connect(node, "s").persistent().open().await;
    client.subscribed("nats/#", 1).await;
    client
}

async fn all_acknowledged(nats: &Nats, consumer: &str) {
    let is_done = |info: &Value| info["num_pending"] == 0 && info["num_ack_pending"] == 0;
    nats.ask_until(consumer, &Value::Null, is_done).await;
}

#[tokio::test]
async fn no_message_is_lost_or_overtaken_through_kills_of_node_and_server() {
    let Some((mut cluster, mut nats)) = with_stream(3).await else {
        return;
    };
    let mut definition = inbound(&nats.url(), json!({"subject": "mqtt.>"}));
    definition["batch_messages"] = json!(10);
    add_connector(&cluster, definition).await;
    let runner = runner_of(&cluster, 1, "in").await;
    let mut client = subscriber(&cluster, cluster.others(runner)[0]).await;
    let storing = store_numbers(&nats, 0..1_000);
    let receiving = async {
        let mut numbers = NumberedStream::receive(&mut client, 100, START).await;
        cluster.node_mut(runner).kill9();
        numbers.extend(&NumberedStream::receive(&mut client, 600, START).await);
        numbers
    };
    let ((), mut numbers) = tokio::join!(storing, receiving);
    nats.kill9();
    nats.run().await;
    store_numbers(&nats, 1_000..1_100).await;
    numbers.extend(&NumberedStream::receive(&mut client, 1_099, START).await);
    numbers.first_copies().assert_exactly(1_100);
    all_acknowledged(&nats, CONSUMER).await;
}

#[tokio::test]
async fn the_messages_of_a_dead_reader_come_before_newer_ones() {
    let Some((cluster, nats)) = with_stream(1).await else {
        return;
    };
    let create = async |name: &str, max_deliver: i64| {
        let config = json!({"durable_name": name, "deliver_policy": "all", "ack_policy": "explicit",
            "ack_wait": 4_000_000_000_u64, "max_deliver": max_deliver});
        let request = json!({"stream_name": "S", "config": config});
        nats.ask(&format!("CONSUMER.DURABLE.CREATE.S.{name}"), &request)
            .await;
        inbound(&nats.url(), json!({"stream": "S", "consumer": name}))
    };
    let mut client = subscriber(&cluster, 1).await;
    assert!(
        refusal_of(&cluster, &create("lossy", 3).await)
            .await
            .contains("max_deliver")
    );
    let definition = create("ours", -1).await;
    store_numbers(&nats, 0..20).await;
    let reader = nats.client().await;
    let unacknowledged = reader.subscribe("_INBOX.dead").await.expect("subscribed");
    let pull = reader.publish_with_reply(
        "$JS.API.CONSUMER.MSG.NEXT.S.ours",
        "_INBOX.dead",
        "5".into(),
    );
    pull.await.expect("sent");
    within("five messages", START, unacknowledged.take(5).count()).await;
    add_connector(&cluster, definition).await;
    NumberedStream::receive(&mut client, 19, START)
        .await
        .assert_exactly(20);
    all_acknowledged(&nats, "CONSUMER.INFO.S.ours").await;
}

#[tokio::test]
async fn a_message_is_acknowledged_only_when_the_broker_has_stored_it() {
    let Some((cluster, nats)) = with_stream(1).await else {
        return;
    };
    let full =
        json!({"name": "full", "topics": ["nats/#"], "max_bytes": 65_536, "when_full": "refuse"});
    add_stream_with(&cluster, full).await;
    // Together they exceed the bytes of one pull.
    let writer = nats.client().await;
    for _ in 0..60 {
        writer
            .request("mqtt.large", vec![b'x'; 100_000].into())
            .await
            .expect("stored");
    }
    add_connector(
        &cluster,
        inbound(&nats.url(), json!({"stream": "S", "start": "earliest"})),
    )
    .await;
    error_with(&cluster, 1, "in", "cannot store").await;
    let info = nats.ask(CONSUMER, &Value::Null).await;
    let http = cluster.node(1).http();
    let stored = http.json("/api/v1/streams/full").await["last_sequence"].as_u64();
    assert!(info["ack_floor"]["stream_seq"].as_u64() <= stored, "{info}");
    assert_ne!(info["num_ack_pending"], 0);
    let raised = http
        .put_json("/api/v1/streams/full", &json!({"max_bytes": 64 << 20}))
        .await;
    assert_eq!(raised.status, 200, "{raised:?}");
    all_acknowledged(&nats, CONSUMER).await;
    wait_for_last(&cluster, 1, "full", 60).await;
}

#[tokio::test]
async fn subject_and_headers_become_topic_and_properties() {
    let Some((cluster, nats)) = with_stream(1).await else {
        return;
    };
    add_stream(&cluster, "seen", "nats/#").await;
    let settings = json!({"subject": "mqtt.>", "mqtt_topic": "nats/${token.3}/${path}", "qos": "2",
        "empty_payloads": "skip"});
    add_connector(&cluster, inbound(&nats.url(), settings)).await;
    runner_of(&cluster, 1, "in").await;
    let (writer, mut headers) = (nats.client().await, HeaderMap::new());
    headers.insert("unit", "K");
    for (subject, payload) in [
        ("mqtt.short", "1"),
        ("mqtt.a.+", "2"),
        ("mqtt.a.b", "3"),
        ("mqtt.a.b", ""),
    ] {
        let stored = writer.request_with_headers(subject, headers.clone(), payload.into());
        stored.await.expect("stored");
    }
    all_acknowledged(&nats, CONSUMER).await;
    dead_letters(&cluster, 1, "in", 2).await;
    let messages = read_all(&cluster, 1, "seen").await;
    let [message] = &messages[..] else {
        panic!("{messages:?}");
    };
    assert_eq!(
        (&message["topic"], &message["qos"]),
        (&json!("nats/b/mqtt/a/b"), &json!(2))
    );
    let expected = json!([["unit", "K"], ["nats-stream", "S"], ["nats-sequence", "3"]]);
    assert_eq!(message["properties"]["user_properties"], expected);
}

/// Stores a message that no client library would send.
async fn store_raw(cluster: &Cluster, subject: &[u8], headers: &[u8]) {
    let socket = TcpStream::connect(cluster.address().port(PORT)).await;
    let mut socket = BufReader::new(socket.expect("connected"));
    let sizes = format!(
        " _INBOX.raw {} {}\r\n",
        headers.len() + 4,
        headers.len() + 7
    );
    let begin = b"CONNECT {\"headers\":true}\r\nSUB _INBOX.raw 1\r\nHPUB ";
    let packets = [
        &begin[..],
        subject,
        sizes.as_bytes(),
        headers,
        b"\r\n\r\nbad\r\n",
    ]
    .concat();
    socket.write_all(&packets).await.expect("sent");
    let mut lines = socket.lines();
    within("the message is stored", START, async {
        while !lines
            .next_line()
            .await
            .expect("read")
            .expect("open")
            .contains("\"seq\"")
        {}
    })
    .await;
}

#[tokio::test]
async fn messages_that_the_library_cannot_read_become_dead_letters() {
    let Some((cluster, nats)) = with_stream(1).await else {
        return;
    };
    let mut client = subscriber(&cluster, 1).await;
    let bad: [(&[u8], &[u8]); 7] = [
        (b"mqtt.bad", b"NATS/1.0\r\nunit: \xb0C\r\nroom: 7"),
        (b"mqtt.bad", "NATS/1.0\r\nGröße: 1".as_bytes()),
        (b"mqtt.bad", b"NATS/1.0\r\nno colon"),
        (b"mqtt.bad", b"HTTP/1.1\r\nroom: 7"),
        (b"mqtt.bad", b"NATS/1.0 fine"),
        (b"mqtt.\xff", b"NATS/1.0"),
        ("mqtt.a\u{a0}b".as_bytes(), b"NATS/1.0"),
    ];
    // The first batch has no acknowledgement before it.
    for (number, (subject, headers)) in (0..).zip(bad) {
        store_raw(&cluster, subject, headers).await;
        store_numbers(&nats, number..number + 1).await;
    }
    let settings = json!({"subject": "mqtt.>", "start": "earliest"});
    add_connector(&cluster, inbound(&nats.url(), settings)).await;
    let mut numbers = NumberedStream::receive(&mut client, 6, START).await;
    all_acknowledged(&nats, CONSUMER).await;
    store_raw(&cluster, bad[0].0, bad[0].1).await;
    store_numbers(&nats, 7..10).await;
    numbers.extend(&NumberedStream::receive(&mut client, 9, START).await);
    numbers.assert_exactly(10);
    all_acknowledged(&nats, CONSUMER).await;
    let letters = dead_letters(&cluster, 1, "in", 8).await;
    for letter in &letters {
        assert!(letter.to_string().contains("cannot be read"), "{letter}");
    }
    let first = letters[0].to_string();
    assert!(first.contains("room") && !first.contains("unit"), "{first}");
}

#[tokio::test]
async fn both_directions_work_without_jetstream() {
    let cluster = Cluster::start(1).await;
    let Some(nats) =
        Nats::start_with(cluster.address().port(PORT), "", ConnectOptions::new()).await
    else {
        return;
    };
    assert!(
        refusal_of(&cluster, &outbound(&nats.url(), json!({})))
            .await
            .contains("JetStream")
    );
    add_connector(
        &cluster,
        outbound(&nats.url(), json!({"jetstream": "auto"})),
    )
    .await;
    let mut client = subscriber(&cluster, 1).await;
    let mut plain = inbound(
        &nats.url(),
        json!({"subject": "mqtt.>", "jetstream": "false", "queue_group": "g"}),
    );
    for name in ["one", "two"] {
        plain["name"] = json!(name);
        add_connector(&cluster, plain.clone()).await;
        runner_of(&cluster, 1, name).await;
    }
    publish_numbers(&cluster.connect(1, "p").open().await, "t/1", 0..=99).await;
    let mut numbers = NumberedStream::default();
    for _ in 0..100 {
        let message = client.next_message(START).await;
        assert_eq!(message.topic, "nats/mqtt/t/1");
        numbers.push(&message);
    }
    assert_eq!(
        numbers.repeated(),
        [0_u64; 0],
        "the group has one copy of each"
    );
}

#[tokio::test]
async fn a_plain_subscription_reports_the_messages_beyond_its_buffer() {
    let cluster = Cluster::start(1).await;
    let Some(nats) = Nats::start(cluster.address().port(PORT)).await else {
        return;
    };
    let full =
        json!({"name": "full", "topics": ["nats/#"], "max_bytes": 65_536, "when_full": "refuse"});
    add_stream_with(&cluster, full).await;
    add_connector(
        &cluster,
        inbound(&nats.url(), json!({"subject": "a", "jetstream": "false"})),
    )
    .await;
    runner_of(&cluster, 1, "in").await;
    let (writer, http) = (nats.client().await, cluster.node(1).http());
    let send = async |count| {
        for _ in 0..count {
            writer
                .publish("a", vec![b'x'; 500_000].into())
                .await
                .expect("sent");
        }
    };
    send(3).await;
    error_with(&cluster, 1, "in", "cannot store").await;
    send(120).await;
    eventually("the server has sent all", START, async || {
        let answer = writer
            .request("$SYS.REQ.ACCOUNT.PING.CONNZ", "".into())
            .await;
        let all: Value = serde_json::from_slice(&answer.expect("an answer").payload).expect("JSON");
        let mut connections = all["data"]["connections"]
            .as_array()
            .expect("a list")
            .iter();
        connections
            .all(|it| it["pending_bytes"] == 0)
            .then_some(())
            .ok_or_else(|| all.to_string())
    })
    .await;
    assert_eq!(http.delete("/api/v1/streams/full").await.status, 200);
    error_with(&cluster, 1, "in", "are lost").await;
}
