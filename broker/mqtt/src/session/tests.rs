mod full_queue;
mod receive_maximum;
mod replicated;
mod reused_ids;

use super::*;
use crate::{
    codec::{AckType, QoS, ReasonCode, Version},
    fanout::{Fanout, Scratch},
    publication::{Expiry, Origin, Publication, Stored},
};

/// A session with its client's side of the connection.
struct Peer {
    session: Session,
    out: Vec<u8>,
    large_bytes: u32,
    window: u16,
    scratch: Scratch,
}

fn publication(payload: &[u8]) -> Publication<'_> {
    Publication {
        topic: "t",
        payload,
        properties: &[],
        qos: QoS::ExactlyOnce,
        retain: false,
        expiry: None,
        origin: Origin::Client,
        publisher: "",
        target: None,
    }
}

impl Peer {
    fn with_window(window: u16) -> Peer {
        Peer::with_limits(window, QueueDrop::Newest, QueuedQos0::Dropped)
    }

    fn with_limits(window: u16, queue_drop: QueueDrop, queue_qos_0: QueuedQos0) -> Peer {
        let limits = OutboundLimits {
            queue_messages_max: 3,
            grows: false,
            queue_drop,
            queue_qos_0,
        };
        Peer {
            session: Session::new(limits),
            out: vec![],
            large_bytes: 0,
            window,
            scratch: Scratch::default(),
        }
    }

    fn split(&mut self) -> (&mut Session, Wire<'_>, &mut Scratch) {
        let wire = Wire {
            version: Version::V4,
            out: &mut self.out,
            window: self.window,
            recipient: crate::session::Recipient {
                max_packet_size: u32::MAX,
                mount_bytes: 0,
                kind: crate::user_properties::ClientKind::Ordinary,
            },
            congested_bytes: 1 << 20,
            large_bytes: &mut self.large_bytes,
            aliases: None,
        };
        (&mut self.session, wire, &mut self.scratch)
    }

    fn offer(&mut self, qos: QoS, payload: u8) -> Offer {
        let (session, mut wire, scratch) = self.split();
        let payload = [payload];
        let mut message = Fanout::new(publication(&payload), 0, scratch);
        session
            .outbound
            .offer(Some(&mut wire), &mut message, delivery(qos))
    }

    fn offer_offline(&mut self, qos: QoS, payload: u8) -> Offer {
        let payload = [payload];
        let mut message = Fanout::new(publication(&payload), 0, &mut self.scratch);
        self.session
            .outbound
            .offer(None, &mut message, delivery(qos))
    }

    fn pump(&mut self) {
        let (session, mut wire, scratch) = self.split();
        session.outbound.repeat(&mut wire, 0, scratch, &mut |_| {});
        session.outbound.pump(&mut wire, 0, scratch, |_| {});
    }

    fn resume(&mut self) {
        self.out.clear();
        let (session, mut wire, scratch) = self.split();
        session.outbound.resume(&mut wire, 0, scratch, |_| {});
        self.pump();
    }

    fn pubrec(&mut self, packet_id: u16, reason: ReasonCode) -> bool {
        let (session, mut wire, _) = self.split();
        session
            .outbound
            .pubrec(packet_id, reason, &mut wire)
            .is_some()
    }

    fn pubrel(&mut self, packet_id: u16) {
        let (session, mut wire, _) = self.split();
        let reason = session.inbound.release(packet_id);
        wire.pubcomp(packet_id, reason);
    }

    fn sent(&mut self) -> Vec<u8> {
        std::mem::take(&mut self.out)
    }
}

fn delivery(qos: QoS) -> Delivery<'static> {
    Delivery {
        qos,
        retain: false,
        subscription_ids: &[],
    }
}

fn publish(first: u8, id: u16, payload: u8) -> Vec<u8> {
    let [high, low] = id.to_be_bytes();
    vec![first, 6, 0, 1, b't', high, low, payload]
}

use QoS::{AtLeastOnce, AtMostOnce, ExactlyOnce};

