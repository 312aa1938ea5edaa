//! An acknowledged message stays in its stream, under the same number on every node: through kills, lost disks and
//! damaged files.

use std::collections::BTreeMap;
use std::fs;
use std::path::PathBuf;

use raftmq_cluster_tests::{Cluster, RawClient, SOON, START, Sender, Setup, eventually};
use serde_json::{Value, json};

use super::{STREAMS, add_stream, add_stream_with, publish_numbers, read_all, wait_for_last};
use crate::membership::changes::{join, members_become};

const ALL: [u64; 3] = [1, 2, 3];
/// The messages of [`with_history`]. They fill several segments.
const COUNT: u64 = 1_000;

/// The content of each entry of the folder `streams`. A subfolder has none.
fn files(cluster: &Cluster, node: u64) -> BTreeMap<String, Vec<u8>> {
    let entries = fs::read_dir(folder(cluster, node))
        .into_iter()
        .flatten()
        .flatten();
    let named = entries.map(|it| (it.file_name().to_string_lossy().into_owned(), it.path()));
    named
        .map(|(name, path)| (name, fs::read(path).unwrap_or_default()))
        .collect()
}

fn folder(cluster: &Cluster, node: u64) -> PathBuf {
    cluster.node(node).data_dir().join("streams")
}

/// Waits until all nodes have the same files, and these hold all messages. Returns them.
async fn equal_files(cluster: &Cluster) -> BTreeMap<String, Vec<u8>> {
    eventually("equal files on all nodes", START, async || {
        let streams = cluster.node(1).http().try_json(STREAMS).await?;
        let streams = streams["items"].as_array().ok_or("no list")?;
        let bytes: u64 = streams.iter().filter_map(|it| it["bytes"].as_u64()).sum();
        let [first, second, third] = ALL.map(|node| files(cluster, node));
        let sizes =
            [&first, &second, &third].map(|all| all.values().map(Vec::len).sum::<usize>() as u64);
        match first == second && first == third && sizes[0] == bytes {
            true => Ok(first),
            false => Err(format!(
                "{sizes:?} of {bytes} bytes in {:?}",
                [&first, &second, &third].map(BTreeMap::keys)
            )),
        }
    })
    .await
}

/// Checks that each node has these numbers as payloads, under the sequence numbers from 1 on.
async fn all_hold(cluster: &Cluster, numbers: impl Iterator<Item = u64>) {
    let expected: Vec<Value> = (1..)
        .zip(numbers)
        .map(|(at, it): (u64, u64)| json!([at, it.to_string()]))
        .collect();
    for node in ALL {
        wait_for_last(cluster, node, "s", expected.len() as u64).await;
        let messages = read_all(cluster, node, "s").await;
        let found: Vec<Value> = messages
            .iter()
            .map(|it| json!([it["sequence"], it["payload"]]))
            .collect();
        assert_eq!(found, expected, "node {node}");
    }
}

async fn with_history() -> Cluster {
    let cluster = Setup::nodes(3).production_timing().start().await;
    add_stream_with(
        &cluster,
        json!({"name": "s", "topics": ["t"], "max_bytes": 256 << 10}),
    )
    .await;
    add_stream_with(
        &cluster,
        json!({"name": "ballast", "topics": ["ballast"], "max_bytes": 4 << 20}),
    )
    .await;
    publish_numbers(
        &cluster.connect(1, "publisher").open().await,
        "t",
        1..=COUNT,
    )
    .await;
    wait_for_last(&cluster, 1, "s", COUNT).await;
    cluster
}

/// Writes to the stream `ballast` until all nodes have purged the start of their logs. That stream keeps about 4 MB.
async fn purge_logs(cluster: &Cluster) {
    const MESSAGE_BYTES: usize = 900_000;
    // The last node takes its snapshot at 88 MiB.
    const MESSAGES: usize = 105;
    let publisher = cluster.connect(1, "ballast").open().await;
    for _ in 0..MESSAGES {
        assert_eq!(
            publisher
                .publish("ballast", 1, vec![7; MESSAGE_BYTES])
                .await,
            Ok(0)
        );
    }
    for node in ALL {
        wait_for_last(cluster, node, "ballast", MESSAGES as u64).await;
    }
    eventually("purged logs", START, async || {
        let overview = cluster.node(1).http().try_json("/api/v1/cluster").await?;
        let is_purged = |node: &Value| {
            let bytes = node["queues"]["log_bytes"].as_u64();
            bytes.is_some_and(|bytes| bytes < ((MESSAGES - 10) * MESSAGE_BYTES) as u64)
        };
        let nodes = overview["nodes"].as_array().ok_or("no nodes")?;
        nodes
            .iter()
            .all(is_purged)
            .then_some(())
            .ok_or(overview.to_string())
    })
    .await;
}

fn replace_disk(cluster: &mut Cluster, node: u64) {
    cluster.node_mut(node).kill9();
    cluster.node_mut(node).wipe();
    cluster.node_mut(node).start();
}

