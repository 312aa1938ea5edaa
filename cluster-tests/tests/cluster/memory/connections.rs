//! Connections and ordinary sessions: clients that do not read, do not acknowledge, or do not finish their packets.

use std::time::Duration;

use futures::future::join_all;
use raftmq_cluster_tests::{Cluster, Frame, RawClient, START, Setup, eventually, packet, within};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::{net::TcpSocket, time::timeout};

use super::{capped, survives_and_restarts};

const PUBLISH: u8 = 0x30;
const PUBACK: u8 = 0x40;
const SUBACK: u8 = 0x90;
const QUOTA_EXCEEDED: u8 = 0x97;
/// Just below the default of `mqtt.max_packet_size`.
const LARGEST_PAYLOAD_BYTES: usize = (1 << 20) - 100;

async fn node() -> Option<Cluster> {
    capped(Setup::nodes(1)).await
}

pub(super) async fn next(client: &mut RawClient, first: u8) -> Frame {
    let frame = client.next_frame(START).await.expect("an open connection");
    assert_eq!(frame.first & 0xF0, first);
    frame
}

/// A client of MQTT 5 without a keep alive.
async fn client(cluster: &Cluster, id: &str) -> RawClient {
    let mut client = RawClient::open(cluster.node(1).mqtt()).await;
    client.send(&packet::connect(5, id, true, 0)).await;
    assert_eq!(next(&mut client, 0x20).await.connack_code(), 0);
    client
}

async fn subscriber(cluster: &Cluster, id: &str, filter: &str, qos: u8) -> RawClient {
    let mut client = client(cluster, id).await;
    client.send(&packet::subscribe(5, 1, filter, qos)).await;
    next(&mut client, SUBACK).await;
    client
}

/// Connects `count` subscribers of `t`, many at a time.
async fn subscribers(cluster: &Cluster, count: usize, qos: u8) -> Vec<RawClient> {
    let ids = Vec::from_iter((0..count).map(|n| format!("careless-{n}")));
    let mut all = Vec::new();
    for ids in ids.chunks(50) {
        let connecting = ids.iter().map(|id| subscriber(cluster, id, "t", qos));
        all.extend(join_all(connecting).await);
    }
    all
}

/// Publishes to `t` with QoS 1. A new subscriber that keeps up must get each message.
pub(super) async fn stream(cluster: &Cluster, messages: u16, payload_bytes: usize) {
    let mut reader = subscriber(cluster, "reader", "t", 1).await;
    let mut publisher = client(cluster, "publisher").await;
    for id in 1..=messages {
        let payload = vec![id as u8; payload_bytes];
        publisher
            .send(&packet::publish(5, "t", 1, id, &payload))
            .await;
        next(&mut publisher, PUBACK).await;
        assert!(next(&mut reader, PUBLISH).await.body.ends_with(&payload));
        reader.send(&packet::acknowledgement(PUBACK, id)).await;
    }
}

/// Checks that the node still serves, that its log has `line`, and that it starts again.
pub(super) async fn goes_on(cluster: &mut Cluster, line: &str) {
    let mut small = subscriber(cluster, "small", "small", 0).await;
    small.send(&packet::publish(5, "small", 0, 0, b"x")).await;
    next(&mut small, PUBLISH).await;
    eventually(line, START, async || {
        let log = cluster.node(1).log_text();
        log.contains(line).then_some(()).ok_or(log)
    })
    .await;
    survives_and_restarts(cluster).await;
}

#[tokio::test]
async fn a_subscriber_that_stops_reading_loses_only_its_own_messages() {
    let Some(mut cluster) = node().await else {
        return;
    };
    let _stopped = subscribers(&cluster, 1, 1).await;
    stream(&cluster, 700, 500_000).await;
    goes_on(&mut cluster, "careless-0").await;
}

