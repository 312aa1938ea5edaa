//! Bridges that mosquitto runs towards this broker, set up as for another mosquitto.

use std::collections::BTreeSet;
use std::net::SocketAddr;

use raftmq_cluster_tests::{
    Client, Cluster, Connect, Mosquitto, NumberedStream, RawClient, SOON, START, Setup, eventually,
    kind, number_of, numbered, packet,
};
use serde_json::json;

use super::{REMOTE_PORT, subscribed};

/// The protocol level of a bridge that speaks MQTT 3.1.1.
const BRIDGE: u8 = 0x84;

/// Mosquitto's configuration for a bridge with this name to these addresses.
fn bridge(name: &str, to: &[SocketAddr], keys: &str) -> String {
    let addresses: Vec<_> = to.iter().map(ToString::to_string).collect();
    format!(
        "connection {name}\nremote_clientid {name}\naddress {}\nrestart_timeout 1\n{keys}",
        addresses.join(" ")
    )
}

/// Waits until the bridge, or its will, has published this state.
async fn says(watcher: &mut Client, name: &str, state: &str) {
    let topic = format!("$SYS/broker/connection/{name}/state");
    loop {
        let message = watcher.next_message(START).await;
        if message.topic == topic && message.payload == state {
            return;
        }
    }
}

/// The payloads and RETAIN flags of the messages up to the payload `last`.
async fn received(client: &mut Client, last: &str) -> Vec<(String, bool)> {
    let mut received = Vec::new();
    loop {
        let message = client.next_message(START).await;
        let text = String::from_utf8(message.payload.to_vec()).expect("text");
        let is_last = text == last;
        received.push((text, message.retain));
        if is_last {
            return received;
        }
    }
}

fn rows(expected: &[(&str, bool)]) -> Vec<(String, bool)> {
    let owned = expected
        .iter()
        .map(|(text, retain)| ((*text).to_owned(), *retain));
    owned.collect()
}

async fn goes_both_ways_once(cluster: &Cluster, number: u16, name: &str, keys: &str) {
    let mut centre = subscribed(cluster.connect(1, "centre"), "$SYS/broker/connection/#").await;
    let topic = |last: &str| format!("{name}/{last}");
    let down = topic("down");
    let retained = centre.publish_retained(&down, 1, "kept in the centre");
    retained.await.expect("PUBACK");

    let keys = format!("topic {name}/# both 1\n{keys}");
    let at = cluster.address().port(REMOTE_PORT + number);
    let config = bridge(name, &[cluster.node(1).mqtt()], &keys);
    let Some(mut site) = Mosquitto::start_with(at, &config).await else {
        return;
    };
    says(&mut centre, name, "1").await;
    eventually("the site has retained it", SOON, async || {
        let mut late = subscribed(Connect::new(at, "late"), &down).await;
        let message = late.message_within(SOON / 20).await;
        let is_retained = message.as_ref().is_some_and(|message| message.retain);
        is_retained.then_some(()).ok_or(format!("{message:?}"))
    })
    .await;

    centre.subscribed(&topic("+"), 1).await;
    assert_eq!(received(&mut centre, "kept in the centre").await.len(), 1);
    let mut local = subscribed(Connect::new(at, "local"), &topic("up")).await;
    local.subscribed(&topic("fence"), 1).await;
    let up = topic("up");
    local.publish(&up, 1, "toggle").await.expect("PUBACK");
    let retained = local.publish_retained(&up, 1, "kept at the site");
    retained.await.expect("PUBACK");
    let got = received(&mut centre, "kept at the site").await;
    assert_eq!(got, rows(&[("toggle", false), ("kept at the site", false)]));
    centre
        .publish(&topic("fence"), 1, "fence")
        .await
        .expect("PUBACK");
    let once = [
        ("toggle", false),
        ("kept at the site", false),
        ("fence", false),
    ];
    assert_eq!(
        received(&mut local, "fence").await,
        rows(&once),
        "{name}: none comes back"
    );
    let mut late = subscribed(cluster.connect(1, "late"), &up).await;
    let kept = received(&mut late, "kept at the site").await;
    assert_eq!(kept, rows(&[("kept at the site", true)]));

    site.kill9();
    says(&mut centre, name, "0").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_bridge_with_default_settings_brings_each_message_once_and_keeps_retain() {
    let cluster = Cluster::start(1).await;
    for (number, name, keys) in [
        (0, "site", ""),
        (1, "old", "bridge_protocol_version mqttv31"),
        (2, "new", "bridge_protocol_version mqttv50"),
        (3, "clean", "cleansession true"),
    ] {
        goes_both_ways_once(&cluster, number, name, keys).await;
    }
}

/// Such a bridge looks like any other client. It would get its own messages back from mosquitto as well.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_bridge_without_the_bridge_flag_is_admitted() {
    let cluster = Cluster::start(1).await;
    let filter = "$SYS/broker/connection/#";
    let mut centre = subscribed(cluster.connect(1, "centre"), filter).await;
    let config = bridge(
        "plain",
        &[cluster.node(1).mqtt()],
        "topic up/# out 1\ntry_private false",
    );
    let at = cluster.address().port(REMOTE_PORT);
    let Some(_site) = Mosquitto::start_with(at, &config).await else {
        return;
    };
    says(&mut centre, "plain", "1").await;
    centre.subscribed("up/#", 1).await;
    let local = Connect::new(at, "local").open().await;
    local.publish("up/1", 1, "x").await.expect("PUBACK");
    assert_eq!(centre.next_message(SOON).await.topic, "up/1");
}

const COUNT: u64 = 300;

