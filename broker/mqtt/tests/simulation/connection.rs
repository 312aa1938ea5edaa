//! Runs a connection's state machine against a misbehaving client with arbitrary timing. The broker may refuse the
//! client, but its output must stay well-formed and within the limits, and its state must stay bounded.

use super::{
    decoder::mutated,
    dice::Dice,
    engine::{Engine, Kind, Line, Message, QUEUE_MAX},
    runs::run,
};
use raftmq_mqtt::codec::{self, Packet, QoS, ReasonCode, Version};

const RECEIVE_MAXIMUM: u16 = 5;

/// An acknowledgement or a PUBLISH with an identifier that may well be in use.
fn likely_packet(version: Version, dice: &mut Dice) -> Vec<u8> {
    let id = 1 + dice.below(8) as u8;
    match dice.below(6) {
        0 => vec![0x40, 2, 0, id],
        1 => vec![0x50, 2, 0, id],
        2 => vec![0x62, 2, 0, id],
        3 => vec![0x70, 2, 0, id],
        4 if version == Version::V5 => vec![0x50, 3, 0, id, 0x97],
        _ => {
            let first = dice.pick(&[0x30, 0x32, 0x34, 0x3a, 0x3c]);
            let mut body = vec![0, 1, b't'];
            if first != 0x30 {
                body.extend([0, id]);
            }
            if version == Version::V5 {
                body.push(0);
            }
            body.extend(dice.below(9).to_be_bytes());
            [&[first, body.len() as u8], &body[..]].concat()
        }
    }
}

/// Checks that the broker's output consists of packets that this client accepts.
fn check_output(engine: &mut Engine) {
    let Some(line) = &mut engine.line else { return };
    let out = std::mem::take(&mut line.out);
    let mut rest = &out[..];
    while !rest.is_empty() {
        let frame = codec::frame(rest, line.max_packet_size)
            .expect("within the limit")
            .expect("whole");
        rest = &rest[frame.total_len..];
        let packet = codec::decode(line.version, &frame).expect("well-formed");
        let is_of_a_session = matches!(
            packet,
            Packet::Publish(_)
                | Packet::PubAck(_)
                | Packet::PubRec(_)
                | Packet::PubRel(_)
                | Packet::PubComp(_)
        );
        assert!(is_of_a_session, "{packet:?}");
    }
}

fn check_bounds(engine: &Engine) {
    let outbound = &engine.session.outbound;
    assert!(outbound.queue_len() <= QUEUE_MAX as usize);
    assert!(outbound.inflight_len() <= 20, "the widest window there is");
    if engine.kind == Kind::Persistent && engine.line.is_some() {
        let begun = engine.replica.deliveries.range(..=engine.replica.read_upto);
        assert_eq!(outbound.inflight_len(), begun.count(), "an unreported end");
    }
    let unreleased_max = engine.restored + usize::from(RECEIVE_MAXIMUM);
    assert!(engine.session.inbound.unreleased() <= unreleased_max);
}

fn act(engine: &mut Engine, version: Version, now_ms: &mut u64, number: &mut u32, dice: &mut Dice) {
    match dice.below(100) {
        0..25 => {
            *number += 1;
            let message = Message {
                number: *number,
                topic: "t",
                qos: dice.pick(&[QoS::AtMostOnce, QoS::AtLeastOnce, QoS::ExactlyOnce]),
                payload_len: dice.index(200),
                expiry_seconds: dice.percent(20).then_some(1),
            };
            engine.offer(message, *now_ms);
        }
        25..75 => {
            let bytes = if dice.percent(20) {
                mutated(dice)
            } else {
                likely_packet(version, dice)
            };
            if engine.received(&bytes, *now_ms, dice).is_err() {
                check_output(engine);
                engine.disconnected();
            }
        }
        75..85 => {
            if !engine.deferred.is_empty() {
                let at = dice.index(engine.deferred.len());
                let reason = dice.pick(&[ReasonCode::Success, ReasonCode::QuotaExceeded]);
                engine.complete(at, reason);
            }
        }
        85..88 => engine.disconnected(),
        88..95 => {
            if engine.line.is_none() {
                engine.connected(Line::any(version, dice), *now_ms);
            }
        }
        95..97 => {
            if engine.line.is_none() {
                engine.moved();
            }
        }
        _ => *now_ms += dice.pick(&[1, 100, 5_000, 1 << 40]),
    }
    engine.pump(*now_ms);
}

/// Simulates a random history of one client.
pub fn any_history(dice: &mut Dice) {
    let version = dice.pick(&[Version::V3, Version::V4, Version::V5]);
    let kind = dice.pick(&[Kind::Ordinary, Kind::Persistent]);
    let mut engine = Engine::new(kind, RECEIVE_MAXIMUM);
    engine.connected(Line::any(version, dice), 0);
    let (mut now_ms, mut number) = (0, 0);
    for _ in 0..dice.below(150) {
        act(&mut engine, version, &mut now_ms, &mut number, dice);
        check_output(&mut engine);
        check_bounds(&engine);
    }
}

#[test]
fn the_broker_keeps_its_rules_and_bounds_with_any_client() {
    run("connection", 20_000, any_history);
}
