//! A bridge that sends from a stream to mosquitto, over a line that can be cut.

mod long;

use raftmq_cluster_tests::{
    Client, Connect, Link, LinkState, Mosquitto, NumberedStream, RawClient, SOON, START,
    eventually, numbered, packet,
};
use serde_json::{Value, json};

use super::{Bridged, EGRESS, REMOTE_PORT, subscribed};
use crate::{
    diagnostics::{printed, prints},
    streams::{add_stream, add_stream_with, publish_numbers, read_all, wait_for_last},
};

const STREAM: &str = "stream = 'up'";
const ENTRY: &str =
    "[[bridges.entries]]\nlocal.topic_filter = 'plant/#'\nremote.topic = 'site/${local.topic}'";
const TWO_WAY: &str = "two_way.topics = [{ filter = 'plant/#', direction = 'out', remote_prefix = 'site/' }, \
    { filter = 'orders', direction = 'in', qos = 1 }]";

/// One node, and mosquitto with a persistent subscriber of `site/#`. The line between them is cut.
struct Site {
    bridged: Bridged,
    mosquitto: Mosquitto,
    line: Link,
    far: Client,
}

impl Site {
    async fn start(keys: &[&str]) -> Option<Site> {
        let mut bridged = Bridged::build(1, &format!("rmqtt-retainer,{EGRESS}"));
        let node = bridged.cluster.node_mut(1);
        node.set("RAFTMQ_NODE_MAX_MEMORY", "256MB");
        node.set("RAFTMQ_NODE_STALL_AFTER", "2s");
        let mosquitto = Mosquitto::start_with(
            bridged.cluster.address().port(REMOTE_PORT + 1),
            "max_inflight_messages 1000",
        )
        .await?;
        let line = Link::start(bridged.remote(), mosquitto.address());
        line.set(LinkState::Cut);
        bridged.write(EGRESS, bridged.remote(), &keys.join("\n"), &[]);
        bridged.run().await;
        let far = Connect::new(mosquitto.address(), "far").persistent();
        Some(Site {
            far: subscribed(far, "site/#").await,
            bridged,
            mosquitto,
            line,
        })
    }

    async fn publisher(&self) -> Client {
        self.bridged.cluster.connect(1, "sensor").open().await
    }

    async fn restart(&mut self) {
        self.bridged.cluster.node_mut(1).restart();
        self.bridged.cluster.all_ready().await;
    }

    async fn reload(&self, keys: &[&str]) {
        let bridged = &self.bridged;
        bridged.write(EGRESS, bridged.remote(), &keys.join("\n"), &[]);
        assert_eq!(bridged.command(1, EGRESS, "config/reload").await.0, 200);
    }

    async fn entry_when(&self, what: &str, is_reached: impl Fn(&Value) -> bool) -> Value {
        eventually(what, START, async || {
            let entry = self.bridged.entry(1, EGRESS).await?;
            is_reached(&entry)
                .then(|| entry.clone())
                .ok_or(entry.to_string())
        })
        .await
    }

    async fn readers_become(&self, names: &[&str]) {
        eventually("the readers", START, async || {
            let http = self.bridged.cluster.node(1).http();
            let rows = http
                .try_json("/api/v1/streams/up/readers")
                .await?
                .to_string();
            let is_all = names.iter().all(|name| rows.contains(name));
            (is_all && rows.matches("$bridge:").count() == names.len())
                .then_some(())
                .ok_or(rows)
        })
        .await;
    }

