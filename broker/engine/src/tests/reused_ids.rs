//! A persistent publisher that has lost its state uses an unreleased QoS 2 identifier for another message.

use super::rig::*;
use raftmq_config::{Config, Durability};

const DUP: u8 = 0x08;
const ALIAS: &[u8] = &[3, 0x23, 0, 1];
const EXPIRY: &[u8] = &[5, 0x02, 0, 0, 0, 60];

fn message(flags: u8, topic: &str, properties: &[u8], payload: &str) -> Vec<u8> {
    let fields = [&string(topic), PACKET_ID, properties, payload.as_bytes()];
    packet(PUBLISH_QOS_2 | flags, &fields)
}

fn plain(topic: &str, payload: &str) -> Vec<u8> {
    message(0, topic, NO_PROPERTIES, payload)
}

/// A node, and a subscriber of all topics with QoS 0.
fn start(change: impl FnOnce(&mut Config)) -> (Rig, Client) {
    let rig = Rig::with_config(Default::default(), change);
    let reader = rig.client("reader");
    let filter = [PACKET_ID, NO_PROPERTIES, &string("#"), &[0]];
    reader.send(&packet(SUBSCRIBE, &filter));
    reader.receive(SUBACK);
    (rig, reader)
}

/// Resumes the session, and publishes up to a PUBREC with this reason code.
#[track_caller]
fn resume_with(rig: &Rig, publish: &[u8], code: u8) -> Client {
    let device = rig.persistent_client("device");
    device.send(publish);
    assert_eq!(device.receive(PUBREC).get(2).unwrap_or(&0), &code);
    device
}

/// Ends the exchange. Returns the last byte of each message that the reader has got.
fn finish(device: &Client, reader: &Client) -> String {
    let release = packet(PUBREL, &[PACKET_ID]);
    for (bytes, answer) in [
        (&release, PUBCOMP),
        (&plain("end", "."), PUBREC),
        (&release, PUBCOMP),
    ] {
        device.send(bytes);
        device.receive(answer);
    }
    let bytes = std::iter::from_fn(|| reader.receive(PUBLISH).pop());
    let before_end = bytes.take_while(|byte| *byte != b'.');
    before_end.map(char::from).collect()
}

/// Sends each packet on a connection of its own.
fn arrivals(rig: &Rig, reader: &Client, packets: &[Vec<u8>]) -> String {
    let devices = Vec::from_iter(packets.iter().map(|bytes| resume_with(rig, bytes, 0)));
    finish(devices.last().expect("a packet"), reader)
}

#[test]
fn another_topic_or_payload_arrives_and_its_resend_does_not() {
    for durability in [Durability::Disk, Durability::Memory] {
        let (rig, reader) = start(|config| config.mqtt.sessions = durability);
        let packets = [
            plain("t", "a"),
            message(DUP, "t", NO_PROPERTIES, "b"),
            plain("t", "b"),
            message(DUP, "t", EXPIRY, "b"),
            plain("u", "b"),
            message(RETAIN, "u", NO_PROPERTIES, "c"),
            message(RETAIN | DUP, "u", NO_PROPERTIES, "c"),
            plain("t", "a"),
        ];
        assert_eq!(arrivals(&rig, &reader, &packets), "abbca", "{durability:?}");
    }
}

#[test]
fn the_topic_counts_as_the_client_has_written_it() {
    let (rig, reader) = start(|_| {});
    let delayed = plain("$delayed/3600/t", "a");
    let packets = [delayed.clone(), delayed, plain("t", "a")];
    assert_eq!(arrivals(&rig, &reader, &packets), "a");
    let table = rig.engine().store.table().read();
    assert_eq!(table.delayed_waiting(None).count(), 1);
}

#[test]
fn only_the_payload_counts_if_a_packet_has_only_an_alias() {
    let (rig, reader) = start(|_| {});
    let packets = [message(0, "t", ALIAS, "a"), message(DUP, "", ALIAS, "a")];
    assert_eq!(arrivals(&rig, &reader, &packets), "a");

    let device = rig.persistent_client("device");
    device.send(&packet(PUBLISH, &[&string("t"), ALIAS, b"0"]));
    reader.receive(PUBLISH);
    device.send(&message(0, "", ALIAS, "b"));
    device.receive(PUBREC);
    assert_eq!(arrivals(&rig, &reader, &[plain("t", "b")]), "b");
}

#[test]
fn a_refused_new_message_frees_the_identifier_in_the_queues_too() {
    let (rig, reader) = start(|_| {});
    let _first = resume_with(&rig, &plain("t", "a"), 0);
    let device = resume_with(&rig, &message(DUP, "", ALIAS, "b"), 0x80);
    device.send(&plain("t", "a"));
    device.receive(PUBREC);
    assert_eq!(finish(&device, &reader), "aa");
}

/// The numbers are those of XXH32. Disks hold them, so another function would double each resend after an upgrade.
#[test]
fn the_stored_fingerprint_is_pinned() {
    let (rig, _reader) = start(|_| {});
    let _device = resume_with(&rig, &plain("a", "abc"), 0);
    let queues = rig.engine().store.queues().read();
    let stored = queues.iter().flat_map(|(_, queue)| queue.fingerprints());
    let numbers = stored.map(|(_, fingerprint)| fingerprint.map(u64::from));
    assert_eq!(Vec::from_iter(numbers), [Some(0x550D_7456_32D1_53FF)]);
}
