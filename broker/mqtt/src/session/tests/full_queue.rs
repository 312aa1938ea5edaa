use super::*;

fn waiting_payloads(peer: &Peer) -> Vec<u8> {
    let queue = peer.session.outbound.queue();
    queue
        .map(|waiting| waiting.message().publication().payload[0])
        .collect()
}

fn displaced(offer: Offer) -> u8 {
    match offer {
        Offer::Displaced(waiting) => waiting.message().publication().payload[0],
        other => panic!("nothing made room: {other:?}"),
    }
}

fn full(queue_drop: QueueDrop, qos: [QoS; 3]) -> Peer {
    let mut peer = Peer::with_limits(1, queue_drop, QueuedQos0::Kept);
    for (payload, qos) in (b'a'..).zip(qos) {
        assert_eq!(peer.offer_offline(qos, payload), Offer::Queued);
    }
    peer
}

#[test]
fn the_newest_is_dropped_when_the_setting_says_so() {
    let mut peer = full(QueueDrop::Newest, [AtLeastOnce; 3]);
    let offer = peer.offer_offline(AtLeastOnce, b'd');
    assert_eq!(offer, Offer::Dropped(DropReason::QueueFull));
    assert_eq!(waiting_payloads(&peer), *b"abc");
}

#[test]
fn the_oldest_is_dropped_when_the_setting_says_so() {
    let mut peer = full(QueueDrop::Oldest, [AtLeastOnce, ExactlyOnce, AtLeastOnce]);
    assert_eq!(displaced(peer.offer_offline(AtLeastOnce, b'd')), b'a');
    assert_eq!(displaced(peer.offer_offline(ExactlyOnce, b'e')), b'b');
    assert_eq!(waiting_payloads(&peer), *b"cde");
}

#[test]
fn qos_0_is_dropped_before_any_other_message() {
    for queue_drop in [QueueDrop::Newest, QueueDrop::Oldest] {
        let mut peer = full(queue_drop, [AtLeastOnce, AtMostOnce, AtMostOnce]);
        assert_eq!(displaced(peer.offer_offline(AtLeastOnce, b'd')), b'b');
        assert_eq!(displaced(peer.offer_offline(ExactlyOnce, b'e')), b'c');
        assert_eq!(waiting_payloads(&peer), *b"ade");
    }
}

#[test]
fn qos_0_never_displaces_a_higher_qos() {
    let mut peer = full(QueueDrop::Oldest, [AtLeastOnce, AtMostOnce, AtMostOnce]);
    let offer = peer.offer_offline(AtMostOnce, b'd');
    assert_eq!(offer, Offer::Dropped(DropReason::QueueFull));
    let mut peer = full(QueueDrop::Oldest, [AtMostOnce; 3]);
    assert_eq!(displaced(peer.offer_offline(AtMostOnce, b'd')), b'a');
}

#[test]
fn a_queue_with_limit_0_drops_every_message() {
    let limits = OutboundLimits {
        queue_messages_max: 0,
        grows: false,
        queue_drop: QueueDrop::Oldest,
        queue_qos_0: QueuedQos0::Kept,
    };
    let mut peer = Peer::with_window(1);
    peer.session = Session::new(limits);
    for qos in [AtMostOnce, AtLeastOnce] {
        let offer = peer.offer_offline(qos, b'a');
        assert_eq!(offer, Offer::Dropped(DropReason::QueueFull));
    }
}

#[test]
fn queued_qos_0_is_sent_in_order_without_an_identifier() {
    let mut peer = full(QueueDrop::Newest, [AtMostOnce, AtLeastOnce, AtMostOnce]);
    peer.resume();
    let mut expected = vec![0x30, 4, 0, 1, b't', b'a'];
    expected.extend(publish(0x32, 1, b'b'));
    expected.extend([0x30, 4, 0, 1, b't', b'c']);
    assert_eq!(peer.sent(), expected);
    assert_eq!(peer.session.outbound.inflight_len(), 1);
}

/// [MQTT-4.6.0-5]
#[test]
fn qos_0_does_not_overtake_queued_qos_0() {
    let mut peer = full(QueueDrop::Newest, [AtLeastOnce, AtLeastOnce, AtMostOnce]);
    peer.resume();
    assert_eq!(peer.offer(AtMostOnce, b'd'), Offer::Queued);
    assert!(peer.session.outbound.puback(1).is_some());
    peer.sent();
    peer.pump();
    let mut expected = publish(0x32, 2, b'b');
    expected.extend([0x30, 4, 0, 1, b't', b'c', 0x30, 4, 0, 1, b't', b'd']);
    assert_eq!(peer.sent(), expected);
}