#[test]
fn qos_0_goes_straight_to_the_wire_and_is_dropped_while_offline() {
    let mut peer = Peer::with_window(1);
    assert_eq!(peer.offer(AtMostOnce, b'a'), Offer::Sent);
    assert_eq!(peer.sent(), [0x30, 4, 0, 1, b't', b'a']);
    assert_eq!(
        peer.offer_offline(AtMostOnce, b'b'),
        Offer::Dropped(DropReason::Offline)
    );
}

/// [MQTT-4.9.0-2], [MQTT-4.9.0-3]
#[test]
fn a_full_window_queues_messages_and_an_acknowledgement_sends_the_oldest() {
    let mut peer = Peer::with_window(1);
    assert_eq!(peer.offer(AtLeastOnce, b'a'), Offer::Sent);
    assert_eq!(peer.offer(AtLeastOnce, b'b'), Offer::Queued);
    assert_eq!(peer.offer(AtLeastOnce, b'c'), Offer::Queued);
    assert_eq!(peer.sent(), publish(0x32, 1, b'a'));
    assert!(peer.session.outbound.puback(1).is_some());
    peer.pump();
    assert_eq!(peer.sent(), publish(0x32, 2, b'b'));
}

#[test]
fn a_full_queue_drops_the_next_message() {
    let mut peer = Peer::with_window(1);
    for payload in 0..4 {
        peer.offer(AtLeastOnce, payload);
    }
    assert_eq!(
        peer.offer(AtLeastOnce, 9),
        Offer::Dropped(DropReason::QueueFull)
    );
}

/// [MQTT-4.4.0-1], [MQTT-4.6.0-1]
#[test]
fn a_resumed_session_retransmits_inflight_messages_in_order_with_dup() {
    let mut peer = Peer::with_window(10);
    peer.offer(AtLeastOnce, b'a');
    peer.offer(ExactlyOnce, b'b');
    peer.offer(ExactlyOnce, b'c');
    assert!(peer.pubrec(2, ReasonCode::Success));
    peer.offer_offline(AtLeastOnce, b'd');
    peer.resume();
    let mut expected = publish(0x3a, 1, b'a');
    expected.extend([0x62, 2, 0, 2]);
    expected.extend(publish(0x3c, 3, b'c'));
    expected.extend(publish(0x32, 4, b'd'));
    assert_eq!(peer.sent(), expected);
}

/// [MQTT-4.3.3-4], [MQTT-4.3.3-5]
#[test]
fn after_pubrec_only_pubrel_is_sent_until_pubcomp() {
    let mut peer = Peer::with_window(10);
    peer.offer(ExactlyOnce, b'a');
    peer.sent();
    assert!(peer.pubrec(1, ReasonCode::Success));
    assert!(
        !peer.pubrec(1, ReasonCode::Success),
        "a repeated PUBREC is not counted twice"
    );
    assert_eq!(peer.sent(), [0x62, 2, 0, 1, 0x62, 2, 0, 1]);
    assert!(peer.session.outbound.puback(1).is_none());
    assert!(peer.session.outbound.pubcomp(1).is_some());
    assert_eq!(peer.session.outbound.pubcomp(1), None);
    assert_eq!(peer.session.outbound.inflight_len(), 0);
}

#[test]
fn a_pubrec_with_a_failure_code_ends_the_delivery() {
    let mut peer = Peer::with_window(10);
    peer.offer(ExactlyOnce, b'a');
    peer.sent();
    assert!(peer.pubrec(1, ReasonCode::QuotaExceeded));
    assert_eq!(peer.sent(), []);
    assert_eq!(peer.session.outbound.inflight_len(), 0);
}

