//! Connectors to and from Kafka. The server is librdkafka's mock cluster, and kcat is the other client.

mod gaps;
mod modelled;
mod positions;
mod progress;

use super::{
    CONNECTORS, add_connector, connector_when, dead_letters, error_with, refusal_of, runner_of,
};
use raftmq_cluster_tests::{
    Authority, Client, Cluster, KafkaRecord, MockKafka, NumberedStream, START, Setup, number_of,
    numbered, rounds, within,
};
use serde_json::{Value, json};
use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Range,
    time::Duration,
};

/// The first port of the proxies, on the cluster's address.
const FRONT_PORT: u16 = 25_200;

/// Message `n` has the key `n % KEYS`.
const KEYS: u64 = 10;

fn to_kafka(name: &str, url: &str, settings: Value) -> Value {
    json!({"name": name, "url": url, "topics": [format!("{name}/#")], "settings": settings})
}

fn from_kafka(name: &str, url: &str, settings: Value) -> Value {
    json!({"name": name, "direction": "in", "url": url, "settings": settings})
}

async fn publish(publisher: &Client, prefix: &str, numbers: Range<u64>) {
    let mut waiting = Vec::new();
    for number in numbers {
        let topic = format!("{prefix}/{}", number % KEYS);
        waiting.push(
            publisher
                .submit(&topic, 1, false, numbered(number))
                .await
                .expect("a connection"),
        );
    }
    for acknowledged in waiting {
        assert_eq!(within("PUBACK", START, acknowledged.wait()).await, Ok(0));
    }
}

fn lines(numbers: Range<u64>) -> String {
    numbers
        .map(|number| format!("{}:{number}\n", number % KEYS))
        .collect()
}

/// Checks that the first copies of `0..count` came in order for each key.
fn assert_complete(numbers: &[u64], count: u64) {
    for key in 0..KEYS {
        let mut stream = NumberedStream::default();
        numbers
            .iter()
            .filter(|number| *number % KEYS == key)
            .for_each(|number| stream.push_number(number / KEYS));
        stream.first_copies().assert_exactly(count / KEYS);
    }
}

fn numbers_in(records: &[KafkaRecord]) -> Vec<u64> {
    records
        .iter()
        .map(|record| record.payload.parse().expect("a number"))
        .collect()
}

/// Receives until all of `0..count` have come.
async fn receive(subscriber: &mut Client, numbers: &mut Vec<u64>, count: u64) {
    let mut seen: BTreeSet<_> = numbers.iter().copied().collect();
    while (seen.len() as u64) < count {
        let message = subscriber.next_message(START).await;
        let number = number_of(&message);
        assert!(
            message.topic.ends_with(&format!("/{}", number % KEYS)),
            "{message:?}"
        );
        seen.insert(number);
        numbers.push(number);
    }
}

