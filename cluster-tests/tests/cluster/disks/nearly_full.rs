//! A node with a nearly full disk refuses new persistent data with the standard's reason code, before a write fails:
//! messages for persistent sessions, new sessions, subscriptions, retained and delayed messages. Stored data stays, and
//! the node recovers when there is space.

use raftmq_cluster_tests::{
    Client, Cluster, Connect, NumberedStream, SOON, Setup, SmallDisk, eventually, numbered,
};
use serde_json::json;

/// Space for sled's initial files, both reserves, and some to fill.
const DISK_BYTES: u64 = 128 << 20;
/// Less than a node needs to accept new data, and more than it needs to run.
const LEFT_BYTES: u64 = 25 << 20;
/// Quota exceeded.
const QUOTA_EXCEEDED: u8 = 0x97;
/// The CONNACK code that replaces Quota exceeded before MQTT 5.
const SERVER_UNAVAILABLE: u8 = 3;
/// The SUBACK code that replaces Quota exceeded before MQTT 5.
const FAILURE: u8 = 0x80;

/// Publishes until the reason code is the expected one. The node checks its disk a few times a second.
async fn answers(publisher: &Client, topic: &str, expected: impl Fn(u8) -> bool) -> u8 {
    eventually("the expected answer", SOON, async || {
        match publisher.publish(topic, 1, "tried").await {
            Ok(code) if expected(code) => Ok(code),
            other => Err(format!("{other:?}")),
        }
    })
    .await
}

/// 3.1.1 [MQTT-4.8.0-2]: a packet that the server cannot process closes its connection.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_nearly_full_disk_refuses_messages_that_need_storing_and_loses_nothing() {
    let mut cluster = Setup::nodes(1).build();
    let folder = tempfile::tempdir().expect("a temporary folder");
    let Some(disk) = SmallDisk::mount(&folder.path().join("disk"), DISK_BYTES) else {
        return;
    };
    cluster
        .node_mut(1)
        .set_data_dir(&disk.path().join("node-1"));
    cluster.start_all();
    cluster.all_ready().await;
    let sleeper = cluster.connect(1, "sleeper").persistent();
    let first = sleeper.clone().open().await;
    first.subscribed("kept", 1).await;
    first.disconnect().await;
    let mut passing = cluster.connect(1, "passing").open().await;
    passing.subscribed("passing", 1).await;
    let publisher = cluster.connect(1, "publisher").open().await;
    let older = cluster.connect(1, "older").v4().open().await;
    let kept = publisher.publish("kept", 1, "before").await;
    assert!(kept.is_ok_and(|code| code < 0x80));

    disk.fill(LEFT_BYTES);
    let refused = answers(&publisher, "kept", |code| code >= 0x80).await;
    assert_eq!(refused, QUOTA_EXCEEDED);
    // Before MQTT 5 there is no negative acknowledgement.
    assert!(older.publish("kept", 1, "refused").await.is_err());
    let body = json!({"topic": "kept", "payload": "refused", "qos": 1});
    let http = cluster.node(1).http();
    let posted = http.post("/api/v1/mqtt/publish", &body).await;
    assert_eq!(
        (posted.status, &posted.json()["code"]),
        (503, &json!("not_kept"))
    );
    // Messages that need no storing are still delivered.
    let passed = publisher.publish("passing", 1, "passes").await;
    assert_eq!(passed, Ok(0));
    assert_eq!(passing.next_message(SOON).await.payload, "passes");

    disk.make_room();
    answers(&publisher, "kept", |code| code < 0x80).await;
    cluster.node_mut(1).kill9();
    cluster.node_mut(1).start();
    cluster.all_ready().await;
    let mut back = sleeper.open().await;
    assert_eq!(back.next_message(SOON).await.payload, "before");
    // These messages were accepted before the node noticed the full disk, or after space was freed.
    assert_eq!(back.next_message(SOON).await.payload, "tried");
}

