//! The runner's checks of inbound messages, with nats-server as the source.

use raftmq_cluster_tests::{Cluster, Nats, NumberedStream, START, Setup};
use serde_json::{Value, json};

use super::{CONNECTORS, add_connector, connector_when, dead_letters, runner_of};
use crate::streams::{add_stream, publish_numbers, read_all, wait_for_last};

const PORT: u16 = 25_222;

/// Adds the stream `S` with these subjects, and the connector `in` that reads it.
async fn source(cluster: &Cluster, subjects: Value, topic: &str) -> Option<Nats> {
    let nats = Nats::start(cluster.address().port(PORT)).await?;
    nats.add_stream(json!({"name": "S", "subjects": subjects}))
        .await;
    let settings = json!({"stream": "S", "start": "earliest", "mqtt_topic": topic});
    add_connector(
        cluster,
        json!({"name": "in", "direction": "in", "url": nats.url(), "settings": settings}),
    )
    .await;
    runner_of(cluster, 1, "in").await;
    Some(nats)
}

#[tokio::test]
async fn a_message_that_no_client_could_publish_is_a_dead_letter_until_the_limits_allow_it() {
    let setup = Setup::nodes(1).set("RAFTMQ_MQTT_MAX_TOPIC_LEVELS", "3");
    let mut cluster = setup
        .set("RAFTMQ_MQTT_MAX_PACKET_SIZE", "4KiB")
        .start()
        .await;
    add_stream(&cluster, "seen", "#").await;
    let Some(nats) = source(&cluster, json!(["t.>", "$own.>"]), "${path}").await else {
        return;
    };
    let writer = nats.client().await;
    let sizes = [
        ("t.first", 1),
        ("t.#", 1),
        ("$own.a", 1),
        ("t.2.3.4", 1),
        ("t.large", 5_000),
        ("t.last", 1),
    ];
    for (subject, bytes) in sizes {
        writer
            .request(subject, vec![b'x'; bytes].into())
            .await
            .expect("stored");
    }
    let letters = dead_letters(&cluster, 1, "in", 4).await;
    for (letter, cause) in letters.iter().zip([
        "invalid",
        "begins with $",
        "max_topic_levels",
        "max_packet_size",
    ]) {
        assert!(letter["reason"].to_string().contains(cause), "{letter}");
    }
    let is_done = |info: &Value| info["ack_floor"]["stream_seq"] == 6;
    nats.ask_until("CONSUMER.INFO.S.raftmq-in", &Value::Null, is_done)
        .await;

    cluster
        .node_mut(1)
        .set("RAFTMQ_MQTT_MAX_PACKET_SIZE", "8KiB");
    cluster.node_mut(1).restart();
    cluster.all_ready().await;
    let path = format!("{CONNECTORS}/in/dead-letters/resend");
    assert_eq!(
        cluster.node(1).http().post(&path, &json!({})).await.status,
        200
    );
    dead_letters(&cluster, 1, "in", 3).await;
    wait_for_last(&cluster, 1, "seen", 3).await;
    let messages = read_all(&cluster, 1, "seen").await;
    assert_eq!(
        Vec::from_iter(messages.iter().map(|it| it["topic"].clone())),
        ["t/first", "t/last", "t/large"]
    );
    assert_eq!(messages[0]["clientid"], "connector/in");
}

#[tokio::test]
async fn a_message_that_comes_back_is_not_sent_again() {
    let cluster = Cluster::start(1).await;
    let Some(nats) = source(&cluster, json!(["mqtt.>"]), "t/back").await else {
        return;
    };
    add_connector(
        &cluster,
        json!({"name": "out", "url": nats.url(), "topics": ["t/#"]}),
    )
    .await;
    let mut client = cluster.connect(1, "device").open().await;
    client.subscribed("t/back", 1).await;
    publish_numbers(&client, "t/1", 0..=9).await;
    NumberedStream::receive(&mut client, 9, START)
        .await
        .assert_exactly(10);
    // A message of another writer has no id of the connector, and makes one round.
    nats.client()
        .await
        .request("mqtt.other", "11".into())
        .await
        .expect("stored");
    for _ in 0..2 {
        assert_eq!(client.next_message(START).await.payload, "11");
    }
    publish_numbers(&client, "t/1", 12..=12).await;
    assert_eq!(client.next_message(START).await.payload, "12");
    connector_when(&cluster, 1, "out", "at rest", |row| {
        row["lag"] == 0 && row["sent"] == 12
    })
    .await;
    assert_eq!(nats.stored("S", 13).await.len(), 13);
}
