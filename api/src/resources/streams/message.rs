//! One message of a stream, as pages and events show it.

use std::borrow::Cow;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use raftmq_mqtt::publication::Publication;
use raftmq_mqtt::stream_filter::write_rfc3339;
use raftmq_store::StoredEntry;
use schemars::JsonSchema;
use serde::Serialize;

use crate::node::PublishProperties;
use crate::resources::retains::Properties;
use crate::streams::StreamsView;

/// Its fields are named as in the body of `POST /mqtt/publish`.
#[derive(Serialize, JsonSchema)]
#[schemars(rename = "StreamMessage")]
pub(in crate::resources) struct Message<'a> {
    /// Its number in the stream, from 1.
    sequence: u64,
    /// When the broker received it. RFC 3339, with milliseconds.
    time: String,
    topic: &'a str,
    qos: u8,
    retain: bool,
    /// The client identifier of the publisher; empty: none.
    clientid: &'a str,
    /// The user name of the publisher.
    #[serde(skip_serializing_if = "Option::is_none")]
    username: Option<&'a str>,
    payload: Cow<'a, str>,
    /// `plain` if the payload is UTF-8, otherwise `base64`.
    encoding: &'static str,
    /// Absent if the message has none.
    #[serde(skip_serializing_if = "Option::is_none")]
    properties: Option<Properties>,
}

impl<'a> Message<'a> {
    /// Decodes a stored message.
    pub(in crate::resources) fn read(
        entry: &'a StoredEntry,
        streams: &dyn StreamsView,
    ) -> Result<Self, String> {
        let (publication, _) = Publication::parse(&entry.frame).map_err(|why| why.to_string())?;
        Ok(Message::new(
            entry,
            publication,
            streams.properties(publication.properties),
        ))
    }

    pub(super) fn new(
        entry: &'a StoredEntry,
        publication: Publication<'a>,
        decoded: PublishProperties,
    ) -> Self {
        let (payload, encoding) = match std::str::from_utf8(publication.payload) {
            Ok(text) => (text.into(), "plain"),
            Err(_) => (BASE64_STANDARD.encode(publication.payload).into(), "base64"),
        };
        let properties = PublishProperties {
            expiry_seconds: publication.expiry.map(|expiry| expiry.seconds),
            ..decoded
        };
        Message {
            sequence: entry.sequence,
            time: precise_time(entry.at_ms),
            topic: publication.topic,
            qos: publication.qos as u8,
            retain: publication.retain,
            clientid: publication.publisher,
            username: Some(&*entry.user).filter(|name| !name.is_empty()),
            payload,
            encoding,
            properties: (properties != PublishProperties::default()).then(|| properties.into()),
        }
    }
}

/// RFC 3339 with milliseconds, as in the user property `stream-time`.
pub(crate) fn precise_time(unix_ms: u64) -> String {
    let mut text = String::new();
    write_rfc3339(unix_ms, &mut text);
    text
}
