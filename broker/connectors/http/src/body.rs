//! The body of a request, and its idempotency key. Both depend only on the messages and the settings.

use base64::prelude::{BASE64_STANDARD, Engine as _};
use raftmq_connector_api::Message;
use serde::de::{Deserializer, MapAccess, SeqAccess, Visitor};
use serde::{Deserialize, Serialize, Serializer};
use serde_json::value::RawValue;
use sha2::{Digest, Sha256};

/// The usual size of an [`Object`] as JSON, without its payload.
const OBJECT_BYTES: usize = 288;

/// The form of a batch.
#[derive(Clone, Copy)]
pub(crate) enum Format {
    Array,
    Lines,
}

/// The preferred form of a payload. One that does not fit it takes the next.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Payload {
    Json,
    Plain,
    Base64,
}

/// One message.
#[derive(Serialize)]
pub(crate) struct Object<'a> {
    id: String,
    sequence: u64,
    time: String,
    topic: &'a str,
    qos: u8,
    retain: bool,
    client_id: &'a str,
    #[serde(skip_serializing_if = "str::is_empty")]
    username: &'a str,
    #[serde(flatten)]
    content: Content<'a>,
    #[serde(skip_serializing_if = "Properties::is_empty")]
    properties: Properties<'a>,
}

#[derive(Serialize)]
#[serde(tag = "encoding", content = "payload", rename_all = "lowercase")]
enum Content<'a> {
    Json(Box<RawValue>),
    Plain(&'a str),
    Base64(String),
}

#[derive(Default, PartialEq, Serialize)]
struct Properties<'a> {
    #[serde(skip_serializing_if = "Option::is_none")]
    payload_format_indicator: Option<u8>,
    #[serde(skip_serializing_if = "Option::is_none")]
    message_expiry_interval: Option<u32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    content_type: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    response_topic: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    correlation_data: Option<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    user_properties: Vec<(&'a str, &'a str)>,
}

impl Properties<'_> {
    fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}

impl<'a> Object<'a> {
    pub(crate) fn new(message: &Message<'a>, payload: Payload) -> Self {
        let (publication, properties) = (message.publication, message.properties());
        Self {
            id: message.id(),
            sequence: message.sequence,
            time: message.time(),
            topic: publication.topic,
            qos: publication.qos as u8,
            retain: publication.retain,
            client_id: publication.publisher,
            username: message.user,
            content: Content::new(publication.payload, payload),
            properties: Properties {
                payload_format_indicator: properties.payload_is_utf8.map(u8::from),
                message_expiry_interval: publication.expiry.map(|expiry| expiry.seconds),
                content_type: properties.content_type,
                response_topic: properties.response_topic,
                correlation_data: properties
                    .correlation_data
                    .map(|data| BASE64_STANDARD.encode(data)),
                user_properties: properties.user,
            },
        }
    }
}

impl<'a> Content<'a> {
    fn new(payload: &'a [u8], preferred: Payload) -> Self {
        match (std::str::from_utf8(payload), preferred) {
            (Ok(text), Payload::Json) => on_one_line(text).map_or(Self::Plain(text), Self::Json),
            (Ok(text), Payload::Plain) => Self::Plain(text),
            _ => Self::Base64(BASE64_STANDARD.encode(payload)),
        }
    }
}

/// The JSON value as it was written, so that numbers keep their digits. `None`: the text is not JSON.
fn on_one_line(text: &str) -> Option<Box<RawValue>> {
    serde_json::from_str::<Parsed>(text).ok()?;
    // In valid JSON, a line break can only be white space.
    RawValue::from_string(text.replace(['\r', '\n'], " ")).ok()
}

/// Any JSON value, of which nothing is kept. Unlike skipping, parsing refuses lone surrogates and deep nesting, which would
/// make a receiver refuse the batch.
struct Parsed;

impl<'de> Deserialize<'de> for Parsed {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        from.deserialize_any(Parsed)
    }
}

macro_rules! take_scalars {
    ($($method:ident($($kind:ty)?)),*) => {
        $(fn $method<E>(self $(, _: $kind)?) -> Result<Parsed, E> {
            Ok(Parsed)
        })*
    };
}

