//! `mqtt.add_publisher_properties`: subscribers learn who has published a message, and when.

use raftmq_cluster_tests::{Client, Cluster, RawClient, SOON, Setup, Will, kind, packet};
use serde_json::json;

const FORGED: [(&str, &str); 4] = [
    ("raftmq-client-id", "boss"),
    ("raftmq-username", "root"),
    ("unit", "C"),
    ("raftmq-arrival", "never"),
];

/// The user properties of the next message. A time of this century is shown as `TIME`.
async fn properties(client: &mut Client) -> Vec<String> {
    let pairs = client.next_message(SOON).await.user_properties.into_iter();
    let is_time = |text: &str| text.len() == 24 && text.starts_with("20") && text.ends_with('Z');
    Vec::from_iter(pairs.map(|(name, value)| match is_time(&value) {
        true => format!("{name}=TIME"),
        false => format!("{name}={value}"),
    }))
}

async fn forge(cluster: &Cluster, topic: &str) {
    let (mut forger, _) = RawClient::connect(cluster.node(1).mqtt(), 5, "forger", true).await;
    forger
        .send(&packet::publish_with(topic, &FORGED, b"x"))
        .await;
    forger.next_frame(SOON).await.expect("PUBACK");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_way_into_the_broker_names_its_publisher_and_removes_forged_names() {
    let cluster = Setup::nodes(3)
        .set("RAFTMQ_MQTT_ADD_PUBLISHER_PROPERTIES", "true")
        .set(
            "RAFTMQ_PLUGINS_DEFAULT_STARTUPS",
            "rmqtt-retainer,rmqtt-p2p-messaging",
        )
        .start()
        .await;
    let mut reader = cluster.connect(2, "reader").persistent().open().await;
    reader.subscribed("a", 1).await;
    for topic in ["a", "$delayed/1/a", "p2p/reader/a"] {
        forge(&cluster, topic).await;
        let expected = ["unit=C", "raftmq-client-id=forger", "raftmq-arrival=TIME"];
        assert_eq!(properties(&mut reader).await, expected, "{topic}");
    }

    let old = cluster
        .connect(3, "lamp")
        .v4()
        .username("ann")
        .password("x");
    let old = old.will(Will::new("a", "gone")).open().await;
    assert_eq!(old.publish_retained("a", 1, "on").await, Ok(0));
    let named = [
        "raftmq-client-id=lamp",
        "raftmq-username=ann",
        "raftmq-arrival=TIME",
    ];
    assert_eq!(properties(&mut reader).await, named);
    let mut late = cluster.connect(1, "late").open().await;
    late.subscribed("a", 1).await;
    assert_eq!(properties(&mut late).await, named);
    old.abort();
    assert_eq!(properties(&mut reader).await, named[..2]);

    let request = json!({"topic": "a", "payload": "x", "qos": 1, "clientid": "boss",
        "properties": {"user_properties": [["raftmq-username", "root"]]}});
    let answer = cluster
        .node(1)
        .http()
        .post("/api/v1/mqtt/publish", &request)
        .await;
    assert_eq!(answer.status, 200, "{answer:?}");
    assert_eq!(properties(&mut reader).await, ["raftmq-arrival=TIME"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_additions_make_no_message_undeliverable() {
    let cluster = Setup::nodes(1)
        .set("RAFTMQ_MQTT_ADD_PUBLISHER_PROPERTIES", "true")
        .start()
        .await;
    crate::streams::add_stream(&cluster, "commands", "cmd/valve").await;
    let publisher = cluster.connect(1, &"p".repeat(23)).open().await;
    let command = [b'c'; 100];
    assert!(
        publisher
            .publish_retained("cmd/valve", 1, command.to_vec())
            .await
            .is_ok()
    );
    let mut devices = Vec::new();
    for (id, expiry_seconds, filter) in [
        ("ordinary", 0, "cmd/valve"),
        ("persistent", 60, "cmd/valve"),
        ("reader", 0, "$stream/commands@1"),
    ] {
        // A Maximum Packet Size of 128.
        let header = vec![
            5,
            2,
            0,
            0,
            10,
            0x27,
            0,
            0,
            0,
            128,
            0x11,
            0,
            0,
            0,
            expiry_seconds,
        ];
        let connect = [packet::string("MQTT"), header, packet::string(id)].concat();
        let mut device = RawClient::open(cluster.node(1).mqtt()).await;
        device
            .send(
                &[
                    packet::framed(0x10, &connect),
                    packet::subscribe(5, 1, filter, 1),
                ]
                .concat(),
            )
            .await;
        for expected in [kind::CONNACK, kind::SUBACK, kind::PUBLISH] {
            assert_eq!(device.next_frame(SOON).await.expect(id).kind(), expected);
        }
        devices.push(device);
    }
    let mut roomy = cluster.connect(1, "roomy").open().await;
    roomy.subscribed("cmd/#", 1).await;
    assert_eq!(properties(&mut roomy).await.len(), 2);
    assert_eq!(
        publisher.publish("cmd/valve", 1, command.to_vec()).await,
        Ok(0)
    );
    for device in &mut devices {
        let message = device.next_frame(SOON).await.expect("the live message");
        assert!(message.body.ends_with(&command) && message.body.len() <= 126);
    }
    assert_eq!(properties(&mut roomy).await.len(), 2);

    // libmosquitto closes its connection on a control character.
    let odd = cluster.connect(1, "a\tb").open().await;
    assert_eq!(odd.publish("cmd/lamp", 1, "on").await, Ok(0));
    assert_eq!(properties(&mut roomy).await, ["raftmq-arrival=TIME"]);
}

/// [MQTT-3.3.2-17]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn by_default_the_properties_stay_as_they_are() {
    let cluster = Cluster::start(1).await;
    let mut reader = cluster.connect(1, "reader").open().await;
    reader.subscribed("a", 1).await;
    forge(&cluster, "a").await;
    assert_eq!(
        properties(&mut reader).await,
        FORGED.map(|(name, value)| format!("{name}={value}"))
    );
}