/// [MQTT-2.2.1-4], 3.1.1 [MQTT-2.3.1-4]: also around messages that the client never acknowledges.
#[test]
fn packet_identifiers_wrap_around_and_skip_zero_and_identifiers_in_use() {
    let mut peer = Peer::with_window(20);
    let mut in_use = Vec::new();
    for number in 0..3 * 65_535_u32 {
        assert_eq!(peer.offer(AtLeastOnce, b'a'), Offer::Sent);
        peer.out.clear();
        let outbound = &mut peer.session.outbound;
        let id = outbound.last_packet_id();
        assert!(id != 0 && !in_use.contains(&id), "{id} in {in_use:?}");
        if number % 40_009 < 2 {
            in_use.push(id);
        } else {
            assert!(outbound.puback(id).is_some());
        }
        assert_eq!(outbound.inflight_len(), in_use.len());
    }
    for id in in_use {
        assert!(peer.session.outbound.puback(id).is_some());
    }
}

/// [MQTT-3.3.2-5]
#[test]
fn a_message_that_expires_in_the_queue_is_not_sent() {
    let mut peer = Peer::with_window(1);
    let expiry = Some(Expiry {
        seconds: 1,
        received_at_ms: 0,
    });
    let mut message = Fanout::new(
        Publication {
            expiry,
            ..publication(b"x")
        },
        0,
        &mut peer.scratch,
    );
    assert_eq!(
        peer.session
            .outbound
            .offer(None, &mut message, delivery(AtLeastOnce)),
        Offer::Queued
    );
    let (session, mut wire, scratch) = peer.split();
    let mut done = vec![];
    session.outbound.pump(&mut wire, 1_000, scratch, |pumped| {
        done.push(matches!(pumped, Pumped::Dropped(DropReason::Expired, _)));
    });
    assert_eq!(done, [true]);
    assert_eq!(peer.sent(), []);
}

#[test]
fn sending_a_queued_message_is_reported_and_a_retransmission_is_not() {
    let mut peer = Peer::with_window(1);
    let mut done = vec![];
    for payload in *b"ab" {
        assert_eq!(peer.offer_offline(AtLeastOnce, payload), Offer::Queued);
    }
    for _ in 0..2 {
        let (session, mut wire, scratch) = peer.split();
        let mut report = |pumped: Pumped<'_>| {
            if let Pumped::Sent(packet_id, waiting) = pumped {
                done.push((packet_id, waiting.message().origin()));
            }
        };
        session.outbound.resume(&mut wire, 0, scratch, &mut report);
        session.outbound.pump(&mut wire, 0, scratch, report);
    }
    assert_eq!(done, [(1, Origin::Client)]);
}

fn accept(peer: &mut Peer, qos: QoS, packet_id: u16) -> Acceptance {
    let (session, mut wire, _) = peer.split();
    session.inbound.accept(qos, packet_id, None, &mut wire)
}

fn complete(peer: &mut Peer, ticket: AckTicket) {
    let (session, mut wire, _) = peer.split();
    session
        .inbound
        .complete(ticket, ReasonCode::Success, &mut wire);
}

/// [MQTT-4.6.0-2]
#[test]
fn acknowledgements_leave_in_the_order_of_the_publishes() {
    let mut peer = Peer::with_window(1);
    let first = peer.session.inbound.defer(AtLeastOnce, 1);
    let second = peer.session.inbound.defer(AtLeastOnce, 2);
    let (session, mut wire, _) = peer.split();
    session
        .inbound
        .acknowledge(AtLeastOnce, 3, ReasonCode::Success, &mut wire);
    complete(&mut peer, second);
    assert_eq!(peer.sent(), []);
    complete(&mut peer, first);
    assert_eq!(peer.sent(), [0x40, 2, 0, 1, 0x40, 2, 0, 2, 0x40, 2, 0, 3]);
}

#[test]
fn a_ticket_of_a_replaced_session_acknowledges_nothing_in_the_new_session() {
    let mut peer = Peer::with_window(1);
    let old = peer.session.inbound.defer(AtLeastOnce, 1);
    let limits = OutboundLimits {
        queue_messages_max: 3,
        grows: false,
        queue_drop: QueueDrop::Newest,
        queue_qos_0: QueuedQos0::Dropped,
    };
    let earlier = peer.session.begin_anew(limits);
    assert_eq!(earlier.inbound.deferred(), 1);
    let new = peer.session.inbound.defer(AtLeastOnce, 1);
    complete(&mut peer, old);
    assert_eq!(peer.sent(), []);
    complete(&mut peer, new);
    assert_eq!(peer.sent(), [0x40, 2, 0, 1]);
}

