//! Writes the archives of data directories for a folder of `tests/released`: of one node and of three, each ended by
//! SIGTERM and by SIGKILL, and of one node with waiting broadcasts.
//!
//! `RAFTMQ_BIN=<the released program> released_data <folder>`

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use raftmq_cluster_tests::{
    Archive, Client, Cluster, Crowd, RawClient, Released, ReleasedBroadcasts, ReleasedSession,
    SOON, START, Setup, number_of, numbered, packet, run_program,
};
use serde_json::json;

/// Persistent sessions in an archive.
const SESSIONS: u64 = 12;
/// Retained messages in an archive.
const RETAINED: usize = 12;
const BANNED: &str = "kept-out";
/// Names with ASCII letters, a space and non-ASCII characters.
const NAMES: [&str; 4] = ["door", "küche", "a b", "房间"];
/// Enough subscribers to make a message a broadcast, which then has nine slices.
const CROWD: Crowd = Crowd {
    clients: 8_200,
    filters: 2,
};
/// Broadcasts that are published together. Their slices take long enough for a kill to come first.
const BROADCASTS: u64 = 8;

#[tokio::main]
async fn main() {
    let folder = std::env::args_os().nth(1).map(PathBuf::from);
    let folder = folder.expect("a folder for the archives");
    for nodes in [1, 3] {
        for signal in ["sigterm", "sigkill"] {
            let archive = folder.join(format!("{nodes}-{signal}.tar.gz"));
            write(&archive, nodes, signal == "sigkill").await;
            println!("{}", archive.display());
        }
    }
    let archive = folder.join("1-broadcasts.tar.gz");
    write_broadcasts(&archive).await;
    println!("{}", archive.display());
}

/// Sessions that expire would be gone when the archive is opened.
async fn without_expiry(nodes: u64) -> Cluster {
    let never = format!("{}s", u32::MAX);
    let setup = Setup::nodes(nodes)
        .production_timing()
        .set("RAFTMQ_MQTT_MAX_SESSION_EXPIRY", &never)
        .set("RAFTMQ_MQTT_SESSION_EXPIRY_DEFAULT", &never);
    let cluster = setup.start().await;
    cluster.links_up().await;
    cluster
}

async fn run(arguments: &[&str]) {
    let ran = run_program(arguments, &[]).await;
    assert_eq!(ran.code, Some(0), "{arguments:?}: {ran:?}");
}

/// Some broadcasts wait in the snapshot, which `recover` writes, and others in the log behind it.
async fn write_broadcasts(file: &Path) {
    let mut cluster = without_expiry(1).await;
    CROWD.gather(&cluster).await;
    kill_during_broadcasts(&mut cluster, 0).await;
    let dir = cluster.node(1).data_dir().display().to_string();
    run(&["recover", "--yes", "--data-dir", &dir]).await;
    let replaced = Path::new(&dir).join("before-recovery-1");
    std::fs::remove_dir_all(replaced).expect("the old files are deleted");
    cluster.start_all();
    cluster.all_ready().await;
    kill_during_broadcasts(&mut cluster, BROADCASTS).await;
    let expected = ReleasedBroadcasts {
        clients: CROWD.clients,
        messages: 2 * BROADCASTS,
    };
    Archive::empty().write(file, &cluster, &expected);
}

/// A client's next PUBLISH waits for its broadcast, so each has its own publisher. An ordinary subscriber gets the QoS 2
/// message of a persistent publisher when it is stored, and the publisher gets PUBREC after the last slice.
async fn kill_during_broadcasts(cluster: &mut Cluster, first: u64) {
    let mut ordinary = cluster.connect(1, "ordinary").open().await;
    ordinary.subscribed("all", 2).await;
    let mut publishers = Vec::new();
    for number in first..first + BROADCASTS {
        let id = format!("publisher-{number}");
        let (publisher, _) = RawClient::connect(cluster.node(1).mqtt(), 4, &id, false).await;
        publishers.push(publisher);
    }
    for (number, publisher) in (first..).zip(&mut publishers) {
        let publish = packet::publish(4, "all", 2, 1, &numbered(number));
        publisher.send(&publish).await;
        assert_eq!(number_of(&ordinary.next_message(START).await), number);
    }
    cluster.kill_all();
    for publisher in publishers.iter_mut().rev().take(2) {
        let answers = publisher.frames_until_closed(SOON).await;
        assert!(answers.is_empty(), "the kill came too late: run again");
    }
}

