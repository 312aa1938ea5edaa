//! Faults of Kafka that must skip no record silently, and make no dead letter.

use raftmq_cluster_tests::{Cluster, MockKafka, START, eventually};
use serde_json::json;
use std::time::Duration;

use super::{
    FRONT_PORT, assert_complete, command, from_kafka, lines, numbers_in, publish, receive, to_kafka,
};
use crate::connectors::{CONNECTORS, add_connector, connector_when, error_with, runner_of};

/// A node, and Kafka behind a proxy with faults.
struct Scene {
    cluster: Cluster,
    kafka: MockKafka,
    front: raftmq_cluster_tests::KafkaFront,
    faults: tempfile::TempDir,
    url: String,
}

impl Scene {
    async fn start(brokers: u32) -> Option<Scene> {
        let (kafka, cluster) = (MockKafka::start(brokers).await?, Cluster::start(1).await);
        let (address, faults) = (
            cluster.address().port(FRONT_PORT),
            tempfile::tempdir().expect("a folder"),
        );
        let front = kafka
            .front(address, &["--faults", faults.path().to_str()?])
            .await?;
        let url = format!("kafka://{address}");
        Some(Scene {
            cluster,
            kafka,
            front,
            faults,
            url,
        })
    }

    fn begin(&self, fault: &str) {
        std::fs::write(self.faults.path().join(fault), "").expect("a file");
    }

    fn end(&self, fault: &str) {
        std::fs::remove_file(self.faults.path().join(fault)).expect("a file");
    }

    async fn change(&self, name: &str, settings: serde_json::Value) {
        let (path, body) = (
            format!("{CONNECTORS}/{name}"),
            json!({"settings": settings}),
        );
        let answer = self.cluster.node(1).http().patch(&path, &body).await;
        assert_eq!(answer.status, 200, "{answer:?}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn new_partitions_a_shorter_log_and_deleted_records_are_noticed() {
    let Some(scene) = Scene::start(1).await else {
        return;
    };
    let (cluster, kafka) = (&scene.cluster, &scene.kafka);
    let mut device = cluster.connect(1, "device").open().await;
    device.subscribed("in/+", 1).await;
    let settings = json!({"topic": "t", "mqtt_topic": "in/${key}", "partitions": "0"});
    let added = add_connector(cluster, from_kafka("in", &scene.url, settings)).await;
    assert!(
        added["remarks"].to_string().contains("experimental"),
        "{added}"
    );
    runner_of(cluster, 1, "in").await;
    command(cluster, "in", "pause").await;
    kafka.produce("t", &[], &lines(0..100)).await;
    // For the group, these partitions are new.
    scene.change("in", json!({"partitions": null})).await;
    command(cluster, "in", "resume").await;
    let mut numbers = Vec::new();
    receive(&mut device, &mut numbers, 100).await;
    connector_when(cluster, 1, "in", "all taken", |row| {
        row["sent"] == 100 && row["lag"] == 0
    })
    .await;

    command(cluster, "in", "pause").await;
    scene.begin("ahead");
    command(cluster, "in", "resume").await;
    error_with(cluster, 1, "in", "Kafka has lost records").await;
    scene.end("ahead");
    assert_eq!(device.arrived().len(), 0, "no old record comes again");

    command(cluster, "in", "pause").await;
    let large = format!("large/x:{}\n", "x".repeat(500_000));
    kafka.produce("t", &["-p", "0"], &large.repeat(14)).await;
    command(cluster, "in", "resume").await;
    let row = connector_when(cluster, 1, "in", "the rest", |row| {
        let count = |field: &str| row[field].as_u64().unwrap_or(0);
        count("missed") > 0 && count("sent") + count("missed") == 114
    });
    assert!(row.await["last_error"].to_string().contains("has deleted"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_broker_that_serves_no_fetches_is_named_and_its_records_count_as_lag() {
    let Some(scene) = Scene::start(3).await else {
        return;
    };
    let (cluster, topics) = (&scene.cluster, ["a", "b", "c", "d", "e", "f", "g", "h"]);
    // The mock chooses the leaders at random. Of 32 partitions, some have the first broker.
    let settings = json!({"topic": topics.join(",")});
    add_connector(cluster, from_kafka("in", &scene.url, settings)).await;
    runner_of(cluster, 1, "in").await;
    scene.begin("no-fetch");
    for topic in topics {
        scene
            .kafka
            .produce(
                topic,
                &[],
                &String::from_iter((0..40).map(|it| format!("{it}:x\n"))),
            )
            .await;
    }
    // The connector needs three checks, 5 s apart.
    eventually("the stuck partition is named", 3 * START, async || {
        let row = cluster
            .node(1)
            .http()
            .try_json(&format!("{CONNECTORS}/in"))
            .await?;
        let is_named = row["last_error"].to_string().contains("delivers none");
        (is_named && row["state"] == "retrying" && row["lag"].as_u64() > Some(0))
            .then_some(())
            .ok_or(row.to_string())
    })
    .await;
    scene.end("no-fetch");
    let is_done =
        |row: &serde_json::Value| row["sent"].as_u64() >= Some(320) && row["state"] == "running";
    connector_when(cluster, 1, "in", "all records", is_done).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_topic_that_is_unknown_for_a_moment_makes_no_dead_letters() {
    let Some(scene) = Scene::start(1).await else {
        return;
    };
    let cluster = &scene.cluster;
    add_connector(
        cluster,
        to_kafka("out", &scene.url, json!({"topic": "${level.2}"})),
    )
    .await;
    let publisher = cluster.connect(1, "meter").open().await;
    publish(&publisher, "out/t", 0..10).await;
    scene.kafka.distinct("t", 10).await;
    scene.begin("unknown");
    // The fault must last for a time, and end within the connector's patience.
    let ending = async {
        tokio::time::sleep(Duration::from_millis(1_500)).await;
        scene.end("unknown");
    };
    tokio::join!(publish(&publisher, "out/shaky", 0..50), ending);
    assert_complete(&numbers_in(&scene.kafka.distinct("shaky", 50).await), 50);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_rules_of_event_hubs_are_named_or_kept_and_tombstones_are_sent() {
    let Some(scene) = Scene::start(1).await else {
        return;
    };
    let cluster = &scene.cluster;
    scene.begin("event-hubs");
    let settings = json!({"topic": "${level.2}", "tombstones": "true"});
    add_connector(cluster, to_kafka("out", &scene.url, settings)).await;
    let publisher = cluster.connect(1, "meter").open().await;
    for number in 0..64 {
        let topic = format!("out/t{}/{number}", number % 8);
        assert_eq!(
            publisher.publish(&topic, 1, vec![b'x'; 60_000]).await,
            Ok(0)
        );
    }
    assert_eq!(publisher.publish("out/gone/1", 1, "").await, Ok(0));
    let row = error_with(cluster, 1, "out", "compression=none").await;
    assert_eq!(row["state"], "misconfigured");
    scene.change("out", json!({"compression": "none"})).await;
    connector_when(cluster, 1, "out", "all sent", |row| row["sent"] == 65).await;
    assert!(!scene.front.log().contains("too large a request"));
    let sizes = scene
        .kafka
        .kcat(&["-C", "-e", "-t", "gone", "-f", "%S"], "");
    assert_eq!(
        raftmq_cluster_tests::within("kcat", START, sizes).await,
        "-1"
    );
}
