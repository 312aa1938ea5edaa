//! A backlog that exceeds the memory of the queues waits on disk, and all promises hold for it.

use std::collections::BTreeSet;
use std::fs;
use std::ops::Range;

use raftmq_cluster_tests::{
    Client, Cluster, Node, START, Setup, eventually, number_of, run_program, within,
};
use serde_json::json;
use tempfile::NamedTempFile;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use super::{replicas_agree, subscribe_and_leave};
use crate::accounts::ctl::Ctl;
use crate::accounts::{add_role, add_user, change};
use crate::membership::changes::{join, members_become};

const MEMORY_BYTES: u64 = 1 << 20;
pub(super) const PAYLOAD_BYTES: usize = 8 << 10;
/// So many payloads fill the memory of the queues.
pub(super) const IN_MEMORY: u64 = MEMORY_BYTES / PAYLOAD_BYTES as u64;
/// The unacknowledged messages of a publisher. They are a small part of the memory.
const WINDOW: usize = 16;

pub(super) async fn start(nodes: u64) -> Cluster {
    start_with_disk(nodes, "64MiB").await
}

/// Starts a cluster, and waits until its leader has given disk space to backlogs. Only a first file shows that.
pub(super) async fn start_with_disk(nodes: u64, disk: &str) -> Cluster {
    let cluster = Setup::nodes(nodes)
        .set("RAFTMQ_MQTT_MAX_QUEUED_BYTES", &MEMORY_BYTES.to_string())
        .set("RAFTMQ_MQTT_MAX_QUEUED_DISK", disk)
        .start()
        .await;
    subscribe_and_leave(cluster.connect(1, "probe"), "probe").await;
    let publisher = cluster.connect(1, "publisher").open().await;
    eventually("a first backlog on disk", START, async || {
        publish(&publisher, "probe", 0..WINDOW as u64).await;
        let has_files = file_bytes(cluster.node(1)) > 0;
        has_files.then_some(()).ok_or("no file".to_owned())
    })
    .await;
    kick(&cluster, "probe").await;
    files_are_gone(&cluster).await;
    cluster
}

/// Publishes these numbers with QoS 1, and waits until all are acknowledged.
pub(super) async fn publish(publisher: &Client, topic: &str, numbers: Range<u64>) {
    for window in Vec::from_iter(numbers).chunks(WINDOW) {
        let mut waiting = Vec::new();
        for number in window {
            let payload = format!("{number:0PAYLOAD_BYTES$}");
            let sent = publisher.submit(topic, 1, false, payload).await;
            waiting.push(sent.expect("connected"));
        }
        for acknowledged in waiting {
            assert_eq!(within("PUBACK", START, acknowledged.wait()).await, Ok(0));
        }
    }
}

/// Expects these numbers, each once and in order.
pub(super) async fn receive(client: &mut Client, numbers: Range<u64>) {
    for number in numbers {
        assert_eq!(number_of(&client.next_message(START).await), number);
    }
}

async fn kick(cluster: &Cluster, id: &str) {
    let path = format!("/api/v1/clients/{id}");
    assert_eq!(cluster.node(1).http().delete(&path).await.status, 200);
}

/// The size of a node's segment files. These clusters have no stream, so all belong to backlogs.
pub(super) fn file_bytes(node: &Node) -> u64 {
    let folder = node.data_dir().join("streams").read_dir();
    let files = folder.into_iter().flatten().flatten();
    let sizes = files.filter_map(|file| Some(file.metadata().ok()?.len()));
    sizes.sum()
}

/// Waits until each node has files for `count` messages, less those that fit into memory.
pub(super) async fn is_on_disk(cluster: &Cluster, count: u64) {
    for node in cluster.nodes() {
        eventually(&format!("files on node {}", node.id()), START, async || {
            let bytes = file_bytes(node);
            let is_whole = bytes >= (count - IN_MEMORY) * PAYLOAD_BYTES as u64;
            is_whole.then_some(()).ok_or(format!("{bytes} bytes"))
        })
        .await;
    }
}

pub(super) async fn files_are_gone(cluster: &Cluster) {
    for node in cluster.nodes() {
        let what = format!("no files on node {}", node.id());
        eventually(&what, START, async || match file_bytes(node) {
            0 => Ok(()),
            bytes => Err(format!("{bytes} bytes")),
        })
        .await;
    }
}

