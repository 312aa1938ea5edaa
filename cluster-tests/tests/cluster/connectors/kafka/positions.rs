//! An inbound connector finds its place after each change of Kafka's history, and reports it.

use raftmq_cluster_tests::{Message, START, number_of};
use serde_json::json;

use super::{command, modelled::Scene};
use crate::connectors::{connector_when, error_with, expect_numbers, lost_position, pause};
use crate::diagnostics::printed;

#[tokio::test]
async fn a_new_topic_is_read_from_its_first_record_unless_the_group_has_offsets_in_it() {
    let orders = json!([["create", "t", 4]]);
    let Some(mut scene) = Scene::start(orders).await else {
        return;
    };
    scene.read(json!({"topic": "t"})).await;
    scene.kafka.run(json!([["write", "t", 0, 0, 100]])).await;
    expect_numbers(&mut scene.device, 0..100).await;
    scene
        .kafka
        .run(json!([["create", "t", 1], ["write", "t", 0, 100, 250]]))
        .await;
    // Before version 3.1, a fetch names the topic. So records behind the old offset can come once before their turn.
    while number_of(&scene.device.next_message(START).await) != 100 {}
    expect_numbers(&mut scene.device, 101..250).await;
    lost_position(&scene.cluster, "the topic t is a new one").await;
    scene.committed(&[150]).await;
    scene
        .while_down(json!([["recreate", "t", 1], ["write", "t", 0, 250, 300]]))
        .await;
    expect_numbers(&mut scene.device, 250..300).await;
    scene
        .while_paused(json!([
            ["create", "t", 1],
            ["write", "t", 0, 0, 310],
            ["reset", "t", 300]
        ]))
        .await;
    expect_numbers(&mut scene.device, 300..310).await;
    lost_position(&scene.cluster, "raftmq-in, which pass over 300 records").await;
}

#[tokio::test]
async fn the_commits_for_an_earlier_topic_are_no_position() {
    let orders = json!([["create", "t", 1], ["write", "t", 0, 0, 100]]);
    let Some(mut scene) = Scene::start(orders).await else {
        return;
    };
    scene.read(json!({"topic": "t", "start": "earliest"})).await;
    expect_numbers(&mut scene.device, 0..100).await;
    scene.committed(&[100]).await;
    let orders = json!([["recreate", "t", 1], ["write", "t", 0, 100, 250]]);
    scene.while_paused(orders).await;
    expect_numbers(&mut scene.device, 100..250).await;
    scene.committed(&[150]).await;

    // The commits fail, so the group keeps the offset 150.
    let orders = json!([["set", "members", 1], ["write", "t", 0, 250, 260]]);
    scene.kafka.run(orders).await;
    error_with(&scene.cluster, 1, "in", "members of the group").await;
    scene
        .while_paused(json!([
            ["set", "members", 0],
            ["recreate", "t", 1],
            ["write", "t", 0, 300, 310]
        ]))
        .await;
    // A periodic commit can fail first, and then the last records of the old topic never come.
    while number_of(&scene.device.next_message(START).await) != 300 {}
    expect_numbers(&mut scene.device, 301..310).await;
    scene.committed(&[10]).await;

    // A late commit arrives behind those for the new topic.
    let orders = json!([["reset", "t", 150], ["write", "t", 0, 310, 500]]);
    scene.while_paused(orders).await;
    expect_numbers(&mut scene.device, 310..500).await;
}

#[tokio::test]
async fn another_start_keeps_the_commits_and_a_new_topic_has_new_ids() {
    let Some(mut scene) = Scene::start(json!([["create", "t", 1]])).await else {
        return;
    };
    let id_of = |message: &Message| message.user_properties.last().expect("kafka-id").1.clone();
    scene.read(json!({"topic": "t"})).await;
    scene.kafka.run(json!([["write", "t", 0, 0, 100]])).await;
    assert_eq!(id_of(&scene.device.next_message(START).await), "t:0:0");
    expect_numbers(&mut scene.device, 1..100).await;
    scene.committed(&[100]).await;
    pause(&scene.cluster, "in").await;
    let orders = json!([["recreate", "t", 1], ["write", "t", 0, 100, 250]]);
    scene.kafka.run(orders).await;
    printed(&scene.cluster, "connector set in --set start=earliest").await;
    command(&scene.cluster, "in", "resume").await;
    let first = scene.device.next_message(START).await;
    assert_eq!(number_of(&first), 100);
    let topic_id = id_of(&first)
        .strip_prefix("t:0:0:")
        .expect("the topic's id")
        .to_owned();
    expect_numbers(&mut scene.device, 101..250).await;
    scene.committed(&[150]).await;
    scene.while_down(json!([["write", "t", 0, 250, 251]])).await;
    let later = scene.device.next_message(START).await;
    assert_eq!(id_of(&later), format!("t:0:150:{topic_id}"));
}