/// A message needs space on a majority of the disks, wherever its subscriber was connected.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_with_space_refuses_messages_only_when_both_other_disks_are_nearly_full() {
    let mut cluster = Setup::nodes(3).production_timing().build();
    let folder = tempfile::tempdir().expect("a temporary folder");
    let mut disks = Vec::new();
    for id in [1, 2] {
        let Some(disk) = SmallDisk::mount(&folder.path().join(format!("disk-{id}")), DISK_BYTES)
        else {
            return;
        };
        cluster.node_mut(id).set_data_dir(&disk.path().join("node"));
        disks.push(disk);
    }
    cluster.start_all();
    cluster.all_ready().await;
    let sleeper = cluster.connect(1, "sleeper").persistent();
    let first = sleeper.clone().open().await;
    first.subscribed("kept", 1).await;
    first.disconnect().await;
    let member = cluster.connect(1, "member").persistent().open().await;
    member.subscribed("$share/group/shared", 1).await;
    member.disconnect().await;
    let local = cluster.connect(1, "local").open().await;
    let publisher = cluster.connect(3, "publisher").open().await;

    disks[0].fill(LEFT_BYTES);
    answers(&local, "shared", |code| code == QUOTA_EXCEEDED).await;
    assert_eq!(publisher.publish("kept", 1, numbered(0)).await, Ok(0));

    disks[1].fill(LEFT_BYTES);
    answers(&publisher, "shared", |code| code == QUOTA_EXCEEDED).await;
    assert_eq!(
        publisher.publish("kept", 1, numbered(99)).await,
        Ok(QUOTA_EXCEEDED)
    );

    disks[1].make_room();
    answers(&publisher, "shared", |code| code == 0).await;
    assert_eq!(publisher.publish("kept", 1, numbered(1)).await, Ok(0));
    let mut back = sleeper.open().await;
    NumberedStream::receive(&mut back, 1, SOON)
        .await
        .assert_exactly(2);
}

/// Connects until the CONNACK has the expected code. `None` expects success.
async fn lets_in(connect: &Connect, expected: Option<u8>) {
    eventually("the expected CONNACK", SOON, async || {
        let code = connect.clone().try_open().await.err().map(|no| no.code);
        match code == expected.map(Some) {
            true => Ok(()),
            false => Err(format!("{code:?}")),
        }
    })
    .await;
}

/// One node with this value of `mqtt.sessions`. `None` if this user may not mount a disk.
async fn one_node(sessions: &str) -> Option<(Cluster, SmallDisk, tempfile::TempDir)> {
    let setup = Setup::nodes(1).set("RAFTMQ_MQTT_SESSIONS", sessions);
    let mut cluster = setup.build();
    let folder = tempfile::tempdir().expect("a temporary folder");
    let disk = SmallDisk::mount(&folder.path().join("disk"), DISK_BYTES)?;
    let data_dir = disk.path().join("node-1");
    cluster.node_mut(1).set_data_dir(&data_dir);
    cluster.start_all();
    cluster.all_ready().await;
    Some((cluster, disk, folder))
}