/// [MQTT-4.3.3-10]
#[test]
fn a_repeated_qos_2_publish_is_not_routed_again_until_it_is_released() {
    let mut peer = Peer::with_window(1);
    assert_eq!(accept(&mut peer, ExactlyOnce, 7), Acceptance::Route);
    let ticket = peer.session.inbound.defer(ExactlyOnce, 7);
    assert_eq!(accept(&mut peer, ExactlyOnce, 7), Acceptance::UnderWay);
    complete(&mut peer, ticket);
    assert_eq!(peer.sent(), [0x50, 2, 0, 7]);
    assert_eq!(accept(&mut peer, ExactlyOnce, 7), Acceptance::Repeated);
    assert_eq!(peer.sent(), [0x50, 2, 0, 7]);
    peer.pubrel(7);
    assert_eq!(peer.sent(), [0x70, 2, 0, 7]);
    assert_eq!(accept(&mut peer, ExactlyOnce, 7), Acceptance::Route);
}

/// MQTT 5 §4.3: each QoS has its own packets, in their order.
#[test]
fn an_acknowledgement_of_the_wrong_type_is_out_of_order() {
    use AckType::{PubAck, PubComp, PubRec};
    let mut peer = Peer::with_window(3);
    for qos in [AtLeastOnce, ExactlyOnce, ExactlyOnce] {
        peer.offer(qos, b'x');
    }
    peer.pubrec(3, ReasonCode::Success);
    let outbound = &peer.session.outbound;
    let in_order = |packet_id| {
        let answers = [PubAck, PubRec, PubComp].into_iter();
        let answers = answers.filter(|answer| !outbound.is_out_of_order(*answer, packet_id));
        answers.collect::<Vec<_>>()
    };
    assert_eq!(in_order(1), [PubAck]);
    assert_eq!(in_order(2), [PubRec]);
    assert_eq!(in_order(3), [PubRec, PubComp], "PUBREC may come again");
    assert_eq!(in_order(4), [PubAck, PubRec, PubComp], "not under way");
}

#[test]
fn a_new_connection_gets_no_late_acknowledgement_and_knows_only_restored_identifiers() {
    let mut peer = Peer::with_window(1);
    let tickets = [(AtLeastOnce, 1), (ExactlyOnce, 2), (ExactlyOnce, 3)].map(|(qos, id)| {
        accept(&mut peer, qos, id);
        peer.session.inbound.defer(qos, id)
    });
    peer.session.inbound.connection_lost();
    peer.session.inbound.restore_qos2([(2, None)]);
    for ticket in tickets {
        assert!(!peer.session.inbound.awaits(ticket));
        complete(&mut peer, ticket);
    }
    assert_eq!(peer.sent(), [], "the resumed client has repeated nothing");
    assert_eq!(accept(&mut peer, ExactlyOnce, 2), Acceptance::Repeated);
    assert_eq!(accept(&mut peer, ExactlyOnce, 3), Acceptance::Route);
    assert_eq!(peer.sent(), [0x50, 2, 0, 2]);
}

/// [MQTT-4.3.3-10], 3.1.1 [MQTT-4.3.3-2]
#[test]
fn a_qos_2_publish_that_is_repeated_while_it_is_routed_gets_one_pubrec() {
    let mut peer = Peer::with_window(1);
    accept(&mut peer, ExactlyOnce, 2);
    let ticket = peer.session.inbound.defer(ExactlyOnce, 2);
    assert_eq!(accept(&mut peer, ExactlyOnce, 2), Acceptance::UnderWay);
    complete(&mut peer, ticket);
    assert_eq!(peer.sent(), [0x50, 2, 0, 2]);
}

