//! The orders of packets on which client libraries rely, although MQTT does not demand them.

use super::rig::*;
use crate::{session::connection::suback_order::Kept, shard::disconnect::planned::Plan};

const PINGREQ: u8 = 0xC0;
const PINGRESP: u8 = 0xD0;

#[track_caller]
fn assert_nothing_is_sent(client: &Client) {
    client.send(&packet(PINGREQ, &[]));
    client.receive(PINGRESP);
}

#[test]
fn a_subscribe_delays_only_the_messages_of_its_own_filters() {
    let rig = Rig::start();
    let [client, _publisher] = ["a", "publisher"].map(|id| rig.client(id));
    client.subscribe("old");
    // Each topic gets a message before the table has decided.
    client.turn(|shard, key| {
        feed(shard, key, &subscribe("new"));
        let publisher = shard.sessions.find("publisher").expect("a session");
        feed(shard, publisher, &[publish("old"), publish("new")].concat());
        shard.writer().write_dirty();
    });
    for first_byte in [PUBLISH, SUBACK, PUBLISH] {
        client.receive(first_byte);
    }
    assert!(client.turn(|shard, key| connection(shard, key).holds.is_none()));
}

/// The client has the subscription `t`, and a SUBSCRIBE that is never answered.
fn await_suback(client: &Client) {
    client.subscribe("t");
    client.turn(|shard, key| {
        let connection = connection(shard, key);
        connection.await_suback(9, Kept::All);
        connection.congested_bytes = 1_000;
    });
}

#[test]
fn a_late_suback_does_not_fill_the_out_buffer() {
    let rig = Rig::start();
    let [client, publisher] = ["a", "b"].map(|id| rig.client(id));
    await_suback(&client);
    publisher.send(&publish("t").repeat(300));
    assert_nothing_is_sent(&publisher);
    client.receive(PUBLISH);
    assert_eq!(
        client.turn(|shard, key| connection(shard, key).messages_out),
        300
    );
}

#[test]
fn a_late_suback_does_not_fill_the_queue() {
    for connect in [Rig::client, Rig::persistent_client] {
        let rig = Rig::with(|mqtt| {
            mqtt.max_inflight = 1;
            mqtt.max_queued_messages = raftmq_config::QueueLength::Fixed(4);
        });
        let (client, publisher) = (connect(&rig, "a"), rig.client("b"));
        await_suback(&client);
        for _ in 0..3 {
            assert_nothing_is_sent(&client);
            publisher.send(&publish_qos_1("t"));
            publisher.receive(PUBACK);
        }
        client.receive(PUBLISH_QOS_1);
    }
}

#[test]
fn a_stop_a_drain_and_a_rebalance_send_the_due_answers_and_read_no_more() {
    for (cause, code) in [("stop", 0x8B), ("drain", 0x9C), ("rebalance", 0x9C)] {
        let rig = Rig::start();
        let client = rig.persistent_client("a");
        client.begin_qos_2();
        client.turn(move |shard, key| {
            let next = packet(PUBLISH_QOS_2, &[&string("t"), &[0, 2], NO_PROPERTIES]);
            feed(shard, key, &[packet(PUBREL, &[PACKET_ID]), next].concat());
            let mut disconnector = shard.disconnector();
            match cause {
                "stop" => disconnector.close_when_answered([(key, Plan::Stop)]),
                "drain" => assert_eq!(
                    [1, 1].map(|count| disconnector.disconnect_for_drain(count)),
                    [1, 0]
                ),
                _ => disconnector.redirect_client("a", None),
            }
        });
        client.send(&publish_qos_1("t"));
        client.receive(PUBCOMP);
        client.receive(PUBREC);
        assert_eq!(client.receive(DISCONNECT)[0], code);
    }
}

#[test]
fn a_planned_end_waits_a_second_at_most() {
    let rig = Rig::start();
    let client = rig.client("a");
    await_suback(&client);
    client.turn(|shard, _| shard.disconnector().disconnect_for_drain(1));
    rig.pass(800);
    assert!(client.is_connected());
    rig.pass(200);
    client.receive(DISCONNECT);
}

