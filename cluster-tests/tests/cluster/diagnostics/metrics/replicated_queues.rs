//! The operator's view of the replicated queues: counts, the group, its hash and its limit.

use raftmq_cluster_tests::{Cluster, SOON, START, Setup, eventually, packet};
use serde_json::{Value, json};

use super::traffic::{asked, published, raw, subscribed, took};

/// Waits until the answer of a node has these values at these JSON pointers.
async fn shows(cluster: &Cluster, node: u64, path: &str, expected: Value) {
    let path = format!("/api/v1{path}");
    eventually(&path, START, async || {
        let answer = cluster.node(node).http().try_json(&path).await?;
        let mut expected = expected.as_object().into_iter().flatten();
        match expected.find(|(pointer, value)| answer.pointer(pointer) != Some(*value)) {
            Some((pointer, value)) => Err(format!("{pointer} is not {value}: {answer}")),
            None => Ok(()),
        }
    })
    .await;
}

/// Waits until the client's row and the sum of all gauges agree on its counts.
async fn counts(cluster: &Cluster, waiting: u64, of_dead_nodes: u64) {
    let row = json!({"/0/inflight": 2, "/0/mqueue_len": waiting, "/0/mqueue_known": true});
    shows(cluster, 2, "/clients?_gte_mqueue_len=1", row).await;
    let sum = json!({
        "/stats/out_inflights.count": 2,
        "/stats/in_inflights.count": 1,
        "/stats/message_queues.count": waiting,
        "/stats/message_storages.count": of_dead_nodes,
    });
    shows(cluster, 2, "/stats/sum", sum).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_queue_is_counted_once_while_connected_offline_and_without_its_node() {
    let mut cluster = Setup::nodes(3)
        .set("RAFTMQ_MQTT_MAX_INFLIGHT", "2")
        .start()
        .await;
    let mut truck = raw(&cluster, 3, 4, "truck", false).await;
    subscribed(&mut truck, 4, "t", 1).await;
    asked(&mut truck, &packet::publish(4, "void", 2, 9, b"x"), 5).await;
    let mut office = raw(&cluster, 1, 4, "office", true).await;
    for _ in 0..5 {
        published(&mut office, 4, "t", b"x").await;
    }
    counts(&cluster, 3, 0).await;
    let group = json!({"/queues/voters": [1, 2, 3], "/nodes/2/queues/lag": 0});
    shows(&cluster, 1, "/cluster", group).await;
    let equal = json!({"/consistent": true, "/queues/nodes/2/node_id": 3});
    shows(&cluster, 1, "/cluster/consistency", equal).await;

    truck.send(&packet::DISCONNECT).await;
    truck.frames_until_closed(SOON).await;
    published(&mut office, 4, "t", b"x").await;
    let left = json!({"/stay_behind": {"sessions": 1, "with_messages": 1, "messages": 6}});
    shows(&cluster, 1, "/nodes/3/drain", left).await;
    counts(&cluster, 4, 0).await;

    cluster.node_mut(3).kill9();
    counts(&cluster, 4, 6).await;
    let kept = json!({"/subscribers/0/reason": "node_down", "/subscribers/0/queue": 4});
    shows(&cluster, 2, "/routes/explain?topic=t&qos=1", kept).await;

    cluster.ready(&[1, 2]).await;
    shows(
        &cluster,
        2,
        "/cluster",
        json!({"/nodes/1/queues/behind": false}),
    )
    .await;
    let mut truck = raw(&cluster, 2, 4, "truck", false).await;
    took(&mut truck).await;
    counts(&cluster, 3, 0).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn full_queues_are_explained_until_the_session_is_ended() {
    let cluster = Setup::nodes(1)
        .queues_in_memory()
        .set("RAFTMQ_MQTT_MAX_QUEUED_BYTES", "4KiB")
        .set("RAFTMQ_MQTT_QUEUE_DROP", "refuse")
        .start()
        .await;
    let mut mute = raw(&cluster, 1, 4, "mute", false).await;
    subscribed(&mut mute, 4, "t", 1).await;
    let office = cluster.connect(1, "office").open().await;
    assert_eq!(office.publish("t", 1, vec![0_u8; 4_096]).await, Ok(0));
    for (qos, reason) in [(1, "queues_full"), (0, "online")] {
        let path = format!("/routes/explain?topic=t&qos={qos}");
        shows(&cluster, 1, &path, json!({"/subscribers/0/reason": reason})).await;
    }
    let http = cluster.node(1).http();
    let doctor = http.get("/api/v1/cluster/doctor").await.body;
    assert!(doctor.contains("\"queues_full\""), "{doctor}");
    let metrics = http.get("/api/v1/metrics/prometheus").await.body;
    assert!(metrics.contains("raftmq_queues_limit_bytes{node=\"1\"} 4096\n"));

    assert_eq!(http.delete("/api/v1/clients/mute").await.status, 200);
    let empty = json!({"/queues/bytes": 0, "/queues/max_bytes": 4_096});
    shows(&cluster, 1, "/cluster", empty).await;
}
