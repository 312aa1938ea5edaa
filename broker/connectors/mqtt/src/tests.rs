//! Tests of bridge files, topic mapping, loop prevention and acknowledgements.

use super::{
    loop_check::LoopCheck,
    mapping::{Ends, HOPS_MAX, MARK, Retain, Unforwarded},
    relay::{Relay, Target},
    settings::{BridgeSettings, Direction, Entry},
    tally::Tally,
};
use raftmq_config::Compatibility;
use raftmq_mqtt::codec::{
    self, Ack, OutgoingPublish, Packet, PacketId, Property, QoS, ReasonCode, Version,
};
use raftmq_net::mqtt_client::Broken;
use serde_json::Value;
use std::{
    sync::Arc,
    time::{Duration, Instant},
};

const INGRESS: &str = "[[bridges]]\nname = 'b'\nserver = 'remote:1883'\n";

fn ingress(keys: &str, entry: &str) -> Result<BridgeSettings, String> {
    let text = format!("{INGRESS}{keys}\n[[bridges.entries]]\n{entry}\n");
    BridgeSettings::read(Direction::Ingress, Compatibility::Off, 1 << 20, &text)
}

fn egress(keys: &str, entry: &str) -> Result<BridgeSettings, String> {
    let text = format!("{INGRESS}{keys}\n[[bridges.entries]]\n{entry}\n");
    BridgeSettings::read(Direction::Egress, Compatibility::Off, 1 << 20, &text)
}

fn in_from(filter: &str, topic: &str) -> String {
    format!("remote.topic = '{filter}'\nlocal.topic = '{topic}'")
}

fn out_to(filter: &str, topic: &str) -> String {
    format!("local.topic_filter = '{filter}'\nremote.topic = '{topic}'")
}

fn entry_of(settings: Result<BridgeSettings, String>) -> Arc<Entry> {
    settings.expect("good settings").entries[0].clone()
}

fn outgoing(entry: &str) -> Arc<Entry> {
    entry_of(egress("", entry))
}

#[test]
fn a_file_of_rmqtt_is_read() {
    let entry = entry_of(ingress(
        "enable = true\nclient_id_prefix = 'p'\nusername = 'u'\npassword = 'x'\nconcurrent_client_limit = 5\n\
         connect_timeout = '20s'\nkeepalive = '60s'\nreconnect_interval = '5s'\nexpiry_interval = '5m'\n\
         mqtt_ver = 'v4'\nv4.clean_session = true",
        "remote.qos = 1\nremote.topic = '$share/g/a/#'\nlocal.qos = 2\nlocal.topic = 'x/${remote.topic}'\n\
         local.retain = true",
    ));
    assert_eq!(entry.remote.version, Version::V4);
    assert!(entry.remote.clean_start);
    assert_eq!(
        (entry.source_qos, entry.qos),
        (QoS::AtLeastOnce, Some(QoS::ExactlyOnce))
    );
    assert_eq!(
        (entry.retain, entry.expiry_seconds),
        (Retain::Always, Some(300))
    );
    assert!(entry.local_client_id().starts_with("$bridge:ingress:b:"));
    assert!(entry.remote_client_id("c").starts_with("p:ingress:b:"));
    let entry = entry_of(egress(
        "message_channel_capacity = 5\nmqtt_ver = 'v5'\nv5.clean_start = true\n\
         v5.session_expiry_interval = '0s'\nv5.receive_maximum = 16\nv5.maximum_packet_size = '1M'\n\
         v5.topic_alias_maximum = 0\n\
         v5.last_will = {qos = 1, retain = true, topic = 'w', message = 'aGk=', encoding = 'base64'}",
        "local.topic_filter = 'a/#'\nremote.qos = 1\nremote.retain = false\n\
         remote.topic = 'x/${local.topic}'\nremote.skip_levels = 1",
    ));
    assert_eq!(entry.queue_messages_max, Some(5));
    assert_eq!(entry.remote.receive_maximum, 16);
    let will = entry.remote.will.as_ref().expect("a will");
    assert_eq!((&*will.payload, will.qos), (&b"hi"[..], QoS::AtLeastOnce));
}

