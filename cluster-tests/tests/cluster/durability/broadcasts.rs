//! A message for very many queues enters them in slices, each queue once and in order, also when its leader dies.

use std::ops::Range;

use raftmq_cluster_tests::{
    Cluster, Crowd, NumberedStream, RawClient, SOON, START, Setup, Will, eventually, numbered,
    packet,
};
use serde_json::json;

use super::{replicas_agree, resumes_with};

/// Nine slices.
const CROWD: Crowd = Crowd {
    clients: 8_200,
    filters: 2,
};
const PUBREC: u8 = 0x50;

/// Connects the persistent publisher, and sends these numbers with QoS 2 at once.
async fn sends(cluster: &Cluster, node: u64, numbers: Range<u16>) -> RawClient {
    let (mut publisher, _) =
        RawClient::connect(cluster.node(node).mqtt(), 4, "sender", false).await;
    let packets = numbers.flat_map(|n| packet::publish(4, "all", 2, n + 1, &numbered(n.into())));
    publisher.send(&packets.collect::<Vec<_>>()).await;
    publisher
}

async fn acknowledged(publisher: &mut RawClient, count: u16) {
    for _ in 0..count {
        let answer = publisher.next_frame(START).await.expect("an answer");
        assert_eq!(answer.first, PUBREC);
    }
}

async fn applied_entries(cluster: &Cluster, node: u64) -> u64 {
    let metrics = cluster
        .node(node)
        .http()
        .get("/api/v1/metrics/prometheus")
        .await
        .body;
    let name = format!("raftmq_queues_applied_index{{node=\"{node}\"}} ");
    let value = metrics.lines().find_map(|line| line.strip_prefix(&name));
    value.and_then(|it| it.parse().ok()).expect("the metric")
}

/// G3, G6
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_queue_gets_each_broadcast_once_although_the_leader_dies_with_the_publisher() {
    let mut cluster = Setup::nodes(3).production_timing().start().await;
    CROWD.gather(&cluster).await;
    let roles = cluster.roles().await;
    let (near, far) = (roles.followers[0], roles.followers[1]);
    let mut ordinary = cluster.connect(far, "ordinary").open().await;
    ordinary.subscribed("all", 2).await;

    let before = applied_entries(&cluster, roles.leader).await;
    let mut publisher = sends(&cluster, roles.leader, 0..4).await;
    acknowledged(&mut publisher, 4).await;
    let entries = applied_entries(&cluster, roles.leader).await - before;
    assert!(
        entries >= 4 * 10,
        "one entry for a message, and one for each slice: {entries}"
    );

    let mut publisher = sends(&cluster, roles.leader, 4..8).await;
    acknowledged(&mut publisher, 1).await;
    // The next broadcast is stored, and has probably not reached its last slice.
    NumberedStream::receive(&mut ordinary, 5, SOON)
        .await
        .assert_exactly(6);
    cluster.node_mut(roles.leader).kill9();
    super::is_offline(&cluster, near, "sender").await;
    acknowledged(&mut sends(&cluster, near, 5..8).await, 3).await;

    let body = json!({"topic": "all", "payload": "8", "qos": 1, "retain": true});
    let http = cluster.node(far).http();
    assert_eq!(http.post("/api/v1/mqtt/publish", &body).await.status, 200);
    let will = Will {
        qos: 1,
        ..Will::new("all", "9")
    };
    cluster
        .connect(near, "dying")
        .will(will)
        .open()
        .await
        .abort();
    eventually("ten messages in each queue", START, async || {
        let rows = http.try_json("/api/v1/clients?_limit=10000").await?;
        let rows = rows.as_array().into_iter().flatten();
        let count = rows.filter(|row| row["mqueue_len"] == 10).count();
        (count == CROWD.clients as usize)
            .then_some(())
            .ok_or(count.to_string())
    })
    .await;
    for number in 6..10 {
        assert_eq!(ordinary.next_message(SOON).await.payload, numbered(number));
    }

    // QoS 0 uses no queue, so its route has all subscribers.
    for (id, node) in CROWD.client_ids().step_by(4_096).zip([near, far, near]) {
        let mut device = resumes_with(cluster.connect(node, &id), 10).await;
        assert_eq!(ordinary.publish("all", 0, "at most once").await, Ok(0));
        assert_eq!(device.next_message(SOON).await.payload, "at most once");
    }
    cluster.node_mut(roles.leader).start();
    cluster.all_ready().await;
    replicas_agree(&cluster).await;
}
