//! The NATS message for an MQTT message. Nothing that a publisher writes can act as a header of the server or of ours.

use crate::settings::{number, text};
use crate::subject::Subjects;
use async_nats::HeaderMap;
use base64::prelude::{BASE64_STANDARD, Engine as _};
use bytes::Bytes;
use percent_encoding::{AsciiSet, CONTROLS, utf8_percent_encode};
use raftmq_connector_api::rmqtt::{self, Groups};
use raftmq_connector_api::{Definition, Failure, Message};
use serde_json::{Value, json};

/// The header that makes JetStream store a message only directly behind the one with this id.
pub(super) const FOLLOWS: &str = "Nats-Expected-Last-Msg-Id";
/// `NATS/1.0`, and the ends of that line and of the headers.
const HEADERS_FRAME_BYTES: usize = 12;
/// The colon, the space and the end of a header's line.
const HEADER_FRAME_BYTES: usize = 4;
/// JetStream stores no larger headers.
const HEADERS_BYTES_MAX: usize = 65_535;

const NOT_IN_NAMES: &AsciiSet = &CONTROLS.add(b' ').add(b':');
/// Clients of NATS act on these headers.
const RESERVED_NAMES: [&str; 3] = ["status", "description", "kv-operation"];
const RESERVED_PREFIXES: [&str; 2] = ["nats-", "mqtt-"];

#[derive(Clone, Copy)]
enum Headers {
    All,
    Id,
    Rmqtt(Groups),
}

/// The settings that shape a record.
pub(crate) struct Form {
    pub subjects: Subjects,
    headers: Headers,
    skip_levels: usize,
}

pub(crate) struct Record {
    pub subject: String,
    pub id: String,
    /// Escaped.
    headers: Vec<(String, String)>,
    pub payload: Bytes,
}

impl Form {
    pub(super) fn read(definition: &Definition) -> Result<Self, String> {
        let groups = Groups::parse(text(definition, "rmqtt_headers").unwrap_or(""))
            .map_err(|mistake| format!("rmqtt_headers: {mistake}"))?;
        Ok(Self {
            subjects: Subjects::parse(text(definition, "subject").unwrap_or("mqtt.${topic}"))?,
            headers: match definition.choice("headers", &["all", "id", "rmqtt"])? {
                Some("rmqtt") => Headers::Rmqtt(groups),
                _ if groups != Groups::default() => {
                    return Err("rmqtt_headers needs headers=rmqtt".into());
                }
                Some("id") => Headers::Id,
                _ => Headers::All,
            },
            skip_levels: number(definition, "skip_levels")?.unwrap_or(0),
        })
    }

    /// The records of a batch, for a server with this `max_payload`.
    pub(super) fn records(
        &self,
        messages: &[Message<'_>],
        bytes_max: usize,
    ) -> Result<Vec<Record>, Failure> {
        let fitting = |(index, message): (usize, &Message<'_>)| {
            let record = self
                .record(message)
                .and_then(|record| record.within(bytes_max));
            record.map_err(|reason| Failure::Unfit { index, reason })
        };
        messages.iter().enumerate().map(fitting).collect()
    }

    pub(crate) fn record(&self, message: &Message<'_>) -> Result<Record, String> {
        let message = &rmqtt::skip_levels(message, self.skip_levels);
        let mut record = Record {
            subject: self.subjects.of(message)?,
            id: message.id(),
            headers: vec![("Nats-Msg-Id".into(), message.id())],
            payload: Bytes::copy_from_slice(message.publication.payload),
        };
        match self.headers {
            Headers::Id => {}
            Headers::All => {
                record.describe(message);
                record.add_user_properties(message);
            }
            Headers::Rmqtt(groups) => {
                for (name, value) in rmqtt::headers(message, groups) {
                    record.add(name.into(), value);
                }
                if groups.properties {
                    record.add_user_properties(message);
                }
            }
        }
        Ok(record)
    }
}

impl Record {
    fn describe(&mut self, message: &Message<'_>) {
        let (publication, properties) = (message.publication, message.properties());
        let correlation_data =
            BASE64_STANDARD.encode(properties.correlation_data.unwrap_or_default());
        let (time, qos) = (message.time(), (publication.qos as u8).to_string());
        for (name, value) in [
            ("mqtt-topic", publication.topic),
            ("mqtt-time", time.as_str()),
            ("mqtt-qos", qos.as_str()),
            ("mqtt-retain", if publication.retain { "true" } else { "" }),
            ("mqtt-client-id", publication.publisher),
            ("mqtt-username", message.user),
            ("mqtt-content-type", properties.content_type.unwrap_or("")),
            (
                "mqtt-response-topic",
                properties.response_topic.unwrap_or(""),
            ),
            ("mqtt-correlation-data", correlation_data.as_str()),
        ] {
            if !value.is_empty() {
                self.add(name.into(), value);
            }
        }
    }

    fn add_user_properties(&mut self, message: &Message<'_>) {
        let own = self.headers.len();
        for (name, value) in message.properties().user {
            let lower = name.to_ascii_lowercase();
            let is_reserved = name.is_empty()
                || RESERVED_NAMES.contains(&lower.as_str())
                || RESERVED_PREFIXES
                    .iter()
                    .any(|prefix| lower.starts_with(prefix))
                || self.headers[..own].iter().any(|(taken, _)| *taken == lower);
            let prefix = if is_reserved { "user-" } else { "" };
            self.add(
                defused(format!(
                    "{prefix}{}",
                    utf8_percent_encode(name, NOT_IN_NAMES)
                )),
                value,
            );
        }
    }

    fn add(&mut self, name: String, value: &str) {
        let value = value.replace('\r', "%0D").replace('\n', "%0A");
        self.headers.push((name, defused(value)));
    }

    fn within(self, bytes_max: usize) -> Result<Self, String> {
        let line = |name: &str, value: &str| name.len() + value.len() + HEADER_FRAME_BYTES;
        let lines: usize = self
            .headers
            .iter()
            .map(|(name, value)| line(name, value))
            .sum();
        // The id of the message before is a lower number, unless this is a dead letter. No number has over 20 digits.
        let headers = HEADERS_FRAME_BYTES + lines + line(FOLLOWS, &self.id) + 20;
        let bytes = headers + self.payload.len();
        if headers > HEADERS_BYTES_MAX {
            Err(format!(
                "the headers have {headers} bytes, and NATS allows {HEADERS_BYTES_MAX}"
            ))
        } else if bytes > bytes_max {
            Err(format!(
                "the message has {bytes} bytes with its headers, and the server's max_payload is {bytes_max}"
            ))
        } else {
            Ok(self)
        }
    }

    pub(super) fn header_map(&self) -> HeaderMap {
        let mut map = HeaderMap::new();
        for (name, value) in &self.headers {
            map.append(name.as_str(), value.as_str());
        }
        map
    }

    pub(crate) fn shown(&self) -> Value {
        json!({"subject": self.subject, "headers": self.headers, "payload": String::from_utf8_lossy(&self.payload)})
    }
}

/// A server finds its headers by a search through the bytes of all headers, so no other text may look like one.
fn defused(text: String) -> String {
    match text.contains("Nats-") {
        true => text.replace("Nats-", "Nats%2D"),
        false => text,
    }
}
