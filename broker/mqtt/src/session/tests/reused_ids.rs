//! The QoS 2 identifiers that a connection finds unreleased.

use super::*;
use Acceptance::{Repeated, Reused, Route, UnderWay};

const ID: u16 = 5;

fn of(topic: &str, payload: &str) -> Option<Fingerprint> {
    let sum = |bytes: &[u8]| bytes.iter().copied().map(u32::from).sum();
    Some(Fingerprint::new(topic, payload.as_bytes(), sum))
}

fn resumed(stored: Option<Fingerprint>) -> Peer {
    let mut peer = Peer::with_window(1);
    let number = stored.map(|fingerprint| fingerprint.0);
    peer.session.inbound.restore_qos2([(ID, number)]);
    peer
}

fn offer(peer: &mut Peer, fingerprint: Option<Fingerprint>) -> Acceptance {
    let (session, mut wire, _) = peer.split();
    let inbound = &mut session.inbound;
    inbound.accept(ExactlyOnce, ID, fingerprint, &mut wire)
}

#[test]
fn another_topic_or_payload_makes_a_new_message() {
    for (stored, new, expected) in [
        (of("t", "a"), of("t", "a"), Repeated),
        (of("t", "a"), of("t", "b"), Reused),
        (of("t", "a"), of("u", "a"), Reused),
        (of("t", "a"), of("t", ""), Reused),
        (of("t", "a"), of("a", "t"), Reused),
        // One packet has only an alias.
        (of("t", "a"), of("", "a"), Repeated),
        (of("", "a"), of("u", "a"), Repeated),
        (of("t", "a"), of("", "b"), Reused),
        (of("", "a"), of("", "b"), Reused),
        // The identifier comes from an older release, or from a backup.
        (None, of("t", "b"), Repeated),
    ] {
        let mut peer = resumed(stored);
        assert_eq!(offer(&mut peer, new), expected, "{stored:?}, {new:?}");
        let awaits_storing = expected == Reused;
        assert_eq!(peer.sent().is_empty(), awaits_storing, "PUBREC");
        assert_eq!(peer.session.inbound.unreleased(), 1);
    }
}

/// [MQTT-4.3.3-10]
#[test]
fn within_one_connection_the_identifier_alone_decides() {
    let mut peer = resumed(of("t", "a"));
    assert_eq!(offer(&mut peer, of("t", "a")), Repeated);
    assert_eq!(offer(&mut peer, of("t", "b")), Repeated);

    let mut peer = resumed(of("t", "a"));
    assert_eq!(offer(&mut peer, of("t", "b")), Reused);
    let ticket = peer.session.inbound.defer(ExactlyOnce, ID);
    assert_eq!(offer(&mut peer, of("t", "c")), UnderWay);
    complete(&mut peer, ticket);
    assert_eq!(offer(&mut peer, of("t", "c")), Repeated);
}

/// [MQTT-4.3.3-12]
#[test]
fn pubrel_frees_the_identifier_of_an_earlier_connection() {
    let mut peer = resumed(of("t", "a"));
    peer.session.free_idle_memory();
    let reasons = [ID, ID].map(|packet_id| peer.session.inbound.release(packet_id));
    assert_eq!(
        reasons,
        [ReasonCode::Success, ReasonCode::PacketIdentifierNotFound]
    );
    assert_eq!(offer(&mut peer, of("t", "a")), Route);
}
