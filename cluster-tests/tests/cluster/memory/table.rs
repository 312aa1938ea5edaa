//! Retained and delayed messages, subscriptions, sessions and wills stop growing before they kill a node.

use raftmq_cluster_tests::{
    Cluster, Filter, RawClient, SOON, START, Setup, Will, eventually, packet,
};
use serde_json::json;

use super::{CAP_BYTES, capped, survives_and_restarts};

const QUOTA_EXCEEDED: u8 = 0x97;

/// Calls `add` until it returns false, and returns the number of successes. `most` items would exceed the cap.
async fn until_refused(most: usize, mut add: impl AsyncFnMut(usize) -> bool) -> usize {
    for number in 0..most {
        if !add(number).await {
            assert!(number > most / 20, "refused after only {number}");
            return number;
        }
    }
    panic!("nothing was refused");
}

fn is_accepted(code: u8) -> bool {
    assert!(code < 0x80 || code == QUOTA_EXCEEDED, "{code:#x}");
    code < 0x80
}

/// Other clients connect, subscribe and get their messages, before and after a restart.
async fn others_go_on(cluster: &mut Cluster) {
    for round in 0..2 {
        let connect = cluster.connect(1, &format!("device {round}"));
        let mut device = connect.open().await;
        device.subscribed("commands", 1).await;
        device.publish("commands", 1, "on").await.unwrap();
        assert_eq!(device.next_message(SOON).await.payload, "on");
        if round == 0 {
            survives_and_restarts(cluster).await;
        }
    }
}

/// An MQTT 5 PUBLISH with RETAIN, one byte of payload, and 900 kB of user properties.
fn with_properties(topic: &str, packet_id: u16) -> Vec<u8> {
    let head = [&packet::string(topic)[..], &packet_id.to_be_bytes()].concat();
    packet::framed(0x33, &[&head, &large_properties(), &b"x"[..]].concat())
}

