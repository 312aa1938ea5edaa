//! Rules that depend on the time.

use super::rig::*;

#[test]
fn a_keep_alive_ends_after_one_and_a_half_times_its_length() {
    let rig = Rig::start();
    let connect = Connect {
        keep_alive_seconds: 1,
        ..ORDINARY
    };
    // The two deadlines fall into neighbouring ticks, so at most one of them meets a patrol.
    let first = rig.connect("a", connect);
    rig.pass(200);
    let second = rig.connect("b", connect);
    for (ms, expected) in [
        (1_200, [true, true]),
        (200, [false, true]),
        (200, [false, false]),
    ] {
        rig.pass(ms);
        assert_eq!([first.is_connected(), second.is_connected()], expected);
    }
    assert_eq!(first.receive(DISCONNECT)[0], 0x8D, "Keep Alive timeout");
}

#[test]
fn a_throttled_client_waits_for_its_tokens_and_does_not_time_out() {
    let rig = Rig::with(|mqtt| mqtt.max_messages_per_second = 1);
    let connect = Connect {
        keep_alive_seconds: 1,
        ..ORDINARY
    };
    let client = rig.connect("a", connect);
    client.send(&[publish_qos_1("x"), publish_qos_1("y")].concat());
    client.receive(PUBACK);
    rig.pass(800);
    assert!(client.turn(|shard, key| {
        let now = shard.clock.now;
        let connection = connection(shard, key);
        connection.paused && connection.is_throttled(now)
    }));
    rig.pass(5_000);
    client.receive(PUBACK);
}

#[test]
fn an_expired_retained_message_is_not_sent_although_the_table_still_has_it() {
    let rig = Rig::start();
    let [early, late] = ["a", "b"].map(|id| rig.client(id));
    let expires_after_200_seconds = [5, 0x02, 0, 0, 0, 200];
    early.send(&packet(
        PUBLISH_QOS_1 | RETAIN,
        &[&string("t"), PACKET_ID, &expires_after_200_seconds, b"old"],
    ));
    early.receive(PUBACK);
    rig.pass(199_000);
    early.subscribe("t");
    assert!(early.receive(PUBLISH_QOS_1 | RETAIN).ends_with(b"old"));
    rig.pass(2_000);
    late.subscribe("t");
    assert!(rig.engine().store.table().read().retained("t").is_some());
    late.send(&publish("t"));
    assert!(late.receive(PUBLISH).ends_with(b"payload"));
}
