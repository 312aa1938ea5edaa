//! Requests that change nothing need no commit, and a session at rest resumes after one.

use super::rig::*;
use crate::{session::entries::SessionKey, shard::Turn};

const PINGREQ: u8 = 0xC0;
const PINGRESP: u8 = 0xD0;

fn subscribe_with_qos_1(filter: &str) -> Vec<u8> {
    packet(
        SUBSCRIBE,
        &[PACKET_ID, NO_PROPERTIES, &string(filter), &[1]],
    )
}

fn unsubscribe(filter: &str) -> Vec<u8> {
    packet(UNSUBSCRIBE, &[PACKET_ID, NO_PROPERTIES, &string(filter)])
}

fn retain(topic: &str, payload: &[u8]) -> Vec<u8> {
    packet(PUBLISH | RETAIN, &[&string(topic), NO_PROPERTIES, payload])
}

/// Sends requests in one read. Returns how many of them need no commit.
fn unchanged(client: &Client, requests: &[Vec<u8>]) -> u16 {
    let bytes = requests.concat();
    client.turn(move |shard, key| {
        feed(shard, key, &bytes);
        let id = connection(shard, key).id;
        shard.proposals.unchanged_requests(id)
    })
}

/// Ends the connection, and waits until the table and the queue show that.
fn leave(rig: &Rig, client: Client) {
    client.send(&packet(DISCONNECT, &[]));
    let (engine, id) = (rig.engine().clone(), client.id.clone());
    client.task(|_| {
        until(move || {
            let queues = engine.store.queues().read();
            let table = engine.store.table().read();
            let session = table.session(&id).expect("a session");
            !session.connected && !queues.queue(session.id).expect("a queue").is_connected()
        })
    });
}

#[test]
fn repeated_subscriptions_get_their_retained_messages_without_a_commit() {
    let rig = Rig::start();
    let [client, publisher] = ["a", "b"].map(|id| rig.client(id));
    publisher.send(&retain("state", b"on"));
    publisher.subscribe("after/the/message");
    client.subscribe("t");
    client.subscribe("state");
    client.receive(PUBLISH | RETAIN);
    assert_eq!(unchanged(&client, &[subscribe("t"), subscribe("state")]), 2);
    for _ in 0..2 {
        assert_eq!(client.receive(SUBACK).last(), Some(&2));
    }
    assert!(client.receive(PUBLISH | RETAIN).ends_with(b"on"));
}

#[test]
fn other_options_and_an_earlier_request_need_a_commit() {
    let rig = Rig::start();
    let client = rig.client("a");
    client.subscribe("t");
    assert_eq!(unchanged(&client, &[unsubscribe("t"), subscribe("t")]), 0);
    client.receive(UNSUBACK);
    client.receive(SUBACK);
    assert_eq!(unchanged(&client, &[subscribe_with_qos_1("t")]), 0);
    assert_eq!(client.receive(SUBACK).last(), Some(&1));
}

#[test]
fn an_unknown_filter_is_unsubscribed_without_a_commit() {
    const NO_SUBSCRIPTION_EXISTED: u8 = 0x11;
    let rig = Rig::start();
    let client = rig.client("a");
    assert_eq!(unchanged(&client, &[unsubscribe("t")]), 1);
    let unsuback = client.receive(UNSUBACK);
    assert_eq!(unsuback.last(), Some(&NO_SUBSCRIPTION_EXISTED));
}

#[test]
fn a_repeated_subscription_replays_no_value_that_a_live_message_has_replaced() {
    let rig = Rig::start();
    let client = rig.client("a");
    client.send(&retain("state", b"old"));
    client.subscribe("state");
    client.receive(PUBLISH | RETAIN);
    let requests = [retain("state", b"new"), subscribe("state")];
    client.turn(|shard, key| connection(shard, key).has_passed_read_barrier = true);
    assert_eq!(unchanged(&client, &requests), 0);
    assert!(client.receive(PUBLISH).ends_with(b"new"));
    client.receive(SUBACK);
    assert!(client.receive(PUBLISH | RETAIN).ends_with(b"new"));
}

/// The live copy of a QoS 1 message comes only after its commit.
#[test]
fn a_device_does_not_get_the_retained_command_that_it_has_just_cleared() {
    let rig = Rig::start();
    let operator = rig.client("b");
    operator.send(&retain("command", b"reboot"));
    operator.subscribe("after/the/message");
    let device = rig.persistent_client("a");
    device.subscribe("command");
    device.receive(PUBLISH | RETAIN);
    let fields = [&string("command")[..], PACKET_ID, NO_PROPERTIES];
    let requests = [
        packet(PUBLISH_QOS_1 | RETAIN, &fields),
        subscribe("command"),
    ];
    device.turn(|shard, key| connection(shard, key).has_passed_read_barrier = true);
    let bytes = requests.concat();
    let length = bytes.len();
    let (used, unchanged) = device.turn(move |shard, key| {
        let (used, _) = feed(shard, key, &bytes);
        let id = connection(shard, key).id;
        (used, shard.proposals.unchanged_requests(id))
    });
    assert_eq!((used, unchanged), (length, 0));
}

