//! Tests of settings, records and messages. The cluster tests have the servers.

use crate::{
    Kafka,
    cluster::Cluster,
    inbound::{Inbound, Start},
    outbound::Outbound,
};
use krafka::ConsumerRecord;
use raftmq_connector_api::{Definition, Direction, Message, Target};
use raftmq_mqtt::{
    codec::{Property, QoS},
    publication::{Origin, Publication},
};
use serde_json::json;

fn definition(direction: Direction, url: &str, settings: &[(&str, &str)]) -> Definition {
    Definition {
        name: "c".into(),
        direction,
        url: url.into(),
        settings: settings
            .iter()
            .map(|(name, value)| (name.to_string(), value.to_string()))
            .collect(),
        ..Definition::default()
    }
}

fn message<'a>(topic: &'a str, properties: &'a [u8]) -> Message<'a> {
    let publication = Publication {
        topic,
        payload: b"21.5",
        properties,
        qos: QoS::AtLeastOnce,
        retain: false,
        expiry: None,
        origin: Origin::Client,
        publisher: "meter",
        target: None,
    };
    Message {
        origin: "o",
        salt: Default::default(),
        sequence: 7,
        at_ms: 1_000,
        user: "",
        publication,
    }
}

#[test]
fn each_mistake_is_named() {
    use Direction::{In, Out};
    for (direction, url, setting, named) in [
        (Out, "kafka://", ("key", ""), "HOST:PORT"),
        (Out, "kafka://a:s3cret", ("key", ""), "HOST:PORT"),
        (Out, "kafka://u:s3/cret@a", ("key", ""), "a Kafka URL is"),
        (
            Out,
            "kafka://a/t?password=s3cret",
            ("key", ""),
            "a Kafka URL is",
        ),
        (Out, "kafka://u@a", ("key", ""), "needs the setting sasl"),
        (Out, "kafka://u@a", ("sasl", "PLAIN"), "secret password"),
        (Out, "kafka://a", ("sasl", "gssapi"), "none of plain"),
        (Out, "kafka://a", ("tls_ca_file", "/ca.pem"), "kafkas://"),
        (
            Out,
            "kafkas://a",
            ("tls_cert_file", "/c.pem"),
            "tls_key_file",
        ),
        (Out, "kafka://a/t", ("topic", "u"), "remove one"),
        (
            Out,
            "kafka://a",
            ("topic", "a/${topic}"),
            "not a Kafka topic",
        ),
        (Out, "kafka://a", ("key", "${klient}"), "klient"),
        (Out, "kafka://a", ("partition", "-1"), "partition"),
        (Out, "kafka://a", ("batch_bytes", "5"), "between"),
        (In, "kafka://a", ("qos", "1"), "name the Kafka topic"),
        (In, "kafka://a/t", ("mqtt_topic", "a/#"), "mqtt_topic"),
        (
            In,
            "kafka://a/t",
            ("mqtt_topic", "$a/${key}"),
            "begins with $",
        ),
        (In, "kafka://a/t", ("start", "now"), "earliest"),
        (In, "kafka://a/t", ("partitions", "3-1"), "range"),
    ] {
        let mistake = Kafka
            .check(&definition(direction, url, &[setting]))
            .expect_err(named);
        assert!(
            mistake.contains(named) && !mistake.contains("s3"),
            "{url} {setting:?}: {mistake}"
        );
    }
}

#[test]
fn servers_get_the_default_port() {
    let cluster = Cluster::read(&definition(
        Direction::Out,
        "kafka://a, b:1,[::1],[::1]:2/t",
        &[],
    ));
    assert_eq!(cluster.unwrap().servers, "a:9092,b:1,[::1]:9092,[::1]:2");
}

#[test]
fn a_publisher_can_forge_neither_the_id_nor_a_topic() {
    let mut properties = Vec::new();
    for name in ["unit", "RaftMQ-Id"] {
        Property::UserProperty(name, "x")
            .encode(&mut properties)
            .unwrap();
    }
    let definition = definition(Direction::Out, "kafka://a", &[("topic", "plant.${topic}")]);
    let headers = json!([
        ["raftmq-id", "o-7"],
        ["mqtt-topic", "a/ü b"],
        ["mqtt-qos", "1"],
        ["mqtt-client-id", "meter"],
        ["unit", "x"],
        ["user-RaftMQ-Id", "x"],
    ]);
    let record = json!({
        "topic": "plant.a-__b", "key": "a/ü b", "timestamp": 1_000, "headers": headers, "value": "21.5",
    });
    assert_eq!(
        json!(
            Kafka
                .preview(&definition, &message("a/ü b", &properties))
                .unwrap()
        ),
        json!([record])
    );
    let long = "x".repeat(250);
    assert!(
        Kafka
            .preview(&definition, &message(&long, &[]))
            .unwrap_err()
            .contains("249")
    );
}

#[test]
fn a_record_without_a_key_has_the_partition_of_its_mqtt_topic() {
    let partition = |key: &str, topic: &str| {
        let outbound =
            Outbound::read(&definition(Direction::Out, "kafka://a", &[("key", key)])).unwrap();
        let message = message(topic, &[]);
        outbound.partition_of(&outbound.record(&message).unwrap(), &message, 1_000)
    };
    assert_eq!(partition("", "a/b"), partition("a/b", "other"));
    assert_ne!(partition("", "a/b"), partition("", "a/c"));
}

#[test]
fn a_start_lies_within_the_partition() {
    let starts = [
        Start::At(0),
        Start::At(15),
        Start::At(99),
        Start::BeforeEnd(0),
        Start::BeforeEnd(3),
        Start::BeforeEnd(99),
    ];
    assert_eq!(
        starts.map(|start| start.within(10, 20)),
        [10, 15, 20, 20, 17, 10]
    );
}

#[test]
fn keys_and_headers_that_mqtt_cannot_carry_are_not_lost() {
    let inbound = Inbound::read(&definition(
        Direction::In,
        "kafka://a/t",
        &[("mqtt_topic", "${key}")],
    ))
    .unwrap();
    let record =
        |key: Option<&'static [u8]>| ConsumerRecord::new("t", 1, 2, key.map(Into::into), None);
    for key in [None, Some(&b"$SYS/x"[..]), Some(&b"\xff"[..])] {
        assert!(
            inbound.message(&record(key), None).fault.is_some(),
            "{key:?}"
        );
    }
    let mut good = record(Some(b"a/b"));
    good.headers
        .push(("trace".into(), Some(vec![0_u8, 1].into())));
    let message = inbound.message(&good, None);
    assert_eq!((message.topic.as_str(), message.fault), ("a/b", None));
    let expected = json!([
        ["trace.base64", "AAE="],
        ["kafka-key", "a/b"],
        ["kafka-id", "t:1:2"]
    ]);
    assert_eq!(json!(message.user_properties), expected);

    let mut of_protobuf = record(Some(b"\n\x03abc"));
    of_protobuf
        .headers
        .push(("a\u{7f}".into(), Some("\u{FFFE}".into())));
    let expected = json!([
        ["a\u{FFFD}.base64", "77++"],
        ["kafka-key.base64", "CgNhYmM="],
        ["kafka-id", "t:1:2"]
    ]);
    assert_eq!(
        json!(inbound.message(&of_protobuf, None).user_properties),
        expected
    );
}
