//! The other broker refuses everything, or one topic, or is full. The bridge skips nothing, or keeps dead letters.

use std::collections::BTreeSet;

use raftmq_cluster_tests::{
    Client, Cluster, Connect, Mosquitto, START, Setup, eventually, number_of, numbered,
};
use serde_json::json;

use super::{Bridged, EGRESS, subscribed};
use crate::{
    accounts::{add_role, add_user},
    diagnostics::{printed, prints},
    streams::{add_stream, add_stream_with, publish_numbers},
};

const ENTRY: [(&str, &str); 1] = [("plant/#", "${local.topic}")];
const LIST: &str = "stream dead-letters up --bridge b";

async fn gets_all(client: &mut Client, numbers: impl IntoIterator<Item = u64>) {
    let mut missing = BTreeSet::from_iter(numbers);
    while !missing.is_empty() {
        missing.remove(&number_of(&client.next_message(START).await));
    }
}

async fn has_letters(cluster: &Cluster, count: usize) {
    eventually(&format!("{count} dead letters"), START, async || {
        let listed = printed(cluster, LIST).await;
        let found = listed.matches("\"sequence\"").count();
        (found == count && (count > 0 || listed.is_empty()))
            .then_some(())
            .ok_or(listed)
    })
    .await;
}

/// A centre at which the bridge may publish only to this filter.
async fn plant_and_centre(nodes: u64, keys: &str, filter: &str) -> (Bridged, Cluster) {
    let centre = Setup::nodes(1).allow_anonymous().start().await;
    add_role(&centre, "few", filter).await;
    let password = add_user(&centre, "plant", &["few"]).await.password;
    let mut plant = Bridged::build(nodes, EGRESS);
    let keys = format!("{keys}\nusername = 'plant'\npassword = '{password}'");
    plant.write(EGRESS, centre.node(1).mqtt(), &keys, &ENTRY);
    plant.run().await;
    add_stream(&plant.cluster, "up", "plant/#").await;
    plant.runner(EGRESS, &plant.cluster.ids()).await;
    (plant, centre)
}