#[test]
fn waiting_messages_come_before_any_other_answer() {
    let rig = Rig::start();
    let (device, publisher) = (rig.persistent_client("a"), rig.client("b"));
    device.subscribe("t");
    leave(&rig, device);
    publisher.send(&publish_qos_1("t"));
    publisher.receive(PUBACK);
    let device = rig.persistent_client("a");
    device.send(&packet(PINGREQ, &[]));
    device.receive(PUBLISH_QOS_1);
    device.receive(PINGRESP);
}

#[test]
fn a_device_at_rest_loses_nothing_that_it_sends_with_its_connect() {
    let rig = Rig::start();
    let reader = rig.persistent_client("reader");
    reader.subscribe("t");
    leave(&rig, rig.persistent_client("a"));
    let connect = Connect {
        expiry_seconds: 200,
        ..ORDINARY
    };
    let qos_2 = packet(PUBLISH_QOS_2, &[&string("t"), &[0, 2], NO_PROPERTIES]);
    let goodbye = packet(DISCONNECT, &[]);
    let device = rig.open("a");
    device.send(&[connect.packet("a"), publish_qos_1("t"), qos_2, goodbye].concat());
    reader.receive(PUBLISH_QOS_1);
    reader.receive(PUBLISH_QOS_2);
}

/// Makes the connection wait for a claim that has this position.
fn await_claim(shard: &mut Turn<'_>, key: SessionKey, position: u64) {
    let entry = shard.sessions.get_mut(key).expect("a session");
    let cursor = entry.cursor.as_mut().expect("a queue");
    cursor.pending_claim = Some(crate::session::cursor::PendingClaim::new(position));
}

#[test]
fn a_message_waits_for_the_claim_of_its_queue() {
    let rig = Rig::start();
    let (device, publisher) = (rig.persistent_client("a"), rig.client("b"));
    device.subscribe("t");
    device.turn(|shard, key| await_claim(shard, key, 0));
    publisher.send(&publish_qos_1("t"));
    publisher.receive(PUBACK);
    device.send(&packet(PINGREQ, &[]));
    device.receive(PINGRESP);
    device.turn(|shard, key| shard.finish_queue_claim(key));
    device.receive(PUBLISH_QOS_1);
}

/// The repeat of a stored message must not be routed or refused, or its identifier would swallow a later message.
#[test]
fn qos_2_waits_for_the_identifiers_that_the_claim_brings() {
    let rig = Rig::start();
    let device = rig.persistent_client("a");
    device.begin_qos_2();
    let repeat = packet(PUBLISH_QOS_2, &[&string("t"), PACKET_ID, NO_PROPERTIES]);
    device.turn(move |shard, key| {
        // As if the record had come after CONNACK.
        let entry = shard.sessions.get_mut(key).expect("a session");
        entry.session.inbound.forget(1);
        await_claim(shard, key, 0);
        assert_eq!(feed(shard, key, &repeat).0, 0);
        shard.finish_queue_claim(key);
        let entry = shard.sessions.get(key).expect("a session");
        assert_eq!(entry.session.inbound.unreleased(), 1);
    });
}

#[test]
fn a_connection_ends_if_its_claim_is_not_applied_in_time() {
    let rig = Rig::start();
    let device = rig.persistent_client("a");
    device.turn(|shard, key| await_claim(shard, key, u64::MAX));
    rig.pass(4_000);
    assert!(device.is_connected());
    rig.pass(3_000);
    assert!(!device.is_connected());
}

#[test]
fn the_topics_of_an_http_publish_share_commits_and_keep_their_order() {
    const TOPICS: u64 = 600;
    let rig = Rig::start();
    let subscriber = rig.persistent_client("a");
    subscriber.subscribe("t/#");
    let request = raftmq_proto::v1::AdminPublication {
        topics: (0..TOPICS).map(|number| format!("t/{number}")).collect(),
        qos: 1,
        ..Default::default()
    };
    let engine = rig.engine().clone();
    let commits = subscriber.task(|_| async move {
        let before = engine.store.queues().applied_index();
        let published = crate::admin::publish(&engine, request).await;
        published.expect("all messages are kept");
        engine.store.queues().applied_index() - before
    });
    assert!(commits < TOPICS / 10, "{commits} commits");
    for topic in ["t/0", "t/1", "t/2"] {
        assert!(
            subscriber
                .receive(PUBLISH_QOS_1)
                .starts_with(&string(topic))
        );
    }
}