#[test]
fn a_queue_has_the_limit_auto_unless_the_file_names_a_number() {
    for keys in ["", "message_channel_capacity = 'auto'"] {
        let settings = egress(keys, &out_to("a", "b")).expect("good settings");
        assert_eq!(settings.entries[0].queue_messages_max, None);
        // A node of 0.6.0 reports this for the same file.
        let released = raftmq_plugin_api::Fingerprint::of(r#"[["a"],[],100000,null]"#);
        assert!(settings.fingerprints().any(|(_, own)| own == released));
    }
}

#[test]
fn an_error_is_reported_with_its_line() {
    let good = in_from("a", "b");
    for (keys, entry, line, word) in [
        ("kepalive = '1s'", good.clone(), 4, "kepalive"),
        ("keepalive = 'soon'", good.clone(), 1, "keepalive"),
        (
            "reconnect_interval = '0s'",
            good.clone(),
            1,
            "reconnect_interval",
        ),
        ("concurrent_client_limit = 0", good.clone(), 1, "at least 1"),
        (
            "message_channel_capacity = 0",
            good.clone(),
            1,
            "out of range",
        ),
        (
            "v4.last_will = { topic = 'a/#', message = '' }\nmqtt_ver = 'v4'",
            good.clone(),
            1,
            "last_will",
        ),
        ("mqtt_ver = 'v6'", good.clone(), 4, "`v4`"),
        ("v5.receive_maximum = 0", good.clone(), 1, "receive_maximum"),
        ("limits.max_qos = 3", good.clone(), 1, "limits.max_qos"),
        (
            "limits.max_packet_size = '1B'",
            good.clone(),
            1,
            "limits.max_packet_size",
        ),
        (
            "client_id = 'one'",
            format!("{good}\n[[bridges.entries]]\n{}", in_from("c", "d")),
            1,
            "client_id",
        ),
        ("root_cert = '/nowhere'", good.clone(), 1, "tls://"),
        ("client_id_prefix = 5", good.clone(), 4, "expected a string"),
        ("", in_from("a/#/b", "b"), 5, "a/#/b"),
        ("", in_from("a", "b/#"), 5, "b/#"),
        ("", in_from("a", "${local.topic}"), 5, "placeholder"),
        (
            "",
            "remote.topic = 'a'\nlocal.topic = 'b'\nlocal.qos = 3".into(),
            5,
            "local.qos",
        ),
        (
            "",
            "remote.topic = 'a'\nlocal.topic = 'b'\nlocal.retain = 'x'".into(),
            8,
            "as_received",
        ),
    ] {
        let wrong = ingress(keys, &entry)
            .err()
            .unwrap_or_else(|| panic!("{keys} {entry}"));
        assert!(wrong.contains(&format!("line {line}")), "{wrong}");
        assert!(wrong.contains(word), "{wrong}");
    }
    let twice = format!("{INGRESS}{INGRESS}");
    let wrong = BridgeSettings::read(Direction::Egress, Compatibility::Off, 1 << 20, &twice)
        .err()
        .expect("twice");
    assert!(wrong.starts_with("line 4: "), "{wrong}");
    let same = format!(
        "{}\n[[bridges.entries]]\n{}",
        out_to("a", "b"),
        out_to("a", "c")
    );
    let wrong = egress("", &same).err().expect("twice");
    assert!(wrong.contains("entry at line 8"), "{wrong}");
    let shared = egress("", &out_to("$share/g/a", "b"))
        .err()
        .expect("shared");
    assert!(shared.contains("nothing to share"), "{shared}");
}

#[test]
fn in_rmqtt_mode_omitted_settings_get_rmqtts_defaults() {
    let read = |compatibility, direction, entries: &[String; 2]| {
        let [one, other] = entries;
        let text = format!("{INGRESS}[[bridges.entries]]\n{one}\n[[bridges.entries]]\n{other}");
        BridgeSettings::read(direction, compatibility, 1 << 20, &text).expect("good settings")
    };
    let into = [in_from("a", "b"), in_from("c", "d")];
    let out = [out_to("a", "b"), out_to("c", "d")];
    for (direction, entry, left_out) in
        [(Direction::Ingress, &into, 4), (Direction::Egress, &out, 3)]
    {
        let own = read(Compatibility::Off, direction, entry);
        let [first, ..] = &own.entries[..] else {
            panic!("the bridge is off");
        };
        assert_eq!(
            (first.remote.version, first.retain),
            (Version::V5, Retain::Never)
        );
        let differences = own.findings.differences();
        assert_eq!(differences.len(), left_out, "{differences:?}");
        assert!(
            differences[0].starts_with("line 1: enable is left out"),
            "{differences:?}"
        );
        assert!(
            differences[left_out - 1].ends_with("(also line 7)"),
            "{differences:?}"
        );
        let of_rmqtt = read(Compatibility::Rmqtt, direction, entry);
        assert!(of_rmqtt.entries.is_empty() && of_rmqtt.findings.differences().is_empty());
        assert_eq!(of_rmqtt.shown["bridges"][0]["mqtt_ver"], "v4");
    }
    let text = format!("{INGRESS}enable = true\n[[bridges.entries]]\n{}", into[0]);
    let settings = BridgeSettings::read(Direction::Ingress, Compatibility::Rmqtt, 1 << 20, &text);
    let entry = entry_of(settings);
    assert_eq!(
        (entry.remote.version, entry.retain),
        (Version::V4, Retain::AsReceived)
    );
    assert_eq!(entry.expiry_seconds, Some(300));
}

#[test]
fn ignored_rmqtt_settings_are_reported() {
    let settings = ingress(
        "message_channel_capacity = 5\nv5.topic_alias_maximum = 5\nv5.receive_maximum = 65535\nroot_cert = ''",
        &format!(
            "{}\nretain_available = false\nexpiry_interval = '5m'",
            in_from("a", "b")
        ),
    );
    let settings = settings.expect("good settings");
    let remarks = settings.findings.remarks();
    assert_eq!(remarks.len(), 5, "{remarks:?}");
    assert_eq!(settings.entries[0].remote.receive_maximum, 10_000);
}

#[test]
fn a_will_supports_all_rmqtt_settings() {
    let entry = entry_of(ingress(
        "mqtt_ver = 'V5'\nv5.last_will = { topic = 'w', message = 'm', encoding = 'Plain', \
         will_delay_interval = '1m', message_expiry_interval = '1h', content_type = 't', response_topic = 'r', \
         correlation_data = 'd' }",
        &in_from("a", "b"),
    ));
    let will = entry.remote.will.as_ref().expect("a will").will();
    assert_eq!(will.properties.will_delay_interval(), Some(60));
    let message = will.properties.message();
    assert_eq!(message.message_expiry_interval(), Some(3_600));
}

#[test]
fn secrets_are_not_shown() {
    let settings = egress(
        "username = 'u'\npassword = 's3cret'\nv4.last_will = {topic = 'w', message = 's3cret'}",
        &out_to("a", "b"),
    );
    let shown = settings.expect("good").shown;
    assert_eq!(shown["bridges"][0]["password"], Value::from("hidden"));
    assert!(!shown.to_string().contains("s3cret"), "{shown}");
}

#[test]
fn an_entry_keeps_its_id_when_the_file_is_reordered() {
    let (one, other) = (out_to("a", "b"), out_to("c", "d"));
    let two = |first: &str, second: &str| {
        let text = format!("{first}\n[[bridges.entries]]\n{second}");
        egress("", &text).expect("good").entries
    };
    let (forth, back) = (two(&one, &other), two(&other, &one));
    assert_eq!(forth[0].id, back[1].id);
    assert_eq!(forth[0].fingerprint, back[1].fingerprint);
    assert_ne!(forth[0].id, forth[1].id);
    let changed = outgoing(&out_to("a", "e"));
    assert_eq!(forth[0].id, changed.id);
    assert_ne!(forth[0].fingerprint, changed.fingerprint);
}

#[test]
fn a_disabled_bridge_runs_no_entries() {
    let settings = egress("enable = false", &out_to("a", "b")).expect("good");
    assert!(settings.entries.is_empty());
    assert_eq!(settings.disabled.len(), 1);
}

#[test]
fn topics_are_mapped() {
    for (template, skip, topic, expected) in [
        ("x/${local.topic}", 0, "a/b", Some("x/a/b")),
        ("${local.topic}/x", 0, "a", Some("a/x")),
        ("fixed", 0, "a/b", Some("fixed")),
        ("x/${local.topic}", 1, "a/b/c", Some("x/b/c")),
        ("x/${local.topic}", 2, "a/b", None),
        ("${local.topic}", 1, "a/", None),
    ] {
        let text = format!("{}\nremote.skip_levels = {skip}", out_to("#", template));
        let entry = outgoing(&text);
        assert_eq!(
            entry.topic_of(topic).as_deref(),
            expected,
            "{template} {topic}"
        );
    }
}

#[test]
fn the_target_topics_are_derived_from_the_filter() {
    for (filter, template, skip, expected) in [
        ("a/#", "${local.topic}", 0, "a/#"),
        ("a/+", "x/${local.topic}", 0, "x/a/+"),
        ("a/#", "x/y", 0, "x/y"),
        ("a/b/#", "${local.topic}", 1, "b/#"),
        ("a/#", "x/${local.topic}", 2, "x/#"),
        ("a/#", "x/${local.topic}/z", 0, "x/#"),
        ("a", "x/y-${local.topic}", 0, "x/#"),
    ] {
        let text = format!("{}\nremote.skip_levels = {skip}", out_to(filter, template));
        assert_eq!(
            outgoing(&text).topics_there(),
            expected,
            "{filter} {template}"
        );
    }
}

fn ends(cluster: Option<&str>) -> Ends {
    Ends {
        own: "here".into(),
        remote_place: "remote:1883".into(),
        remote_cluster: cluster.map(str::to_owned),
    }
}

/// A PUBLISH as it arrives.
struct Arriving {
    qos: QoS,
    id: u16,
    retain: bool,
    marks: Vec<String>,
    expiry: Option<u32>,
    bytes: usize,
}

impl Arriving {
    fn new(id: u16) -> Arriving {
        Arriving {
            qos: if id == 0 {
                QoS::AtMostOnce
            } else {
                QoS::AtLeastOnce
            },
            id,
            retain: false,
            marks: Vec::new(),
            expiry: None,
            bytes: 1,
        }
    }

    fn marked(marks: &[&str]) -> Arriving {
        Arriving {
            marks: marks.iter().map(|mark| (*mark).to_owned()).collect(),
            ..Arriving::new(1)
        }
    }

    fn encoded(&self) -> Vec<u8> {
        let mut properties = Vec::new();
        for mark in &self.marks {
            let mark = Property::UserProperty(MARK, mark);
            mark.encode(&mut properties).expect("short");
        }
        let payload = vec![b'x'; self.bytes];
        let mut packet = OutgoingPublish::new("a/b", &payload);
        packet.qos = self.qos;
        packet.retain = self.retain;
        packet.packet_id = PacketId::new(self.id);
        packet.forwardable = &properties;
        packet.message_expiry_interval = self.expiry;
        let mut bytes = Vec::new();
        packet
            .encode(Version::V5, u32::MAX, &mut bytes)
            .expect("good");
        bytes
    }
}

fn with_packet<T>(bytes: &[u8], read: impl FnOnce(&Packet<'_>) -> T) -> T {
    let frame = codec::frame(bytes, u32::MAX).expect("MQTT").expect("whole");
    read(&codec::decode(Version::V5, &frame).expect("a packet"))
}

fn forwarded(entry: &Entry, ends: &Ends, marks: &[&str]) -> Result<Vec<String>, Unforwarded> {
    with_packet(&Arriving::marked(marks).encoded(), |packet| {
        let Packet::Publish(publish) = packet else {
            panic!("{packet:?}")
        };
        let message = entry.forwarded(publish, ends)?;
        let properties = codec::PublishProperties::parse(&message.properties).expect("good");
        let pairs = properties.user_properties();
        Ok(pairs.iter().map(|(_, value)| value.to_owned()).collect())
    })
}

#[test]
fn a_message_is_marked_with_its_source_and_never_sent_back_there() {
    let out = outgoing(&out_to("#", "${local.topic}"));
    assert_eq!(
        forwarded(&out, &ends(None), &["far"]),
        Ok(vec!["far".into(), "here".into()])
    );
    for (cluster, mark) in [(None, "remote:1883"), (Some("there"), "there")] {
        let looping = forwarded(&out, &ends(cluster), &["far", mark]);
        assert_eq!(looping, Err(Unforwarded::Loop), "{mark}");
    }
    let inward = entry_of(ingress("", &in_from("#", "${remote.topic}")));
    assert_eq!(
        forwarded(&inward, &ends(None), &[]),
        Ok(vec!["remote:1883".into()])
    );
    assert_eq!(
        forwarded(&inward, &ends(Some("there")), &[]),
        Ok(vec!["there".into()])
    );
    assert_eq!(
        forwarded(&inward, &ends(None), &["here"]),
        Err(Unforwarded::Loop)
    );
}

#[test]
fn a_message_at_the_hop_limit_is_not_forwarded() {
    let out = outgoing(&out_to("#", "${local.topic}"));
    let marks = ["m"; HOPS_MAX];
    assert!(forwarded(&out, &ends(None), &marks[1..]).is_ok());
    assert_eq!(forwarded(&out, &ends(None), &marks), Err(Unforwarded::Loop));
}

#[test]
fn a_looping_configuration_is_refused_with_its_line() {
    let v4 = "mqtt_ver = 'v4'";
    for (keys, out, back, is_refused) in [
        (
            v4,
            ("a/#", "${local.topic}"),
            ("a/#", "${remote.topic}"),
            true,
        ),
        (
            "",
            ("a/#", "${local.topic}"),
            ("a/#", "${remote.topic}"),
            false,
        ),
        (
            v4,
            ("a/#", "${local.topic}"),
            ("a/#", "in/${remote.topic}"),
            false,
        ),
        (
            v4,
            ("a/#", "out/${local.topic}"),
            ("a/#", "${remote.topic}"),
            false,
        ),
        (
            v4,
            ("#", "out/${local.topic}"),
            ("out/#", "in/${remote.topic}"),
            true,
        ),
        (v4, ("#", "x"), ("$share/g/+", "${remote.topic}"), true),
    ] {
        let loop_check = LoopCheck::default();
        let out = egress(keys, &out_to(out.0, out.1)).expect("good");
        let back = ingress(v4, &in_from(back.0, back.1)).expect("good");
        let back = match keys {
            "" => ingress("", &in_from("a/#", "${remote.topic}")).expect("good"),
            _ => back,
        };
        let first = loop_check
            .set_loop_settings(Direction::Egress, &out)
            .expect("alone");
        let second = loop_check.set_loop_settings(Direction::Ingress, &back);
        assert_eq!(second.is_err(), is_refused, "{keys}");
        if let Err(wrong) = second {
            assert!(
                wrong.starts_with("line 5: ") && wrong.contains("line 5 of rmqtt-bridge-egress")
            );
        }
        // The settings of a plugin that is not loaded cannot cause a loop.
        first.ended();
        assert!(
            loop_check
                .set_loop_settings(Direction::Ingress, &back)
                .is_ok()
        );
    }
}

const TARGET: Target = Target {
    version: Version::V5,
    receive_maximum: 2,
    packet_bytes_max: 200,
    qos_max: QoS::ExactlyOnce,
    retain_available: true,
    rate: None,
};

/// A relay whose source and target the test simulates.
struct Played {
    relay: Relay,
    tally: Arc<Tally>,
    entry: Arc<Entry>,
    now: Instant,
}

impl Played {
    fn new() -> Played {
        Played::of(&out_to("#", "${local.topic}"))
    }

    fn of(entry: &str) -> Played {
        let entry = entry_of(egress("v5.receive_maximum = 4", entry));
        let tally = Arc::new(Tally::default());
        Played {
            relay: Relay::new(entry.clone(), ends(None), tally.clone()),
            tally,
            entry,
            now: Instant::now(),
        }
    }

    fn up(mut self) -> Played {
        self.relay.target_is_up(TARGET, self.now);
        self
    }

    fn take(&mut self, arriving: &Arriving) {
        let bytes = arriving.encoded();
        let (relay, now) = (&mut self.relay, self.now);
        let taken = with_packet(&bytes, |packet| relay.handle_source_packet(packet, now));
        assert_eq!(taken, Ok(()));
    }

    fn handle_target_packet(&mut self, packet: &Packet<'_>) -> Result<(), Broken> {
        self.relay.handle_target_packet(packet, self.now)
    }

    fn acknowledged(&mut self, id: u16) {
        let done = self.handle_target_packet(&Packet::PubAck(ack(id, ReasonCode::Success)));
        assert_eq!(done, Ok(()));
    }

    /// Types and identifiers of the packets sent since the last call.
    fn sent(bytes: &mut Vec<u8>) -> Vec<(codec::PacketType, u16)> {
        let mut sent = Vec::new();
        let mut rest = &bytes[..];
        while let Some(frame) = codec::frame(rest, u32::MAX).expect("MQTT") {
            let packet = codec::decode(Version::V5, &frame).expect("a packet");
            let id = match packet {
                Packet::Publish(publish) => publish.packet_id,
                Packet::PubAck(ack)
                | Packet::PubRec(ack)
                | Packet::PubRel(ack)
                | Packet::PubComp(ack) => Some(ack.packet_id),
                _ => None,
            };
            sent.push((packet.packet_type(), id.map_or(0, PacketId::get)));
            rest = &rest[frame.total_len..];
        }
        bytes.clear();
        sent
    }

    fn source_gets(&mut self) -> Vec<(codec::PacketType, u16)> {
        Self::sent(&mut self.relay.to_source)
    }

    fn target_gets(&mut self) -> Vec<(codec::PacketType, u16)> {
        Self::sent(&mut self.relay.to_target)
    }

    fn shown(&self, pointer: &str) -> u64 {
        let shown = self.tally.shown(&self.entry);
        let found = shown.pointer(pointer).and_then(Value::as_u64);
        found.unwrap_or_else(|| panic!("{pointer} in {shown}"))
    }
}

fn ack(id: u16, reason: ReasonCode) -> Ack<'static> {
    Ack::new(PacketId::new(id).expect("not 0"), reason)
}

use codec::PacketType::{PubAck, PubComp, PubRec, PubRel, Publish};

#[test]
fn the_source_gets_acks_in_order_and_only_after_the_target_has_acked() {
    let mut played = Played::new().up();
    played.take(&Arriving::new(7));
    played.take(&Arriving::new(8));
    assert_eq!(played.target_gets(), [(Publish, 1), (Publish, 2)]);
    assert_eq!(played.source_gets(), []);
    played.acknowledged(2);
    assert_eq!(played.source_gets(), [], "the first one is not done");
    played.acknowledged(1);
    assert_eq!(played.source_gets(), [(PubAck, 7), (PubAck, 8)]);
    assert_eq!(played.shown("/forwarded"), 2);
}

#[test]
fn the_target_window_limits_sending_and_the_source_window_limits_reading() {
    let mut played = Played::new().up();
    for id in 1..=4 {
        assert!(played.relay.wants_more());
        played.take(&Arriving::new(id));
    }
    assert!(!played.relay.wants_more());
    assert_eq!(played.target_gets(), [(Publish, 1), (Publish, 2)]);
    played.acknowledged(1);
    assert_eq!(played.target_gets(), [(Publish, 3)]);
    assert!(played.relay.wants_more());
}

#[test]
fn a_qos_2_message_is_done_after_pubcomp() {
    let mut played = Played::new().up();
    played.take(&Arriving {
        qos: QoS::ExactlyOnce,
        ..Arriving::new(9)
    });
    played.target_gets();
    let released = played.handle_target_packet(&Packet::PubRec(ack(1, ReasonCode::Success)));
    assert_eq!(released, Ok(()));
    assert_eq!(played.target_gets(), [(PubRel, 1)]);
    assert_eq!(played.source_gets(), []);
    let done = played.handle_target_packet(&Packet::PubComp(ack(1, ReasonCode::Success)));
    assert_eq!(done, Ok(()));
    assert_eq!(played.source_gets(), [(PubRec, 9)]);
    let (relay, now) = (&mut played.relay, played.now);
    let release = Packet::PubRel(ack(9, ReasonCode::Success));
    assert_eq!(relay.handle_source_packet(&release, now), Ok(()));
    assert_eq!(played.source_gets(), [(PubComp, 9)]);
}

#[test]
fn unacknowledged_messages_are_resent_in_order_when_the_target_reconnects() {
    let mut played = Played::new().up();
    for id in 1..=3 {
        played.take(&Arriving::new(id));
    }
    played.target_gets();
    played.acknowledged(2);
    played.relay.target_is_down(played.now);
    assert_eq!(played.target_gets(), []);
    played.relay.target_is_up(TARGET, played.now);
    assert_eq!(played.target_gets(), [(Publish, 4)], "1 anew, and alone");
    played.acknowledged(4);
    assert_eq!(played.target_gets(), [(Publish, 5)], "3 anew");
    played.acknowledged(5);
    assert_eq!(
        played.source_gets(),
        [(PubAck, 1), (PubAck, 2), (PubAck, 3)]
    );
}

#[test]
fn losing_the_source_discards_waiting_messages_and_pending_acks() {
    let mut played = Played::new().up();
    for id in 1..=3 {
        played.take(&Arriving::new(id));
    }
    played.relay.source_is_down(played.now);
    assert_eq!(played.relay.pending(), 2, "those that are on their way");
    played.acknowledged(1);
    played.acknowledged(2);
    assert_eq!(played.source_gets(), []);
    assert_eq!(played.relay.pending(), 0);
}

#[test]
fn qos_0_is_dropped_while_the_target_is_disconnected() {
    let mut played = Played::new();
    played.relay.target_is_down(played.now);
    played.take(&Arriving::new(0));
    assert_eq!(played.relay.pending(), 0);
    assert_eq!(played.shown("/dropped/not_connected"), 1);
    played = played.up();
    played.take(&Arriving::new(0));
    assert_eq!(played.target_gets(), [(Publish, 0)]);
}

#[test]
fn an_unforwardable_message_is_acknowledged_and_counted() {
    let mut played = Played::new().up();
    played.take(&Arriving::marked(&["remote:1883"]));
    assert_eq!(played.source_gets(), [(PubAck, 1)]);
    assert_eq!(played.shown("/dropped/loop"), 1);
    played.take(&Arriving {
        bytes: 300,
        ..Arriving::new(2)
    });
    assert_eq!(played.source_gets(), [(PubAck, 2)]);
    assert_eq!(played.shown("/dropped/too_large"), 1);
    assert_eq!(played.shown("/forwarded"), 0);
}

#[test]
fn a_refused_message_is_dropped_only_if_it_fails_again_behind_an_accepted_one() {
    let mut played = Played::new().up();
    let refusal = |id| Packet::PubAck(ack(id, ReasonCode::NotAuthorized));
    played.take(&Arriving::new(1));
    played.take(&Arriving::new(2));
    assert_eq!(played.handle_target_packet(&refusal(1)), Ok(()));
    played.acknowledged(2);
    assert_eq!(played.source_gets(), []);
    assert_eq!(played.handle_target_packet(&refusal(3)), Ok(()));
    assert_eq!(played.source_gets(), [(PubAck, 1), (PubAck, 2)]);
    assert_eq!(played.shown("/dropped/refused"), 1);
}

#[test]
fn an_expired_message_is_not_sent() {
    let mut played = Played::new();
    played.take(&Arriving {
        expiry: Some(10),
        ..Arriving::new(1)
    });
    played.now += Duration::from_secs(10);
    played = played.up();
    assert_eq!(played.target_gets(), []);
    assert_eq!(played.source_gets(), [(PubAck, 1)]);
    assert_eq!(played.shown("/dropped/expired"), 1);
}

#[test]
fn waiting_time_is_subtracted_from_the_message_expiry_interval() {
    let mut played = Played::new();
    played.take(&Arriving {
        expiry: Some(10),
        ..Arriving::new(1)
    });
    played.now += Duration::from_secs(4);
    played = played.up();
    let expiry = with_packet(&played.relay.to_target, |packet| match packet {
        Packet::Publish(publish) => publish.properties.message_expiry_interval(),
        other => panic!("{other:?}"),
    });
    assert_eq!(expiry, Some(6));
}

#[test]
fn retain_follows_the_setting_of_the_entry() {
    for (setting, expected) in [("true", true), ("false", false), ("'as_received'", true)] {
        let entry = format!("{}\nremote.retain = {setting}", out_to("#", "x"));
        let mut played = Played::of(&entry).up();
        played.take(&Arriving {
            retain: true,
            ..Arriving::new(1)
        });
        let retain = with_packet(&played.relay.to_target, |packet| match packet {
            Packet::Publish(publish) => publish.retain,
            other => panic!("{other:?}"),
        });
        assert_eq!(retain, expected, "{setting}");
    }
}

#[test]
fn a_two_way_entry_exchanges_prefixes_in_the_directions_of_its_topics() {
    let table = "[bridges.two_way]\nclient_id = 'barn'\ntopics = [\
        { filter = '#', direction = 'both', local_prefix = 'l/', remote_prefix = 'r/s/' },\
        { filter = '', direction = 'In', local_prefix = 'time', remote_prefix = 'clock' }]";
    let text = format!("{INGRESS}{table}");
    let read =
        |direction, text: &str| BridgeSettings::read(direction, Compatibility::Off, 1 << 20, text);
    let entry = entry_of(read(Direction::Egress, &text));
    let back = &entry.two_way.as_ref().expect("two ways").back;
    assert_eq!(entry.remote_client_id("cluster"), "barn");
    assert_eq!(entry.topic_of("l/a/b").as_deref(), Some("r/s/a/b"));
    assert_eq!(entry.topic_of("time"), None);
    assert_eq!(back.topic_of("r/s/a").as_deref(), Some("l/a"));
    assert_eq!(back.topic_of("clock").as_deref(), Some("time"));
    assert!(read(Direction::Ingress, &text).is_err());
    assert!(read(Direction::Egress, &text.replace("l/", "+/")).is_err());
}
