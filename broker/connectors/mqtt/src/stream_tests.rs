//! Tests of bridges that send from a stream.

use super::{
    mapping::{Ends, MARK},
    relay::{Relay, Target},
    settings::{BridgeSettings, Direction},
    tally::Tally,
};
use raftmq_config::Compatibility;
use raftmq_connector_api::Message;
use raftmq_mqtt::{
    codec::{self, OutgoingPublish, Packet, PacketId, QoS, Version},
    stream_filter::{BridgeStamp, Stamps},
};
use raftmq_plugin_api::KnownStream;
use std::{assert_matches, sync::Arc, time::Instant};

const STREAM: &str = "stream = 'up'";

fn bridge(name: &str, keys: &str, filter: &str) -> String {
    format!(
        "[[bridges]]\nname = '{name}'\nserver = 'far'\n{keys}\n\
         [[bridges.entries]]\nlocal.topic_filter = '{filter}'\nremote.topic = '${{local.topic}}'\n"
    )
}

fn two_way(keys: &str, direction: &str) -> String {
    format!(
        "[[bridges]]\nname = 'b'\nserver = 'far'\n{keys}\n\
         two_way.topics = [{{ filter = 'a', direction = '{direction}' }}]\n"
    )
}

fn read(text: &str) -> Result<BridgeSettings, String> {
    BridgeSettings::read(Direction::Egress, Compatibility::Off, 1 << 20, text)
}

/// The relay of the file's first entry, connected to a broker that takes packets of this size.
fn relay(text: &str, packet_bytes_max: u32) -> (Relay, Arc<Tally>) {
    let ends = Ends {
        own: "here".into(),
        remote_place: "far:1883".into(),
        remote_cluster: None,
    };
    let (entry, tally) = (
        read(text).unwrap().entries.remove(0),
        Arc::<Tally>::default(),
    );
    let mut relay = Relay::new(entry, ends, tally.clone());
    let target = Target {
        version: Version::V5,
        receive_maximum: 10,
        packet_bytes_max,
        qos_max: QoS::ExactlyOnce,
        retain_available: true,
        rate: None,
    };
    relay.target_is_up(target, Instant::now());
    (relay, tally)
}

fn decoded(bytes: &[u8]) -> Option<Packet<'_>> {
    let frame = codec::frame(bytes, u32::MAX).unwrap()?;
    Some(codec::decode(Version::V5, &frame).unwrap())
}

/// Passes message 9 of a stream to the relay. Returns the user properties that the target gets.
fn forward(relay: &mut Relay, topic: &str, gap: u64) -> Option<Vec<String>> {
    let (mut stamps, mut bytes) = (Stamps::default(), Vec::new());
    let mut packet = OutgoingPublish::new(topic, b"x");
    (packet.qos, packet.packet_id) = (QoS::AtLeastOnce, PacketId::new(1));
    packet.forwardable = stamps.add_for_bridge(
        &Message::sample(topic, b"x").publication,
        BridgeStamp {
            origin: "c-1",
            sequence: 9,
            at_ms: 7,
            gap,
            ..BridgeStamp::default()
        },
    );
    packet.encode(Version::V5, u32::MAX, &mut bytes).unwrap();
    let taken = relay.handle_source_packet(&decoded(&bytes).unwrap(), Instant::now());
    assert_eq!(taken, Ok(()));
    let sent = std::mem::take(&mut relay.to_target);
    let Packet::Publish(publish) = decoded(&sent)? else {
        panic!("no PUBLISH");
    };
    let pairs = publish.properties.user_properties();
    Some(Vec::from_iter(
        pairs.iter().map(|(name, value)| format!("{name}={value}")),
    ))
}

#[test]
fn the_position_belongs_to_the_name_and_the_stream() {
    let id = |text: &str| read(text).unwrap().entries[0].local_client_id();
    assert_eq!(id(&bridge("b", STREAM, "a/#")), "$bridge:stream:b:up");
    assert_eq!(id(&bridge("b", STREAM, "b/#")), "$bridge:stream:b:up");
    assert_eq!(id(&two_way(STREAM, "out")), "$bridge:stream:b:up");
    let remote_id = |keys| read(&two_way(keys, "out")).unwrap().entries[0].remote_client_id("c");
    assert_eq!(remote_id(STREAM), remote_id(""));
}

