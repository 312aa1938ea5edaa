//! Retained messages of the table, as the HTTP API shows them: with their properties decoded.

use raftmq_api::{
    KnownRetained, RetainedPiece,
    node::{PublishProperties, UserProperty},
};
use raftmq_mqtt::codec::{self, PayloadFormat, Property};
use raftmq_proto::v1;
use raftmq_store::table::{Direction, Table};
use raftmq_telemetry::clock::on_calendar;
use std::sync::Arc;

/// A piece ends when it has copied this much. Payloads are shared, not copied.
const PIECE_BYTES: usize = 256 << 10;

/// Scans at most `count` retained messages after `after`.
pub(super) fn piece(
    table: &Table,
    filter: &str,
    direction: Direction,
    after: Option<&str>,
    count: usize,
) -> RetainedPiece {
    let (found, next) = table.retained_behind(direction, filter, after, count);
    let (mut piece, mut bytes) = (RetainedPiece::default(), 0);
    for message in found {
        piece.found.push(known(message));
        bytes += message.topic.len() + message.client_id.len() + message.properties.len();
        if bytes >= PIECE_BYTES {
            piece.next = Some(message.topic.clone());
            return piece;
        }
    }
    piece.next = next.map(|topic| topic.to_string());
    piece
}

/// A message as the HTTP API shows it.
pub(super) fn known(message: &Arc<v1::Message>) -> KnownRetained {
    KnownRetained {
        topic: message.topic.clone(),
        payload: message.payload.clone(),
        qos: message.qos,
        properties: PublishProperties {
            expiry_seconds: message.expiry_seconds,
            ..properties(&message.properties)
        },
        client_id: message.client_id.clone(),
        received_at_ms: on_calendar(message.received_at_ms),
    }
}

/// The properties were validated when the message arrived. If they cannot be parsed anyway, the message is shown
/// without them.
pub(super) fn properties(encoded: &[u8]) -> PublishProperties {
    let mut shown = PublishProperties::default();
    let Ok(decoded) = codec::PublishProperties::parse(encoded) else {
        return shown;
    };
    for property in decoded.properties().iter() {
        match property {
            Property::PayloadFormatIndicator(format) => {
                shown.payload_is_utf8 = Some(format == PayloadFormat::Utf8);
            }
            Property::ContentType(text) => shown.content_type = Some(text.to_owned()),
            Property::ResponseTopic(topic) => shown.response_topic = Some(topic.to_owned()),
            Property::CorrelationData(bytes) => {
                shown.correlation_data = Some(bytes.to_vec().into());
            }
            Property::UserProperty(name, value) => shown.user_properties.push(UserProperty {
                name: name.to_owned(),
                value: value.to_owned(),
            }),
            _ => {}
        }
    }
    shown
}

/// The command that deletes the retained message of a topic [MQTT-3.3.1-6].
pub(super) fn deletion(topic: &str, now_ms: u64) -> v1::Op {
    let message = v1::Message {
        topic: topic.to_owned(),
        retain: true,
        received_at_ms: now_ms,
        ..Default::default()
    };
    v1::Op {
        kind: Some(v1::op::Kind::SetRetained(v1::SetRetained {
            message: Some(message),
            epoch: 0,
        })),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_properties_of_a_message_are_shown_in_their_order() {
        let mut encoded = Vec::new();
        for property in [
            Property::PayloadFormatIndicator(PayloadFormat::Utf8),
            Property::UserProperty("b", "1"),
            Property::ContentType("text/plain"),
            Property::ResponseTopic("answers"),
            Property::CorrelationData(&[7, 8]),
            Property::UserProperty("a", "2"),
        ] {
            property.encode(&mut encoded).unwrap();
        }
        let shown = properties(&encoded);
        assert_eq!(shown.payload_is_utf8, Some(true));
        assert_eq!(shown.content_type.as_deref(), Some("text/plain"));
        assert_eq!(shown.response_topic.as_deref(), Some("answers"));
        assert_eq!(shown.correlation_data.as_deref(), Some(&[7, 8][..]));
        let names: Vec<_> = shown.user_properties.iter().map(|p| &*p.name).collect();
        assert_eq!(names, ["b", "a"]);
    }

    #[test]
    fn properties_that_cannot_be_read_do_not_hide_the_message() {
        let message = v1::Message {
            topic: "t".into(),
            properties: vec![0xff, 0xff].into(),
            expiry_seconds: Some(9),
            ..Default::default()
        };
        let known = known(&Arc::new(message));
        assert_eq!(known.topic, "t");
        assert_eq!(known.properties.expiry_seconds, Some(9));
        assert_eq!(known.properties.content_type, None);
    }
}
