//! Three nodes with equal small disks. All write the same messages, so all disks are full at the same time.

use std::assert_matches;
use std::time::{Duration, Instant};

use raftmq_cluster_tests::{
    Client, Cluster, RawClient, Receiver, SOON, START, Setup, SmallDisk, eventually, packet,
};
use tempfile::TempDir;

use super::{publish_all, replicas_agree, resumes_with, subscribe_and_leave};

const DISK_BYTES: u64 = 96 << 20;
const PAYLOAD_BYTES: u64 = 256 << 10;
/// The disk keeps 32 MiB free, and needs space for two copies of the queues. This is half of the rest.
const QUEUED_BYTES_MIN: u64 = 16 << 20;
/// A shorter refusal may end when the nodes have compacted their logs.
const REFUSAL_MIN: Duration = Duration::from_millis(500);
const QUOTA_EXCEEDED: u8 = 0x97;

/// `None` if this user may not mount a disk.
async fn start() -> Option<(TempDir, Vec<SmallDisk>, Cluster)> {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let mut disks = Vec::new();
    let mut cluster = Setup::nodes(3).production_timing().build();
    for id in cluster.ids() {
        let disk = SmallDisk::mount(&folder.path().join(id.to_string()), DISK_BYTES)?;
        cluster.node_mut(id).set_data_dir(&disk.path().join("node"));
        disks.push(disk);
    }
    cluster.start_all();
    cluster.all_ready().await;
    Some((folder, disks, cluster))
}

/// Publishes a large message that begins with its number. Returns `false` if it is refused for lack of space.
async fn is_accepted(publisher: &Client, number: u64) -> bool {
    let mut payload = vec![0; PAYLOAD_BYTES as usize];
    payload[..8].copy_from_slice(&number.to_be_bytes());
    let code = publisher.publish("large", 1, payload).await;
    assert_matches!(code, Ok(0 | QUOTA_EXCEEDED));
    code == Ok(0)
}

async fn receive_large(client: &mut Client, number: u64) {
    assert_eq!(
        client.next_message(SOON).await.payload[..8],
        number.to_be_bytes()
    );
}

/// Publishes until the nodes keep refusing. Returns the number of accepted messages.
async fn fill(publisher: &Client) -> u64 {
    let (mut count, mut last_accepted) = (0_u64, Instant::now());
    eventually("full disks", START * 2, async || {
        while is_accepted(publisher, count).await {
            (count, last_accepted) = (count + 1, Instant::now());
        }
        let is_full =
            count * PAYLOAD_BYTES >= QUEUED_BYTES_MIN && last_accepted.elapsed() > REFUSAL_MIN;
        is_full
            .then_some(count)
            .ok_or(format!("refused after {count} messages"))
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn full_disks_refuse_messages_and_accept_them_again_when_the_client_has_fetched_its_queue() {
    let Some((_folder, _disks, mut cluster)) = start().await else {
        return;
    };
    subscribe_and_leave(cluster.connect(1, "sleeper"), "large").await;
    let publisher = cluster.connect(1, "publisher").open().await;
    for node in [2, 3] {
        let count = fill(&publisher).await;
        // A node also starts with a full disk.
        if node == 3 {
            cluster.node_mut(node).restart();
        }
        cluster.all_ready().await;
        let mut back = cluster.connect(node, "sleeper").persistent().open().await;
        for number in 0..count {
            receive_large(&mut back, number).await;
        }
        back.disconnect().await;
    }
    replicas_agree(&cluster).await;
}

/// Sends a packet, and expects an answer with this first byte.
async fn exchange(client: &mut RawClient, request: &[u8], first: u8) {
    client.send(request).await;
    assert_eq!(
        client.next_frame(SOON).await.expect("an answer").first,
        first
    );
}

/// Passes more bytes through a queue than a disk holds. Afterwards no log has the earlier entries.
async fn outgrow_the_logs(cluster: &Cluster, node: u64, publisher: &Client) {
    let mut reader = cluster.connect(node, "reader").persistent().open().await;
    reader.subscribed("large", 1).await;
    for number in 0..DISK_BYTES / PAYLOAD_BYTES {
        eventually("space on the disks", START, async || {
            is_accepted(publisher, number)
                .await
                .then_some(())
                .ok_or(format!("message {number}"))
        })
        .await;
        receive_large(&mut reader, number).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_needs_a_snapshot_gets_the_queues_and_the_open_qos_2_exchanges() {
    let Some((_folder, _disks, mut cluster)) = start().await else {
        return;
    };
    let roles = cluster.roles().await;
    let (leader, absent) = (roles.leader, roles.followers[0]);
    let (before, after) = (cluster.node(leader).mqtt(), cluster.node(absent).mqtt());
    cluster.node_mut(absent).kill9();
    for id in ["sleeper", "half-way"] {
        subscribe_and_leave(cluster.connect(leader, id), "small").await;
    }
    let unreleased = packet::publish(4, "small", 2, 7, b"0");
    let (mut repeats, _) = RawClient::connect(before, 4, "repeats", false).await;
    exchange(&mut repeats, &unreleased, 0x50).await;
    let (mut half_way, _) = RawClient::connect(before, 4, "half-way", false).await;
    let mut receiver = Receiver::default();
    let pubrec = receiver.take(&half_way.next_frame(SOON).await.expect("a PUBLISH"));
    exchange(&mut half_way, &pubrec, 0x62).await;
    let publisher = cluster.connect(leader, "publisher").open().await;
    publish_all(&publisher, "small", 2, 1..10).await;
    outgrow_the_logs(&cluster, leader, &publisher).await;

    // The second start reads the snapshot from the node's own disk.
    for _ in 0..2 {
        cluster.node_mut(absent).restart();
        cluster.all_ready().await;
        replicas_agree(&cluster).await;
    }
    let (mut repeats, _) = RawClient::connect(after, 4, "repeats", false).await;
    exchange(&mut repeats, &unreleased, 0x50).await;
    publish_all(&publisher, "small", 2, 10..11).await;
    resumes_with(cluster.connect(absent, "sleeper"), 11).await;
    let (mut half_way, _) = RawClient::connect(after, 4, "half-way", false).await;
    let pubrel = half_way.next_frame(SOON).await.expect("a PUBREL");
    assert_eq!((pubrel.first, &pubrel.body[..]), (0x62, &pubrec[2..]));
    for _ in 1..11 {
        receiver.take(&half_way.next_frame(SOON).await.expect("a PUBLISH"));
    }
    receiver.given().assert_exactly(11);
}