/// [MQTT-4.6.0-3]
#[test]
fn retransmitted_qos_2_publishes_get_one_pubrec_each_in_retransmission_order() {
    let mut peer = Peer::with_window(1);
    peer.session.inbound.restore_qos2([(2, None), (3, None)]);
    assert_eq!(accept(&mut peer, ExactlyOnce, 1), Acceptance::Route);
    let not_stored = peer.session.inbound.defer(ExactlyOnce, 1);
    for id in [3, 2, 3] {
        assert_eq!(accept(&mut peer, ExactlyOnce, id), Acceptance::Repeated);
    }
    assert_eq!(peer.sent(), []);
    complete(&mut peer, not_stored);
    assert_eq!(peer.sent(), [0x50, 2, 0, 1, 0x50, 2, 0, 3, 0x50, 2, 0, 2]);
}

#[test]
fn the_outcome_of_a_retransmission_does_not_affect_the_next_message_with_its_identifier() {
    let mut peer = Peer::with_window(1);
    peer.session.inbound.restore_qos2([(1, None)]);
    accept(&mut peer, ExactlyOnce, 5);
    let earlier = peer.session.inbound.defer(ExactlyOnce, 5);
    assert_eq!(accept(&mut peer, ExactlyOnce, 1), Acceptance::Repeated);
    peer.pubrel(1);
    assert_eq!(accept(&mut peer, ExactlyOnce, 1), Acceptance::Route);
    peer.session.inbound.defer(ExactlyOnce, 1);
    complete(&mut peer, earlier);
    assert_eq!(accept(&mut peer, ExactlyOnce, 1), Acceptance::UnderWay);
}

/// [MQTT-3.3.4-7]
#[test]
fn a_retransmission_does_not_exceed_the_receive_maximum() {
    let mut peer = Peer::with_window(1);
    accept(&mut peer, ExactlyOnce, 1);
    peer.session.inbound.defer(ExactlyOnce, 1);
    peer.session.inbound.defer(AtLeastOnce, 2);
    assert!(peer.session.inbound.exceeds(ExactlyOnce, 3, 1));
    peer.session.inbound.connection_lost();
    peer.session.inbound.restore_qos2([(1, None)]);
    accept(&mut peer, ExactlyOnce, 1);
    assert!(!peer.session.inbound.exceeds(ExactlyOnce, 1, 1));
    assert!(!peer.session.inbound.exceeds(ExactlyOnce, 2, 2));
    assert!(peer.session.inbound.exceeds(ExactlyOnce, 2, 1));
}

/// [MQTT-3.3.4-9], [MQTT-4.4.0-1], [MQTT-4.9.0-1]
#[test]
fn retransmissions_wait_for_the_window_of_the_new_connection() {
    let mut peer = Peer::with_window(3);
    for payload in *b"abc" {
        peer.offer(AtLeastOnce, payload);
    }
    peer.window = 1;
    peer.resume();
    assert_eq!(peer.sent(), publish(0x3a, 1, b'a'));
    assert_eq!(peer.offer(AtLeastOnce, b'd'), Offer::Queued);
    for (acknowledged, next) in [
        (1, publish(0x3a, 2, b'b')),
        (2, publish(0x3a, 3, b'c')),
        (3, publish(0x32, 4, b'd')),
    ] {
        assert!(peer.session.outbound.puback(acknowledged).is_some());
        peer.pump();
        assert_eq!(peer.sent(), next);
    }
}

/// [MQTT-3.1.2-25]
#[test]
fn a_retransmission_too_large_for_the_new_connection_is_dropped_and_frees_its_identifier() {
    let mut peer = Peer::with_window(3);
    peer.offer(AtLeastOnce, b'a');
    peer.offer(ExactlyOnce, b'b');
    peer.sent();
    let (session, mut wire, scratch) = peer.split();
    wire.recipient.max_packet_size = 7;
    let mut dropped = 0;
    session.outbound.resume(&mut wire, 0, scratch, |pumped| {
        let too_large = DropReason::TooLarge;
        dropped += usize::from(matches!(
            pumped,
            Pumped::Dropped(reason, _) | Pumped::Forgone(reason, 2, _) if reason == too_large
        ));
    });
    assert_eq!(dropped, 2);
    assert!(wire.out.is_empty(), "no PUBREL without PUBREC");
    session.outbound.release(2, 0, &mut wire);
    assert_eq!(peer.sent(), [0x62, 2, 0, 2]);
    assert!(peer.session.outbound.pubcomp(2).is_some());
    assert_eq!(peer.session.outbound.inflight_len(), 0);
}

