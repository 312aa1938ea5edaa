//! Deliveries whose numbers and packet identifiers come from a replicated queue.

use super::*;

fn waiting(number: u64, qos: QoS) -> Waiting {
    Waiting::new(Stored::new(&publication(b"x"), 0), number, delivery(qos))
}

fn can_send(peer: &mut Peer, packet_id: u16, number: u64, qos: QoS) -> bool {
    let (session, wire, _) = peer.split();
    session.outbound.can_send(packet_id, number, qos, &wire)
}

/// Sends at the time 1 s. Returns the reported packet identifier.
fn send(peer: &mut Peer, packet_id: u16, delivery: Waiting) -> Result<u16, DropReason> {
    let (session, mut wire, scratch) = peer.split();
    let mut outcome = None;
    let done = |pumped: Pumped<'_>| {
        outcome = Some(match pumped {
            Pumped::Sent(packet_id, _) => Ok(packet_id),
            Pumped::Dropped(reason, _) => Err(reason),
            Pumped::Forgone(..) => panic!("only a retransmission is forgone"),
        });
    };
    session
        .outbound
        .send(packet_id, delivery, &mut wire, 1_000, scratch, done);
    outcome.expect("an outcome")
}

/// A new connection with three begun deliveries. The client has sent PUBREC for the first.
fn resumed(window: u16) -> Peer {
    let mut peer = Peer::with_window(window);
    let outbound = &mut peer.session.outbound;
    outbound.restore(65_535, 1, InflightState::Released);
    outbound.restore(
        4,
        2,
        InflightState::Published(waiting(2, ExactlyOnce).into()),
    );
    outbound.restore(
        5,
        3,
        InflightState::Published(waiting(3, AtLeastOnce).into()),
    );
    peer.resume();
    peer
}

#[test]
fn a_delivery_has_the_identifier_of_its_queue_and_its_acknowledgement_returns_the_number() {
    let mut peer = Peer::with_window(2);
    assert_eq!(send(&mut peer, 700, waiting(8, AtLeastOnce)), Ok(700));
    assert_eq!(send(&mut peer, 3, waiting(9, ExactlyOnce)), Ok(3));
    let expected = [publish(0x32, 700, b'x'), publish(0x34, 3, b'x')];
    assert_eq!(peer.sent(), expected.concat());
    assert!(peer.pubrec(3, ReasonCode::Success));
    let outbound = &mut peer.session.outbound;
    assert_eq!(outbound.pubcomp(3), Some(9));
    assert_eq!(outbound.puback(700).map(|done| done.number()), Some(8));
}

/// [MQTT-3.3.4-9]
#[test]
fn a_full_window_lets_only_qos_0_pass() {
    let mut peer = Peer::with_window(1);
    assert_eq!(send(&mut peer, 1, waiting(1, AtLeastOnce)), Ok(1));
    peer.sent();
    assert!(!can_send(&mut peer, 2, 2, AtLeastOnce));
    assert!(can_send(&mut peer, 2, 2, AtMostOnce));
    assert_eq!(send(&mut peer, 2, waiting(2, AtMostOnce)), Ok(0));
    assert_eq!(peer.sent(), [0x30, 4, 0, 1, b't', b'x']);
    peer.session.outbound.puback(1);
    assert!(can_send(&mut peer, 3, 3, AtLeastOnce));
}

#[test]
fn a_congested_wire_takes_no_delivery() {
    let mut peer = Peer::with_window(1);
    peer.out = vec![0; 1 << 20];
    assert!(!can_send(&mut peer, 1, 1, AtMostOnce));
    assert!(!can_send(&mut peer, 1, 1, AtLeastOnce));
}

/// [MQTT-4.4.0-1], [MQTT-4.6.0-1]
#[test]
fn restored_deliveries_are_resent_under_their_identifiers_before_any_new_one() {
    let mut peer = resumed(2);
    let expected = [vec![0x62, 2, 255, 255], publish(0x3c, 4, b'x')];
    assert_eq!(peer.sent(), expected.concat());
    assert_eq!(peer.session.outbound.pubcomp(65_535), Some(1));
    assert!(!can_send(&mut peer, 6, 4, AtMostOnce));
    peer.pump();
    assert_eq!(peer.sent(), publish(0x3a, 5, b'x'));
    assert!(can_send(&mut peer, 6, 4, AtMostOnce));
}

/// [MQTT-2.2.1-4]
#[test]
fn a_reused_identifier_waits_for_the_acknowledgement_of_its_earlier_delivery() {
    let mut peer = resumed(9);
    assert!(!can_send(&mut peer, 5, 65_538, AtLeastOnce));
    assert!(can_send(&mut peer, 6, 65_538, AtLeastOnce));
    peer.session.outbound.puback(5);
    assert!(can_send(&mut peer, 5, 65_538, AtLeastOnce));
}

/// [MQTT-3.3.2-5]
#[test]
fn an_expired_delivery_is_dropped_and_takes_no_place_in_the_window() {
    let mut peer = Peer::with_window(1);
    let mut message = publication(b"x");
    message.expiry = Some(Expiry {
        seconds: 1,
        received_at_ms: 0,
    });
    let expired = Waiting::new(Stored::new(&message, 0), 1, delivery(ExactlyOnce));
    assert_eq!(send(&mut peer, 1, expired), Err(DropReason::Expired));
    assert_eq!(peer.sent(), []);
    assert!(can_send(&mut peer, 2, 2, ExactlyOnce));
}

#[test]
fn abandoned_deliveries_leave_nothing_for_the_next_connection() {
    let mut peer = resumed(1);
    assert_eq!(peer.session.outbound.first_unrepeated(), Some(2));
    peer.session.outbound.abandon_inflight();
    assert!(!peer.session.outbound.has_waiting());
    peer.resume();
    assert_eq!(peer.sent(), []);
}
