//! A connector repeats nothing that was confirmed, and no topic or partition waits for another.

use raftmq_cluster_tests::{START, eventually, number_of};
use serde_json::json;

use super::{FRONT_PORT, assert_complete, command, from_kafka, modelled::Scene, publish, to_kafka};
use crate::connectors::{
    connector_when, dead_letters, error_with, expect_numbers, pause, refusal_of,
};

/// Waits until the connector `out` is done, and expects each of `0..count` once in the topic `t`.
async fn expect_once(scene: &Scene, count: u64) {
    connector_when(&scene.cluster, 1, "out", "no lag", |row| row["lag"] == 0).await;
    let numbers = scene.kafka.run(json!([["numbers", "t"]])).await;
    let numbers: Vec<u64> = serde_json::from_value(numbers).expect("numbers");
    assert_complete(&numbers, count);
    assert_eq!(numbers.len() as u64, count, "no repeats");
}

/// Gives the connector `out` one batch with the numbers `0..count`.
async fn one_batch(scene: &Scene, count: u64) {
    pause(&scene.cluster, "out").await;
    publish(&scene.device, "out", 0..count).await;
    command(&scene.cluster, "out", "resume").await;
}

#[tokio::test]
async fn a_quota_is_named_and_repeats_nothing() {
    let orders = json!([["create", "t", 1], ["set", "throttle_ms", 7000]]);
    let Some(scene) = Scene::start(orders).await else {
        return;
    };
    scene
        .write(json!({"topic": "t", "batch_bytes": "1000"}), 6)
        .await;
    one_batch(&scene, 50).await;
    error_with(&scene.cluster, 1, "out", "quota").await;
    scene.kafka.run(json!([["set", "throttle_ms", 0]])).await;
    expect_once(&scene, 50).await;
}

#[tokio::test]
async fn a_timeout_of_one_partition_repeats_nothing_in_the_others() {
    let orders = json!([["create", "t", 3], ["lose_replicas", "t", [0]]]);
    let Some(scene) = Scene::start(orders).await else {
        return;
    };
    scene.write(json!({"topic": "t"}), 6).await;
    one_batch(&scene, 50).await;
    connector_when(&scene.cluster, 1, "out", "a timeout", |row| {
        row["state"] == "retrying"
    })
    .await;
    scene.kafka.run(json!([["lose_replicas", "t", []]])).await;
    expect_once(&scene, 50).await;
}

#[tokio::test]
async fn a_topic_that_was_just_created_passes_the_test() {
    let orders = json!([
        ["create", "t", 12],
        ["delay_leader", "t", 7],
        ["delay_metadata", "t", 3]
    ]);
    let Some(scene) = Scene::start(orders).await else {
        return;
    };
    scene.read(json!({"topic": "t"})).await;
    scene.committed(&[0; 12]).await;
}

#[tokio::test]
async fn a_failed_commit_publishes_nothing_again() {
    let orders = json!([["create", "t", 1]]);
    let Some(mut scene) = Scene::start(orders).await else {
        return;
    };
    scene.read(json!({"topic": "t"})).await;
    scene
        .kafka
        .run(json!([["set", "members", 1], ["write", "t", 0, 0, 50]]))
        .await;
    error_with(&scene.cluster, 1, "in", "members of the group").await;
    scene
        .kafka
        .run(json!([["set", "members", 0], ["write", "t", 0, 50, 60]]))
        .await;
    expect_numbers(&mut scene.device, 0..60).await;
    scene.committed(&[60]).await;
}

/// A wait for each name, or for the timeout of the deleted topic, would take minutes.
#[tokio::test]
async fn missing_and_deleted_topics_share_one_wait() {
    let orders = json!([["create", "t", 1], ["create", "doomed", 1]]);
    let Some(scene) = Scene::start(orders).await else {
        return;
    };
    scene.write(json!({"topic": "${level.2}"}), 900).await;
    publish(&scene.device, "out/doomed", 0..1).await;
    connector_when(&scene.cluster, 1, "out", "one", |row| row["sent"] == 1).await;
    scene.kafka.run(json!([["delete", "doomed"]])).await;
    publish(&scene.device, "out/doomed", 1..2).await;
    for number in 0..10 {
        publish(&scene.device, &format!("out/missing{number}"), 0..1).await;
        publish(&scene.device, "out/t", number..number + 1).await;
    }
    expect_once(&scene, 10).await;
    dead_letters(&scene.cluster, 1, "out", 11).await;

    // Behind a flood of names, the good messages do not wait for the dead letters either.
    for number in 0..500 {
        let topic = format!("out/missing{number}");
        scene
            .device
            .submit(&topic, 1, false, "x")
            .await
            .expect("a connection");
    }
    publish(&scene.device, "out/t", 10..20).await;
    eventually("the good messages", START, async || {
        let numbers = scene.kafka.run(json!([["numbers", "t"]])).await;
        (numbers == json!(Vec::from_iter(0..20)))
            .then_some(())
            .ok_or(numbers.to_string())
    })
    .await;
}