/// [MQTT-4.3.3-7], [MQTT-4.3.3-13], [MQTT-3.3.2-6]
#[test]
fn a_message_in_flight_does_not_expire_and_its_exchange_continues() {
    let mut peer = Peer::with_window(1);
    let expiry = Some(Expiry {
        seconds: 5,
        received_at_ms: 0,
    });
    let session = &mut peer.session;
    let mut message = Fanout::new(
        Publication {
            expiry,
            ..publication(b"x")
        },
        0,
        &mut peer.scratch,
    );
    session
        .outbound
        .offer(None, &mut message, delivery(ExactlyOnce));
    let mut sent_at = |now_ms: u64| {
        let mut out = vec![];
        let mut wire = Wire {
            version: Version::V5,
            out: &mut out,
            window: 1,
            recipient: crate::session::Recipient {
                max_packet_size: u32::MAX,
                mount_bytes: 0,
                kind: crate::user_properties::ClientKind::Ordinary,
            },
            congested_bytes: 1 << 20,
            large_bytes: &mut 0,
            aliases: None,
        };
        session
            .outbound
            .resume(&mut wire, now_ms, &mut peer.scratch, |_| {});
        session
            .outbound
            .pump(&mut wire, now_ms, &mut peer.scratch, |_| {});
        out
    };
    let expiring =
        |first: u8, left: u8| vec![first, 12, 0, 1, b't', 0, 1, 5, 2, 0, 0, 0, left, b'x'];
    assert_eq!(sent_at(3_000), expiring(0x34, 2), "less what it has waited");
    assert_eq!(sent_at(60_000), expiring(0x3c, 0));
    assert!(peer.pubrec(1, ReasonCode::Success));
    assert_eq!(peer.sent(), [0x62, 2, 0, 1]);
    assert!(peer.session.outbound.pubcomp(1).is_some());
    accept(&mut peer, ExactlyOnce, 9);
    peer.pubrel(9);
    assert_eq!(peer.sent(), [0x70, 2, 0, 9]);
}

/// [MQTT-4.3.3-9]
#[test]
fn a_refused_qos_2_publish_frees_its_identifier() {
    let mut peer = Peer::with_window(1);
    assert_eq!(accept(&mut peer, ExactlyOnce, 7), Acceptance::Route);
    let (session, mut wire, _) = peer.split();
    let refused = ReasonCode::QuotaExceeded;
    session
        .inbound
        .acknowledge(ExactlyOnce, 7, refused, &mut wire);
    assert_eq!(accept(&mut peer, ExactlyOnce, 7), Acceptance::Route);
}

/// [MQTT-4.4.0-2]
#[test]
fn a_message_that_the_client_refused_is_not_retransmitted() {
    let mut peer = Peer::with_window(2);
    peer.offer(ExactlyOnce, b'a');
    peer.offer(AtLeastOnce, b'b');
    assert!(peer.pubrec(1, ReasonCode::QuotaExceeded));
    assert!(peer.session.outbound.puback(2).is_some());
    peer.resume();
    assert_eq!(peer.sent(), []);
}

#[test]
fn a_stored_publication_reads_back() {
    let stored = Stored::new(&publication(b"x"), 7);
    assert_eq!(stored.kept_at_ms(), 7);
    assert_eq!(stored.publication(), publication(b"x"));
    let shared = Stored::shared(stored.frame().into(), 8).expect("one frame");
    assert_eq!(shared.kept_at_ms(), 8);
    assert_eq!(shared.publication(), publication(b"x"));
    assert!(Stored::shared(stored.frame()[1..].into(), 8).is_err());
    assert!(Stored::shared(stored.frame().repeat(2).into(), 8).is_err());
}

