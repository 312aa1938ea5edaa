//! From the broker to NATS.

use async_nats::ConnectOptions;
use async_nats::jetstream::message::StreamMessage;
use futures::StreamExt;
use raftmq_cluster_tests::{Cluster, Nats, NumberedStream, START, numbered, within};
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};

use super::{PORT, order, outbound, stream, with_stream};
use crate::connectors::{
    add_connector, connector_when, dead_letters, error_with, refusal_of, runner_of,
};
use crate::streams::publish_numbers;

/// The numbers below `mqtt.t`. A payload can have spaces behind its number.
fn numbers_of(messages: &[StreamMessage]) -> NumberedStream {
    let mut numbers = NumberedStream::default();
    for message in messages
        .iter()
        .filter(|message| message.subject.starts_with("mqtt.t."))
    {
        let text = String::from_utf8_lossy(&message.payload);
        numbers.push_number(text.trim().parse().expect("a number"));
    }
    numbers
}

#[tokio::test]
async fn each_message_is_stored_once_and_in_order_through_kills_and_a_freeze() {
    let Some((mut cluster, mut nats)) = with_stream(3).await else {
        return;
    };
    let mut out = outbound(&nats.url(), json!({}));
    out["timeout_seconds"] = json!(3);
    add_connector(&cluster, out).await;
    let runner = runner_of(&cluster, 1, "out").await;
    let survivor = cluster.others(runner)[0];
    let publisher = cluster.connect(survivor, "p").open().await;
    publish_numbers(&publisher, "t/1", 0..=299).await;

    // The frozen server later reads the messages of connections that the runner has given up.
    nats.freeze();
    publish_numbers(&publisher, "t/1", 300..=599).await;
    let is_retrying = |row: &Value| row["state"] == "retrying";
    connector_when(&cluster, survivor, "out", "a time limit", is_retrying).await;
    cluster.node_mut(runner).kill9();
    nats.thaw();
    nats.stored("S", 600).await;

    publish_numbers(&publisher, "t/1", 600..=899).await;
    nats.kill9();
    publish_numbers(&publisher, "t/1", 900..=999).await;
    nats.run().await;
    let is_done = |row: &Value| row["lag"] == 0 && row["state"] == "running";
    connector_when(&cluster, survivor, "out", "no lag", is_done).await;
    numbers_of(&nats.stored("S", 1_000).await).assert_exactly(1_000);
}

/// The stream lacks room for message 40, but has room for all that follow it.
async fn no_message_overtakes_a_refused_one(
    cluster: &Cluster,
    nats: &Nats,
    url: &str,
    replicas: u64,
) {
    let limited = json!({"max_bytes": 50_000, "discard": "new", "num_replicas": replicas});
    nats.add_stream(stream(limited)).await;
    add_connector(cluster, outbound(url, json!({}))).await;
    order(cluster, "out/pause").await;
    let publisher = cluster.connect(1, "p").open().await;
    publish_numbers(&publisher, "t/1", 0..=39).await;
    let large = format!("40{}", " ".repeat(45_000));
    assert_eq!(publisher.publish("t/2", 1, large).await, Ok(0));
    publish_numbers(&publisher, "t/1", 41..=99).await;
    order(cluster, "out/resume").await;
    error_with(cluster, 1, "out", "maximum bytes").await;
    numbers_of(&nats.stored("S", 40).await).assert_exactly(40);
    // A cluster of version 2.10 takes the refused message only when its id has left the window. This one has a second.
    let unlimited = json!({"num_replicas": replicas, "duplicate_window": 1_000_000_000});
    nats.ask("STREAM.UPDATE.S", &stream(unlimited)).await;
    numbers_of(&nats.stored("S", 100).await).assert_exactly(100);
    let usual = json!({"num_replicas": replicas});
    nats.ask("STREAM.UPDATE.S", &stream(usual)).await;
}