#[tokio::test]
async fn a_backlog_starves_no_other_partition() {
    let orders = json!([
        ["create", "t", 2],
        ["write", "t", 0, 1, 20_001],
        ["write", "t", 1, 0, 1]
    ]);
    let Some(mut scene) = Scene::start(orders).await else {
        return;
    };
    scene
        .read(json!({"topic": "t", "start": "earliest", "qos": "0"}))
        .await;
    let mut before = 0;
    while number_of(&scene.device.next_message(START).await) != 0 {
        before += 1;
    }
    assert!(before <= 10_000, "{before} records came first");
    scene.committed(&[20_000, 1]).await;
}

#[tokio::test]
async fn the_test_fails_for_a_commit_or_write_that_kafka_will_refuse() {
    let orders = json!([["create", "t", 1]]);
    let Some(scene) = Scene::start(orders).await else {
        return;
    };
    let inbound = from_kafka("x", &scene.url, json!({"topic": "t"}));
    let outbound = to_kafka("x", &scene.url, json!({"topic": "t"}));
    for (fault, definition, cause) in [
        ("members", &inbound, "members of the group"),
        ("group_denied", &inbound, "Read the group"),
        ("writes_denied", &outbound, "permission to Write"),
    ] {
        scene.kafka.run(json!([["set", fault, 1]])).await;
        let refusal = refusal_of(&scene.cluster, definition).await;
        assert!(refusal.contains(cause), "{refusal}");
    }
    let with_tls = format!("kafka://{}/t", scene.cluster.address().port(FRONT_PORT + 1));
    let refusal = refusal_of(&scene.cluster, &to_kafka("x", &with_tls, json!({}))).await;
    assert!(refusal.contains("TLS (kafkas://)"), "{refusal}");
}

mod long {
    use super::*;
    use std::time::Duration;

    /// Kafka never delivers a batch that is too large for the quota.
    #[tokio::test]
    #[ignore = "long: scripts/test --long runs it"]
    async fn a_partition_that_the_quota_starves_is_named_after_a_minute() {
        let orders = json!([
            ["create", "t", 1],
            ["write", "t", 0, 0, 50],
            ["set", "throttle_ms", 500]
        ]);
        let Some(mut scene) = Scene::start(orders).await else {
            return;
        };
        scene.read(json!({"topic": "t", "start": "earliest"})).await;
        let http = scene.cluster.node(1).http();
        eventually(
            "the quota is named",
            Duration::from_secs(60) + START,
            async || {
                let row = http.try_json("/api/v1/connectors/in").await?;
                let error = row["last_error"].to_string();
                let is_named = error.contains("quota has let no record of partition 0");
                (is_named && row["state"] == "retrying")
                    .then_some(())
                    .ok_or(row.to_string())
            },
        )
        .await;
        scene.kafka.run(json!([["set", "throttle_ms", 0]])).await;
        expect_numbers(&mut scene.device, 0..50).await;
    }

    /// A partition counts as stuck after three checks, 5 s apart.
    #[tokio::test]
    #[ignore = "long: scripts/test --long runs it"]
    async fn a_partition_that_waits_for_the_quota_is_not_stuck() {
        let orders = json!([
            ["create", "t", 1],
            ["write", "t", 0, 0, 50],
            ["set", "throttle_ms", 500]
        ]);
        let Some(mut scene) = Scene::start(orders).await else {
            return;
        };
        scene.read(json!({"topic": "t", "start": "earliest"})).await;
        tokio::time::sleep(Duration::from_secs(25)).await;
        scene.kafka.run(json!([["set", "throttle_ms", 0]])).await;
        expect_numbers(&mut scene.device, 0..50).await;
        let row = connector_when(&scene.cluster, 1, "in", "all", |row| row["sent"] == 50).await;
        assert!(row["last_error"].is_null(), "{row}");
    }
}
