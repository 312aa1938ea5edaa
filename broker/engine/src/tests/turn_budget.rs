//! Input causes a bounded amount of work in one turn, and the rest follows later.

use super::rig::*;
use crate::session::{connection::Next, replay::RetainedRequest};
use raftmq_mqtt::codec::QoS;

#[test]
fn all_replays_of_a_turn_share_one_budget_and_each_is_completed() {
    let rig = Rig::start();
    let publisher = rig.client("p");
    let topics = (0..400).map(|number| format!("st/{number}/state"));
    for topic in topics.chain(["st/last/alarm".to_owned()]) {
        publisher.send(&packet(
            PUBLISH_QOS_1 | RETAIN,
            &[&string(&topic), PACKET_ID, NO_PROPERTIES, b"x"],
        ));
    }
    for _ in 0..401 {
        publisher.receive(PUBACK);
    }
    let subscribers = Vec::from_iter((0..10).map(|number| rig.client(&number.to_string())));
    let served = publisher.turn(|shard, _| {
        let is_served = |number: &usize| {
            let key = shard.sessions.find(&number.to_string()).expect("a session");
            let request = RetainedRequest {
                filter: "st/+/alarm".into(),
                qos: QoS::AtMostOnce,
                ids: Vec::new(),
                since: None,
            };
            shard.deliverer().replay_retained(key, [request]);
            !connection(shard, key).out.is_empty()
        };
        (0..10).filter(is_served).count()
    });
    assert!((1..=3).contains(&served), "{served}");
    for subscriber in subscribers {
        subscriber.receive(PUBLISH | RETAIN);
    }
}

#[test]
fn a_flood_of_packets_takes_several_turns_and_leaves_room_for_a_ping() {
    const PINGREQ: [u8; 2] = [0xC0, 0];
    let rig = Rig::start();
    let [flooder, _other] = ["a", "b"].map(|id| rig.client(id));
    for one in [publish("t"), packet(PUBACK, &[PACKET_ID])] {
        let flood = one.repeat(40_000);
        flooder.send(&[flood.clone(), publish_qos_1("t")].concat());
        flooder.receive(PUBACK);
        let found = flooder.turn(move |shard, key| {
            let is_deferred = matches!(feed(shard, key, &flood).1, Next::Defer);
            let other = shard.sessions.find("b").expect("a session");
            (is_deferred, feed(shard, other, &PINGREQ).0)
        });
        assert_eq!(found, (true, PINGREQ.len()));
    }
}
