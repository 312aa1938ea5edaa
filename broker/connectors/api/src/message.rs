//! The messages that leave and enter the broker.

use crate::retry::TopicPlace;
use bytes::Bytes;
use raftmq_mqtt::codec::{PayloadFormat, Property, PublishProperties, QoS};
use raftmq_mqtt::publication::{Origin, Publication};
use raftmq_mqtt::stream_filter::{Salt, message_id, write_rfc3339};

/// A message for a sink. It is the same on every node and in every attempt.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Message<'a> {
    /// Identifies the cluster and the stream. It has only ASCII letters, digits and `-`.
    pub origin: &'a str,
    /// The number in the stream, from 1.
    pub sequence: u64,
    /// Makes the id differ from those in copies of the stream.
    pub salt: Salt,
    /// When the broker received the message, in Unix milliseconds.
    pub at_ms: u64,
    /// The user name of the publisher; empty: none.
    pub user: &'a str,
    /// Topic, payload, QoS, RETAIN and properties. `publisher` is the client identifier.
    pub publication: Publication<'a>,
}

impl<'a> Message<'a> {
    /// The first message of an invented stream, with QoS 1. It serves probes and tests.
    pub fn sample(topic: &'a str, payload: &'a [u8]) -> Self {
        Self {
            origin: "sample",
            sequence: 1,
            salt: Salt::Absent,
            at_ms: 0,
            user: "",
            publication: Publication {
                topic,
                payload,
                properties: &[],
                qos: QoS::AtLeastOnce,
                retain: false,
                expiry: None,
                origin: Origin::Client,
                publisher: "sample",
                target: None,
            },
        }
    }

    /// The id by which a receiver recognises a repeat.
    pub fn id(&self) -> String {
        message_id(
            self.origin,
            self.sequence,
            self.salt,
            self.publication.topic,
            self.publication.payload,
        )
    }

    /// Its place in the order of its topic.
    pub fn place(&self) -> TopicPlace {
        TopicPlace::of(self.publication.topic, self.sequence)
    }

    /// When the broker received the message, such as `2026-12-24T18:00:00.000Z`.
    pub fn time(&self) -> String {
        let mut text = String::new();
        write_rfc3339(self.at_ms, &mut text);
        text
    }

    /// The MQTT 5 properties.
    pub fn properties(&self) -> Properties<'a> {
        // The broker has checked the block before it stored the message.
        let block = PublishProperties::parse(self.publication.properties).unwrap_or_default();
        let mut found = Properties::default();
        for property in block.properties().iter() {
            match property {
                Property::ContentType(text) => found.content_type = Some(text),
                Property::ResponseTopic(topic) => found.response_topic = Some(topic),
                Property::CorrelationData(bytes) => found.correlation_data = Some(bytes),
                Property::PayloadFormatIndicator(format) => {
                    found.payload_is_utf8 = Some(format == PayloadFormat::Utf8);
                }
                Property::UserProperty(name, value) => found.user.push((name, value)),
                _ => {}
            }
        }
        found
    }
}

/// The MQTT 5 properties of a message. The publisher chooses them, so a text can contain line breaks.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Properties<'a> {
    /// The Content Type.
    pub content_type: Option<&'a str>,
    /// The Response Topic.
    pub response_topic: Option<&'a str>,
    /// The Correlation Data.
    pub correlation_data: Option<&'a [u8]>,
    /// The Payload Format Indicator.
    pub payload_is_utf8: Option<bool>,
    /// The user properties, in the publisher's order. Names can repeat.
    pub user: Vec<(&'a str, &'a str)>,
}

/// A message from a source.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Incoming {
    /// The place in the target, such as topic, partition and offset.
    pub id: String,
    /// The topic name. The runner checks it, and stores a message with a wrong name as a dead letter.
    pub topic: String,
    /// Set if the source could not translate the message. It becomes a dead letter with this reason.
    pub fault: Option<String>,
    /// The payload.
    pub payload: Bytes,
    /// The node lowers it to `mqtt.max_qos`.
    pub qos: QoS,
    /// The RETAIN flag.
    pub retain: bool,
    /// The Message Expiry Interval; `None` never expires.
    pub expiry_seconds: Option<u32>,
    /// The MQTT 5 user properties.
    pub user_properties: Vec<(String, String)>,
}
