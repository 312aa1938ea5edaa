//! The files of streams on real nodes: restarts, dropped segments and full disks.

use std::assert_matches;
use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::time::{Duration, Instant};

use raftmq_cluster_tests::{Client, Cluster, SOON, START, Setup, SmallDisk, eventually};
use serde_json::json;
use tempfile::TempDir;

use super::{add_stream, add_stream_with, publish_numbers, read_all, wait_for_last};

/// Streams leave 64 MiB of it free. So small a disk also takes a snapshot after about 12 MiB of log.
const DISK_BYTES: u64 = 80 << 20;
const LARGE_BYTES: usize = 128 << 10;
/// A shorter refusal may end when the nodes have compacted their logs.
const REFUSAL_MIN: Duration = Duration::from_millis(700);
const QUOTA_EXCEEDED: u8 = 0x97;

/// A cluster whose nodes `small` have disks of [`DISK_BYTES`]. `None` if this user may not mount a disk.
pub(super) async fn start(nodes: u64, small: &[u64]) -> Option<(TempDir, Vec<SmallDisk>, Cluster)> {
    start_with(nodes, small, DISK_BYTES).await
}

pub(super) async fn start_with(
    nodes: u64,
    small: &[u64],
    disk_bytes: u64,
) -> Option<(TempDir, Vec<SmallDisk>, Cluster)> {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let mut cluster = Setup::nodes(nodes).build();
    let mut disks = Vec::new();
    for &id in small {
        let disk = SmallDisk::mount(&folder.path().join(id.to_string()), disk_bytes)?;
        cluster.node_mut(id).set_data_dir(&disk.path().join("node"));
        disks.push(disk);
    }
    cluster.start_all();
    cluster.all_ready().await;
    Some((folder, disks, cluster))
}

/// The files of a folder by name, without those that vanish meanwhile.
pub(super) fn files_in(folder: &Path) -> BTreeMap<String, Vec<u8>> {
    let entries = fs::read_dir(folder).into_iter().flatten().flatten();
    let files = entries.filter_map(|entry| {
        let name = entry.file_name().into_string().ok()?;
        Some((name, fs::read(entry.path()).ok()?))
    });
    files.collect()
}

/// Waits until the files of `node` have as many bytes as its only stream. Returns them.
async fn written(cluster: &Cluster, node: u64, last: u64) -> BTreeMap<String, Vec<u8>> {
    let stream = wait_for_last(cluster, node, "s", last).await;
    files_of_size(cluster, node, stream["bytes"].as_u64().expect("a size")).await
}

async fn files_of_size(cluster: &Cluster, node: u64, bytes: u64) -> BTreeMap<String, Vec<u8>> {
    eventually(&format!("files of {bytes} bytes"), SOON, async || {
        let files = files_in(&cluster.node(node).data_dir().join("streams"));
        let found: u64 = files.values().map(|file| file.len() as u64).sum();
        (found == bytes).then_some(files).ok_or(found.to_string())
    })
    .await
}

/// Fills the log of the table until both groups of node 1 have new snapshots.
async fn new_snapshots(cluster: &Cluster) {
    let folder = cluster.node(1).data_dir().join("snapshots");
    let (old, client) = (files_in(&folder), cluster.connect(1, "filler").open().await);
    eventually("new snapshots", START, async || {
        for _ in 0..4 {
            let code = client.publish_retained("filler", 1, vec![0; LARGE_BYTES]);
            assert!(code.await.is_ok());
        }
        let mut new = files_in(&folder);
        new.retain(|name, _| name.starts_with("snapshot-") && !old.contains_key(name));
        let has_both = [0, 1].into_iter().all(|group| {
            let start = format!("snapshot-{group:08x}");
            new.keys().any(|name| name.starts_with(&start))
        });
        has_both.then_some(()).ok_or(format!("{:?}", new.keys()))
    })
    .await;
}

/// Publishes a large message that begins with its number. Returns `false` if it is refused for lack of space.
async fn is_accepted(publisher: &Client, number: u64) -> bool {
    let payload = format!("{number} {}", "x".repeat(LARGE_BYTES));
    let code = publisher.publish("a/large", 1, payload).await;
    assert_matches!(code, Ok(0 | QUOTA_EXCEEDED));
    code == Ok(0)
}

pub(super) async fn accepts(publisher: &Client, number: u64) {
    eventually("space for a message", START, async || {
        let is_taken = is_accepted(publisher, number).await;
        is_taken.then_some(()).ok_or(format!("{number} is refused"))
    })
    .await;
}