async fn command(cluster: &Cluster, name: &str, command: &str) {
    let answer = cluster
        .node(1)
        .http()
        .post(&format!("{CONNECTORS}/{name}/{command}"), &json!({}))
        .await;
    assert_eq!(answer.status, 200, "{answer:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_acknowledged_message_reaches_kafka_in_the_order_of_its_key_through_kills() {
    let Some(kafka) = MockKafka::start(3).await else {
        return;
    };
    let mut cluster = Cluster::start(3).await;
    add_connector(
        &cluster,
        to_kafka(
            "out",
            &format!("kafka://{}/readings", kafka.server()),
            json!({}),
        ),
    )
    .await;
    let mut count = 0;
    for round in 0..rounds(10) {
        let runner = runner_of(&cluster, 1, "out").await;
        let publisher = cluster
            .connect(cluster.others(runner)[0], &format!("meter-{round}"))
            .open()
            .await;
        publish(&publisher, "out", count..count + 200).await;
        kafka.distinct("readings", count as usize + 200).await;
        // The runner dies with a batch in Kafka's socket, and without the answer.
        kafka.freeze();
        publish(&publisher, "out", count + 200..count + 400).await;
        cluster.node_mut(runner).kill9();
        kafka.thaw();
        count += 400;
        kafka.distinct("readings", count as usize).await;
        cluster.node_mut(runner).start();
        cluster.all_ready().await;
    }
    let records = kafka.records("readings", &[]).await;
    assert_complete(&numbers_in(&records), count);
    let ids: BTreeSet<_> = records
        .iter()
        .map(|record| record.header("raftmq-id").expect("an id"))
        .collect();
    let pairs: BTreeSet<_> = records
        .iter()
        .map(|record| (record.header("raftmq-id"), &record.payload))
        .collect();
    assert_eq!(
        (ids.len() as u64, pairs.len() as u64),
        (count, count),
        "one id for each message"
    );
    assert_eq!(records[0].header("mqtt-topic"), records[0].key.as_deref());

    let keys: String = (0..KEYS).map(|key| format!("out/{key}:x\n")).collect();
    kafka.produce("by-kcat", &[], &keys).await;
    let places = |records: Vec<KafkaRecord>| {
        BTreeSet::from_iter(records.into_iter().map(|it| (it.key, it.partition)))
    };
    assert_eq!(places(records), places(kafka.records("by-kcat", &[]).await));
}

/// Each wait is shorter than the usual session timeout of a group's member, 45 s.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_record_is_published_in_the_order_of_its_key_through_kills() {
    let Some(kafka) = MockKafka::start(3).await else {
        return;
    };
    let mut cluster = Setup::nodes(3).production_timing().start().await;
    kafka.produce("orders", &[], "old:before the start\n").await;
    let url = format!("kafka://{}/orders", kafka.server());
    cluster
        .connect(1, "device")
        .persistent()
        .open()
        .await
        .subscribed("in/#", 1)
        .await;
    add_connector(
        &cluster,
        from_kafka("in", &url, json!({"mqtt_topic": "in/${key}"})),
    )
    .await;
    let (mut numbers, mut count) = (Vec::new(), 0);
    for _ in 0..rounds(10) {
        let runner = runner_of(&cluster, 1, "in").await;
        let others = cluster.others(runner);
        // Alone, the runner can read the records but not store them. So it must not commit their offsets.
        for other in &others {
            cluster.node(*other).sigstop().await;
        }
        kafka
            .produce("orders", &[], &lines(count..count + 200))
            .await;
        tokio::time::sleep(Duration::from_millis(500)).await;
        cluster.node_mut(runner).kill9();
        others
            .iter()
            .for_each(|other| cluster.node(*other).sigcont());
        kafka
            .produce("orders", &[], &lines(count + 200..count + 400))
            .await;
        count += 400;
        cluster.node_mut(runner).start();
        cluster.all_ready().await;
    }
    let mut device = cluster.connect(1, "device").persistent().open().await;
    receive(&mut device, &mut numbers, count).await;
    assert_complete(&numbers, count);
    // The runner reads this record only after it has committed the others.
    kafka.produce("orders", &[], &lines(count..count + 1)).await;
    receive(&mut device, &mut numbers, count + 1).await;
    assert!(kafka.consume("orders", "raftmq-in").await <= 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_refused_record_becomes_a_dead_letter_and_the_others_come_once_and_in_order() {
    let Some(kafka) = MockKafka::start(1).await else {
        return;
    };
    let cluster = Cluster::start(1).await;
    let address = cluster.address().port(FRONT_PORT);
    let Some(front) = kafka.front(address, &["--batch-bytes", "100000"]).await else {
        return;
    };
    let settings = json!({"topic": "${level.2}", "compression": "none"});
    add_connector(
        &cluster,
        to_kafka("out", &format!("kafka://{address}"), settings),
    )
    .await;
    // So one batch has all messages, and each partition has several record batches.
    command(&cluster, "out", "pause").await;
    let publisher = cluster.connect(1, "meter").open().await;
    let large = "x".repeat(110_000);
    let bad = [
        ("out/t/1", "POISON"),
        ("out/t/2", large.as_str()),
        ("out/missing/3", "lost topic"),
        ("out", "no level"),
    ];
    for (round, (topic, payload)) in (0..).zip(bad) {
        publish(&publisher, "out/t", round * 500..round * 500 + 100).await;
        assert_eq!(publisher.publish(topic, 1, payload.to_owned()).await, Ok(0));
        publish(&publisher, "out/t", round * 500 + 100..round * 500 + 500).await;
    }
    command(&cluster, "out", "resume").await;
    let numbers = numbers_in(&kafka.distinct("t", 2_000).await);
    assert_complete(&numbers, 2_000);
    assert_eq!(numbers.len(), 2_000, "no repeats");
    let letters = dead_letters(&cluster, 1, "out", 4).await;
    for (letter, reason) in letters
        .iter()
        .zip(["invalid", "too large", "no such topic", "level.2"])
    {
        assert!(
            letter["reason"].to_string().contains(reason),
            "{}",
            letter["reason"]
        );
    }
    let log = front.log();
    let batches = BTreeSet::from_iter(log.lines().filter(|line| line.starts_with("batch")));
    assert_eq!(
        Vec::from_iter(batches),
        ["batch acks=-1 idempotent=True codec=0"]
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_topic_that_kafka_does_not_create_stops_no_other_message() {
    let Some(kafka) = MockKafka::start(1).await else {
        return;
    };
    let cluster = Cluster::start(1).await;
    let settings = json!({"topic": "${level.2}", "create_topics": "true"});
    let mut definition = to_kafka("out", &format!("kafka://{}", kafka.server()), settings);
    definition["timeout_seconds"] = json!(9);
    add_connector(&cluster, definition).await;
    let publisher = cluster.connect(1, "meter").open().await;
    for round in 0..20 {
        publish(&publisher, "out/missing", 0..1).await;
        publish(&publisher, "out/t", round * 10..round * 10 + 10).await;
    }
    assert_complete(&numbers_in(&kafka.distinct("t", 200).await), 200);
    dead_letters(&cluster, 1, "out", 20).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_server_that_hangs_is_reported_and_loses_nothing() {
    let Some(kafka) = MockKafka::start(1).await else {
        return;
    };
    let cluster = Cluster::start(1).await;
    let url = format!("kafka://{}/t", kafka.server());
    let mut device = cluster.connect(1, "device").open().await;
    device.subscribed("in/#", 1).await;
    let inbound = from_kafka(
        "in",
        &format!("{url}2"),
        json!({"mqtt_topic": "in/${key}", "start": "earliest"}),
    );
    for mut definition in [to_kafka("out", &url, json!({})), inbound] {
        definition["timeout_seconds"] = json!(4);
        add_connector(&cluster, definition).await;
    }
    kafka.freeze();
    publish(&cluster.connect(1, "meter").open().await, "out", 0..100).await;
    for name in ["out", "in"] {
        connector_when(&cluster, 1, name, "an error", |row| {
            row["last_error"].is_string()
        })
        .await;
    }
    kafka.thaw();
    assert_complete(&numbers_in(&kafka.distinct("t", 100).await), 100);
    kafka.produce("t2", &[], &lines(0..100)).await;
    let mut numbers = Vec::new();
    receive(&mut device, &mut numbers, 100).await;
    assert_complete(&numbers, 100);
}

/// kcat writes, one connector reads, a second one writes, and kcat reads.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_compression_and_the_headers_pass_in_both_directions() {
    let Some(kafka) = MockKafka::start(1).await else {
        return;
    };
    let cluster = Cluster::start(1).await;
    let address = cluster.address().port(FRONT_PORT);
    let Some(front) = kafka.front(address, &[]).await else {
        return;
    };
    let codecs = ["gzip", "snappy", "lz4", "zstd"];
    for codec in codecs {
        let value = format!("k:{}\n", codec.repeat(100));
        kafka
            .produce(codec, &["-z", codec, "-H", "unit=°C"], &value)
            .await;
        let url = format!("kafka://{address}/copy-{codec}");
        add_connector(
            &cluster,
            to_kafka(
                codec,
                &url,
                json!({"compression": codec, "key": "${level.2}"}),
            ),
        )
        .await;
    }
    let settings =
        json!({"topic": codecs.join(","), "start": "earliest", "mqtt_topic": "${topic}/${key}"});
    add_connector(
        &cluster,
        from_kafka("in", &format!("kafka://{address}"), settings),
    )
    .await;
    for (number, codec) in (1..).zip(codecs) {
        let record = kafka.distinct(&format!("copy-{codec}"), 1).await.remove(0);
        assert_eq!(
            (record.key.as_deref(), record.header("unit")),
            (Some("k"), Some("°C"))
        );
        assert_eq!(
            record.header("kafka-id"),
            Some(format!("{codec}:{}:0", record.partition).as_str())
        );
        assert_eq!(record.payload, codec.repeat(100));
        assert!(
            front.log().contains(&format!("codec={number}")),
            "{codec}: {}",
            front.log()
        );
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn tls_client_certificates_and_each_login_work_and_their_mistakes_are_named() {
    let Some(kafka) = MockKafka::start(1).await else {
        return;
    };
    let cluster = Cluster::start(1).await;
    let address = cluster.address().port(FRONT_PORT);
    let (authority, stranger) = (Authority::new("plant"), Authority::new("stranger"));
    let server = authority.sign("kafka", "kafka", &[&address.ip().to_string()], 1);
    let client = authority.sign("raftmq", "raftmq", &[], 2);
    let [ca, certificate, key, own, own_key] = [
        authority.ca(),
        server.certificate,
        server.key,
        client.certificate,
        client.key,
    ]
    .map(|path| path.display().to_string());
    let options = [
        "--certificate",
        &certificate,
        "--key",
        &key,
        "--client-ca",
        &ca,
        "--login",
        "ann:s3cret",
    ];
    let Some(front) = kafka.front(address, &options).await else {
        return;
    };
    let url = format!("kafkas://ann:s3cret@{address}/t");
    let settings = |sasl: &str| json!({"sasl": sasl, "tls_ca_file": ca, "tls_cert_file": own, "tls_key_file": own_key});

    let mut device = cluster.connect(1, "device").open().await;
    device.subscribed("kafka/t", 1).await;
    add_connector(&cluster, from_kafka("in", &url, settings("scram-sha-512"))).await;
    runner_of(&cluster, 1, "in").await;
    for sasl in ["plain", "scram-sha-256", "scram-sha-512"] {
        add_connector(&cluster, to_kafka(sasl, &url, settings(sasl))).await;
        assert_eq!(device.publish(&format!("{sasl}/x"), 1, sasl).await, Ok(0));
        assert_eq!(device.next_message(START).await.payload, sasl);
        assert!(
            front
                .log()
                .contains(&format!("login {}", sasl.to_uppercase()))
        );
        // librdkafka agrees with the proxy on the mechanism.
        let properties = BTreeMap::from([
            ("security.protocol", "sasl_ssl".to_owned()),
            ("sasl.mechanism", sasl.to_uppercase()),
            ("sasl.username", "ann".to_owned()),
            ("sasl.password", "s3cret".to_owned()),
            ("ssl.ca.location", ca.clone()),
            ("ssl.certificate.location", own.clone()),
            ("ssl.key.location", own_key.clone()),
            // This version compares only host names with a certificate.
            ("ssl.endpoint.identification.algorithm", "none".to_owned()),
        ]);
        let mut options = Vec::from_iter(
            properties
                .iter()
                .map(|(name, value)| format!("-X{name}={value}")),
        );
        options.push(format!("-b{address}"));
        let records = kafka
            .records("t", &Vec::from_iter(options.iter().map(String::as_str)))
            .await;
        assert!(records.iter().any(|record| record.payload == sasl));
    }

    let mut distrust = settings("plain");
    distrust["tls_ca_file"] = json!(stranger.ca());
    for (url, settings, cause) in [
        (
            url.replace("s3cret", "wr0ng"),
            settings("plain"),
            "invalid credentials",
        ),
        (
            url.replace("s3cret", "wr0ng"),
            settings("scram-sha-256"),
            "invalid credentials",
        ),
        (
            url.replace("ann:s3cret@", ""),
            settings(""),
            "a login (sasl)",
        ),
        (url.clone(), distrust, "certificate"),
        (
            url.clone(),
            json!({"sasl": "plain", "tls_ca_file": ca}),
            "ertificate",
        ),
        (
            url.replace("kafkas", "kafka"),
            json!({"sasl": "plain"}),
            "TLS (kafkas://)",
        ),
    ] {
        let refusal = refusal_of(&cluster, &to_kafka("wrong", &url, settings)).await;
        assert!(
            refusal.contains(cause) && !refusal.contains("s3cret") && !refusal.contains("wr0ng"),
            "{cause}: {refusal}"
        );
    }
    assert!(!cluster.node(1).log_text().contains("s3cret"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_test_of_a_new_connector_names_the_cause() {
    let Some(kafka) = MockKafka::start(1).await else {
        return;
    };
    let cluster = Cluster::start(1).await;
    let [good, misleading, closed] =
        [0, 1, 2].map(|offset| cluster.address().port(FRONT_PORT + offset));
    let Some(_good) = kafka.front(good, &[]).await else {
        return;
    };
    let _misleading = kafka
        .front(misleading, &["--advertise", &closed.to_string()])
        .await;
    let url = |address, topic: &str| format!("kafka://{address}/{topic}");
    add_connector(&cluster, to_kafka("out", &url(good, "t"), json!({}))).await;
    for (definition, cause) in [
        (to_kafka("x", &url(closed, "t"), json!({})), "refused"),
        (
            to_kafka("x", &url(misleading, "t"), json!({})),
            "advertised.listeners",
        ),
        (
            to_kafka("x", &url(good, "missing"), json!({})),
            "no such topic",
        ),
        (
            to_kafka("x", &url(good, "t"), json!({"partition": "4"})),
            "no partition 4",
        ),
        (
            from_kafka("x", &url(good, "missing"), json!({})),
            "no such topic",
        ),
        (
            from_kafka("x", &url(good, "t"), json!({"partitions": "4-7"})),
            "none of its 4 partitions",
        ),
    ] {
        let refusal = refusal_of(&cluster, &definition).await;
        assert!(refusal.contains(cause), "{cause}: {refusal}");
    }
    // Without the test, a missing topic holds the messages.
    let untested = to_kafka("held", &url(good, "missing"), json!({}));
    let answer = cluster
        .node(1)
        .http()
        .post(&format!("{CONNECTORS}?test=false"), &untested)
        .await;
    assert_eq!(answer.status, 200, "{answer:?}");
    publish(&cluster.connect(1, "meter").open().await, "held", 0..3).await;
    let row = error_with(&cluster, 1, "held", "no such topic").await;
    assert_eq!(
        (&row["lag"], &row["dead_letters"]),
        (&json!(3), &json!(0)),
        "{row}"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_group_with_other_members_is_named_as_the_cause() {
    let Some(kafka) = MockKafka::start(1).await else {
        return;
    };
    let cluster = Cluster::start(1).await;
    let definition = from_kafka(
        "in",
        &format!("kafka://{}/t", kafka.server()),
        json!({"group": "busy"}),
    );
    kafka.produce("t", &[], "first\n").await;
    let reported = async {
        add_connector(&cluster, definition).await;
        // The member may join after the connector's first commit. Each record causes another one.
        let produce = async {
            loop {
                kafka.produce("t", &[], "next\n").await;
                tokio::time::sleep(Duration::from_millis(500)).await;
            }
        };
        tokio::select! {
            _ = error_with(&cluster, 1, "in", "other consumers are members") => {}
            () = produce => {}
        }
    };
    tokio::select! {
        output = kafka.kcat(&["-G", "busy", "t"], "") => panic!("the member has ended: {output}"),
        () = reported => {}
    }
}
