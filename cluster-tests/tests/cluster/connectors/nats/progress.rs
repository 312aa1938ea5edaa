//! A new stream, missing permissions and the limits of a server neither skip nor repeat a message.

use async_nats::ConnectOptions;
use futures::StreamExt;
use raftmq_cluster_tests::{Client, Cluster, Nats, START, numbered, within};
use serde_json::{Value, json};

use super::{PORT, inbound, order, outbound, store_numbers, stream};
use crate::connectors::{
    CONNECTORS, add_connector, connector_when, dead_letters, error_with, expect_numbers,
    lost_position, pause, refusal_of, runner_of,
};
use crate::streams::publish_numbers;

/// A node, a subscriber, and a server with the stream `S`. Its clients without a login may not publish `denied`.
async fn start(jetstream: &str, denied: &str) -> Option<(Cluster, Client, Nats)> {
    let cluster = Cluster::start(1).await;
    let users = json!([
        {"user": "test", "password": "a"},
        {"user": "connector", "password": "b", "permissions": {"publish": {"deny": denied}}}
    ]);
    let configuration = format!(
        "jetstream: {jetstream}\nauthorization: {{ users: {users:#} }}\nno_auth_user: connector"
    );
    let login = ConnectOptions::with_user_and_password("test".into(), "a".into());
    let nats = Nats::start_with(cluster.address().port(PORT), &configuration, login).await?;
    nats.add_stream(stream(json!({}))).await;
    let device = cluster.connect(1, "device").open().await;
    device.subscribed("nats/#", 1).await;
    Some((cluster, device, nats))
}

async fn read_through_a_new_stream(denied: &str, finding: &str) {
    let Some((cluster, mut device, nats)) = start("true", denied).await else {
        return;
    };
    add_connector(&cluster, inbound(&nats.url(), json!({"stream": "S"}))).await;
    runner_of(&cluster, 1, "in").await;
    store_numbers(&nats, 0..100).await;
    expect_numbers(&mut device, 0..100).await;
    pause(&cluster, "in").await;
    nats.ask("STREAM.DELETE.S", &Value::Null).await;
    nats.add_stream(stream(json!({}))).await;
    store_numbers(&nats, 100..250).await;
    order(&cluster, "in/resume").await;
    expect_numbers(&mut device, 100..250).await;
    lost_position(&cluster, finding).await;

    nats.ask("CONSUMER.DELETE.S.raftmq-in", &Value::Null).await;
    store_numbers(&nats, 250..260).await;
    expect_numbers(&mut device, 250..260).await;
    lost_position(&cluster, "had lost the consumer").await;
}

#[tokio::test]
async fn a_new_stream_is_read_from_its_first_message() {
    read_through_a_new_stream("nothing", "the stream S is a new one").await;
}

#[tokio::test]
async fn a_new_stream_is_read_whole_without_the_permission_to_describe_it() {
    read_through_a_new_stream("$JS.API.STREAM.INFO.>", "goes on at 1.").await;
}

#[tokio::test]
async fn a_forbidden_acknowledgement_fails_the_test_and_repeats_nothing() {
    let Some((cluster, mut device, mut nats)) = start("true", "$JS.ACK.>").await else {
        return;
    };
    store_numbers(&nats, 0..100).await;
    let mut definition = inbound(&nats.url(), json!({"stream": "S", "start": "earliest"}));
    let untested = format!("{CONNECTORS}?test=false");
    let answer = cluster.node(1).http().post(&untested, &definition).await;
    assert_eq!(answer.status, 200, "{answer:?}");
    error_with(&cluster, 1, "in", "$JS.ACK").await;
    definition["name"] = json!("tested");
    assert!(refusal_of(&cluster, &definition).await.contains("$JS.ACK"));
    let has_repeated = |info: &Value| info["delivered"]["consumer_seq"].as_u64() >= Some(300);
    nats.ask_until("CONSUMER.INFO.S.raftmq-in", &Value::Null, has_repeated)
        .await;
    nats.reconfigure("$JS.ACK.>", "nothing").await;
    store_numbers(&nats, 100..110).await;
    expect_numbers(&mut device, 0..110).await;
    runner_of(&cluster, 1, "in").await;
}

