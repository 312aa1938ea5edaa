//! Different messages have different ids, and one message keeps its id.

use raftmq_cluster_tests::{Client, Connect, Mosquitto, START, number_of};
use serde_json::json;
use std::collections::BTreeSet;

use super::{Bridged, EGRESS, subscribed};
use crate::{
    accounts::{add_role, add_user},
    connectors::{add_connector, http_target},
    diagnostics::printed,
    streams::{add_stream, publish_numbers, read_all},
};

const ENTRY: [(&str, &str); 1] = [("plant/#", "${local.topic}")];

/// The user properties of the next message with this number, without the marks against loops.
async fn identity(client: &mut Client, number: u64) -> Vec<(String, String)> {
    loop {
        let mut message = client.next_message(START).await;
        if number_of(&message) == number {
            message
                .user_properties
                .retain(|(name, _)| name != "raftmq-via");
            return message.user_properties;
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restored_copy_keeps_the_old_ids_and_gives_equal_readings_new_ones() {
    let mut plant = Bridged::build(1, EGRESS);
    let Some(mosquitto) = Mosquitto::start(plant.remote()).await else {
        return;
    };
    let mut far = subscribed(Connect::new(mosquitto.address(), "far"), "plant/#").await;
    plant.write(EGRESS, plant.remote(), "stream = 'up'", &ENTRY);
    plant.run().await;
    let cluster = &mut plant.cluster;
    add_stream(cluster, "up", "plant/#").await;
    let target = http_target(cluster).await;
    add_connector(
        cluster,
        json!({"name": "out", "url": target.1, "stream": "up"}),
    )
    .await;
    publish_numbers(&cluster.connect(1, "sensor").open().await, "plant/a", 1..=1).await;
    let first = identity(&mut far, 1).await;
    cluster.node_mut(1).sigterm_and_wait(START).await;
    let image = cluster.node(1).data_dir().to_owned();
    let copies = tempfile::tempdir().expect("a folder");
    let mut ids = BTreeSet::from([first[0].1.clone()]);
    for name in ["a", "b"] {
        let copy = copies.path().join(name);
        let copied = std::process::Command::new("cp")
            .arg("-a")
            .args([&image, &copy])
            .status();
        assert!(copied.expect("cp").success());
        cluster.node_mut(1).set_data_dir(&copy);
        cluster.node_mut(1).start();
        cluster.all_ready().await;
        printed(
            cluster,
            "stream seek up --client $bridge:stream:b:up --to earliest",
        )
        .await;
        assert_eq!(identity(&mut far, 1).await, first);
        publish_numbers(&cluster.connect(1, "sensor").open().await, "plant/a", 2..=2).await;
        let id = identity(&mut far, 2).await.remove(0).1;
        let has_it = |taken: &[serde_json::Value]| taken.iter().any(|message| message["id"] == *id);
        target
            .0
            .taken_when("the same id from the connector", START, has_it)
            .await;
        assert!(id.ends_with("-2") && ids.insert(id), "{ids:?}");
        cluster.node_mut(1).kill9();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_chain_keeps_the_first_id_and_time_only_from_a_trusted_user() {
    let mut region = Bridged::build(1, EGRESS);
    let Some(mosquitto) = Mosquitto::start(region.remote()).await else {
        return;
    };
    let mut centre = subscribed(Connect::new(mosquitto.address(), "far"), "plant/#").await;
    region.write(
        EGRESS,
        region.remote(),
        "stream = 'up'\nkeep_ids_from = ['trusted']",
        &ENTRY,
    );
    region.run().await;
    add_stream(&region.cluster, "up", "plant/#").await;
    add_role(&region.cluster, "plants", "plant/#").await;
    let mut between = region.client(1, "between", "plant/#").await;
    for (number, user) in [(1, "trusted"), (2, "other")] {
        let password = add_user(&region.cluster, user, &["plants"]).await.password;
        let mut plant = Bridged::build(1, EGRESS);
        let keys = format!("stream = 'up'\nusername = '{user}'\npassword = '{password}'");
        plant.write(EGRESS, region.cluster.node(1).mqtt(), &keys, &ENTRY);
        plant.run().await;
        add_stream(&plant.cluster, "up", "plant/#").await;
        publish_numbers(
            &plant.cluster.connect(1, "sensor").open().await,
            "plant/a",
            number..=number,
        )
        .await;
        let first = identity(&mut between, number).await;
        assert_eq!(
            first[1].1,
            read_all(&plant.cluster, 1, "up").await[0]["time"]
        );
        let last = identity(&mut centre, number).await;
        assert_eq!(
            (last.len(), last == first),
            (2, user == "trusted"),
            "{last:?}"
        );
    }
}