impl<'de> Visitor<'de> for Parsed {
    type Value = Parsed;

    fn expecting(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("any value")
    }

    take_scalars!(
        visit_unit(),
        visit_bool(bool),
        visit_i64(i64),
        visit_u64(u64),
        visit_f64(f64),
        visit_str(&str)
    );

    fn visit_seq<A: SeqAccess<'de>>(self, mut elements: A) -> Result<Parsed, A::Error> {
        while elements.next_element::<Parsed>()?.is_some() {}
        Ok(Parsed)
    }

    fn visit_map<A: MapAccess<'de>>(self, mut members: A) -> Result<Parsed, A::Error> {
        while members.next_entry::<Parsed, Parsed>()?.is_some() {}
        Ok(Parsed)
    }
}

/// The most bytes of the body for these messages.
pub(crate) fn bytes_max(messages: &[Message<'_>]) -> usize {
    let escaped = |bytes: &[u8]| {
        let more =
            |byte: &u8| 5 * usize::from(*byte < b' ') + usize::from(matches!(byte, b'"' | b'\\'));
        bytes.len() + bytes.iter().map(more).sum::<usize>()
    };
    let of_message = |message: &Message<'_>| {
        let it = &message.publication;
        let texts = [it.topic, it.publisher, message.user, message.origin].map(str::as_bytes);
        OBJECT_BYTES
            + escaped(it.payload).max(it.payload.len().div_ceil(3) * 4)
            + texts
                .into_iter()
                .chain([it.properties])
                .map(escaped)
                .sum::<usize>()
    };
    messages.iter().map(of_message).sum()
}

impl Format {
    pub(crate) fn content_type(self) -> &'static str {
        match self {
            Self::Array => "application/json",
            Self::Lines => "application/x-ndjson",
        }
    }

    pub(crate) fn write(
        self,
        messages: &[Message<'_>],
        payload: Payload,
    ) -> serde_json::Result<Vec<u8>> {
        let objects = messages.iter().map(|message| Object::new(message, payload));
        // Growing by doubling would leave the allocator with a series of large blocks.
        let mut body = Vec::with_capacity(bytes_max(messages));
        match self {
            Self::Array => serde_json::Serializer::new(&mut body).collect_seq(objects)?,
            Self::Lines => {
                for object in objects {
                    serde_json::to_writer(&mut body, &object)?;
                    body.push(b'\n');
                }
            }
        }
        Ok(body)
    }
}

/// The SHA-256 of the body. A repeat can have other bounds than the first attempt, so a position would not do.
pub(crate) fn idempotency_key(body: &[u8]) -> String {
    let digest = Sha256::digest(body);
    digest.iter().map(|byte| format!("{byte:02x}")).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    #[test]
    fn a_payload_takes_the_first_form_that_fits() {
        for (bytes, preferred, encoding, shown) in [
            (
                &b"{\"a\":\r\n1}\n"[..],
                Payload::Json,
                "json",
                json!({"a": 1}),
            ),
            (
                b"1},{\"id\":2",
                Payload::Json,
                "plain",
                json!("1},{\"id\":2"),
            ),
            (b"\"a\nb\"", Payload::Json, "plain", json!("\"a\nb\"")),
            (
                b"[\"\\ud800\"]",
                Payload::Json,
                "plain",
                json!("[\"\\ud800\"]"),
            ),
            (
                b"[null,true,-1,2.5]",
                Payload::Json,
                "json",
                json!([null, true, -1, 2.5]),
            ),
            (b"21.5", Payload::Plain, "plain", json!("21.5")),
            (b"\xff", Payload::Json, "base64", json!("/w==")),
            (b"a", Payload::Base64, "base64", json!("YQ==")),
        ] {
            let body = Format::Lines.write(&[Message::sample("t", bytes)], preferred);
            let body = String::from_utf8(body.unwrap()).unwrap();
            assert_eq!(body.lines().count(), 1, "{body}");
            let object: Value = serde_json::from_str(&body).unwrap();
            assert_eq!(object["encoding"], encoding);
            assert_eq!(object["payload"], shown);
        }
    }
}