/// Resumes the session of the publisher.
async fn resume(cluster: &Cluster, node: u64, sender: &Sender) -> RawClient {
    let mut client = eventually(
        "a connection",
        START,
        async || match RawClient::try_connect(cluster.node(node).mqtt(), 4, "publisher", false)
            .await
        {
            Some((client, connack)) if connack.connack_code() == 0 => Ok(client),
            _ => Err("it is refused".to_owned()),
        },
    )
    .await;
    client.send(&sender.resume()).await;
    client
}

/// Publishes until `count` messages are acknowledged, and leaves more in flight.
async fn publish_until(
    cluster: &Cluster,
    node: u64,
    sender: &mut Sender,
    count: usize,
) -> RawClient {
    let mut client = resume(cluster, node, sender).await;
    loop {
        client.send(&sender.begin()).await;
        if sender.acknowledged().len() >= count {
            return client;
        }
        match client.next_frame(START).await {
            Some(frame) => client.send(&sender.take(&frame)).await,
            None => client = resume(cluster, node, sender).await,
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn qos_2_is_in_the_stream_once_after_a_kill_of_the_leader_and_of_all_nodes() {
    let mut cluster = Setup::nodes(3).production_timing().start().await;
    add_stream(&cluster, "s", "t").await;
    let (mut sender, roles) = (Sender::new("t", 10), cluster.roles().await);
    let _first = publish_until(&cluster, roles.leader, &mut sender, 100).await;
    cluster.node_mut(roles.leader).kill9();
    let _second = publish_until(&cluster, roles.followers[0], &mut sender, 200).await;
    cluster.kill_all();
    cluster.start_all();
    cluster.all_ready().await;
    let mut client = publish_until(&cluster, roles.leader, &mut sender, 300).await;
    while !sender.is_done() {
        match client.next_frame(START).await {
            Some(frame) => client.send(&sender.take(&frame)).await,
            None => client = resume(&cluster, roles.leader, &sender).await,
        }
    }
    all_hold(&cluster, 0..sender.begun()).await;
    equal_files(&cluster).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_history_survives_the_replacement_of_each_disk_and_an_interrupted_copy() {
    let mut cluster = with_history().await;
    // A node copies the latest stream first, and needs 30 s for this one. The peers may have dropped all ballast that a
    // snapshot names.
    add_stream(&cluster, "slow", "slow").await;
    let publisher = cluster.connect(1, "slow").open().await;
    for _ in 0..100 {
        assert_eq!(publisher.publish("slow", 1, vec![7; 20_000]).await, Ok(0));
    }
    purge_logs(&cluster).await;
    let history = equal_files(&cluster).await;

    cluster
        .node_mut(1)
        .set("RAFTMQ_CLUSTER_STREAM_COPY_RATE", "64KiB");
    replace_disk(&mut cluster, 1);
    let has_begun = eventually("the progress of the copy", START, async || {
        let stream = cluster
            .node(3)
            .http()
            .try_json(&format!("{STREAMS}/s"))
            .await?;
        let copy = &stream["copying"][0];
        let has_begun = copy["node_id"] == 1 && copy["done_bytes"].as_u64() > Some(0);
        has_begun.then_some(()).ok_or(stream.to_string())
    });
    tokio::join!(join(&cluster, 2, 1), has_begun);
    let why = cluster.not_ready(1, SOON).await;
    assert!(why.contains("is copying the streams"), "{why}");
    cluster
        .node_mut(1)
        .set("RAFTMQ_CLUSTER_STREAM_COPY_RATE", "64MiB");
    cluster.node_mut(1).restart();
    members_become(&cluster, &ALL, &ALL).await;

    for node in [2, 3] {
        replace_disk(&mut cluster, node);
        join(&cluster, 1, node).await;
        members_become(&cluster, &ALL, &ALL).await;
        let log = cluster.node(node).log_text();
        assert!(
            log.contains("copies the streams"),
            "the log had the history: {log}"
        );
    }
    assert!(equal_files(&cluster).await == history);
    let publisher = cluster.connect(3, "publisher").open().await;
    publish_numbers(&publisher, "t", COUNT + 1..=COUNT + 10).await;
    all_hold(&cluster, 1..=COUNT + 10).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_flipped_bit_and_a_deleted_segment_are_repaired() {
    let mut cluster = with_history().await;
    purge_logs(&cluster).await;
    let history = equal_files(&cluster).await;
    let damage = |cluster: &Cluster, node| {
        let mut segments = history
            .iter()
            .map(|(name, bytes)| (folder(cluster, node).join(name), bytes.clone()));
        let (flipped, mut bytes) = segments.next().expect("a segment");
        bytes[5_000] ^= 1;
        fs::write(flipped, bytes).expect("a file");
        fs::remove_file(segments.next().expect("a second segment").0).expect("a file");
    };

    // The start finds the one, and the scan the other.
    cluster.node_mut(2).kill9();
    damage(&cluster, 2);
    cluster.node_mut(2).start();
    assert!(equal_files(&cluster).await == history);

    // A reader finds both.
    damage(&cluster, 3);
    all_hold(&cluster, 1..=COUNT).await;
    assert!(equal_files(&cluster).await == history);
}