#[tokio::test]
async fn a_member_of_a_share_group_that_never_acknowledges_is_disconnected() {
    let Some(mut cluster) = node().await else {
        return;
    };
    // Only with a Receive Maximum, here 1,024, does a silent client get enough messages to fill the memory.
    let flags = vec![5, 2, 0, 0, 3, 0x21, 4, 0];
    let connect = [packet::string("MQTT"), flags, packet::string("careless")].concat();
    let mut member = RawClient::open(cluster.node(1).mqtt()).await;
    member.send(&packet::framed(0x10, &connect)).await;
    next(&mut member, 0x20).await;
    member.send(&packet::subscribe(5, 1, "$share/g/t", 1)).await;
    next(&mut member, SUBACK).await;
    let reading = tokio::spawn(async move {
        loop {
            let frame = member.next_frame(START).await.expect("a DISCONNECT");
            if frame.first & 0xF0 != PUBLISH {
                return frame.disconnect_code();
            }
        }
    });
    stream(&cluster, 900, 30_000).await;
    assert_eq!(reading.await.expect("no panic"), QUOTA_EXCEEDED);
    goes_on(&mut cluster, "unacknowledged messages").await;
}

#[tokio::test]
async fn hundreds_of_slow_subscribers_do_not_hurt_a_fast_one() {
    let Some(mut cluster) = node().await else {
        return;
    };
    let _slow = subscribers(&cluster, 600, 0).await;
    stream(&cluster, 500, 50_000).await;
    goes_on(&mut cluster, "careless-").await;
}

#[tokio::test]
async fn incomplete_packets_are_bounded_before_and_after_connack() {
    let Some(mut cluster) = node().await else {
        return;
    };
    let mut connect = packet::string("MQTT");
    connect.push(5);
    connect.resize(960_000, 0);
    let connect = packet::framed(0x10, &connect);
    let publish = packet::publish(5, "other", 0, 0, &vec![0; 1_000_000]);
    let mut open = subscribers(&cluster, 400, 0).await;
    for client in &mut open {
        client.send(&publish[..publish.len() - 1]).await;
    }
    for _ in 0..400 {
        let mut client = RawClient::open(cluster.node(1).mqtt()).await;
        client.send(&connect[..connect.len() - 1]).await;
        open.push(client);
    }
    let log = cluster.node(1).log_text();
    assert!(log.contains("before CONNACK"), "{log}");
    stream(&cluster, 1, 1_000).await;
    goes_on(&mut cluster, "incomplete packets").await;
}

#[tokio::test]
async fn long_topic_aliases_are_bounded() {
    let Some(mut cluster) = node().await else {
        return;
    };
    let topic = packet::string(&"a".repeat(60_000));
    let aliased = |alias| packet::framed(PUBLISH, &[&topic[..], &[3, 0x23, 0, alias]].concat());
    let packets = Vec::from_iter((1..=32).flat_map(aliased));
    let mut open = subscribers(&cluster, 150, 0).await;
    for client in &mut open {
        client
            .send(&[&packets[..], &packet::PINGREQ].concat())
            .await;
        client.next_frame(START).await;
    }
    goes_on(&mut cluster, "topic aliases").await;
}

#[tokio::test]
async fn a_client_that_reads_no_answers_is_not_read_until_it_does() {
    let setup = Setup::nodes(1).set("RAFTMQ_MQTT_MAX_PACKET_SIZE", "16KiB");
    let Some(mut cluster) = capped(setup.set("RAFTMQ_MQTT_OUT_BUFFER", "16KiB")).await else {
        return;
    };
    let socket = TcpSocket::new_v4().expect("a socket");
    socket.set_send_buffer_size(16 << 10).expect("a size");
    let mut pinger = socket.connect(cluster.node(1).mqtt()).await.expect("open");
    let connect = packet::connect(4, "careless", true, 0);
    pinger.write_all(&connect).await.expect("open");
    let (pings, mut sent_bytes) = (packet::PINGREQ.repeat(4_096), 0);
    let patience = Duration::from_secs(3);
    while let Ok(written) = timeout(patience, pinger.write(&pings[sent_bytes % 2..])).await {
        sent_bytes += written.expect("open");
        assert!(sent_bytes < 40_000_000, "the node reads on");
    }
    // CONNACK has 4 bytes, and each answer has the size of its request.
    let mut answers = vec![0; 4 + sent_bytes / 2 * 2];
    let read = within("all answers", 4 * START, pinger.read_exact(&mut answers)).await;
    read.expect("open");
    assert!(answers.ends_with(&[0xD0, 0]));
    goes_on(&mut cluster, "").await;
}

