//! Each node has a file of access rules of its own, so no file has a majority.

use raftmq_cluster_tests::{Cluster, START, Setup, numbered};
use tempfile::TempDir;

use super::{ACL, expect_numbers, has_subscriptions, park};
use crate::streams::{add_stream, publish_numbers};

/// Writes `rules` behind a rule with an address of the node's own.
fn write_rules(folders: &[TempDir; 3], id: u64, rules: &str) {
    let text = format!(
        "rules = [['allow', {{ ipaddr = '192.0.2.{id}' }}, 'pubsub'], {rules} ['allow', 'all']]"
    );
    let path = folders[id as usize - 1].path().join(format!("{ACL}.toml"));
    std::fs::write(path, text).expect("a file");
}

async fn reload(cluster: &Cluster, folders: &[TempDir; 3], id: u64, rules: &str) {
    write_rules(folders, id, rules);
    let path = format!("/api/v1/plugins/{id}/{ACL}/config/reload");
    assert_eq!(cluster.node(id).http().put(&path).await.status, 200);
}

async fn start(rules: &str) -> (Cluster, [TempDir; 3]) {
    let folders = [(); 3].map(|()| tempfile::tempdir().expect("a folder"));
    let mut cluster = Setup::nodes(3)
        .production_timing()
        .set("RAFTMQ_PLUGINS_DEFAULT_STARTUPS", ACL)
        .build();
    for (id, folder) in (1..).zip(&folders) {
        write_rules(&folders, id, rules);
        cluster
            .node_mut(id)
            .set("RAFTMQ_PLUGINS_DIR", &folder.path().display().to_string());
    }
    cluster.start_all();
    cluster.all_ready().await;
    (cluster, folders)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_majority_of_the_files_suspends_and_only_all_of_them_let_a_reader_skip() {
    let (cluster, folders) = start("['deny', 'all', 'receive', ['m/secret']],").await;
    add_stream(&cluster, "s", "m/#").await;
    let writer = cluster.connect(3, "writer").open().await;
    let mut reader = cluster.connect(3, "reader").open().await;
    reader.subscribed("$stream/s", 1).await;
    publish_numbers(&writer, "m/secret", 1..=1).await;
    publish_numbers(&writer, "m/a", 2..=2).await;
    expect_numbers(&mut reader, 2..=2).await;

    let device = cluster.connect(3, "device").persistent();
    park(&cluster, device.clone(), "m/a").await;
    let denial = "['deny', 'all', 'subscribe', ['m/a']],";
    reload(&cluster, &folders, 3, denial).await;
    publish_numbers(&writer, "m/a", 3..=3).await;
    publish_numbers(&writer, "m/b", 4..=4).await;
    assert!(reader.message_within(super::EXPOSURE).await.is_none());
    has_subscriptions(&cluster, "device", 1).await;

    reload(&cluster, &folders, 2, denial).await;
    has_subscriptions(&cluster, "device", 0).await;
    assert!(reader.message_within(super::EXPOSURE).await.is_none());
    reload(&cluster, &folders, 1, denial).await;
    expect_numbers(&mut reader, 4..=4).await;

    reload(&cluster, &folders, 1, "").await;
    reload(&cluster, &folders, 3, "").await;
    has_subscriptions(&cluster, "device", 1).await;
    expect_numbers(&mut device.open().await, 3..=3).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn jobs_that_one_node_denies_wait_for_a_member_on_another() {
    let (cluster, folders) = start("").await;
    let writer = cluster.connect(1, "writer").open().await;
    for action in ["subscribe", "receive"] {
        let filter = format!("$share/g/{action}");
        let member = |node, name: &str| cluster.connect(node, &format!("{action}-{name}"));
        let mut denied = Vec::new();
        for connect in [
            member(3, "a").persistent(),
            member(3, "b").persistent(),
            member(3, "c"),
        ] {
            let client = connect.open().await;
            client.subscribed(&filter, 1).await;
            denied.push(client);
        }
        reload(
            &cluster,
            &folders,
            3,
            &format!("['deny', 'all', '{action}', ['{action}']],"),
        )
        .await;
        publish_numbers(&writer, action, 1..=12).await;
        let mut other = member(2, "other").open().await;
        other.subscribed(&filter, 1).await;
        let mut missing = Vec::from_iter((1..=12).map(numbered));
        while !missing.is_empty() {
            let payload = other.next_message(START).await.payload;
            missing.retain(|job| payload != *job);
        }
        assert!(denied.iter_mut().all(|client| client.arrived().is_empty()));
    }
}