    /// Waits until the replicated state has the bridge at the end of its stream.
    async fn all_is_acknowledged(&self) {
        eventually("a reader without a backlog", START, async || {
            let http = self.bridged.cluster.node(1).http();
            let rows = http
                .try_json("/api/v1/streams/up/readers")
                .await?
                .to_string();
            (rows.contains(r#""in_flight":0"#) && rows.contains(r#""lag":0"#))
                .then_some(())
                .ok_or(rows)
        })
        .await;
    }

    /// The first copies of the numbers that arrive up to this one.
    async fn received(&mut self, last: u64) -> Vec<u64> {
        let arrived = NumberedStream::receive(&mut self.far, last, START).await;
        arrived.first_copies().numbers().to_vec()
    }
}

async fn outlasts_an_outage_and_a_kill(keys: &[&str]) -> Option<Site> {
    let mut site = Site::start(keys).await?;
    add_stream(&site.bridged.cluster, "up", "plant/#").await;
    for numbers in [0..300, 300..600] {
        let publisher = site.publisher().await;
        for number in numbers.clone() {
            let sent = publisher
                .publish("plant/a", (number % 3) as u8, numbered(number))
                .await;
            assert!(sent.is_ok(), "{sent:?}");
        }
        let is_all = |it: &Value| it["backlog"] == numbers.end;
        site.entry_when("the backlog", is_all).await;
        site.restart().await;
    }
    site.line.set(LinkState::Open);
    assert_eq!(site.received(599).await, Vec::from_iter(0..600));
    site.entry_when("no backlog", |it| it["backlog"] == 0).await;
    Some(site)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn all_qos_outlast_an_outage_and_a_kill_with_mqtt_5() {
    outlasts_an_outage_and_a_kill(&[STREAM, ENTRY]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn all_qos_outlast_an_outage_and_a_kill_with_mqtt_3_1_1() {
    outlasts_an_outage_and_a_kill(&[STREAM, "mqtt_ver = 'v4'", ENTRY]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn all_qos_outlast_an_outage_and_a_kill_in_a_two_way_bridge() {
    let Some(site) = outlasts_an_outage_and_a_kill(&[STREAM, TWO_WAY]).await else {
        return;
    };
    site.bridged.runner(EGRESS, &[1]).await;
    let mut near = site.bridged.client(1, "near", "orders").await;
    assert!(site.far.publish("orders", 1, "stop").await.is_ok());
    assert_eq!(near.next_message(SOON).await.payload, "stop");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_repeat_has_the_same_id_and_time_and_a_publisher_cannot_forge_them() {
    let Some(mut site) = Site::start(&[STREAM, ENTRY]).await else {
        return;
    };
    add_stream(&site.bridged.cluster, "up", "plant/#").await;
    let address = site.bridged.cluster.node(1).mqtt();
    let (mut forger, _) = RawClient::connect(address, 5, "forger", true).await;
    let forged = [
        ("raftmq-id", "x-1-2"),
        ("unit", "C"),
        ("raftmq-time", "now"),
        ("stream-gap", "9"),
    ];
    forger
        .send(&packet::publish_with("plant/a", &forged, b"1"))
        .await;
    forger.next_frame(SOON).await.expect("PUBACK");
    let stored = read_all(&site.bridged.cluster, 1, "up").await;
    site.line.set(LinkState::Open);
    let first = site.far.next_message(START).await.user_properties;
    let names = Vec::from_iter(first.iter().map(|(name, _)| name.as_str()));
    assert_eq!(names, ["unit", "raftmq-via", "raftmq-id", "raftmq-time"]);
    assert!(
        first[2].1.starts_with(&first[1].1[..18]) && first[2].1.ends_with("-1"),
        "{first:?}"
    );
    assert_eq!(
        first[2].1.rsplitn(3, '-').last().map(str::len),
        Some(first[1].1.len())
    );
    assert_eq!(first[3].1, stored[0]["time"]);
    let entry = site.entry_when("no backlog", |it| it["backlog"] == 0).await;
    assert_eq!(entry["dropped"]["missed"], 0);

    let seek = "stream seek up --client $bridge:stream:b:up --to earliest";
    let answer = printed(&site.bridged.cluster, seek).await;
    let again = site.far.message_within(START).await.expect(&answer);
    assert_eq!(again.user_properties, first);
    // The next SUBSCRIBE names the same start, and must not rewind the bridge.
    site.all_is_acknowledged().await;
    publish_numbers(&site.publisher().await, "plant/a", 2..=2).await;
    assert_eq!(site.received(2).await, [2]);
    site.restart().await;
    site.bridged.runner(EGRESS, &[1]).await;
    publish_numbers(&site.publisher().await, "plant/a", 3..=3).await;
    assert!(!site.received(3).await.contains(&1));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn retained_messages_and_their_deletions_travel_in_order() {
    let Some(mut site) = Site::start(&[STREAM, ENTRY, "remote.retain = 'as_received'"]).await
    else {
        return;
    };
    add_stream(&site.bridged.cluster, "up", "plant/#").await;
    let publisher = site.publisher().await;
    for (topic, payload) in [
        ("plant/a", "1"),
        ("plant/b", "2"),
        ("plant/a", ""),
        ("plant/b", "3"),
    ] {
        assert!(publisher.publish_retained(topic, 1, payload).await.is_ok());
    }
    site.line.set(LinkState::Open);
    for payload in ["1", "2", "", "3"] {
        assert_eq!(site.far.next_message(START).await.payload, payload);
    }
    let mut late = subscribed(Connect::new(site.mosquitto.address(), "late"), "site/#").await;
    assert_eq!(late.next_message(SOON).await.payload, "3");
    late.expect_no_more(&site.far, "site/fence").await;
}

/// A stream of 64 KiB, and a bridge that has a position in it.
async fn small_stream(when_full: &str) -> Option<Site> {
    let site = Site::start(&[STREAM, ENTRY]).await?;
    let definition =
        json!({"name": "up", "topics": ["plant/#"], "max_bytes": 65_536, "when_full": when_full});
    add_stream_with(&site.bridged.cluster, definition).await;
    site.readers_become(&["$bridge:stream:b:up"]).await;
    Some(site)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn received_and_missed_messages_of_a_stream_that_drops_add_up() {
    let Some(mut site) = small_stream("drop_oldest").await else {
        return;
    };
    publish_numbers(&site.publisher().await, "plant/a", 1..=5_000).await;
    site.line.set(LinkState::Open);
    let received = site.received(5_000).await;
    assert!(received.is_sorted() && received.len() < 5_000);
    let entry = site.entry_when("no backlog", |it| it["backlog"] == 0).await;
    assert_eq!(
        entry["dropped"]["missed"],
        5_000 - received.len(),
        "{entry}"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stream_that_refuses_lets_the_bridge_miss_nothing() {
    let Some(mut site) = small_stream("refuse").await else {
        return;
    };
    let (publisher, topic) = (site.publisher().await, format!("plant/{}", "a".repeat(500)));
    let mut taken = 0;
    while publisher.publish(&topic, 1, numbered(taken)).await != Ok(0x97) {
        taken += 1;
        assert!(taken < 5_000, "the stream refuses nothing");
    }
    site.line.set(LinkState::Open);
    assert_eq!(site.received(taken - 1).await, Vec::from_iter(0..taken));
    let entry = site.entry_when("no backlog", |it| it["backlog"] == 0).await;
    assert_eq!(entry["dropped"]["missed"], 0);
    eventually("room in the stream", START, async || {
        let code = publisher.publish(&topic, 1, numbered(taken)).await;
        (code == Ok(0)).then_some(()).ok_or(format!("{code:?}"))
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_position_outlasts_a_new_filter_and_server_and_ends_with_the_bridge() {
    let Some(mut site) = Site::start(&[STREAM, ENTRY]).await else {
        return;
    };
    add_stream(&site.bridged.cluster, "up", "plant/#").await;
    let publisher = site.publisher().await;
    site.line.set(LinkState::Open);
    publish_numbers(&publisher, "plant/a", 1..=5).await;
    site.received(5).await;
    site.all_is_acknowledged().await;
    site.line.set(LinkState::Cut);
    site.entry_when("an outage", |it| it["remote_connected"] == false)
        .await;
    publish_numbers(&publisher, "plant/b", 6..=300).await;
    publish_numbers(&publisher, "plant/a", 301..=600).await;
    let entries = [("plant/a", "site/new")];
    site.bridged
        .write(EGRESS, site.mosquitto.address(), STREAM, &entries);
    let (status, refusal) = site.bridged.command(1, EGRESS, "config/reload").await;
    assert_eq!(status, 409);
    assert!(refusal.contains(r#""unread_lost":295"#), "{refusal}");
    let node = site.bridged.cluster.node(1);
    node.sighup();
    eventually("the refusal of SIGHUP", START, async || {
        let is_logged = node.log_text().contains("295 unread messages");
        is_logged.then_some(()).ok_or_else(String::new)
    })
    .await;
    let reload = "config/reload?allow_loss=true";
    assert_eq!(site.bridged.command(1, EGRESS, reload).await.0, 200);
    assert_eq!(site.received(600).await, Vec::from_iter(301..=600));
    site.all_is_acknowledged().await;
    site.reload(&[]).await;
    site.readers_become(&[]).await;
    assert_eq!(read_all(&site.bridged.cluster, 1, "up").await.len(), 600);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_start_with_a_narrower_filter_still_sends_the_backlog() {
    let Some(mut site) = Site::start(&[STREAM, ENTRY]).await else {
        return;
    };
    add_stream(&site.bridged.cluster, "up", "plant/#").await;
    site.readers_become(&[":up"]).await;
    publish_numbers(&site.publisher().await, "plant/b", 1..=100).await;
    let entries = [("plant/a", "site/new")];
    site.bridged
        .write(EGRESS, site.mosquitto.address(), STREAM, &entries);
    site.restart().await;
    let publisher = site.publisher().await;
    publish_numbers(&publisher, "plant/b", 101..=110).await;
    publish_numbers(&publisher, "plant/a", 111..=111).await;
    assert_eq!(
        site.received(111).await,
        Vec::from_iter((1..=100).chain([111]))
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lower_packet_size_drops_no_queued_message_without_consent() {
    let Some(mut site) = Site::start(&[ENTRY]).await else {
        return;
    };
    eventually("a subscription", START, async || {
        let http = site.bridged.cluster.node(1).http();
        let rows = http.try_json("/api/v1/subscriptions").await?.to_string();
        rows.contains("plant/#").then_some(()).ok_or(rows)
    })
    .await;
    let publisher = site.publisher().await;
    for bytes in [10, 5_000] {
        assert_eq!(publisher.publish("plant/a", 1, vec![0; bytes]).await, Ok(0));
    }
    let keys = ["limits.max_packet_size = '1K'", ENTRY].join("\n");
    site.bridged
        .write(EGRESS, site.bridged.remote(), &keys, &[]);
    let (_, refusal) = site.bridged.command(1, EGRESS, "config/reload").await;
    assert!(refusal.contains(r#""unread_lost":1}"#), "{refusal}");

    site.reload(&["v5.maximum_packet_size = '1K'", ENTRY]).await;
    site.line.set(LinkState::Open);
    while site.far.next_message(START).await.payload.len() != 5_000 {}
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_doctor_names_a_stream_that_is_missing_or_lacks_topics() {
    let Some(mut site) = Site::start(&[STREAM, ENTRY]).await else {
        return;
    };
    site.line.set(LinkState::Open);
    let mut ids = Vec::new();
    for _ in 0..2 {
        let cluster = &site.bridged.cluster;
        prints(
            cluster,
            "doctor",
            &["its stream up does not exist", "stream add up"],
        )
        .await;
        site.entry_when("no connection", |it| it["remote_connected"] == false)
            .await;
        add_stream(cluster, "up", "plant/a").await;
        prints(cluster, "doctor", &["does not capture all of \"plant/#\""]).await;
        publish_numbers(&site.publisher().await, "plant/a", 1..=1).await;
        let properties = site.far.next_message(START).await.user_properties;
        ids.extend(
            properties
                .into_iter()
                .filter(|(name, _)| name == "raftmq-id"),
        );
        let http = site.bridged.cluster.node(1).http();
        assert!(http.delete("/api/v1/streams/up").await.status < 300);
    }
    assert_ne!(ids[0], ids[1], "a new stream uses its numbers again");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_running_bridge_that_gets_a_stream_first_sends_its_queue() {
    for topics in [ENTRY, &TWO_WAY.replace("'out'", "'out', qos = 1")] {
        let Some(mut site) = Site::start(&[topics]).await else {
            return;
        };
        prints(&site.bridged.cluster, "subs", &["plant/#"]).await;
        let publisher = site.publisher().await;
        publish_numbers(&publisher, "plant/a", 1..=150).await;
        site.reload(&[STREAM, topics]).await;
        prints(
            &site.bridged.cluster,
            "doctor",
            &["its stream up does not exist"],
        )
        .await;
        publish_numbers(&publisher, "plant/a", 151..=300).await;
        add_stream(&site.bridged.cluster, "up", "plant/#").await;
        publish_numbers(&publisher, "plant/a", 301..=450).await;
        site.line.set(LinkState::Open);
        assert_eq!(site.received(450).await, Vec::from_iter(1..=450));
        site.readers_become(&["$bridge:stream:b:up"]).await;
        let clients = site
            .bridged
            .cluster
            .node(1)
            .http()
            .json("/api/v1/clients")
            .await;
        assert_eq!(
            clients.to_string().matches("$bridge:").count(),
            1,
            "{clients}"
        );
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_watch_and_the_metrics_show_lag_age_and_the_time_left() {
    let Some(site) = Site::start(&[STREAM, "limits.max_rate = 5", ENTRY]).await else {
        return;
    };
    let cluster = &site.bridged.cluster;
    add_stream_with(
        cluster,
        json!({"name": "up", "topics": ["plant/#"], "max_age_seconds": 3_000}),
    )
    .await;
    let publisher = site.publisher().await;
    publish_numbers(&publisher, "plant/a", 1..=2_000).await;
    wait_for_last(cluster, 1, "up", 2_000).await;
    let is_old = |it: &Value| it["backlog"] == 2_000 && it["backlog_seconds"].as_u64() >= Some(2);
    let entry = site.entry_when("an old backlog", is_old).await;
    assert!(
        (1..=3_000).contains(&entry["stream_full_in_seconds"].as_u64().unwrap_or(0)),
        "{entry}"
    );
    let stalled = [
        "bridge \"b\" has not advanced",
        "its stream is full in",
        "\"plant/a\"",
    ];
    prints(cluster, "doctor", &stalled).await;
    eventually("the whole lag", START, async || {
        let stalls = cluster.node(1).http().try_json("/api/v1/cluster").await?["stalls"].clone();
        (stalls[0]["waiting"] == 2_000)
            .then_some(())
            .ok_or(stalls.to_string())
    })
    .await;
    let metrics = cluster
        .node(1)
        .http()
        .get("/api/v1/metrics/prometheus")
        .await
        .body;
    for series in ["backlog_seconds{", "stream_full_in_seconds{"] {
        assert!(
            metrics.contains(&format!("raftmq_bridge_{series}")),
            "{series}"
        );
    }

    site.line.set(LinkState::Open);
    eventually("a lag that grows", START, async || {
        publish_numbers(&publisher, "plant/a", 1..=100).await;
        let doctor = printed(cluster, "doctor").await;
        let is_named = doctor.contains("falling behind") && doctor.contains("limits.max_rate");
        is_named.then_some(()).ok_or(doctor)
    })
    .await;
}