async fn write(file: &Path, nodes: u64, kill: bool) {
    let mut cluster = without_expiry(nodes).await;
    let publisher = cluster.connect(nodes, "publisher").open().await;
    let mut sessions = BTreeMap::new();
    for number in 0..SESSIONS {
        let name = format!("{}{number}", NAMES[number as usize % NAMES.len()]);
        let session = session(&cluster, &publisher, number, &name).await;
        sessions.insert(name, session);
    }
    let released = Released {
        nodes,
        sessions,
        retained: retained(&publisher).await,
        banned: BANNED.into(),
    };
    publisher.disconnect().await;
    let ban = json!({"as": "clientid", "who": BANNED, "reason": "test"});
    let answer = cluster.node(1).http().post("/api/v1/banned", &ban).await;
    assert_eq!(answer.status, 200, "{answer:?}");
    let archive = Archive::empty();
    let url = format!("http://{}", cluster.node(1).http_address());
    let backup = archive.backup().display().to_string();
    run(&["ctl", "--url", &url, "export", &backup]).await;
    for id in cluster.ids() {
        match kill {
            true => cluster.node_mut(id).kill9(),
            false => cluster.node(id).sigterm(),
        }
    }
    for id in cluster.ids().into_iter().filter(|_| !kill) {
        cluster.node_mut(id).wait_exit(START).await;
    }
    archive.write(file, &cluster, &released);
}

/// Every third client receives some messages without acknowledging them. The rest is published while it is offline.
async fn session(
    cluster: &Cluster,
    publisher: &Client,
    number: u64,
    name: &str,
) -> ReleasedSession {
    let node = number % cluster.ids().len() as u64;
    let filters = BTreeMap::from([
        (format!("own/{number}/#"), 2),
        (format!("plus/+/{}", number % 3), 1),
        (format!("exact/{name}"), 0),
    ]);
    let mut client = RawClient::open(cluster.node(node + 1).mqtt()).await;
    client.send(&connect(name)).await;
    let connack = client.next_frame(SOON).await.expect("a CONNACK");
    assert_eq!(connack.connack_code(), 0, "{name}");
    for (filter, qos) in &filters {
        client.send(&packet::subscribe(5, 1, filter, *qos)).await;
        let suback = client.next_frame(SOON).await.expect("a SUBACK");
        assert_eq!(suback.body.last(), Some(qos), "{name}: {filter}");
    }
    let in_flight = if number.is_multiple_of(3) { 4 } else { 0 };
    let mut messages = Vec::new();
    for place in 0..in_flight {
        messages.push(published(publisher, number, place).await);
        let publish = client.next_frame(SOON).await.expect("a PUBLISH");
        assert_eq!(publish.kind(), 3, "{publish:?}");
    }
    client.send(&packet::DISCONNECT).await;
    client.frames_until_closed(SOON).await;
    for place in in_flight..in_flight + 2 + number % 5 {
        messages.push(published(publisher, number, place).await);
    }
    ReleasedSession {
        filters,
        messages,
        node,
    }
}

/// CONNECT for MQTT 5 of a session that never ends.
fn connect(name: &str) -> Vec<u8> {
    let (clean, keep_alive_seconds) = (0, 60);
    let mut body = packet::string("MQTT");
    body.extend([5, clean, 0, keep_alive_seconds]);
    body.extend([5, 0x11, 0xFF, 0xFF, 0xFF, 0xFF]);
    body.extend(packet::string(name));
    packet::framed(0x10, &body)
}

/// Publishes with QoS 1 and 2 in turn; the topic ends with the QoS.
async fn published(publisher: &Client, number: u64, place: u64) -> (String, String) {
    let qos = 1 + (place % 2) as u8;
    let topic = format!("own/{number}/{qos}");
    let length = (number * 37 + place * 61) as usize % 300;
    let payload = format!("{place}-{}", "z".repeat(length));
    let sent = publisher.publish(&topic, qos, payload.clone()).await;
    sent.expect("the message is acknowledged");
    (topic, payload)
}

/// Each retained message replaces an older one. The last message is deleted again.
async fn retained(publisher: &Client) -> BTreeMap<String, String> {
    let mut kept = BTreeMap::new();
    for number in 0..=RETAINED {
        let topic = format!("kept/{}{number}", NAMES[number % NAMES.len()]);
        let payload = "v".repeat(1 + number * 23);
        for value in ["old", payload.as_str()] {
            let sent = publisher.publish_retained(&topic, 1, value.to_owned());
            sent.await.expect("the message is acknowledged");
        }
        kept.insert(topic, payload);
    }
    let (topic, _) = kept.pop_last().expect("a message");
    let deleted = publisher.publish_retained(&topic, 1, "").await;
    deleted.expect("the message is deleted");
    kept
}