/// [MQTT-4.3.3-9], [MQTT-4.3.3-10]
#[test]
fn a_deferred_qos_2_publish_keeps_its_identifier_unless_it_is_refused() {
    for (reason, repeat) in [
        (ReasonCode::Success, Acceptance::Repeated),
        (ReasonCode::QuotaExceeded, Acceptance::Route),
    ] {
        let mut peer = Peer::with_window(1);
        accept(&mut peer, ExactlyOnce, 7);
        let (session, mut wire, _) = peer.split();
        let ticket = session.inbound.defer(ExactlyOnce, 7);
        assert!(session.inbound.awaits(ticket));
        session.inbound.complete(ticket, reason, &mut wire);
        assert_eq!(accept(&mut peer, ExactlyOnce, 7), repeat);
    }
}

#[test]
fn the_head_of_a_publish_and_its_payload_are_the_whole_packet() {
    for (version, mount_bytes) in [(Version::V4, 0), (Version::V5, 0), (Version::V5, 1)] {
        let mut peer = Peer::with_window(1);
        let (session, mut wire, scratch) = peer.split();
        (wire.version, wire.recipient.mount_bytes) = (version, mount_bytes);
        let publication = Publication {
            topic: "mt",
            ..publication(&[7; 200])
        };
        let (outbound, delivery) = (&mut session.outbound, delivery(AtMostOnce));
        let mut message = Fanout::new(publication, 0, scratch);
        outbound.offer(Some(&mut wire), &mut message, delivery);
        let whole = std::mem::take(wire.out);
        let payload = outbound.offer_head(&mut wire, &message, delivery);
        assert_eq!([wire.out, payload.expect("a payload")].concat(), whole);
    }
}

#[test]
fn a_message_that_must_wait_or_be_dropped_gets_no_head() {
    let mut peer = Peer::with_limits(1, QueueDrop::Newest, QueuedQos0::Kept);
    let has_head = |peer: &mut Peer, qos, change: fn(&mut Wire<'_>)| {
        let (session, mut wire, scratch) = peer.split();
        change(&mut wire);
        let message = Fanout::new(publication(b"payload"), 0, scratch);
        let payload = session
            .outbound
            .offer_head(&mut wire, &message, delivery(qos));
        assert_eq!(payload.is_none(), peer.sent().is_empty());
        payload.is_some()
    };
    assert!(has_head(&mut peer, AtMostOnce, |_| {}));
    assert!(!has_head(&mut peer, AtLeastOnce, |_| {}));
    assert!(!has_head(&mut peer, AtMostOnce, |wire| wire
        .recipient
        .max_packet_size =
        8));
    assert!(!has_head(&mut peer, AtMostOnce, |wire| wire
        .congested_bytes =
        0));
    peer.offer_offline(AtMostOnce, b'a');
    assert!(!has_head(&mut peer, AtMostOnce, |_| {}));
}

#[test]
fn a_delivery_without_a_copy_takes_the_same_acknowledgements() {
    let mut peer = Peer::with_window(2);
    let (session, mut wire, scratch) = peer.split();
    let outbound = &mut session.outbound;
    let mut message = Fanout::new(publication(b"m"), 0, scratch);
    message.keep_no_sent_copies();
    let offered = [AtLeastOnce, ExactlyOnce, AtLeastOnce]
        .map(|qos| outbound.offer(Some(&mut wire), &mut message, delivery(qos)));
    assert_eq!(offered, [Offer::Sent, Offer::Sent, Offer::Queued]);
    assert_eq!(outbound.unacknowledged().count(), 0);
    assert!(outbound.is_out_of_order(AckType::PubRec, 1));
    assert!(outbound.is_out_of_order(AckType::PubAck, 2));
    let origin = outbound.puback(1).map(|acked| acked.origin());
    assert_eq!(origin, Some(Origin::Client));
    peer.sent();
    assert!(peer.pubrec(2, ReasonCode::Success));
    assert_eq!(peer.session.outbound.pubcomp(2), Some(0));
    peer.pump();
    assert!(peer.sent().ends_with(&publish(0x32, 3, b'm')));
}