/// `sessions` selects disk or memory.
async fn nothing_new_is_taken(sessions: &str) {
    let Some((cluster, disk, _folder)) = one_node(sessions).await else {
        return;
    };
    let sleeper = cluster.connect(1, "sleeper").persistent();
    let first = sleeper.clone().open().await;
    first.subscribed("kept", 1).await;
    first.disconnect().await;
    let mut client = cluster.connect(1, "client").open().await;
    client.subscribed("retained/#", 1).await;
    client.subscribed("$share/group/had", 1).await;
    let older = cluster.connect(1, "older").v4().open().await;
    for (topic, payload) in [("kept", "before"), ("retained/old", "old")] {
        let taken = client.publish_retained(topic, 1, payload).await;
        assert!(taken.is_ok_and(|code| code < 0x80), "{topic}");
    }
    assert_eq!(client.next_message(SOON).await.payload, "old");

    disk.fill(LEFT_BYTES);
    let newcomer = cluster.connect(1, "newcomer");
    lets_in(&newcomer, Some(QUOTA_EXCEEDED)).await;
    lets_in(&newcomer.clone().v4(), Some(SERVER_UNAVAILABLE)).await;
    let mut back = sleeper.clone().open().await;
    assert!(back.session_present());
    assert_eq!(back.next_message(SOON).await.payload, "before");

    for (filter, code) in [("new", QUOTA_EXCEEDED), ("retained/#", 1)] {
        let filters = [raftmq_cluster_tests::Filter::new(filter, 1)];
        assert_eq!(client.subscribe(&filters).await, Ok(vec![code]), "{filter}");
    }
    assert_eq!(client.next_message(SOON).await.payload, "old");
    client.subscribed("$share/group/had", 0).await;
    let filters = [raftmq_cluster_tests::Filter::new("new", 1)];
    assert_eq!(older.subscribe(&filters).await, Ok(vec![FAILURE]));
    let http = cluster.node(1).http();
    let body = json!({"topic": "new", "clientid": "client", "qos": 1});
    let subscribed = http.post("/api/v1/mqtt/subscribe", &body).await;
    assert_eq!(subscribed.json(), json!({"new": false}));
    assert_eq!(client.unsubscribe("$share/group/had").await, Ok(vec![0]));

    let refused = client.publish_retained("retained/new", 1, "refused").await;
    assert_eq!(refused, Ok(QUOTA_EXCEEDED));
    let refused = client.publish_retained("retained/new", 2, "refused").await;
    assert_eq!(refused, Ok(QUOTA_EXCEEDED));
    let refused = client.publish("$delayed/1/retained/late", 1, "refused");
    assert_eq!(refused.await, Ok(QUOTA_EXCEEDED));
    let body = json!({"topic": "retained/new", "payload": "refused", "retain": true});
    let posted = http.post("/api/v1/mqtt/publish", &body).await;
    assert_eq!(posted.json()["code"], "not_kept");
    let unacknowledged = client.publish_retained("retained/new", 0, "passes").await;
    assert!(unacknowledged.is_ok());
    assert_eq!(client.next_message(SOON).await.payload, "passes");
    let removed = client.publish_retained("retained/old", 1, "").await;
    assert!(removed.is_ok_and(|code| code < 0x80));
    assert_eq!(client.next_message(SOON).await.payload, "");
    let retained = http.json("/api/v1/stats").await;
    assert_eq!(retained[0]["stats"]["retaineds.count"], 1, "{retained}");
    let doctor = http.json("/api/v1/cluster/doctor").await.to_string();
    assert!(doctor.contains("it refuses new sessions"), "{doctor}");
    // Before MQTT 5 there is no negative acknowledgement.
    let refused = older.publish_retained("retained/new", 1, "refused").await;
    assert!(refused.is_err());

    disk.make_room();
    lets_in(&newcomer, None).await;
    client.subscribed("new", 1).await;
    let taken = client.publish_retained("retained/new", 1, "taken").await;
    assert!(taken.is_ok_and(|code| code < 0x80));
    assert_eq!(client.next_message(SOON).await.payload, "taken");
    let taken = client.publish("$delayed/1/retained/late", 1, "late").await;
    assert!(taken.is_ok_and(|code| code < 0x80));
    assert_eq!(client.next_message(SOON).await.payload, "late");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_nearly_full_disk_refuses_new_table_entries_until_there_is_space() {
    nothing_new_is_taken("durable").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_nearly_full_disk_refuses_new_table_entries_with_in_memory_sessions() {
    nothing_new_is_taken("memory").await;
}

/// Each node checks only its own disk.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn other_nodes_accept_the_clients_that_a_full_node_refuses() {
    let mut cluster = Setup::nodes(3).production_timing().build();
    let folder = tempfile::tempdir().expect("a temporary folder");
    let Some(disk) = SmallDisk::mount(&folder.path().join("disk"), DISK_BYTES) else {
        return;
    };
    let data_dir = disk.path().join("node-1");
    cluster.node_mut(1).set_data_dir(&data_dir);
    cluster.start_all();
    cluster.all_ready().await;
    let passing = cluster.connect(1, "passing").open().await;

    disk.fill(LEFT_BYTES);
    let newcomer = cluster.connect(1, "newcomer");
    lets_in(&newcomer, Some(QUOTA_EXCEEDED)).await;
    let mut elsewhere = cluster.connect(2, "newcomer").open().await;
    elsewhere.subscribed("elsewhere", 1).await;
    let taken = elsewhere.publish_retained("elsewhere", 1, "kept").await;
    assert!(taken.is_ok_and(|code| code < 0x80));
    assert_eq!(elsewhere.next_message(SOON).await.payload, "kept");
    assert_eq!(passing.publish("elsewhere", 1, "passes").await, Ok(0));
    assert_eq!(elsewhere.next_message(SOON).await.payload, "passes");
    // The client now has a session, which may move to the full node.
    lets_in(&newcomer, None).await;
    lets_in(&cluster.connect(1, "another"), Some(QUOTA_EXCEEDED)).await;

    disk.make_room();
    lets_in(&cluster.connect(1, "another"), None).await;
}
