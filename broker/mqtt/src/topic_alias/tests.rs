use super::*;
use crate::{
    codec::{Packet, QoS, Version, decode, frame},
    fanout::{Fanout, Scratch},
    publication::{Origin, Publication},
    session::{Delivery, Wire},
};

fn alias(number: u16) -> NonZeroU16 {
    NonZeroU16::new(number).expect("not zero")
}

/// [MQTT-3.3.2-12]
#[test]
fn an_alias_keeps_its_topic_name_until_it_is_remapped() {
    let mut aliases = InboundAliases::default();
    for (topic, expected) in [("a/b", "a/b"), ("", "a/b"), ("c", "c"), ("", "c")] {
        let resolved = aliases.resolve(alias(2), topic, 2);
        assert_eq!(resolved.as_deref(), Ok(expected), "{topic:?}");
    }
}

/// [MQTT-3.3.2-9], [MQTT-3.2.2-17], [MQTT-3.2.2-18]
#[test]
fn an_alias_above_the_maximum_is_invalid_even_if_the_maximum_is_0() {
    let mut aliases = InboundAliases::default();
    for (number, maximum) in [(3, 2), (1, 0), (u16::MAX, u16::MAX - 1)] {
        let resolved = aliases.resolve(alias(number), "a", maximum);
        assert_eq!(resolved, Err(ReasonCode::TopicAliasInvalid), "{number}");
    }
    let resolved = aliases.resolve(alias(u16::MAX), "a", u16::MAX);
    assert_eq!(resolved.as_deref(), Ok("a"));
}

/// §3.3.2.3.4
#[test]
fn an_unmapped_alias_is_a_protocol_error() {
    let mut aliases = InboundAliases::default();
    let unset = aliases.resolve(alias(1), "", 4);
    assert_eq!(unset, Err(ReasonCode::ProtocolError));
    aliases.resolve(alias(4), "a", 4).expect("set");
    let between = aliases.resolve(alias(3), "", 4);
    assert_eq!(between, Err(ReasonCode::ProtocolError));
}

/// A client that resolves topic aliases as the standard requires.
struct Reader {
    aliases: InboundAliases,
    outbound: OutboundAliases,
    scratch: Scratch,
    maximum: u16,
    max_packet_size: u32,
    qos: QoS,
}

impl Reader {
    fn new(maximum: u16) -> Reader {
        Reader {
            aliases: InboundAliases::default(),
            outbound: OutboundAliases::new(maximum).expect("a maximum"),
            scratch: Scratch::default(),
            maximum,
            max_packet_size: u32::MAX,
            qos: QoS::AtMostOnce,
        }
    }

    /// Sends one message and asserts that the client resolves the right topic. Returns the packet's length and whether
    /// it carried the topic name.
    fn take(&mut self, topic: &str) -> (usize, bool) {
        let publication = Publication {
            topic,
            payload: b"payload",
            properties: b"\x01\x01",
            qos: QoS::AtMostOnce,
            retain: false,
            expiry: None,
            origin: Origin::Client,
            publisher: "",
            target: None,
        };
        let mut out = Vec::new();
        let mut wire = Wire {
            version: Version::V5,
            out: &mut out,
            window: 1,
            recipient: crate::session::Recipient {
                max_packet_size: self.max_packet_size,
                mount_bytes: 0,
                kind: crate::user_properties::ClientKind::Ordinary,
            },
            congested_bytes: 1 << 20,
            large_bytes: &mut 0,
            aliases: Some(&mut self.outbound),
        };
        let delivery = Delivery {
            qos: self.qos,
            retain: false,
            subscription_ids: &[],
        };
        let packet_id = self.qos.number().into();
        Fanout::new(publication, 0, &mut self.scratch).append_to(&mut wire, delivery, packet_id);
        let whole = frame(&out, u32::MAX).expect("a frame").expect("whole");
        let Ok(Packet::Publish(publish)) = decode(Version::V5, &whole) else {
            panic!("no PUBLISH: {out:?}");
        };
        assert_eq!(publish.payload, b"payload");
        let read = match publish.properties.topic_alias() {
            None => publish.topic.into(),
            // Like the broker, the client refuses an alias above its maximum.
            Some(alias) => self
                .aliases
                .resolve(alias, publish.topic, self.maximum)
                .expect("an alias that the client has to accept"),
        };
        assert_eq!(*read, *topic);
        (out.len(), !publish.topic.is_empty())
    }
}