/// Publishes numbers in turn, each when the one before it is acknowledged.
async fn publish_all(publisher: &Client, topic: &str) {
    for number in 0..COUNT {
        let acknowledged = publisher.publish(topic, 1, numbered(number)).await;
        assert_eq!(acknowledged, Ok(0), "{topic} {number}");
    }
}

/// `had`: the number of a message that has arrived already.
async fn receive_all(client: &mut Client, had: u64) {
    let mut stream = NumberedStream::default();
    let mut missing: BTreeSet<u64> = (0..COUNT).filter(|number| *number != had).collect();
    while !missing.is_empty() {
        let Some(message) = client.message_within(START).await else {
            panic!("{} never came, first {:?}", missing.len(), missing.first());
        };
        missing.remove(&number_of(&message));
        stream.push(&message);
    }
    println!("{}: {} came twice", client.id(), stream.repeated().len());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nothing_is_lost_when_the_node_of_a_bridge_is_killed() {
    let mut cluster = Cluster::start(3).await;
    cluster.links_up().await;
    let nodes: Vec<_> = cluster.nodes().iter().map(|node| node.mqtt()).collect();
    let keys = "topic up/# out 1\ntopic down/# in 1";
    let at = cluster.address().port(REMOTE_PORT);
    let Some(_site) = Mosquitto::start_with(at, &bridge("site", &nodes, keys)).await else {
        return;
    };
    let http = cluster.node(3).http();
    let node = eventually("the bridge has subscribed", START, async || {
        let rows = http.try_json("/api/v1/subscriptions/site").await?;
        rows[0]["node_id"].as_u64().ok_or(rows.to_string())
    })
    .await;
    let other = cluster.others(node)[0];
    let mut centre = subscribed(cluster.connect(other, "centre"), "up/#").await;
    let mut local = subscribed(Connect::new(at, "local"), "down/#").await;
    let up = Connect::new(at, "up").open().await;
    let down = cluster.connect(other, "down").open().await;
    let receiving = async {
        let first = centre.next_message(SOON).await;
        cluster.node_mut(node).kill9();
        // The messages in flight to the bridge are on that node's disk.
        cluster.node_mut(node).start();
        receive_all(&mut centre, number_of(&first)).await;
    };
    let receiving = async { tokio::join!(receiving, receive_all(&mut local, COUNT)) };
    tokio::join!(
        publish_all(&up, "up/1"),
        publish_all(&down, "down/1"),
        receiving
    );
}

/// PUBLISH packets up to the topic `last`: topic, and whether RETAIN is set.
async fn published(client: &mut RawClient, last: &str) -> Vec<(String, bool)> {
    let mut published = Vec::new();
    while published.last().is_none_or(|(topic, _)| topic != last) {
        let frame = client.next_frame(SOON).await.expect("a packet");
        if frame.kind() == kind::PUBLISH {
            let length = usize::from(frame.body[1]);
            let topic = String::from_utf8(frame.body[2..2 + length].to_vec()).expect("text");
            published.push((topic, frame.first & 1 == 1));
        }
    }
    published
}

/// The bridge options apply to all subscriptions of a bridge, however they were made and on any node.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_subscription_options_of_a_bridge_move_with_its_session() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    // Retained messages are not sent again when the client is back.
    let file = "subscribes = [{ topic_filter = 'auto/#', qos = 0, retain_handling = 2 }]";
    let plugin = "rmqtt-auto-subscription";
    let startups = format!("rmqtt-retainer,{plugin}");
    let cluster = Setup::nodes(3)
        .plugins(folder.path(), &startups, &[(plugin, file)])
        .start()
        .await;
    let mut session_present = 0;
    for node in [1, 2] {
        let at = cluster.node(node).mqtt();
        let (mut bridge, connack) = RawClient::connect(at, BRIDGE, "bridge", false).await;
        assert_eq!(connack.body[..], [session_present, 0]);
        let http = cluster.node(node).http();
        if node == 1 {
            bridge.send(&packet::subscribe(4, 1, "own/#", 0)).await;
            assert_eq!(
                bridge.next_frame(SOON).await.expect("SUBACK").kind(),
                kind::SUBACK
            );
            let body = json!({"clientid": "bridge", "topic": "asked/#", "qos": 0});
            let answer = http.post("/api/v1/mqtt/subscribe", &body).await;
            assert_eq!(answer.status, 200, "{}", answer.body);
        }
        eventually("three subscriptions", SOON, async || {
            let rows = http.try_json("/api/v1/subscriptions/bridge").await?;
            let is_set = |row: &serde_json::Value| {
                row["opts"]["no_local"] == true && row["opts"]["retain_as_published"] == true
            };
            let is_done = rows.as_array().is_some_and(|rows| rows.len() == 3);
            let is_done = is_done && rows.as_array().into_iter().flatten().all(is_set);
            is_done.then_some(()).ok_or(rows.to_string())
        })
        .await;
        let other = cluster.connect(3, "other").open().await;
        for topic in ["own/1", "asked/1", "auto/1"] {
            bridge.send(&packet::publish(4, topic, 0, 0, b"x")).await;
            // An echoed message would arrive before PINGRESP.
            bridge.send(&packet::PINGREQ).await;
            let answer = bridge.next_frame(SOON).await.expect("PINGRESP");
            assert_eq!(answer.kind(), kind::PINGRESP, "{topic}: {answer:?}");
            let done = other.publish_retained(topic, 1, format!("{node}")).await;
            assert_eq!(done, Ok(0));
            assert_eq!(
                published(&mut bridge, topic).await,
                [(topic.to_owned(), true)]
            );
        }
        session_present = 1;
    }
}