#[test]
fn a_file_that_cannot_keep_the_promise_is_refused_or_gets_a_remark() {
    let second = "[[bridges.entries]]\nlocal.topic_filter = 'b'\nremote.topic = 'b'";
    for (text, words) in [
        (bridge("b", "stream = '$stream/up'", "#"), "stream: 1 to 64"),
        (bridge("b", STREAM, "a") + second, "exactly one entry"),
        (bridge("b", STREAM, "$stream/up"), "write the topics here"),
        (two_way(STREAM, "both"), "\"both\""),
        (two_way(STREAM, "in"), "\"out\""),
    ] {
        let problem = read(&text).err().expect(words);
        assert!(
            problem.starts_with("line 1: ") && problem.contains(words),
            "{problem}"
        );
    }
    let text = "[[bridges]]\nname = 'b'\nserver = 'far'\nstream = 'up'";
    let ingress = BridgeSettings::read(Direction::Ingress, Compatibility::Off, 1 << 20, text);
    assert!(ingress.err().unwrap().contains("for outgoing messages"));
    for (text, words) in [
        (
            bridge("b", STREAM, "#") + "remote.qos = 0",
            "loses messages",
        ),
        (
            bridge("b", "stream = 'up'\nlimits.max_qos = 0", "#"),
            "loses messages",
        ),
        (
            bridge("b", "stream = 'up'\nqueue_qos0 = true", "#"),
            "no effect",
        ),
        (bridge("b", "", "$stream/up"), "write stream = "),
    ] {
        let remarks = read(&text).unwrap().findings.remarks();
        assert!(remarks.concat().contains(words), "{text}: {remarks:?}");
    }
    assert!(
        read(&bridge("b", STREAM, "#"))
            .unwrap()
            .findings
            .remarks()
            .is_empty()
    );
}

#[test]
fn a_message_has_its_id_and_time_unless_it_only_fits_without_them() {
    let (text, mark) = (bridge("b", STREAM, "a"), format!("{MARK}=here"));
    let all = [
        &mark,
        "raftmq-id=c-1-9",
        "raftmq-time=1970-01-01T00:00:00.007Z",
    ];
    assert_eq!(forward(&mut relay(&text, 1_000).0, "a", 3).unwrap(), all);
    assert_eq!(forward(&mut relay(&text, 50).0, "a", 0).unwrap(), [mark]);
    assert_eq!(forward(&mut relay(&text, 9).0, "a", 0), Some(Vec::new()));
    let (mut relay, tally) = relay(&text, 8);
    assert_eq!(forward(&mut relay, "a", 0), None);
    let named = tally.shown(&relay.entry)["last_dropped"].to_string();
    assert!(named.contains("number 9 of the stream"), "{named}");
}

#[test]
fn a_bridge_without_a_stream_passes_no_id_beside_one_that_has_a_stream() {
    let plain = bridge("alarms", "", "a");
    let count = |text: &str| forward(&mut relay(text, 1_000).0, "a", 0).unwrap().len();
    assert_eq!(count(&plain), 3);
    assert_eq!(count(&(plain + &bridge("b", STREAM, "a"))), 1);
}

#[test]
fn another_topic_is_acknowledged_and_no_loss_but_its_gap_counts_once() {
    let (mut relay, tally) = relay(&bridge("b", STREAM, "a"), 1_000);
    for _ in 0..2 {
        assert_eq!(forward(&mut relay, "b", 5), None);
        let answer = std::mem::take(&mut relay.to_source);
        assert_matches!(decoded(&answer), Some(Packet::PubAck(_)));
    }
    let dropped = tally.shown(&relay.entry)["dropped"].clone();
    let counts = dropped.as_object().unwrap().values();
    assert_eq!(counts.filter_map(|it| it.as_u64()).sum::<u64>(), 5);
    assert_eq!(dropped["missed"], 5);
}

#[test]
fn a_filter_with_topics_that_the_stream_lacks_is_a_problem() {
    let known = KnownStream {
        filters: vec!["a/#".into(), "b".into()],
        ..KnownStream::default()
    };
    for (filter, has_problem) in [("a/+", false), ("b", false), ("#", false), ("+/x", true)] {
        let entry = read(&bridge("b", STREAM, filter))
            .unwrap()
            .entries
            .remove(0);
        assert_eq!(
            entry.stream_problem(Some(&known)).is_some(),
            has_problem,
            "{filter}"
        );
        assert!(
            entry
                .stream_problem(None)
                .unwrap()
                .contains("stream add up")
        );
    }
}
