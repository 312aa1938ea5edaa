//! The import of the journals of 0.1.0, when nodes die in the middle of it, come late, or never come.
//!
//! `tests/released/README.md` describes the sessions of `3-in-turn.tar.gz`.

use std::path::Path;
use std::process::Command;
use std::time::{Duration, SystemTime};

use raftmq_cluster_tests::{
    Cluster, Ran, RawClient, Released, SOON, START, Setup, SmallDisk, eventually, packet,
    run_program,
};
use serde_json::json;

use super::majority::{MAJORITY, start_majority};

const COMPLETE: &str = "all sessions are imported";
/// The packets for the session that has a state on node 3 and one on node 2.
const MOVED: [&str; 6] = [
    "PUBREL 2",
    "2 again as 3",
    "3 again as 4",
    "5 again as 4096",
    "4",
    "6",
];

fn unpacked(nodes: u64, name: &str) -> Cluster {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/released/0.1.0-f7d302f");
    let cluster = Setup::nodes(nodes).build();
    let _contents = Released::unpack(&folder.join(format!("{nodes}-{name}.tar.gz")), &cluster);
    cluster
}

async fn until(what: &str, mut is_so: impl FnMut() -> bool) {
    eventually(what, START, async || {
        is_so().then_some(()).ok_or_else(String::new)
    })
    .await;
}

async fn logged(cluster: &Cluster, node: u64, text: &str) {
    until(text, || cluster.node(node).log_text().contains(text)).await;
}

async fn resume(cluster: &Cluster, node: u64, id: &str) -> RawClient {
    let (client, connack) = RawClient::connect(cluster.node(node).mqtt(), 4, id, false).await;
    assert_eq!(connack.body[..], [1, 0], "the session of {id}");
    client
}

/// Resumes a session, and returns its pending PUBLISH and PUBREL packets.
async fn pending(cluster: &Cluster, node: u64, id: &str) -> Vec<String> {
    let mut client = resume(cluster, node, id).await;
    client.send(&packet::publish(4, id, 1, 1, b"fence")).await;
    let (mut packets, mut received) = (Vec::new(), Vec::new());
    loop {
        let frame = client.next_frame(SOON).await.expect("a packet");
        let number_at = |at: usize| u16::from_be_bytes([frame.body[at], frame.body[at + 1]]);
        if frame.kind() == 6 {
            if !received.contains(&number_at(0)) {
                packets.push(format!("PUBREL {}", number_at(0)));
            }
            client
                .send(&packet::acknowledgement(0x70, number_at(0)))
                .await;
        } else if frame.kind() == 3 {
            let topic_end = 2 + usize::from(number_at(0));
            let packet_id = number_at(topic_end);
            let payload = String::from_utf8_lossy(frame.body[topic_end + 2..].trim_ascii_end());
            let (is_dup, is_qos_2) = (frame.first & 0b1000 != 0, frame.first & 0b100 != 0);
            match &*payload {
                "fence" => return packets,
                _ if is_dup => packets.push(format!("{payload} again as {packet_id}")),
                _ => packets.push(payload.to_string()),
            }
            received.push(packet_id);
            let answer = if is_qos_2 { 0x50 } else { 0x40 };
            client
                .send(&packet::acknowledgement(answer, packet_id))
                .await;
        }
    }
}