impl Peer {
    /// Each word is a message: its topic, its payload, and `1` for QoS 1, `r` for RETAIN, or `w` for a will with QoS 1.
    fn offer_words(&mut self, words: &str) {
        for word in words.split(' ') {
            let (session, mut wire, scratch) = self.split();
            let is_will = word[2..].contains('w');
            let message = Publication {
                topic: &word[..1],
                retain: word[2..].contains('r'),
                origin: [Origin::Client, Origin::Will][usize::from(is_will)],
                ..publication(&word.as_bytes()[1..2])
            };
            let qos = [AtMostOnce, AtLeastOnce][usize::from(is_will || word[2..].contains('1'))];
            let mut message = Fanout::new(message, 0, scratch);
            let outbound = &mut session.outbound;
            let offer = outbound.offer(Some(&mut wire), &mut message, delivery(qos));
            assert!(!matches!(offer, Offer::Dropped(_)), "{word}");
        }
    }

    /// Acknowledges the oldest delivery, and returns the payloads since the last call.
    fn acknowledge_one(&mut self) -> String {
        let oldest = self.session.outbound.packet_ids_in_flight().next();
        self.session.outbound.puback(oldest.expect("a delivery"));
        self.pump();
        let mut payloads = String::new();
        let mut rest = &self.sent()[..];
        while let [_, length, ..] = rest {
            let (packet, behind) = rest.split_at(2 + usize::from(*length));
            payloads.push(packet[packet.len() - 1].into());
            rest = behind;
        }
        payloads
    }
}

/// The first message fills the window. A capital letter is a payload that must not pass the queue.
#[test]
fn qos_0_waits_only_if_its_topic_would_end_on_an_older_state() {
    for (words, expected) in [
        ("ta1 sbwr sCr td ter", "adebC"),
        ("ta1 sb1 sCr sD te", "aebCD"),
        ("ta1 sbw sC", "abC"),
        ("ta1 sb1r sc", "acb"),
    ] {
        let mut peer = Peer::with_window(1);
        peer.offer_words(words);
        assert_eq!(peer.acknowledge_one(), expected, "{words}");
    }
}

/// The queue has three places.
#[test]
fn a_full_queue_ends_on_the_newest_retained_value() {
    let mut peer = Peer::with_window(1);
    peer.offer_words("ta1 sbw sCr sDr sEr sFr tg1 th1");
    let sent = [(); 3].map(|()| peer.acknowledge_one());
    assert_eq!(sent, ["abDEF", "g", "h"]);
}

#[test]
fn qos_0_passes_again_when_its_topic_has_left_the_queue() {
    let mut peer = Peer::with_window(1);
    peer.offer_words("ta1 sbwr sCr td1");
    assert_eq!(peer.acknowledge_one(), "abC");
    peer.offer_words("ser sfwr sGr");
    assert_eq!(peer.acknowledge_one(), "ed");
    assert_eq!(peer.acknowledge_one(), "fG");
}

#[test]
fn a_covered_window_takes_eight_times_the_limit_and_the_window() {
    for (covered, taken) in [(None, 3 + 2), (Some(2), 8 * (3 + 2))] {
        let mut peer = Peer::with_window(2);
        peer.session.outbound.cover_window(covered);
        let is_taken =
            |_: &u8| peer.offer(AtLeastOnce, b'a') != Offer::Dropped(DropReason::QueueFull);
        assert_eq!((0..50).filter(is_taken).count(), taken);
    }
}

#[test]
fn a_limit_in_bytes_fills_a_queue_like_a_number_but_admits_one_message() {
    let mut peer = Peer::with_limits(1, QueueDrop::Oldest, QueuedQos0::Kept);
    peer.session.outbound.limit_queued_bytes(1);
    assert_eq!(peer.offer_offline(AtLeastOnce, b'a'), Offer::Queued);
    let offer = peer.offer_offline(AtLeastOnce, b'b');
    assert_eq!(offer, Offer::Dropped(DropReason::QueueFull));
    let of_one = peer.session.outbound.queued_bytes() as u32 + 96;
    peer.session.outbound.limit_queued_bytes(2 * of_one);
    assert_eq!(peer.offer_offline(AtLeastOnce, b'c'), Offer::Queued);
    assert!(peer.session.outbound.is_full());
    assert_eq!(displaced(peer.offer_offline(AtLeastOnce, b'd')), b'a');
    assert_eq!(waiting_payloads(&peer), *b"cd");
}
