//! Turns a message from a source into a publication, and finds the reasons for which the broker cannot take it.

use raftmq_connector_api::Incoming;
use raftmq_engine::Engine;
use raftmq_mqtt::{
    codec::Property,
    publication::{Expiry, Origin, Publication},
    topic::{TOPIC_BYTES_MAX, validate_name},
};

/// The most bytes of a PUBLISH beside topic, properties and payload: header, lengths, packet identifier and expiry.
const PACKET_OVERHEAD_BYTES: usize = 18;

/// The user properties, as on the wire.
pub(super) fn encode_properties(incoming: &Incoming) -> Result<Vec<u8>, String> {
    let mut encoded = Vec::new();
    for (name, value) in &incoming.user_properties {
        // [MQTT-1.5.4-2]
        if name.contains('\0') || value.contains('\0') {
            return Err(
                "a header has the character U+0000, which a user property cannot have".to_owned(),
            );
        }
        let property = Property::UserProperty(name, value);
        property
            .encode(&mut encoded)
            .map_err(|error| format!("a header does not fit a user property: {error}"))?;
    }
    Ok(encoded)
}

/// Has no topic if the source's is meaningless or cannot be stored. Such a dead letter can never be published.
pub(super) fn publication<'a>(
    incoming: &'a Incoming,
    properties: &'a [u8],
    publisher: &'a str,
    now_ms: u64,
) -> Publication<'a> {
    let has_topic = incoming.fault.is_none() && incoming.topic.len() <= TOPIC_BYTES_MAX;
    Publication {
        topic: if has_topic { &incoming.topic } else { "" },
        payload: &incoming.payload,
        properties,
        qos: incoming.qos,
        retain: incoming.retain,
        expiry: incoming.expiry_seconds.map(|seconds| Expiry {
            seconds,
            received_at_ms: now_ms,
        }),
        origin: Origin::Bridge,
        publisher,
        target: None,
    }
}

pub(super) fn check_topic(engine: &Engine, topic: &str) -> Result<(), String> {
    validate_name(topic).map_err(|error| format!("the topic name is invalid: {error}"))?;
    // These include the commands of dynamic security, and the broker's own reports.
    if topic.starts_with('$') {
        return Err("a connector cannot publish to a topic that begins with $".to_owned());
    }
    match engine.settings.allows_levels(topic) {
        true => Ok(()),
        false => Err("the topic has more levels than mqtt.max_topic_levels".to_owned()),
    }
}

pub(super) fn check_size(engine: &Engine, publication: &Publication<'_>) -> Result<(), String> {
    let (settings, payload) = (&engine.settings, publication.payload.len());
    let packet =
        PACKET_OVERHEAD_BYTES + publication.topic.len() + publication.properties.len() + payload;
    if payload > settings.payload_bytes_max {
        Err(format!(
            "the payload has {payload} bytes, more than mqtt.max_payload_size"
        ))
    } else if packet > settings.max_packet_size as usize {
        Err(format!(
            "the message has {packet} bytes, more than mqtt.max_packet_size"
        ))
    } else {
        Ok(())
    }
}