/// Waits until each node reports this length of the client's queue.
pub(super) async fn has_queued(cluster: &Cluster, id: &str, count: u64) {
    let path = format!("/api/v1/clients/{id}");
    for node in cluster.nodes() {
        eventually(&format!("{count} messages for {id}"), START, async || {
            let row = node.http().try_json(&path).await?;
            let is_counted = row["mqueue_len"] == count;
            is_counted.then_some(()).ok_or(row.to_string())
        })
        .await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn ten_times_the_memory_outlasts_a_kill_of_all_nodes_and_a_replaced_disk() {
    const BACKLOG: u64 = 10 * IN_MEMORY;
    const ALL: u64 = BACKLOG + 2 * IN_MEMORY;
    let mut cluster = start(3).await;
    subscribe_and_leave(cluster.connect(2, "worker").v4(), "jobs").await;
    let publisher = cluster.connect(1, "publisher").open().await;
    publish(&publisher, "jobs", 0..BACKLOG).await;
    has_queued(&cluster, "worker", BACKLOG).await;
    is_on_disk(&cluster, BACKLOG).await;

    cluster.kill_all();
    cluster.node_mut(3).wipe();
    cluster.start_all();
    cluster.ready(&[1, 2]).await;
    join(&cluster, 1, 3).await;
    members_become(&cluster, &[1, 2, 3], &[1, 2, 3]).await;
    cluster.all_ready().await;
    has_queued(&cluster, "worker", BACKLOG).await;
    is_on_disk(&cluster, BACKLOG).await;

    let publisher = cluster.connect(1, "publisher").open().await;
    let mut worker = cluster.connect(3, "worker").v4().persistent().open().await;
    tokio::join!(
        publish(&publisher, "jobs", BACKLOG..ALL),
        receive(&mut worker, 0..ALL)
    );
    worker.expect_no_more(&publisher, "jobs").await;
    files_are_gone(&cluster).await;
    replicas_agree(&cluster).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_backlog_that_drains_during_its_export_is_restored_whole() {
    // More than the sockets of an unread export hold.
    const BACKLOG: u64 = 16 * IN_MEMORY;
    let (old, new) = tokio::join!(start(1), start(1));
    subscribe_and_leave(old.connect(1, "worker"), "jobs").await;
    let publisher = old.connect(1, "publisher").open().await;
    publish(&publisher, "jobs", 0..BACKLOG).await;

    let api = old.node(1).http_address();
    // With HTTP/1.0 the answer has no chunks, and ends with the connection.
    let request = format!("GET /api/v1/backup HTTP/1.0\r\nHost: {api}\r\n\r\n");
    let mut export = TcpStream::connect(api).await.expect("the API listens");
    export
        .write_all(request.as_bytes())
        .await
        .expect("a request");
    // The node has chosen the state to export once it sends a part of the backlog.
    let mut answer = vec![0; 2 * PAYLOAD_BYTES];
    within("an export", START, export.read_exact(&mut answer))
        .await
        .expect("its first part");
    let mut worker = old.connect(1, "worker").persistent().open().await;
    receive(&mut worker, 0..BACKLOG).await;
    has_queued(&old, "worker", 0).await;
    within("the export's end", START, export.read_to_end(&mut answer))
        .await
        .expect("its rest");
    files_are_gone(&old).await;

    let head = answer.windows(4).position(|bytes| bytes == b"\r\n\r\n");
    let file = NamedTempFile::new().expect("a file");
    fs::write(&file, &answer[head.expect("an HTTP answer") + 4..]).expect("a backup");
    let import = format!("import {}", file.path().display());
    Ctl::of(&new).await.ok(&import).await;
    has_queued(&new, "worker", BACKLOG).await;
    is_on_disk(&new, BACKLOG).await;
    let publisher = new.connect(1, "publisher").open().await;
    publish(&publisher, "jobs", BACKLOG..BACKLOG + 1).await;
    let mut worker = new.connect(1, "worker").persistent().open().await;
    receive(&mut worker, 0..BACKLOG + 1).await;
    files_are_gone(&new).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_purge_counts_the_messages_on_disk_and_removes_their_files() {
    const BACKLOG: u64 = 3 * IN_MEMORY;
    let cluster = start(1).await;
    subscribe_and_leave(cluster.connect(1, "worker"), "jobs").await;
    let publisher = cluster.connect(1, "publisher").open().await;
    publish(&publisher, "jobs", 0..BACKLOG).await;
    is_on_disk(&cluster, BACKLOG).await;
    let ctl = Ctl::of(&cluster).await;
    let listed = ctl.ok("queue worker").await;
    assert!(listed.contains("The next ones: --after"), "{listed}");
    for line in ["purge queue worker --dry-run", "purge queue worker --yes"] {
        assert_eq!(ctl.json(line).await["count"], BACKLOG, "{line}");
    }
    files_are_gone(&cluster).await;
    let mut worker = cluster.connect(1, "worker").persistent().open().await;
    worker.expect_no_more(&publisher, "jobs").await;
}

/// Expects `count` messages with rising numbers.
async fn receive_with_gaps(client: &mut Client, count: u64) {
    let mut numbers = Vec::new();
    for _ in 0..count {
        numbers.push(number_of(&client.next_message(START).await));
    }
    assert!(numbers.is_sorted_by(|a, b| a < b), "{numbers:?}");
}

async fn is_reported(cluster: &Cluster, counter: &str, lost: u64) {
    eventually(&format!("{lost} in {counter}"), START, async || {
        let reported = cluster.reported_loss(counter, "worker").await;
        (reported == lost).then_some(()).ok_or(reported.to_string())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_message_beyond_the_disk_space_of_backlogs_is_reported() {
    const SENT: u64 = 8 * IN_MEMORY;
    let cluster = start_with_disk(1, "4MiB").await;
    subscribe_and_leave(cluster.connect(1, "worker"), "jobs").await;
    let publisher = cluster.connect(1, "publisher").v4().open().await;
    publish(&publisher, "jobs", 0..SENT).await;
    let row = cluster.node(1).http().json("/api/v1/clients/worker").await;
    let queued = row["mqueue_len"].as_u64().expect("a length");
    assert!(queued > 2 * IN_MEMORY, "{row}");
    is_reported(&cluster, "messages.dropped.no_disk", SENT - queued).await;
    let mut worker = cluster.connect(1, "worker").persistent().open().await;
    receive_with_gaps(&mut worker, queued).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_bad_bit_in_the_only_copy_costs_one_message_which_is_reported() {
    const BACKLOG: u64 = 3 * IN_MEMORY;
    let mut cluster = start(1).await;
    subscribe_and_leave(cluster.connect(1, "worker"), "jobs").await;
    let publisher = cluster.connect(1, "publisher").open().await;
    publish(&publisher, "jobs", 0..BACKLOG).await;
    let node = cluster.node_mut(1);
    node.sigterm_and_wait(START).await;
    // `recover` replaces the log with a snapshot, so only the files have the backlog.
    let dir = node.data_dir().to_owned();
    fs::remove_file(dir.join("raft/state/db")).expect("a file");
    let path = dir.display().to_string();
    let ran = run_program(&["recover", "--yes", "--data-dir", &path], &[]).await;
    assert_eq!(ran.code, Some(0), "{ran:?}");
    let files = dir.join("streams").read_dir().expect("a folder").flatten();
    let segment = files.map(|file| file.path()).min().expect("a segment");
    let mut bytes = fs::read(&segment).expect("a file");
    bytes[PAYLOAD_BYTES / 2] ^= 1;
    fs::write(&segment, bytes).expect("a file");

    cluster.start_all();
    cluster.all_ready().await;
    let mut worker = cluster.connect(1, "worker").persistent().open().await;
    receive_with_gaps(&mut worker, BACKLOG - 1).await;
    is_reported(&cluster, "messages.dropped.damaged", 1).await;
}

/// Expects each number below `count` once, in any order.
async fn receive_jobs(member: &mut Client, count: u64) {
    let mut missing = BTreeSet::from_iter(0..count);
    while !missing.is_empty() {
        let Some(job) = member.message_within(START).await else {
            panic!("these jobs are missing: {missing:?}");
        };
        let number = number_of(&job);
        assert!(missing.remove(&number), "job {number} came twice");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_jobs_on_disk_of_an_absent_member_reach_another() {
    const JOBS: u64 = 3 * IN_MEMORY;
    let cluster = start(1).await;
    subscribe_and_leave(cluster.connect(1, "absent"), "$share/g/jobs").await;
    let publisher = cluster.connect(1, "publisher").open().await;
    publish(&publisher, "jobs", 0..JOBS).await;
    is_on_disk(&cluster, JOBS).await;
    let mut heir = cluster.connect(1, "heir").persistent().open().await;
    heir.subscribed("$share/g/jobs", 1).await;
    receive_jobs(&mut heir, JOBS).await;
    files_are_gone(&cluster).await;
}

/// The heir is offline at the kick, so no job moves before it.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_jobs_on_disk_of_a_kicked_member_reach_another() {
    const JOBS: u64 = 2 * IN_MEMORY;
    let cluster = start(1).await;
    subscribe_and_leave(cluster.connect(1, "kicked"), "$share/g/jobs").await;
    let publisher = cluster.connect(1, "publisher").open().await;
    publish(&publisher, "jobs", 0..JOBS).await;
    is_on_disk(&cluster, JOBS).await;
    subscribe_and_leave(cluster.connect(1, "heir"), "$share/g/jobs").await;
    kick(&cluster, "kicked").await;
    // The jobs move one by one, so each part has a deadline of its own.
    for count in (0..=JOBS).step_by(WINDOW) {
        eventually(&format!("{count} jobs for the heir"), START, async || {
            let http = cluster.node(1).http();
            let row = http.try_json("/api/v1/clients/heir").await?;
            let has_moved = row["mqueue_len"].as_u64() >= Some(count);
            has_moved.then_some(()).ok_or(row.to_string())
        })
        .await;
    }
    let mut heir = cluster.connect(1, "heir").persistent().open().await;
    receive_jobs(&mut heir, JOBS).await;
    files_are_gone(&cluster).await;
}

/// The export begins right after the kick, while the jobs still move to the heir.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_backup_has_the_jobs_on_disk_of_a_kicked_member() {
    const JOBS: u64 = 2 * IN_MEMORY;
    let (old, new) = tokio::join!(start(1), start(1));
    subscribe_and_leave(old.connect(1, "kicked"), "$share/g/jobs").await;
    let publisher = old.connect(1, "publisher").open().await;
    publish(&publisher, "jobs", 0..JOBS).await;
    is_on_disk(&old, JOBS).await;
    subscribe_and_leave(old.connect(1, "heir"), "$share/g/jobs").await;
    let ctl = Ctl::of(&old).await;
    let folder = tempfile::tempdir().expect("a folder");
    let file = folder.path().join("backup").display().to_string();
    kick(&old, "kicked").await;
    // On a slow machine, the export may give up its wait for the jobs.
    eventually("a backup", START, async || {
        let ran = ctl.run(&format!("export {file}"), "").await;
        (ran.code == Some(0)).then_some(()).ok_or(ran.stderr)
    })
    .await;

    Ctl::of(&new).await.ok(&format!("import {file}")).await;
    has_queued(&new, "heir", JOBS).await;
    let mut heir = new.connect(1, "heir").persistent().open().await;
    receive_jobs(&mut heir, JOBS).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_corrected_revocation_loses_nothing_and_a_denied_topic_is_never_delivered() {
    const BACKLOG: u64 = 4 * IN_MEMORY;
    const STEP: u64 = IN_MEMORY / 2;
    let cluster = start(1).await;
    add_role(&cluster, "all", "#").await;
    add_role(&cluster, "app", "m/#").await;
    let writer = add_user(&cluster, "writer", &["all"]).await;
    let ann = add_user(&cluster, "ann", &["app"]).await;
    let connect = || ann.connect(&cluster, 1, "worker").persistent();
    subscribe_and_leave(connect(), "m/#").await;
    let publisher = writer.connect(&cluster, 1, "publisher").open().await;
    for first in (0..BACKLOG).step_by(STEP as usize) {
        publish(&publisher, "m/open", first..first + STEP).await;
        publish(&publisher, "m/secret", BACKLOG..BACKLOG + 2).await;
    }
    is_on_disk(&cluster, BACKLOG).await;

    change(&cluster, "/users/ann", json!({"roles": []})).await;
    let mut worker = connect().open().await;
    eventually("a suspended session", START, async || {
        let http = cluster.node(1).http();
        let row = http.try_json("/api/v1/clients/worker").await?;
        let is_suspended = !row["suspended"].is_null();
        is_suspended.then_some(()).ok_or(row.to_string())
    })
    .await;
    let secret = json!({"add_rules": [{"action": "receive", "topic": "m/secret", "allow": false}]});
    change(&cluster, "/roles/app", secret).await;
    assert_eq!(worker.arrived().len(), 0);
    change(&cluster, "/users/ann", json!({"roles": ["app"]})).await;
    receive(&mut worker, 0..BACKLOG).await;
    worker.expect_no_more(&publisher, "m/fence").await;
    files_are_gone(&cluster).await;
}
