//! A refused publisher with MQTT 3 waits for room, and does not loop.

use raftmq_cluster_tests::{Cluster, RawClient, SOON, START, Setup, kind, numbered, packet};

use super::{is_offline, resumes_with, subscribe_and_leave};

const PINGREQ: [u8; 2] = [0xc0, 0];

/// A device whose first message has filled the queue of `away`, and whose next two are held.
async fn held(qos: u8) -> (Cluster, RawClient) {
    let setup = Setup::nodes(1)
        .set("RAFTMQ_MQTT_MAX_QUEUED_MESSAGES", "1")
        .set("RAFTMQ_MQTT_QUEUE_DROP", "refuse");
    let cluster = setup.start().await;
    subscribe_and_leave(cluster.connect(1, "away"), "t").await;
    is_offline(&cluster, 1, "away").await;
    let (mut device, _) = RawClient::connect(cluster.node(1).mqtt(), 4, "device", false).await;
    device
        .send(&packet::publish(4, "t", 1, 1, &numbered(0)))
        .await;
    assert_eq!(next(&mut device).await, (kind::PUBACK, vec![0, 1]));
    for number in 1..3 {
        device
            .send(&packet::publish(
                4,
                "t",
                qos,
                number + 1,
                &numbered(number.into()),
            ))
            .await;
    }
    device.send(&PINGREQ).await;
    assert_eq!(next(&mut device).await.0, kind::PINGRESP);
    (cluster, device)
}

async fn next(device: &mut RawClient) -> (u8, Vec<u8>) {
    let frame = device.next_frame(SOON).await.expect("a packet");
    (frame.kind(), frame.body.to_vec())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn held_messages_pass_in_order_when_room_appears() {
    for (qos, answer) in [(1, kind::PUBACK), (2, kind::PUBREC)] {
        let (cluster, mut device) = held(qos).await;
        resumes_with(cluster.connect(1, "away"), 3).await;
        for packet_id in [2, 3] {
            assert_eq!(next(&mut device).await, (answer, vec![0, packet_id]));
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_message_that_stays_refused_is_never_acknowledged_and_ends_the_connection() {
    let (cluster, mut device) = held(1).await;
    let mut other = cluster.connect(1, "other").open().await;
    other.subscribed("live", 0).await;
    device
        .send(&packet::publish(4, "live", 0, 0, b"passes"))
        .await;
    other.next_message(SOON).await;
    assert!(device.frames_until_closed(START).await.is_empty());
    resumes_with(cluster.connect(1, "away"), 1).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_retained_message_with_qos_0_does_not_overtake_held_ones() {
    let (cluster, mut device) = held(1).await;
    let mut watcher = cluster.connect(1, "watcher").open().await;
    watcher.subscribed("state/#", 0).await;
    let mut retained = packet::publish(4, "state/retained", 0, 0, b"new");
    retained[0] |= 1;
    device.send(&retained).await;
    device
        .send(&packet::publish(4, "state/plain", 0, 0, b"passes"))
        .await;
    assert_eq!(watcher.next_message(SOON).await.topic, "state/plain");
    resumes_with(cluster.connect(1, "away"), 3).await;
    assert_eq!(watcher.next_message(SOON).await.topic, "state/retained");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_history_tells_of_a_held_message_whose_device_has_left() {
    let (cluster, device) = held(1).await;
    drop(device);
    crate::diagnostics::prints(&cluster, "clients device --history", &["waited for room"]).await;
}