/// [MQTT-3.3.2-11]
#[test]
fn a_repeated_topic_is_sent_as_an_alias_without_its_name() {
    let mut reader = Reader::new(4);
    let named: Vec<_> = (0..4).map(|_| reader.take("a/long/topic").1).collect();
    assert_eq!(named, [true, false, false, false]);
    let (first, _) = Reader::new(4).take("a/long/topic");
    let (later, _) = reader.take("a/long/topic");
    assert_eq!(first - later, "a/long/topic".len());
}

#[test]
fn qos_2_has_its_topic_and_also_its_alias_if_both_fit() {
    let mut reader = Reader::new(4);
    reader.qos = QoS::ExactlyOnce;
    let both = reader.take("a/long/topic");
    assert!(both.1 && !reader.outbound.by_topic.is_empty());
    assert_eq!(reader.take("a/long/topic"), both);
    reader.max_packet_size = both.0 as u32 - 1;
    assert_eq!(reader.take("a/long/topic"), (both.0 - 3, true));
}

#[test]
fn a_topic_that_an_alias_would_not_shorten_gets_none() {
    let mut reader = Reader::new(4);
    assert!((0..4).all(|_| reader.take("abc").1));
    assert!(reader.outbound.by_topic.is_empty());
}

#[test]
fn topics_that_never_repeat_evict_no_alias() {
    let mut reader = Reader::new(4);
    for number in 0..1_000 {
        reader.take(&format!("topic/{number}"));
    }
    let mut topics: Vec<_> = reader.outbound.by_topic.keys().collect();
    topics.sort();
    assert_eq!(topics.len(), 4);
    assert!(
        topics
            .iter()
            .map(|topic| &***topic)
            .eq(["topic/0", "topic/1", "topic/2", "topic/3"])
    );
}

/// [MQTT-3.1.2-26]
#[test]
fn many_topics_share_few_aliases_and_every_message_keeps_its_topic() {
    let mut reader = Reader::new(3);
    // A fixed sequence without a pattern that the eviction could follow.
    let mut state = 1_u32;
    for _ in 0..5_000 {
        state = state.wrapping_mul(1_664_525).wrapping_add(1_013_904_223);
        reader.take(&format!("topic/{}", (state >> 24) % 9));
    }
    assert_eq!(reader.outbound.given.len(), 3);
    assert_eq!(reader.outbound.by_topic.len(), 3);
}

#[test]
fn an_unused_topic_is_evicted() {
    let mut reader = Reader::new(1);
    for topic in ["first/topic", "other/topic"] {
        let named: Vec<_> = (0..5).map(|_| reader.take(topic).1).collect();
        assert!(!named[4], "{topic}: {named:?}");
    }
}

/// [MQTT-3.1.2-24]
#[test]
fn a_packet_that_is_only_small_enough_without_an_alias_has_none() {
    let (with_alias, _) = Reader::new(4).take("a/long/topic");
    let plain = with_alias - 3;
    let mut reader = Reader::new(4);
    reader.max_packet_size = plain as u32;
    for _ in 0..4 {
        let (len, named) = reader.take("a/long/topic");
        assert!(named && len <= plain);
    }
}

/// [MQTT-3.1.2-27]
#[test]
fn a_client_that_accepts_no_alias_gets_none() {
    assert!(OutboundAliases::new(0).is_none());
}