async fn allow_all(centre: &Cluster) {
    let answer = printed(centre, "role set few --allow plant/#").await;
    assert!(
        printed(centre, "role show few").await.contains("plant/#"),
        "{answer}"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_typo_at_the_centre_skips_only_the_message_that_the_operator_skips() {
    // A probe can overtake the skipped message.
    let sites = plant_and_centre(1, "stream = 'up'\nretry_dead_letters = true", "Plant/#").await;
    let plant = &sites.0.cluster;
    let mut far = subscribed(sites.1.connect(1, "far"), "plant/#").await;
    publish_numbers(
        &plant.connect(1, "sensor").open().await,
        "plant/a",
        1..=2_000,
    )
    .await;
    let command = "stream skip up --bridge b";
    prints(
        plant,
        "doctor",
        &["position holds", "NotAuthorized", command],
    )
    .await;
    has_letters(plant, 0).await;
    printed(plant, command).await;
    has_letters(plant, 1).await;
    allow_all(&sites.1).await;
    gets_all(&mut far, 1..=2_000).await;
    has_letters(plant, 0).await;
    assert_eq!(
        sites.0.entry(1, EGRESS).await.expect("it")["dropped"]["refused"],
        1
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn dead_letters_outlast_their_node_and_a_backup_and_can_be_sent_again() {
    let mut sites =
        plant_and_centre(3, "stream = 'up'\nretry_dead_letters = false", "plant/open").await;
    let mut far = subscribed(sites.1.connect(1, "far"), "plant/#").await;
    let runner = sites.0.runner(EGRESS, &[1, 2, 3]).await;
    let plant = &mut sites.0.cluster;
    let sensor = plant.connect(1, "sensor").open().await;
    publish_numbers(&sensor, "plant/closed", 1..=250).await;
    publish_numbers(&sensor, "plant/open", 251..=260).await;
    gets_all(&mut far, 251..=260).await;
    has_letters(plant, 250).await;
    plant.node_mut(runner).restart();
    plant.all_ready().await;
    prints(
        plant,
        "doctor",
        &[
            "bridge b has dead letters: 250",
            LIST,
            "drops the oldest in",
        ],
    )
    .await;

    let file = sites.0.folder.path().join("backup").display().to_string();
    prints(
        plant,
        &format!("export --with-messages {file}"),
        &["streams: 1"],
    )
    .await;
    let copy = Cluster::start(1).await;
    prints(&copy, &format!("import {file}"), &["imported"]).await;
    has_letters(&copy, 250).await;
    prints(
        &copy,
        "stream discard up --bridge b",
        &["250 dead letters of bridge b"],
    )
    .await;
    has_letters(&copy, 0).await;

    allow_all(&sites.1).await;
    printed(plant, "stream resend up --bridge b").await;
    gets_all(&mut far, 1..=250).await;
    has_letters(plant, 0).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_bridge_without_a_stream_gets_past_more_refusals_than_its_window_holds() {
    let sites = plant_and_centre(1, "", "plant/open").await;
    let plant = &sites.0.cluster;
    let mut far = subscribed(sites.1.connect(1, "far"), "plant/#").await;
    let sensor = plant.connect(1, "sensor").open().await;
    publish_numbers(&sensor, "plant/closed", 1..=400).await;
    publish_numbers(&sensor, "plant/open", 401..=403).await;
    for number in 401..=403 {
        assert_eq!(number_of(&far.next_message(START).await), number);
    }
    // The doctor's command for a message that no other follows.
    publish_numbers(&sensor, "plant/closed", 1..=1).await;
    let status = format!("/api/v1/plugins/1/{EGRESS}");
    sites.0.says(&status, "\"backlog\":1,").await;
    let entry = sites.0.entry(1, EGRESS).await.expect("it");
    printed(
        plant,
        &format!(
            "kick {}",
            entry["clientid"].as_str().expect("an identifier")
        ),
    )
    .await;
    sites.0.says(&status, "own node").await;
    sites.0.runner(EGRESS, &[1]).await;
    sites.0.says(&status, "\"backlog\":0,").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn mosquitto_gets_the_backlog_after_its_acl_is_corrected() {
    let mut plant = Bridged::build(1, EGRESS);
    let acl = plant.folder.path().join("mosquitto-rules");
    std::fs::write(&acl, "topic read #\ntopic write Plant/#\n").expect("a file");
    let Some(mut mosquitto) =
        Mosquitto::start_with(plant.remote(), &format!("acl_file {}", acl.display())).await
    else {
        return;
    };
    let far = || Connect::new(plant.remote(), "far").persistent();
    let reconnecting = far();
    subscribed(far(), "plant/#").await.disconnect().await;
    plant.write(EGRESS, plant.remote(), "stream = 'up'", &ENTRY);
    plant.run().await;
    add_stream(&plant.cluster, "up", "plant/#").await;
    publish_numbers(
        &plant.cluster.connect(1, "sensor").open().await,
        "plant/a",
        1..=500,
    )
    .await;
    prints(&plant.cluster, "doctor", &["position holds"]).await;
    mosquitto.save().await;
    mosquitto.kill9();
    std::fs::write(&acl, "topic readwrite #\n").expect("a file");
    mosquitto.run().await;
    gets_all(&mut reconnecting.open().await, 1..=500).await;
    assert_eq!(
        plant.entry(1, EGRESS).await.expect("it")["dropped"]["refused"],
        0
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_full_centre_costs_no_retained_reading() {
    let centre = Cluster::start(1).await;
    add_stream_with(
        &centre,
        json!({"name": "in", "topics": ["plant/#"], "max_bytes": 65_536, "when_full": "refuse"}),
    )
    .await;
    let mut far = subscribed(centre.connect(1, "far"), "plant/#").await;
    let mut plant = Bridged::build(1, EGRESS);
    let keys = "stream = 'up'\n[[bridges.entries]]\nlocal.topic_filter = 'plant/#'\nremote = { topic = '${local.topic}', retain = true }";
    plant.write(EGRESS, centre.node(1).mqtt(), keys, &[]);
    plant.run().await;
    add_stream(&plant.cluster, "up", "plant/#").await;
    let topic = format!("plant/{}", "a".repeat(500));
    publish_numbers(
        &plant.cluster.connect(1, "sensor").open().await,
        &topic,
        1..=600,
    )
    .await;
    plant
        .says(&format!("/api/v1/plugins/1/{EGRESS}"), "QuotaExceeded")
        .await;
    has_letters(&plant.cluster, 0).await;
    printed(&centre, "stream change in --max-bytes 10MiB").await;
    gets_all(&mut far, 1..=600).await;
    plant
        .says(&format!("/api/v1/plugins/1/{EGRESS}"), "\"backlog\":0,")
        .await;
    let mut late = subscribed(centre.connect(1, "late"), "plant/#").await;
    assert_eq!(late.next_message(START).await.payload, numbered(600));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn after_a_restart_the_letters_still_arrive_before_the_next_message_of_their_topic() {
    let (mut bridged, centre) = plant_and_centre(1, "stream = 'up'", "plant/open").await;
    let plant = &mut bridged.cluster;
    let mut far = subscribed(centre.connect(1, "far"), "plant/closed").await;
    let sensor = plant.connect(1, "sensor").open().await;
    publish_numbers(&sensor, "plant/closed", 1..=20).await;
    publish_numbers(&sensor, "plant/open", 1..=1).await;
    has_letters(plant, 20).await;
    bridged
        .says(&format!("/api/v1/plugins/1/{EGRESS}"), "\"backlog\":0,")
        .await;
    let plant = &mut bridged.cluster;
    plant.node_mut(1).sigterm_and_wait(START).await;
    allow_all(&centre).await;
    plant.node_mut(1).start();
    plant.all_ready().await;
    publish_numbers(
        &plant.connect(1, "sensor").open().await,
        "plant/closed",
        21..=21,
    )
    .await;
    for number in 1..=21 {
        assert_eq!(number_of(&far.next_message(START).await), number);
    }
    has_letters(plant, 0).await;
}
