//! A whole fleet can be away. Its backlogs share the files, and give back their space.

use raftmq_cluster_tests::{RawClient, START, Setup, eventually, number_of, packet};
use serde_json::json;

use super::backlogs::{
    IN_MEMORY, PAYLOAD_BYTES, file_bytes, files_are_gone, has_queued, is_on_disk, publish, receive,
    start, start_with_disk,
};
use super::{is_offline, replicas_agree, subscribe_and_leave};
use crate::accounts::{add_role, add_user, change, create};

/// Each device gets three commands of its own and two for all. The first one never returns.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_fleet_gets_its_commands_after_a_kill_and_the_space_returns_without_its_last_device() {
    const DEVICES: u64 = 100;
    let mut cluster = start(3).await;
    let name = |device: u64| format!("device-{device}");
    let joining = (0..DEVICES).map(async |device| {
        let connect = cluster.connect(1 + device % 3, &name(device));
        let client = connect.persistent().open().await;
        client.subscribed(&name(device), 1).await;
        client.subscribed("all", 1).await;
        client.disconnect().await;
    });
    futures::future::join_all(joining).await;
    let publisher = cluster.connect(1, "publisher").open().await;
    publish(&publisher, "all", 0..2).await;
    for device in 0..DEVICES {
        publish(&publisher, &name(device), 2..5).await;
    }
    is_on_disk(&cluster, 3 * DEVICES).await;
    let all_bytes = file_bytes(cluster.node(1));
    assert!(
        all_bytes < 4 * DEVICES * PAYLOAD_BYTES as u64,
        "{all_bytes}"
    );

    cluster.kill_all();
    cluster.start_all();
    cluster.all_ready().await;
    let returning = (1..DEVICES).map(async |device| {
        let connect = cluster.connect(1 + (device + 1) % 3, &name(device));
        let mut client = connect.persistent().open().await;
        receive(&mut client, 0..5).await;
        client
    });
    let _clients = futures::future::join_all(returning).await;
    for node in cluster.nodes() {
        eventually("the space of the others", START, async || {
            let bytes = file_bytes(node);
            (bytes < all_bytes / 20)
                .then_some(())
                .ok_or(bytes.to_string())
        })
        .await;
    }
    replicas_agree(&cluster).await;
    let mut last = cluster.connect(2, &name(0)).persistent().open().await;
    receive(&mut last, 0..5).await;
    files_are_gone(&cluster).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn messages_in_flight_return_from_the_disk_with_their_packet_identifiers() {
    const PUBLISH_AGAIN: u8 = 0x3A;
    let cluster = start(1).await;
    let address = cluster.node(1).mqtt();
    let (mut device, _) = RawClient::connect(address, 4, "device", false).await;
    device.send(&packet::subscribe(4, 1, "own", 1)).await;
    device.next_frame(START).await.expect("SUBACK");
    let publisher = cluster.connect(1, "publisher").open().await;
    publish(&publisher, "own", 0..3).await;
    let mut sent = Vec::new();
    for _ in 0..3 {
        sent.push(device.next_frame(START).await.expect("PUBLISH").body);
    }
    drop(device);
    is_offline(&cluster, 1, "device").await;
    subscribe_and_leave(cluster.connect(1, "worker"), "jobs").await;
    publish(&publisher, "jobs", 0..IN_MEMORY).await;
    is_on_disk(&cluster, IN_MEMORY).await;
    let path = "/api/v1/client/queue?clientid=device";
    let page = cluster.node(1).http().json(path).await;
    assert_eq!(page["items"][2]["in_flight"], true, "{page}");

    let (mut device, _) = RawClient::connect(address, 4, "device", false).await;
    for body in sent {
        let again = device.next_frame(START).await.expect("PUBLISH");
        assert_eq!((again.first, again.body), (PUBLISH_AGAIN, body));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn overdue_messages_of_an_offline_session_make_room_in_memory_and_on_disk() {
    let setup = Setup::nodes(1)
        .set("RAFTMQ_MQTT_MAX_QUEUED_BYTES", "1MiB")
        .set("RAFTMQ_MQTT_MAX_QUEUED_DISK", "64MiB")
        .set("RAFTMQ_MQTT_MAX_QUEUED_MESSAGES", &IN_MEMORY.to_string())
        .set("RAFTMQ_MQTT_MAX_QUEUE_TIME", "3s");
    let cluster = setup.start().await;
    subscribe_and_leave(cluster.connect(1, "small"), "few").await;
    subscribe_and_leave(cluster.connect(1, "large"), "many").await;
    let publisher = cluster.connect(1, "publisher").v4().open().await;
    publish(&publisher, "many", 0..IN_MEMORY).await;
    publish(&publisher, "few", 0..1).await;
    for id in ["small", "large"] {
        has_queued(&cluster, id, 0).await;
    }
    files_are_gone(&cluster).await;
    let mut large = cluster.connect(1, "large").persistent().open().await;
    publish(&publisher, "many", 1_000..1_001).await;
    assert_eq!(number_of(&large.next_message(START).await), 1_000);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_pages_of_a_queue_have_the_first_messages_on_disk_in_order() {
    const BACKLOG: u64 = 5 * IN_MEMORY;
    let cluster = start(1).await;
    subscribe_and_leave(cluster.connect(1, "worker"), "jobs").await;
    let publisher = cluster.connect(1, "publisher").open().await;
    publish(&publisher, "jobs", 0..BACKLOG).await;
    is_on_disk(&cluster, BACKLOG).await;
    let (mut times, mut after) = (Vec::new(), 0);
    let on_disk = loop {
        let path = format!("/api/v1/client/queue?clientid=worker&limit=100&after={after}");
        let page = cluster.node(1).http().json(&path).await;
        for item in page["items"].as_array().unwrap() {
            times.push(item["queued_at_ms"].as_u64().unwrap());
            after = item["number"].as_u64().unwrap();
        }
        if page["has_more"] == false {
            break page["on_disk"].as_u64().unwrap();
        }
    };
    assert!(
        times.is_sorted() && times.len() as u64 > 3 * IN_MEMORY,
        "{times:?}"
    );
    assert_eq!(times.len() as u64 + on_disk, BACKLOG);
}

/// The two backlogs together exceed the tenant's quota, and two thirds of the disk space.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn denied_messages_on_disk_leave_the_quota_and_the_disk_to_allowed_ones() {
    const BACKLOG: u64 = 4 * IN_MEMORY;
    let cluster = start_with_disk(1, "7MiB").await;
    let allow = |topic| json!({"action": "subscribe", "topic": topic});
    let limits = json!({"queue_bytes": 5 << 20});
    let role = json!({"name": "tenant", "rules": [allow("old"), allow("live")], "limits": limits});
    create(&cluster, "roles", role).await;
    let tenant = add_user(&cluster, "tenant", &["tenant"]).await;
    for topic in ["old", "live"] {
        subscribe_and_leave(tenant.connect(&cluster, 1, topic), topic).await;
    }
    add_role(&cluster, "everything", "#").await;
    let sender = add_user(&cluster, "sender", &["everything"]).await;
    let publisher = sender.connect(&cluster, 1, "publisher").open().await;
    publish(&publisher, "old", 0..BACKLOG).await;
    change(&cluster, "/roles/tenant", json!({"rules": [allow("live")]})).await;
    let path = "/api/v1/client/queue?clientid=old";
    eventually("the count of the denied messages", START, async || {
        let page = cluster.node(1).http().json(path).await;
        (page["denied"] == BACKLOG)
            .then_some(())
            .ok_or(page["denied"].to_string())
    })
    .await;

    publish(&publisher, "live", 0..BACKLOG / 2).await;
    eventually("the eviction of denied messages", START, async || {
        let page = cluster.node(1).http().json(path).await;
        (page["count"] != BACKLOG)
            .then_some(())
            .ok_or("all are there".to_owned())
    })
    .await;
    let mut live = tenant
        .connect(&cluster, 1, "live")
        .persistent()
        .open()
        .await;
    receive(&mut live, 0..BACKLOG / 2).await;
}