/// The client acknowledges no retained message, so each further replay waits.
async fn with_waiting_replay(cluster: &Cluster) -> RawClient {
    let mut client = client(cluster, "careless").await;
    for id in 1..=3 {
        let mut retained = packet::publish(5, &format!("r/{id}"), 1, id, b"x");
        retained[0] |= 1;
        client.send(&retained).await;
        next(&mut client, PUBACK).await;
    }
    client.send(&packet::subscribe(5, 1, "r/#", 1)).await;
    next(&mut client, SUBACK).await;
    next(&mut client, PUBLISH).await;
    client
}

#[tokio::test]
async fn repeats_of_a_subscription_share_one_waiting_replay() {
    let setup = Setup::nodes(1).set("RAFTMQ_MQTT_MAX_INFLIGHT", "1");
    let Some(mut cluster) = capped(setup).await else {
        return;
    };
    let mut client = with_waiting_replay(&cluster).await;
    client
        .send(&packet::subscribe(5, 2, "r/#", 1).repeat(1_000))
        .await;
    for _ in 0..1_000 {
        next(&mut client, SUBACK).await;
    }
    // The rest of the first replay, and one more.
    for id in 1..=5 {
        client.send(&packet::acknowledgement(PUBACK, id)).await;
        next(&mut client, PUBLISH).await;
    }
    client.send(&packet::acknowledgement(PUBACK, 6)).await;
    client.send(&packet::PINGREQ).await;
    next(&mut client, 0xD0).await;
    goes_on(&mut cluster, "").await;
}

#[tokio::test]
async fn the_queue_of_an_ordinary_session_uses_the_room_that_there_is() {
    let setup = Setup::nodes(1).set("RAFTMQ_MQTT_MAX_INFLIGHT", "100");
    let Some(cluster) = capped(setup).await else {
        return;
    };
    let mut late = subscriber(&cluster, "late", "t", 1).await;
    stream(&cluster, 3_000, 200).await;
    for id in 1..=3_000 {
        assert!(next(&mut late, PUBLISH).await.body.ends_with(&[id as u8]));
        late.send(&packet::acknowledgement(PUBACK, id)).await;
    }
}

/// Decoded, the properties take ten times the bytes of their packet.
#[tokio::test]
async fn a_connect_with_very_many_user_properties_is_refused() {
    let Some(mut cluster) = node().await else {
        return;
    };
    let properties = [0x26, 0, 0, 0, 0].repeat(200_000);
    let length = packet::remaining_length(properties.len());
    let (name, id) = (packet::string("MQTT"), packet::string("careless"));
    let body = [&name[..], &[5, 2, 0, 0], &length, &properties, &id].concat();
    let mut client = RawClient::open(cluster.node(1).mqtt()).await;
    client.send(&packet::framed(0x10, &body)).await;
    assert_eq!(next(&mut client, 0x20).await.connack_code(), 0x89);
    goes_on(&mut cluster, "before CONNACK").await;
}

/// A subscriber that takes no byte for a second is disconnected, and one thread reads for all of them.
mod timed {
    use super::*;

    #[tokio::test]
    async fn one_large_message_reaches_more_subscribers_than_the_memory_has_copies() {
        let Some(mut cluster) = node().await else {
            return;
        };
        let mut all = subscribers(&cluster, 300, 1).await;
        let receiving = all.iter_mut().map(|client| async {
            assert!(next(client, PUBLISH).await.body.len() > LARGEST_PAYLOAD_BYTES);
        });
        let receiving = join_all(receiving);
        tokio::join!(receiving, stream(&cluster, 1, LARGEST_PAYLOAD_BYTES));
        goes_on(&mut cluster, "").await;
    }
}