fn numbers(count: u32) -> Vec<String> {
    (0..count).map(|number| number.to_string()).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nodes_that_die_in_the_middle_of_the_import_lose_and_repeat_nothing() {
    let mut cluster = unpacked(3, "in-turn");
    // sled writes beyond the limits below when it opens the old Raft log. A node alone converts that log, and imports nothing.
    for id in 1..=3 {
        cluster.node_mut(id).start();
        let old_log = cluster.node(id).data_dir().join("log");
        until("the Raft log is converted", || !old_log.exists()).await;
        cluster.node_mut(id).kill9();
    }
    // The kernel kills a node inside the write that takes its Raft log beyond 3 MiB, then 6 MiB. The journals have 9 MiB.
    for blocks in [6_144, 12_288] {
        let script = format!(r#"ulimit -c 0; ulimit -f {blocks}; exec "$0" "$@""#);
        let limited = ["sh", "-c", &script];
        (1..=3).for_each(|id| cluster.node_mut(id).set_launcher(&limited));
        cluster.start_all();
        until("a node dies", || {
            (1..=3).any(|id| !cluster.node_mut(id).is_running())
        })
        .await;
        (1..=3).for_each(|id| cluster.node_mut(id).kill9());
    }
    (1..=3).for_each(|id| cluster.node_mut(id).set_launcher(&[]));
    cluster.start_all();
    for node in cluster.nodes() {
        let aside = node.data_dir().join("sessions.imported");
        until("the journal is put aside", || aside.exists()).await;
    }
    cluster.all_ready().await;
    let logs: String = cluster.nodes().iter().map(|node| node.log_text()).collect();
    assert!(logs.contains("continues where it was interrupted"));

    for id in 1..=3 {
        assert_eq!(
            pending(&cluster, id % 3 + 1, &format!("bulk{id}")).await,
            numbers(96)
        );
    }
    assert_eq!(pending(&cluster, 1, "moved").await, MOVED);
    // The messages of a node that starts late follow the others.
    let mut offline = pending(&cluster, 2, "offline").await;
    offline.sort();
    assert_eq!(offline, numbers(4));

    // The publisher's packet identifier is still in use [MQTT-4.3.3-10].
    let mut sender = resume(&cluster, 3, "sender").await;
    let mut repeat = packet::publish(4, "receiver", 2, 7, b"0");
    repeat[0] |= 0b1000;
    sender.send(&repeat).await;
    assert_eq!(sender.next_frame(SOON).await.expect("PUBREC").kind(), 5);
    assert_eq!(pending(&cluster, 2, "receiver").await, ["0"]);
}

/// Starts nodes 1 and 2, and publishes one message for the session "idle" of node 3.
async fn without_node_3() -> Cluster {
    let mut cluster = unpacked(3, "in-turn");
    let http = cluster.node(1).http().clone();
    start_majority(&mut cluster, &http).await;
    for id in MAJORITY {
        logged(&cluster, id, "sessions wait for the journal of node 3").await;
    }
    let publisher = cluster.connect(1, "publisher").open().await;
    assert_eq!(publisher.publish("idle", 1, "new").await, Ok(0));
    cluster
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_the_sessions_with_a_state_on_a_late_node_wait_for_it() {
    let mut cluster = without_node_3().await;
    assert_eq!(pending(&cluster, 2, "receiver").await, ["0"]);
    assert!(pending(&cluster, 2, "memory").await.is_empty());
    let address = cluster.node(1).mqtt();
    let waiting = ["offline", "moved"].map(|id| RawClient::connect(address, 5, id, false));
    for (_, connack) in futures::future::join_all(waiting).await {
        assert_eq!(connack.connack_code(), 0x88);
    }
    let anew = cluster
        .connect(1, "bulk3")
        .expiry_seconds(3_600)
        .open()
        .await;
    anew.subscribed("bulk3", 1).await;
    anew.disconnect().await;

    cluster.node_mut(3).start();
    logged(&cluster, 3, COMPLETE).await;
    assert_eq!(pending(&cluster, 1, "moved").await, MOVED);
    assert_eq!(pending(&cluster, 2, "offline").await, numbers(4));
    assert_eq!(pending(&cluster, 3, "idle").await, ["new"]);
    assert!(pending(&cluster, 3, "bulk3").await.is_empty());
}

async fn only_the_journal_of_node_3_is_lost(cluster: &Cluster) {
    logged(cluster, 1, COMPLETE).await;
    assert_eq!(pending(cluster, 1, "moved").await, ["5 again as 4096", "6"]);
    assert_eq!(pending(cluster, 2, "offline").await, ["1", "2", "3"]);
    assert_eq!(pending(cluster, 1, "idle").await, ["new"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn sessions_go_on_when_their_lost_node_is_removed() {
    let cluster = without_node_3().await;
    eventually("node 3 is removed", START, async || {
        let answer = cluster
            .node(1)
            .http()
            .delete("/api/v1/cluster/nodes/3")
            .await;
        (answer.status == 200).then_some(()).ok_or(answer.body)
    })
    .await;
    only_the_journal_of_node_3_is_lost(&cluster).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn sessions_go_on_when_their_lost_node_is_replaced() {
    let mut cluster = without_node_3().await;
    cluster.node_mut(3).wipe();
    cluster.node_mut(3).set("RAFTMQ_CLUSTER_JOIN", "true");
    cluster.node_mut(3).start();
    let body = json!({ "address": cluster.node(3).rpc().to_string() });
    eventually("node 3 joins", START, async || {
        let answer = cluster
            .node(1)
            .http()
            .put_json("/api/v1/cluster/nodes/3", &body)
            .await;
        (answer.status == 200).then_some(()).ok_or(answer.body)
    })
    .await;
    only_the_journal_of_node_3_is_lost(&cluster).await;
}

async fn check(data_dir: &Path) -> (Option<i32>, String) {
    let arguments = ["check", "--data-dir", data_dir.to_str().expect("text")];
    let Ran {
        code,
        stdout,
        stderr,
    } = run_program(&arguments, &[]).await;
    (code, stdout + &stderr)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_damaged_journal_is_reported_before_the_directory_changes() {
    let mut cluster = unpacked(1, "sigkill");
    let data_dir = cluster.node(1).data_dir().to_owned();
    let read = |name| std::fs::read(data_dir.join(name)).expect("a file");
    let identity = read("identity");
    let (code, said) = check(&data_dir).await;
    assert!(
        code == Some(0) && said.contains("61 pending deliveries"),
        "{said}"
    );

    let segment = "sessions/0000000001.seg";
    let mut bytes = read(segment);
    bytes[1_000] ^= 1;
    std::fs::write(data_dir.join(segment), bytes).expect("a file");
    let damaged = "the journal of sessions is damaged";
    let (code, said) = check(&data_dir).await;
    assert!(code != Some(0) && said.contains(damaged), "{said}");
    cluster.start_all();
    assert!(
        cluster
            .node_mut(1)
            .wait_exit(START)
            .await
            .log
            .contains(damaged)
    );
    assert_eq!(read("identity"), identity);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_import_waits_for_disk_space_and_a_connect_waits_for_the_import() {
    let mut cluster = unpacked(1, "sigterm");
    let old = cluster.node(1).data_dir().to_owned();
    let Some(disk) = SmallDisk::mount(&old.with_file_name("disk"), 64 << 20) else {
        return;
    };
    let data_dir = disk.path().join("data");
    let moved = Command::new("mv").arg(old).arg(&data_dir).status();
    assert!(moved.expect("mv runs").success());
    cluster.node_mut(1).set_data_dir(&data_dir);
    disk.fill(28 << 20);
    let lack = "this node needs 33 MiB of free disk space";
    assert!(check(&data_dir).await.1.contains(lack));
    cluster.start_all();
    logged(
        &cluster,
        1,
        &format!("the import of the journals waits: {lack}"),
    )
    .await;
    let mut client = RawClient::open(cluster.node(1).mqtt()).await;
    client.send(&packet::connect(4, "door0", false, 30)).await;
    disk.make_room();
    assert_eq!(
        client.next_frame(SOON).await.expect("CONNACK").body[..],
        [1, 0]
    );
    assert_eq!(client.next_frame(SOON).await.expect("PUBLISH").kind(), 3);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_journal_is_imported_once_and_removed_after_a_day() {
    let mut cluster = unpacked(1, "sigterm");
    let data_dir = cluster.node(1).data_dir().to_owned();
    let aside = data_dir.join("sessions.imported");
    cluster.start_all();
    until("the journal is put aside", || aside.exists()).await;
    cluster.node_mut(1).kill9();
    // As after a power cut that the renaming did not survive.
    std::fs::rename(&aside, data_dir.join("sessions")).expect("a folder");
    cluster.start_all();
    until("the journal is put aside again", || aside.exists()).await;
    cluster.node_mut(1).kill9();

    let yesterday = SystemTime::now() - Duration::from_secs(25 * 60 * 60);
    let folder = std::fs::File::open(&aside).expect("a folder");
    folder.set_modified(yesterday).expect("a time");
    cluster.start_all();
    until("the journal is removed", || !aside.exists()).await;
    cluster.all_ready().await;
    let mut client = cluster.connect(1, "door0").persistent().open().await;
    for _ in 0..6 {
        client.next_message(SOON).await;
    }
    let publisher = cluster.connect(1, "publisher").open().await;
    client.expect_no_more(&publisher, "own/0/fence").await;
}