#[tokio::test]
async fn the_limit_of_a_server_is_kept_and_a_consumer_that_cannot_be_created_is_refused() {
    let limits = "{ limits { max_ack_pending: 20 } }";
    let Some((cluster, mut device, nats)) =
        start(limits, "$JS.API.CONSUMER.DURABLE.CREATE.S.denied").await
    else {
        return;
    };
    store_numbers(&nats, 0..50).await;
    let mut definition = inbound(&nats.url(), json!({"stream": "S", "start": "earliest"}));
    add_connector(&cluster, definition.clone()).await;
    expect_numbers(&mut device, 0..50).await;
    nats.add_stream(json!({"name": "Q", "subjects": ["jobs"], "retention": "workqueue"}))
        .await;
    definition["name"] = json!("wrong");
    for (settings, cause) in [
        (json!({"stream": "Q"}), "start=earliest"),
        (
            json!({"stream": "S", "consumer": "denied"}),
            "DURABLE.CREATE",
        ),
    ] {
        definition["settings"] = settings;
        let refusal = refusal_of(&cluster, &definition).await;
        assert!(refusal.contains(cause), "{refusal}");
    }
}

#[tokio::test]
async fn a_forbidden_subject_repeats_no_other_message_for_plain_subscribers() {
    let Some((cluster, device, nats)) = start("true", "mqtt.t.secret").await else {
        return;
    };
    let reader = nats.client().await;
    let mut messages = reader.subscribe("mqtt.>").await.expect("subscribed");
    reader
        .request("$JS.API.INFO", "".into())
        .await
        .expect("a round trip");
    add_connector(
        &cluster,
        outbound(&nats.url(), json!({"jetstream": "false"})),
    )
    .await;
    order(&cluster, "out/pause").await;
    for (topic, numbers) in [("t/1", 0..=49), ("t/secret", 0..=0), ("t/1", 50..=99)] {
        publish_numbers(&device, topic, numbers).await;
    }
    order(&cluster, "out/resume").await;
    dead_letters(&cluster, 1, "out", 1).await;
    publish_numbers(&device, "t/1", 100..=100).await;
    for number in 0..=100 {
        let message = within("a message", START, messages.next()).await;
        assert_eq!(message.expect("a subscription").payload, numbered(number));
    }
}

/// It answers a pull like a paused consumer, which older servers lack.
#[tokio::test]
async fn a_consumer_that_delivers_nothing_shows_its_lag() {
    let Some((cluster, mut device, nats)) = start("true", "nothing").await else {
        return;
    };
    let config = json!({"durable_name": "raftmq-in", "ack_policy": "explicit", "max_ack_pending": 1, "ack_wait": 1_u64 << 40});
    nats.ask(
        "CONSUMER.DURABLE.CREATE.S.raftmq-in",
        &json!({"stream_name": "S", "config": config}),
    )
    .await;
    add_connector(&cluster, inbound(&nats.url(), json!({"stream": "S"}))).await;
    runner_of(&cluster, 1, "in").await;
    let reader = nats.client().await;
    let mut held = reader.subscribe("_INBOX.held").await.expect("subscribed");
    let pull = reader.publish_with_reply(
        "$JS.API.CONSUMER.MSG.NEXT.S.raftmq-in",
        "_INBOX.held",
        "1".into(),
    );
    pull.await.expect("sent");
    loop {
        store_numbers(&nats, 0..1).await;
        tokio::select! {
            _ = held.next() => break,
            _ = device.next_message(START) => {}
        }
    }
    store_numbers(&nats, 0..50).await;
    connector_when(&cluster, 1, "in", "the lag", |row| row["lag"] == 50).await;
}