/// The connector chains messages only on a newer server than Debian's. Without mirrors, that one takes chains, too.
async fn claim_a_new_version(
    listener: TcpListener,
    server: std::net::SocketAddr,
) -> std::io::Result<()> {
    loop {
        let (mut client, _) = listener.accept().await?;
        let (mut server, mut info) = (
            BufReader::new(TcpStream::connect(server).await?),
            String::new(),
        );
        client.set_nodelay(true)?;
        server.get_ref().set_nodelay(true)?;
        server.read_line(&mut info).await?;
        client
            .write_all(
                info.replace(r#""version":"2."#, r#""version":"2.99."#)
                    .as_bytes(),
            )
            .await?;
        tokio::spawn(async move { tokio::io::copy_bidirectional(&mut client, &mut server).await });
    }
}

#[tokio::test]
async fn a_single_server_keeps_the_order_with_a_full_stream_and_with_another_writer() {
    let cluster = Cluster::start(1).await;
    let Some(nats) = Nats::start(cluster.address().port(PORT)).await else {
        return;
    };
    let front = cluster.address().port(PORT + 1);
    let listener = TcpListener::bind(front).await.expect("our own port");
    tokio::spawn(claim_a_new_version(listener, cluster.address().port(PORT)));
    no_message_overtakes_a_refused_one(&cluster, &nats, &format!("nats://{front}"), 1).await;
    let is_chained = |it: &StreamMessage| it.headers.get("Nats-Expected-Last-Msg-Id").is_some();
    assert!(nats.stored("S", 100).await.iter().any(is_chained));

    let (publisher, writer) = (cluster.connect(1, "p").open().await, nats.client().await);
    let mut written = 0;
    let mut seen = writer.subscribe("mqtt.t.>").await.expect("subscribed");
    writer
        .request("mqtt.other", numbered(0))
        .await
        .expect("stored");
    let disturbing = async {
        while let Some(message) = seen.next().await {
            if written < 300 {
                writer
                    .request("mqtt.other", numbered(0))
                    .await
                    .expect("stored");
                written += 1;
            }
            if message.payload == numbered(1_099) {
                break;
            }
        }
    };
    let both = async { tokio::join!(publish_numbers(&publisher, "t/1", 100..=1_099), disturbing) };
    within("all messages", START, both).await;
    numbers_of(&nats.stored("S", 1_101 + written).await).assert_exactly(1_100);
}

#[tokio::test]
async fn a_cluster_of_servers_keeps_the_order_with_a_full_stream_and_without_one_server() {
    let cluster = Cluster::start(1).await;
    let at = |offset| cluster.address().port(PORT + offset);
    let mut servers = Vec::new();
    for index in 0..3 {
        let routes = json!([10, 11, 12].map(|offset| format!("nats://{}", at(offset))));
        let own = at(10 + index);
        let configuration = format!(
            "jetstream: true\nserver_name: n{index}\ncluster {{ name: c, listen: \"{own}\", routes: {routes} }}"
        );
        let Some(nats) = Nats::start_with(at(index), &configuration, ConnectOptions::new()).await
        else {
            return;
        };
        servers.push(nats);
    }
    let url = format!("nats://{},{},{}", at(0), at(1), at(2));
    no_message_overtakes_a_refused_one(&cluster, &servers[0], &url, 3).await;

    let leader = servers[0].ask("STREAM.INFO.S", &Value::Null).await["cluster"]["leader"].clone();
    drop(
        servers.remove(
            (0..3)
                .position(|index| leader == format!("n{index}"))
                .expect("a leader"),
        ),
    );
    publish_numbers(&cluster.connect(1, "p").open().await, "t/1", 100..=199).await;
    numbers_of(&servers[0].stored("S", 200).await).assert_exactly(200);
    let log = cluster.node(1).log_text();
    assert!(!log.contains("has no JetStream stream"), "{log}");
}

#[tokio::test]
async fn each_subject_keeps_its_order_in_the_fast_mode() {
    let Some((cluster, nats)) = with_stream(1).await else {
        return;
    };
    add_connector(&cluster, outbound(&nats.url(), json!({"order": "subject"}))).await;
    order(&cluster, "out/pause").await;
    let limited = json!({"max_bytes": 50_000, "discard": "new"});
    nats.ask("STREAM.UPDATE.S", &stream(limited)).await;
    let publisher = cluster.connect(1, "p").open().await;
    publish_numbers(&publisher, "t/a", 0..=39).await;
    assert_eq!(
        publisher
            .publish("t/b", 1, format!("0{}", " ".repeat(45_000)))
            .await,
        Ok(0)
    );
    publish_numbers(&publisher, "t/b", 1..=9).await;
    order(&cluster, "out/resume").await;
    error_with(&cluster, 1, "out", "maximum bytes").await;
    nats.ask("STREAM.UPDATE.S", &stream(json!({}))).await;
    let stored = nats.stored("S", 50).await.into_iter();
    let (first, second): (Vec<_>, Vec<_>) =
        stored.partition(|message| message.subject.ends_with('a'));
    numbers_of(&first).assert_exactly(40);
    numbers_of(&second).assert_exactly(10);
}

#[tokio::test]
async fn a_publisher_controls_neither_subject_nor_server() {
    let Some((cluster, nats)) = with_stream(1).await else {
        return;
    };
    add_connector(&cluster, outbound(&nats.url(), json!({}))).await;
    // Only a subscriber of the library gets all values of a header.
    let watcher = nats.client().await;
    let mut seen = watcher.subscribe("mqtt.>").await.expect("subscribed");
    watcher
        .request("$JS.API.INFO", "".into())
        .await
        .expect("a round trip");
    let properties = json!({"content_type": "text/plain", "user_properties": [
        ["unit", "°C"], ["unit", "K"], ["Nats-Msg-Id", "same"], ["Nats-Expected-Stream", "other"],
        ["mqtt-client-id", "admin"], ["a b:ü", "1\r\nNats-Rollup: all"],
    ]});
    let message = json!({"topic": "t/1.5 V//>", "payload": "x", "qos": 1, "clientid": "c", "properties": properties});
    for _ in 0..2 {
        assert_eq!(
            cluster
                .node(1)
                .http()
                .post("/api/v1/mqtt/publish", &message)
                .await
                .status,
            200
        );
    }
    nats.stored("S", 2).await;
    let stored = within("a message", START, seen.next())
        .await
        .expect("a message");
    assert_eq!(stored.subject.as_str(), "mqtt.t.1%2E5%20V./.%3E");
    let headers = serde_json::to_value(&stored.headers).expect("JSON");
    let expected = json!({
        "Nats-Msg-Id": [headers["Nats-Msg-Id"][0]], "mqtt-time": [headers["mqtt-time"][0]],
        "mqtt-topic": ["t/1.5 V//>"], "mqtt-qos": ["1"], "mqtt-client-id": ["c"], "mqtt-content-type": ["text/plain"],
        "unit": ["°C", "K"], "user-Nats%2DMsg-Id": ["same"], "user-Nats%2DExpected-Stream": ["other"],
        "user-mqtt-client-id": ["admin"], "a%20b%3A%C3%BC": ["1%0D%0ANats%2DRollup: all"],
    });
    assert_eq!(headers, expected);
}

#[tokio::test]
async fn a_missing_stream_holds_all_and_an_oversize_message_is_a_dead_letter() {
    let cluster = Cluster::start(1).await;
    let (address, configuration) = (
        cluster.address().port(PORT),
        "jetstream: true\nmax_payload: 8192",
    );
    let Some(nats) = Nats::start_with(address, configuration, ConnectOptions::new()).await else {
        return;
    };
    let out = outbound(&nats.url(), json!({}));
    assert!(
        refusal_of(&cluster, &out)
            .await
            .contains("no JetStream stream for the subject mqtt.>")
    );
    nats.add_stream(stream(json!({}))).await;
    add_connector(&cluster, out).await;
    runner_of(&cluster, 1, "out").await;
    nats.ask("STREAM.DELETE.S", &Value::Null).await;

    let publisher = cluster.connect(1, "p").open().await;
    let long_topic = format!("t/{}", "x".repeat(4_000));
    for (number, (topic, bytes)) in
        (0..).zip([("t/1", 2_000), ("t/1", 9_000), (long_topic.as_str(), 1)])
    {
        publish_numbers(&publisher, "t/1", number * 10..=number * 10 + 9).await;
        assert_eq!(publisher.publish(topic, 1, "x".repeat(bytes)).await, Ok(0));
    }
    publish_numbers(&publisher, "t/1", 30..=39).await;
    let row = error_with(&cluster, 1, "out", "no JetStream stream").await;
    assert_eq!(
        (&row["state"], &row["dead_letters"]),
        (&json!("misconfigured"), &json!(0))
    );

    nats.add_stream(stream(json!({"max_msg_size": 1_000})))
        .await;
    numbers_of(&nats.stored("S", 40).await).assert_exactly(40);
    let letters = dead_letters(&cluster, 1, "out", 3).await;
    for (letter, cause) in letters
        .iter()
        .zip(["exceeds maximum", "max_payload", "the subject has"])
    {
        assert!(
            letter["reason"].to_string().contains(cause),
            "{}",
            letter["reason"]
        );
    }
}