/// Publishes the numbers behind `last` until the node keeps refusing. Returns the last accepted number.
pub(super) async fn fill(publisher: &Client, mut last: u64) -> u64 {
    let mut accepted_at = Instant::now();
    eventually("a full disk", START * 2, async || {
        while is_accepted(publisher, last + 1).await {
            (last, accepted_at) = (last + 1, Instant::now());
        }
        let is_full = accepted_at.elapsed() > REFUSAL_MIN;
        is_full.then_some(last).ok_or(format!("{last} messages"))
    })
    .await
}

/// Asserts that `node` serves the messages 1 to `last`, each with its own number at the start of the payload.
pub(super) async fn expect_all(cluster: &Cluster, node: u64, name: &str, last: u64) {
    wait_for_last(cluster, node, name, last).await;
    let messages = read_all(cluster, node, name).await;
    let numbers = messages.iter().map(|message| {
        let payload = message["payload"].as_str().expect("a text");
        let number = payload.split(' ').next().and_then(|it| it.parse().ok());
        assert_eq!(message["sequence"].as_u64(), number);
        number.expect("a number")
    });
    assert_eq!(Vec::from_iter(numbers), Vec::from_iter(1..=last));
}

async fn delete(cluster: &Cluster, path: &str) {
    let path = format!("/api/v1/streams/{path}");
    let answer = cluster.node(1).http().delete(&path).await;
    assert!(answer.status < 300, "{answer:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restart_writes_the_torn_end_of_a_file_again_from_the_log() {
    let Some((_folder, _disks, mut cluster)) = start(1, &[1]).await else {
        return;
    };
    add_stream(&cluster, "s", "a/#").await;
    let publisher = cluster.connect(1, "publisher").open().await;
    publish_numbers(&publisher, "a/b", 1..=100).await;
    let flushed = written(&cluster, 1, 100).await;
    new_snapshots(&cluster).await;
    let folder = cluster.node(1).data_dir().join("snapshots");
    let snapshots = files_in(&folder);
    for number in 101..=103 {
        accepts(&publisher, number).await;
    }
    let intact = written(&cluster, 1, 103).await;
    cluster.node_mut(1).kill9();
    // Seldom, one more snapshot follows and flushes the later messages, too.
    let flushed = match files_in(&folder) == snapshots {
        true => flushed,
        false => intact.clone(),
    };
    for (name, bytes) in flushed {
        let path = cluster.node(1).data_dir().join("streams").join(name);
        fs::write(path, [bytes, vec![0xff; 100_000]].concat()).expect("a file");
    }

    cluster.node_mut(1).start();
    cluster.all_ready().await;
    expect_all(&cluster, 1, "s", 103).await;
    assert!(written(&cluster, 1, 103).await == intact);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn all_nodes_have_equal_files_and_remove_those_that_a_stream_drops() {
    let cluster = Cluster::start(3).await;
    let definition = json!({"name": "s", "topics": ["a/#"], "max_bytes": 65_536});
    add_stream_with(&cluster, definition).await;
    let publisher = cluster.connect(1, "publisher").open().await;
    let topic = format!("a/{}", "b".repeat(500));
    publish_numbers(&publisher, &topic, 1..=300).await;
    // All segments have one size, so the files can have the right sum while the writer is still behind.
    let files = eventually("equal files", SOON, async || {
        let files = written(&cluster, 1, 300).await;
        let are_equal =
            written(&cluster, 2, 300).await == files && written(&cluster, 3, 300).await == files;
        are_equal.then_some(files).ok_or("they differ".to_owned())
    })
    .await;
    let bytes: usize = files.values().map(Vec::len).sum();
    assert!((60_000..=65_536).contains(&bytes), "{bytes}");

    for (last, removal) in [(301, "empty"), (302, "age"), (303, "delete")] {
        let limit = json!({"max_age_seconds": u64::from(removal == "age")});
        let http = cluster.node(1).http();
        assert_eq!(http.put_json("/api/v1/streams/s", &limit).await.status, 200);
        publish_numbers(&publisher, &topic, last..=last).await;
        if removal != "age" {
            written(&cluster, 1, last).await;
            delete(
                &cluster,
                if removal == "empty" {
                    "s/messages"
                } else {
                    "s"
                },
            )
            .await;
        }
        for node in cluster.ids() {
            if removal == "age" {
                wait_for_last(&cluster, node, "s", last).await;
            }
            files_of_size(&cluster, node, 0).await;
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn full_disks_refuse_only_streams_until_one_is_emptied() {
    let Some((_folder, _disks, mut cluster)) = start(3, &[1, 2, 3]).await else {
        return;
    };
    add_stream(&cluster, "s", "a/#").await;
    let publisher = cluster.connect(1, "publisher").open().await;
    let last = fill(&publisher, 0).await;
    assert!(last >= 10, "only {last} messages");

    cluster.node_mut(3).restart();
    cluster.all_ready().await;
    expect_all(&cluster, 3, "s", last).await;
    let mut session = cluster.connect(3, "session").persistent().open().await;
    session.subscribed("queued", 1).await;
    assert_eq!(publisher.publish_retained("queued", 1, "kept").await, Ok(0));
    assert_eq!(session.next_message(SOON).await.payload, "kept");

    delete(&cluster, "s/messages").await;
    for number in last + 1..=last + 10 {
        accepts(&publisher, number).await;
    }
    cluster.all_ready().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stream_that_outgrows_the_disk_drops_its_oldest_segments() {
    // Streams can take 32 MiB of this disk.
    let Some((_folder, _disks, cluster)) = start_with(1, &[1], 96 << 20).await else {
        return;
    };
    let definition = json!({"name": "s", "topics": ["a/#"], "max_bytes": 64 << 20});
    add_stream_with(&cluster, definition).await;
    let publisher = cluster.connect(1, "publisher").open().await;
    let last = (40 << 20) / LARGE_BYTES as u64;
    for number in 1..=last {
        accepts(&publisher, number).await;
    }
    let stream = wait_for_last(&cluster, 1, "s", last).await;
    assert!(stream["first_sequence"].as_u64() > Some(1), "{stream}");
    let log = cluster.node(1).log_text();
    assert!(log.contains("drop their oldest messages early"), "{log}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_message_for_many_streams_does_not_overrun_the_disk() {
    let Some((_folder, _disks, cluster)) = start(1, &[1]).await else {
        return;
    };
    for number in 0..16 {
        add_stream(&cluster, &format!("s{number}"), "a/#").await;
    }
    let publisher = cluster.connect(1, "publisher").open().await;
    let last = fill(&publisher, 0).await;
    expect_all(&cluster, 1, "s0", last).await;
    for number in 1..16 {
        delete(&cluster, &format!("s{number}")).await;
    }
    accepts(&publisher, last + 1).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_starts_on_a_disk_that_others_have_filled_and_recovers_with_the_space() {
    let Some((_folder, disks, mut cluster)) = start(1, &[1]).await else {
        return;
    };
    add_stream(&cluster, "s", "a/#").await;
    let publisher = cluster.connect(1, "publisher").open().await;
    for number in 1..=20 {
        accepts(&publisher, number).await;
    }
    written(&cluster, 1, 20).await;
    cluster.node_mut(1).kill9();
    disks[0].fill(40 << 20);
    cluster.node_mut(1).start();
    cluster.all_ready().await;
    expect_all(&cluster, 1, "s", 20).await;
    let publisher = cluster.connect(1, "publisher").open().await;
    assert!(!is_accepted(&publisher, 21).await);

    disks[0].make_room();
    accepts(&publisher, 21).await;
    written(&cluster, 1, 21).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_alone_lacks_space_serves_on_and_fetches_its_gaps_later() {
    let Some((_folder, disks, cluster)) = start(3, &[3]).await else {
        return;
    };
    add_stream(&cluster, "s", "a/#").await;
    disks[0].fill(44 << 20);
    let local = cluster.connect(3, "local").open().await;
    let before = fill(&local, 0).await;
    let publisher = cluster.connect(1, "publisher").open().await;
    let last = before + 40;
    for number in before + 1..=last {
        accepts(&publisher, number).await;
    }
    let folder = cluster.node(3).data_dir().join("streams");
    let has_gaps = || files_in(&folder).keys().any(|it| it.ends_with(".damaged"));
    eventually("a snapshot in spite of gaps", START, async || {
        has_gaps().then_some(()).ok_or("no marker".to_owned())
    })
    .await;
    cluster.all_ready().await;

    disks[0].make_room();
    let intact = written(&cluster, 1, last).await;
    eventually("equal files", START, async || {
        let found = files_in(&folder);
        let names = format!("{:?}", found.keys());
        (found == intact).then_some(()).ok_or(names)
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_catches_up_with_a_log_that_is_larger_than_its_disk() {
    let Some((_folder, _disks, mut cluster)) = start(3, &[3]).await else {
        return;
    };
    add_stream(&cluster, "s", "a/#").await;
    wait_for_last(&cluster, 3, "s", 0).await;
    cluster.node_mut(3).kill9();
    cluster.ready(&[1, 2]).await;
    let publisher = cluster.connect(1, "publisher").open().await;
    let last = DISK_BYTES * 3 / 2 / LARGE_BYTES as u64;
    for number in 1..=last {
        accepts(&publisher, number).await;
    }
    cluster.node_mut(3).start();
    eventually("node 3 serves", START * 2, async || {
        assert!(
            cluster.node_mut(3).is_running(),
            "{}",
            cluster.node(3).log_text()
        );
        let answer = cluster.node(3).http().try_get("/ready").await?;
        (answer.status == 200).then_some(()).ok_or(answer.body)
    })
    .await;
    wait_for_last(&cluster, 3, "s", last).await;
}