#[tokio::test]
async fn the_offsets_of_a_mirror_win_also_if_they_equal_the_bookmark() {
    let orders = json!([
        ["create", "t", 3],
        ["write", "t", 0, 0, 100],
        ["write", "t", 1, 0, 20]
    ]);
    let Some(mut scene) = Scene::start(orders).await else {
        return;
    };
    scene.read(json!({"topic": "t"})).await;
    scene.committed(&[100, 20, 0]).await;
    scene
        .while_paused(json!([
            ["set", "cluster", 2],
            ["recreate", "t", 4],
            ["write", "t", 0, 0, 110],
            ["write", "t", 1, 0, 20]
        ]))
        .await;
    expect_numbers(&mut scene.device, 100..110).await;
    lost_position(&scene.cluster, "which pass over 120 records").await;
}

#[tokio::test]
async fn a_commit_that_reaches_another_kafka_first_is_no_position_there() {
    let Some(mut scene) = Scene::start(json!([["create", "t", 1]])).await else {
        return;
    };
    scene.read(json!({"topic": "t"})).await;
    let switch = json!([
        ["set", "cluster", 2],
        ["create", "t", 1],
        ["write", "t", 0, 1000, 1100]
    ]);
    let orders = json!([["write", "t", 0, 0, 50], ["before_commit", switch]]);
    scene.kafka.run(orders).await;
    while number_of(&scene.device.next_message(START).await) != 1000 {}
    expect_numbers(&mut scene.device, 1001..1100).await;
}

/// In a steady flow, Kafka has commits that the cluster has not heard of yet.
#[tokio::test]
async fn the_last_commit_of_a_killed_node_is_no_position_in_a_new_topic() {
    let Some(mut scene) = Scene::start(json!([["create", "t", 1]])).await else {
        return;
    };
    scene.read(json!({"topic": "t"})).await;
    scene.kafka.run(json!([["set", "flow", 1]])).await;
    expect_numbers(&mut scene.device, 0..30).await;
    scene.cluster.node_mut(1).kill9();
    // The member holds the connector back until the device has subscribed.
    scene
        .kafka
        .run(json!([
            ["set", "flow", 0],
            ["set", "members", 1],
            ["recreate", "t", 1],
            ["write", "t", 0, 1000, 1100]
        ]))
        .await;
    scene.restart().await;
    scene.kafka.run(json!([["set", "members", 0]])).await;
    expect_numbers(&mut scene.device, 1000..1100).await;
}

#[tokio::test]
async fn a_deleted_group_neither_skips_nor_replays_and_a_reset_wins() {
    let orders = json!([["create", "t", 2], ["write", "t", 1, 1000, 1100]]);
    let Some(mut scene) = Scene::start(orders).await else {
        return;
    };
    scene.read(json!({"topic": "t"})).await;
    scene.kafka.run(json!([["write", "t", 0, 0, 10]])).await;
    expect_numbers(&mut scene.device, 0..10).await;
    scene.committed(&[10, 100]).await;
    scene
        .while_down(json!([["reset", "t", -1], ["write", "t", 0, 10, 60]]))
        .await;
    expect_numbers(&mut scene.device, 10..60).await;
    lost_position(
        &scene.cluster,
        "had lost the offsets of the group raftmq-in",
    )
    .await;
    scene.committed(&[60, 100]).await;
    scene.kafka.run(json!([["reset", "t", -1]])).await;
    scene.committed(&[60, 100]).await;
    scene.while_paused(json!([["reset", "t", 60]])).await;
    expect_numbers(&mut scene.device, 1060..1100).await;
}