fn large_properties() -> Vec<u8> {
    let value = packet::string(&"v".repeat(60_000));
    let all = [&[0x26][..], &packet::string("k"), &value]
        .concat()
        .repeat(15);
    [packet::remaining_length(all.len()), all].concat()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn retained_pictures_stop_at_the_share_of_the_smallest_node() {
    let mut cluster = Setup::nodes(3).build();
    // The publisher's node has ample memory.
    for id in [2, 3] {
        let Some(()) = cluster.node_mut(id).cap_memory(CAP_BYTES) else {
            return;
        };
    }
    cluster.start_all();
    cluster.all_ready().await;
    let camera = cluster.connect(1, "camera").open().await;
    let retain = async |number: usize, bytes: usize| {
        let topic = format!("cam/{number}");
        let code = camera.publish_retained(&topic, 1, vec![7; bytes]).await;
        is_accepted(code.unwrap())
    };
    let stored = until_refused(500, async |number| retain(number, 500_000).await).await;
    assert!(retain(0, 500_000).await, "a replacement");
    assert!(
        retain(1, 0).await && retain(stored, 400_000).await,
        "a deletion makes room"
    );
    let old = cluster.connect(1, "old camera").v4().open().await;
    let answer = old.publish_retained("cam/old", 1, vec![7; 900_000]).await;
    assert!(answer.is_err(), "MQTT 3.1.1 gets no acknowledgement");
    let body = json!({"topic": "cam/http", "payload": "x".repeat(900_000), "retain": true});
    let answer = cluster
        .node(2)
        .http()
        .post("/api/v1/mqtt/publish", &body)
        .await;
    assert_eq!(answer.status, 409, "{answer:?}");
    assert!(answer.body.contains("mqtt.max_table_bytes"), "{answer:?}");
    others_go_on(&mut cluster).await;
    let mut viewer = cluster.connect(3, "viewer").open().await;
    viewer.subscribed(&format!("cam/{}", stored - 1), 1).await;
    assert_eq!(viewer.next_message(SOON).await.payload.len(), 500_000);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn properties_of_retained_messages_count() {
    let Some(mut cluster) = capped(Setup::nodes(1)).await else {
        return;
    };
    let (mut client, _) = RawClient::connect(cluster.node(1).mqtt(), 5, "c", true).await;
    until_refused(300, async |number| {
        client
            .send(&with_properties(&format!("p/{number}"), 1))
            .await;
        let puback = client.next_frame(SOON).await.expect("a PUBACK");
        is_accepted(puback.body.get(2).copied().unwrap_or(0))
    })
    .await;
    others_go_on(&mut cluster).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn delayed_messages_count_in_bytes() {
    let Some(mut cluster) = capped(Setup::nodes(1)).await else {
        return;
    };
    let client = cluster.connect(1, "c").open().await;
    until_refused(4_000, async |_| {
        let code = client.publish("$delayed/86400/t", 1, vec![7; 60_000]).await;
        is_accepted(code.unwrap())
    })
    .await;
    let body = json!({"topic": "$delayed/60/t", "payload": "x".repeat(100_000)});
    let answer = cluster
        .node(1)
        .http()
        .post("/api/v1/mqtt/publish", &body)
        .await;
    assert_eq!(answer.status, 409, "{answer:?}");
    others_go_on(&mut cluster).await;
}

/// Each packet comes from a new persistent session.
async fn subscriptions_count(filters: usize, filter_bytes: usize, packets_max: usize) {
    let Some(mut cluster) = capped(Setup::nodes(1)).await else {
        return;
    };
    until_refused(packets_max, async |number| {
        let connect = cluster.connect(1, &format!("s{number}"));
        let client = connect.persistent().open().await;
        let filter = |at| Filter::new(&format!("{number}/{at:05}/{}", "f".repeat(filter_bytes)), 1);
        let all: Vec<_> = (0..filters).map(filter).collect();
        let codes = client.subscribe(&all).await.unwrap();
        client.disconnect().await;
        codes.into_iter().all(is_accepted)
    })
    .await;
    others_go_on(&mut cluster).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn long_filters_count() {
    subscriptions_count(90, 10_000, 300).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn short_filters_count() {
    subscriptions_count(5_000, 1, 400).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn wills_that_wait_count() {
    let Some(mut cluster) = capped(Setup::nodes(1)).await else {
        return;
    };
    until_refused(4_000, async |number| {
        let will = Will {
            payload: vec![7; 60_000].into(),
            delay_seconds: 86_400,
            ..Will::new("gone", "")
        };
        let connect = cluster.connect(1, &format!("w{number}")).will(will);
        match connect.expiry_seconds(86_400).try_open().await {
            Ok(client) => client.abort(),
            Err(refused) => return is_accepted(refused.code.expect("a CONNACK")),
        }
        true
    })
    .await;
    others_go_on(&mut cluster).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn properties_of_wills_count() {
    let Some(mut cluster) = capped(Setup::nodes(1)).await else {
        return;
    };
    let mut clients = Vec::new();
    until_refused(300, async |number| {
        let head = [&packet::string("MQTT")[..], &[5, 0x06, 0, 0, 0]].concat();
        let (id, will) = (
            packet::string(&format!("w{number}")),
            packet::string("gone"),
        );
        let body = [head, id, large_properties(), will.clone(), will].concat();
        let mut client = RawClient::open(cluster.node(1).mqtt()).await;
        client.send(&packet::framed(0x10, &body)).await;
        let connack = client.next_frame(SOON).await.expect("a CONNACK");
        clients.push(client);
        is_accepted(connack.connack_code())
    })
    .await;
    others_go_on(&mut cluster).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_flood_of_retained_messages_is_read_as_fast_as_it_is_stored() {
    let Some(mut cluster) = capped(Setup::nodes(1)).await else {
        return;
    };
    let (mut flood, _) = RawClient::connect(cluster.node(1).mqtt(), 4, "flood", true).await;
    let flooding = async {
        for number in 0..5_000 {
            let topic = format!("ten/{}", number % 10);
            let mut publish = packet::publish(4, &topic, 0, 0, &vec![7; 60_000]);
            publish[0] |= 1;
            assert!(flood.try_send(&publish, START).await);
        }
    };
    let subscribing = async {
        eventually("the flood has begun", START, async || {
            let stats = cluster.node(1).http().try_json("/api/v1/stats/1").await?;
            let has_all_topics = stats["stats"]["retaineds.count"] == 10;
            has_all_topics.then_some(()).ok_or(stats.to_string())
        })
        .await;
        let other = cluster.connect(1, "other").open().await;
        other.subscribed("something", 1).await;
    };
    tokio::join!(flooding, subscribing);
    others_go_on(&mut cluster).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn data_above_the_budget_loads_and_a_deletion_shrinks_the_next_start() {
    let mut cluster = Cluster::start(1).await;
    let camera = cluster.connect(1, "camera").open().await;
    for number in 0..220 {
        let topic = format!("cam/{number}");
        let code = camera.publish_retained(&topic, 1, vec![7; 500_000]).await;
        assert!(is_accepted(code.unwrap()));
    }
    let Some(()) = cluster.node_mut(1).cap_memory(CAP_BYTES) else {
        return;
    };
    others_go_on(&mut cluster).await;
    let stats = cluster.node(1).http().json("/api/v1/stats/1").await;
    assert_eq!(stats["stats"]["retaineds.count"], 220, "{stats}");

    let cleaner = cluster.connect(1, "cleaner").open().await;
    for number in 0..220 {
        let topic = format!("cam/{number}");
        assert!(is_accepted(
            cleaner.publish_retained(&topic, 1, "").await.unwrap()
        ));
    }
    let snapshots = cluster.node(1).data_dir().join("snapshots");
    eventually("a snapshot without the pictures", START, async || {
        let files = std::fs::read_dir(&snapshots).unwrap().flatten();
        let sizes: Vec<_> = files
            .filter_map(|file| Some(file.metadata().ok()?.len()))
            .collect();
        let is_small = !sizes.is_empty() && sizes.iter().sum::<u64>() < 20_000_000;
        is_small.then_some(()).ok_or(format!("{sizes:?}"))
    })
    .await;
    survives_and_restarts(&mut cluster).await;
    let peak = cluster.node(1).peak_resident_bytes();
    assert!(peak < 110_000_000, "{peak}");
}
