//! A connector whose node cannot read its stream.

use raftmq_cluster_tests::{Cluster, SOON, START, Setup, SmallDisk, eventually, numbered};
use serde_json::json;

use super::runner::{connected, gets_once, order, shows};
use super::{connector_when, runner_of};
use crate::diagnostics::doctor::advised;
use crate::streams::publish_numbers;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_connector_leaves_a_node_whose_disk_has_no_space_for_its_stream() {
    let folder = tempfile::tempdir().expect("a folder");
    let Some(disk) = SmallDisk::mount(&folder.path().join("1"), 100 << 20) else {
        return;
    };
    let mut cluster = Setup::nodes(3).build();
    cluster.node_mut(1).set_data_dir(&disk.path().join("node"));
    cluster.start_all();
    cluster.all_ready().await;
    let server = connected(&cluster, json!({})).await;
    assert_eq!(runner_of(&cluster, 2, "out").await, 1);
    server.answer(503);
    disk.fill(40 << 20);
    let publisher = cluster.connect(2, "device").open().await;
    publish_numbers(&publisher, "t/1", 1..=100).await;
    let has_left = |row: &serde_json::Value| row["node"].as_u64() > Some(1);
    connector_when(&cluster, 2, "out", "another node", has_left).await;
    server.answer(200);
    gets_once(&server, 100).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_segment_that_no_node_has_holds_the_connector_until_the_named_command_is_given() {
    restart_with(Damage::MissingFile).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_bad_bit_on_the_only_node_costs_the_connector_one_message() {
    restart_with(Damage::BadBit).await;
}

#[derive(Clone, Copy, PartialEq)]
enum Damage {
    MissingFile,
    BadBit,
}

async fn restart_with(damage: Damage) {
    let folder = tempfile::tempdir().expect("a folder");
    // So small a disk takes snapshots early, and the restart then finds the messages only in their file.
    let Some(disk) = SmallDisk::mount(&folder.path().join("1"), 100 << 20) else {
        return;
    };
    let mut cluster: Cluster = Setup::nodes(1).build();
    cluster.node_mut(1).set_data_dir(&disk.path().join("node"));
    cluster.start_all();
    cluster.all_ready().await;
    let server = connected(&cluster, json!({})).await;
    server.answer(503);
    let publisher = cluster.connect(1, "device").open().await;
    publish_numbers(&publisher, "t/1", 1..=10).await;
    let files = |folder: &str| {
        let entries = std::fs::read_dir(disk.path().join("node").join(folder));
        Vec::from_iter(entries.into_iter().flatten().flatten().map(|it| it.path()))
    };
    eventually("a snapshot of the queues", START, async || {
        for _ in 0..4 {
            let filling = publisher.publish_retained("filler", 1, vec![0; 256 << 10]);
            assert!(filling.await.is_ok());
        }
        let names = format!("{:?}", files("snapshots"));
        names
            .contains("snapshot-00000001-")
            .then_some(())
            .ok_or(names)
    })
    .await;
    cluster.node_mut(1).kill9();
    let segment = files("streams").pop().expect("a segment");
    let mut bytes = std::fs::read(&segment).expect("a file");
    bytes[20] ^= 1;
    match damage {
        Damage::MissingFile => std::fs::remove_file(segment).expect("a file"),
        Damage::BadBit => std::fs::write(segment, bytes).expect("a file"),
    }
    server.answer(200);
    cluster.node_mut(1).start();

    if damage == Damage::BadBit {
        let row = shows(&cluster, "sent", json!(9)).await;
        assert_eq!(row["missed"], 1, "{row}");
        return;
    }

    let command = "raftmq ctl connector rewind out --to 11";
    let row = shows(&cluster, "state", json!("held")).await;
    assert!(row["last_error"].to_string().contains(command), "{row}");
    advised(&cluster, 1, "connector_held", command).await;
    order(&cluster, "rewind", json!({"to": "11"})).await;
    let publisher = cluster.connect(1, "device").open().await;
    assert_eq!(publisher.publish("t/1", 1, numbered(11)).await, Ok(0));
    let taken = server
        .taken_when("the next message", SOON, |taken| !taken.is_empty())
        .await;
    assert_eq!(taken[0]["sequence"], 11, "{taken:?}");
}