#[tokio::test]
async fn a_log_that_was_cut_off_is_reported_and_its_new_records_arrive() {
    let orders = json!([["create", "t", 1], ["write", "t", 0, 0, 50]]);
    let Some(mut scene) = Scene::start(orders).await else {
        return;
    };
    scene.read(json!({"topic": "t", "start": "earliest"})).await;
    expect_numbers(&mut scene.device, 0..50).await;
    scene
        .kafka
        .run(json!([["elect", "t", 50], ["write", "t", 0, 50, 100]]))
        .await;
    expect_numbers(&mut scene.device, 50..100).await;
    scene.committed(&[100]).await;
    let row = connector_when(&scene.cluster, 1, "in", "all", |row| row["sent"] == 100).await;
    assert!(row["last_error"].is_null(), "a clean election: {row}");
    scene
        .while_down(json!([["elect", "t", 50], ["write", "t", 0, 100, 180]]))
        .await;
    expect_numbers(&mut scene.device, 100..180).await;
    lost_position(&scene.cluster, "cut off before the position 100").await;
    scene
        .kafka
        .run(json!([["elect", "t", 100], ["write", "t", 0, 180, 230]]))
        .await;
    expect_numbers(&mut scene.device, 180..230).await;
    lost_position(&scene.cluster, "cut off before the position 130").await;
    scene.while_paused(json!([["reset", "t", 500]])).await;
    lost_position(&scene.cluster, "cut off before the position 500").await;
    scene.committed(&[150]).await;
}

#[tokio::test]
async fn the_offset_moves_over_aborted_records() {
    let orders = json!([["create", "t", 1], ["write", "t", 0, 0, 10]]);
    let Some(scene) = Scene::start(orders).await else {
        return;
    };
    scene.read(json!({"topic": "t", "start": "earliest"})).await;
    scene.committed(&[10]).await;
    scene.kafka.run(json!([["abort", "t", 50]])).await;
    scene.committed(&[61]).await;
}

#[tokio::test]
async fn a_deleted_topic_stops_no_other_and_is_read_whole_when_it_returns() {
    let orders = json!([["create", "t", 1], ["create", "u", 1]]);
    let Some(mut scene) = Scene::start(orders).await else {
        return;
    };
    scene.read(json!({"topic": "t,u"})).await;
    scene.kafka.run(json!([["delete", "u"]])).await;
    error_with(&scene.cluster, 1, "in", "no such topic").await;
    scene.kafka.run(json!([["write", "t", 0, 0, 10]])).await;
    expect_numbers(&mut scene.device, 0..10).await;
    scene
        .kafka
        .run(json!([["create", "u", 1], ["write", "u", 0, 10, 20]]))
        .await;
    expect_numbers(&mut scene.device, 10..20).await;
}

mod upgrade {
    mod long {
        use super::super::*;
        use crate::upgrade::program::Program;
        use raftmq_cluster_tests::Setup;

        /// Before protocol 17, a cluster stored no bookmarks.
        #[tokio::test]
        #[ignore = "long: scripts/test --long runs it"]
        async fn a_connector_of_protocol_16_adopts_its_topic_without_a_replay() {
            let cluster = Program::Held { protocol: 16 }.start(Setup::nodes(1)).await;
            let orders = json!([["create", "t", 1], ["write", "t", 0, 0, 50]]);
            let Some(mut scene) = Scene::beside(cluster, orders).await else {
                return;
            };
            scene.read(json!({"topic": "t", "start": "earliest"})).await;
            scene.committed(&[50]).await;
            Program::Present.install(scene.cluster.node_mut(1));
            scene.while_down(json!([["write", "t", 0, 50, 60]])).await;
            expect_numbers(&mut scene.device, 50..60).await;
            // A finding shows that the cluster keeps bookmarks by now.
            scene.committed(&[60]).await;
            scene.kafka.run(json!([["reset", "t", -1]])).await;
            lost_position(&scene.cluster, "had lost the offsets").await;
            scene
                .while_down(json!([["reset", "t", -1], ["write", "t", 0, 60, 70]]))
                .await;
            expect_numbers(&mut scene.device, 60..70).await;
        }
    }
}
