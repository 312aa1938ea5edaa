//! Counters of a node that cannot serve.

use raftmq_cluster_tests::{Cluster, SOON, START, Setup, eventually, packet};

use super::deltas::values;
use super::traffic::refused;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_unavailable_node_counts_refused_clients() {
    let cluster = Setup::nodes(3)
        .production_timing()
        .set("RAFTMQ_MQTT_SERVER_REFERENCE", "mqtt:1883")
        .start()
        .await;
    let answer = cluster.node(2).http().put("/api/v1/nodes/1/drain").await;
    assert_eq!(answer.status, 200, "{}", answer.body);
    cluster.not_ready(1, SOON).await;
    let refused = refused(&cluster, 1, &packet::connect(5, "c", true, 30)).await;
    assert_eq!(refused[0].connack_code(), 0x9C, "use another server");
    let row = cluster.node(1).http().json("/api/v1/metrics/1").await;
    let values = values(&row["metrics"]);
    for (name, value) in [
        ("client.connect", 1),
        ("client.connack", 1),
        ("client.connack.error", 1),
        ("client.connack.unavailable.error", 1),
        ("client.connected", 0),
        ("client.auth.anonymous", 0),
        ("session.created", 0),
    ] {
        assert_eq!(values[name], value, "{name}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_without_a_majority_is_no_leader_for_prometheus_and_the_api() {
    let mut cluster = Cluster::start(3).await;
    let roles = cluster.roles().await;
    for follower in &roles.followers {
        cluster.node_mut(*follower).kill9();
    }
    let (id, http) = (roles.leader, cluster.node(roles.leader).http());
    eventually("the gauges of an outage", START, async || {
        let text = http
            .get(&format!("/api/v1/metrics/prometheus/{id}"))
            .await
            .body;
        let is_zero = |name| text.contains(&format!("\nraftmq_{name}{{node=\"{id}\"}} 0\n"));
        let names = [
            "has_leader",
            "is_leader",
            "queues_is_leader",
            "ready",
            "draining",
            "queues_lack_disk",
        ];
        let wrong = names.into_iter().find(|name| !is_zero(*name));
        wrong.map_or(Ok(()), |name| Err(format!("{name} is not 0")))
    })
    .await;
    let overview = http.json("/api/v1/cluster").await;
    assert!(overview["leader_id"].is_null(), "{overview}");
    assert!(overview["queues"]["leader_id"].is_null(), "{overview}");
    let mut nodes = overview["nodes"].as_array().expect("nodes").iter();
    assert!(nodes.all(|node| node["role"] != "leader"), "{overview}");
}