/// [MQTT-4.3.3-4]
#[test]
fn pubrel_for_a_message_that_is_not_resent_waits_a_minute_for_pubrec() {
    let rig = Rig::start();
    let (first, publisher) = (rig.persistent_client("a"), rig.client("b"));
    first.subscribe("t");
    for id in [1, 2] {
        publisher.send(&packet(
            PUBLISH_QOS_2,
            &[&string("t"), &[0, id], NO_PROPERTIES, &[b'x'; 110]],
        ));
        first.receive(PUBLISH_QOS_2);
    }
    // Session Expiry Interval 200 s, Maximum Packet Size 100, Receive Maximum 1.
    let properties = [13, 0x11, 0, 0, 0, 200, 0x27, 0, 0, 0, 100, 0x21, 0, 1];
    let client = rig.open("a");
    client.send(&packet(
        CONNECT,
        &[&string("MQTT"), &[5, 0, 0, 0], &properties, &string("a")],
    ));
    client.receive(CONNACK);
    publisher.send(&publish_qos_1("t"));
    client.receive(PUBLISH_QOS_1);
    rig.pass(58_000);
    client.send(&packet(PUBREC, &[&[0, 2]]));
    assert_eq!(client.receive(PUBREL), [0, 2]);
    assert_nothing_is_sent(&client);
    rig.pass(3_000);
    assert_eq!(client.receive(PUBREL), [0, 1]);
}

#[test]
fn reserved_identifiers_do_not_keep_their_queue_full() {
    let rig = Rig::with(|mqtt| {
        mqtt.max_inflight = 2;
        mqtt.max_queued_messages = raftmq_config::QueueLength::Fixed(1);
    });
    let (first, publisher) = (rig.persistent_client("a"), rig.client("b"));
    first.subscribe("t");
    for id in [1, 2] {
        let fields: [&[u8]; 4] = [&string("t"), &[0, id], NO_PROPERTIES, &[b'x'; 110]];
        publisher.send(&packet(PUBLISH_QOS_2, &fields));
        first.receive(PUBLISH_QOS_2);
    }
    // Session Expiry Interval 200 s, Maximum Packet Size 100, Receive Maximum 1.
    let properties = [13, 0x11, 0, 0, 0, 200, 0x27, 0, 0, 0, 100, 0x21, 0, 1];
    let client = rig.open("a");
    let fields: [&[u8]; 4] = [&string("MQTT"), &[5, 0, 0, 0], &properties, &string("a")];
    client.send(&packet(CONNECT, &fields));
    client.receive(CONNACK);
    rig.pass(3_000);
    assert_eq!(client.receive(PUBREL), [0, 1]);
}

/// Two large messages use up the reader's share of the queue, and neither can be resent.
#[test]
fn a_stream_reader_goes_on_while_identifiers_are_reserved() {
    let rig = Rig::start();
    let publisher = rig.client("publisher");
    let engine = rig.engine().clone();
    let stream = raftmq_proto::v1::Stream {
        name: "s".into(),
        filters: vec!["t".into()],
        max_bytes: 16 << 20,
        ..Default::default()
    };
    publisher.task(|_| async move { engine.streams().add(stream).await.expect("a stream") });
    let first = rig.persistent_client("a");
    first.subscribe("$stream/s");
    for id in [1, 2] {
        let payload = vec![b'x'; 600_000];
        let fields: [&[u8]; 4] = [&string("t"), &[0, id], NO_PROPERTIES, &payload];
        publisher.send(&packet(PUBLISH_QOS_2, &fields));
        first.receive(PUBLISH_QOS_2);
    }
    // Session Expiry Interval 200 s, Maximum Packet Size 1,024.
    let properties = [10, 0x11, 0, 0, 0, 200, 0x27, 0, 0, 4, 0];
    let reader = rig.open("a");
    let fields: [&[u8]; 4] = [&string("MQTT"), &[5, 0, 0, 0], &properties, &string("a")];
    reader.send(&packet(CONNECT, &fields));
    reader.receive(CONNACK);
    publisher.send(&publish_qos_1("t"));
    reader.receive(PUBLISH_QOS_1);
}
