//! The settings of an outbound connector, and the record for a message.

use crate::{cluster::MissingTopics, settings};
use bytes::Bytes;
use krafka::{Compression, Record};
use raftmq_connector_api::{Definition, Message, Template, rmqtt};
use raftmq_mqtt::codec::{Property, PublishProperties};
use serde_json::{Value, json};
use std::borrow::Cow;

/// Far below the default of `max.message.bytes`, 1 MiB. The library splits a batch that Kafka finds too large, and
/// sends the later part even if Kafka refuses the earlier one. So a batch of several records must never be too large.
const BATCH_BYTES: usize = 64 << 10;

/// Below the default of `socket.request.max.bytes`, 100 MiB, at which Kafka closes the connection without an answer.
const RECORD_BYTES_MAX: usize = 64 << 20;

const COMPRESSIONS: [(&str, Compression); 5] = [
    ("none", Compression::None),
    ("gzip", Compression::Gzip),
    ("snappy", Compression::Snappy),
    ("lz4", Compression::Lz4),
    ("zstd", Compression::Zstd),
];

/// The names of RMQTT's headers, apart from those that begin with `from_`.
const RMQTT_HEADERS: [&str; 7] = ["dup", "retain", "qos", "packet_id", "ts", "time", "topic"];

#[derive(Clone, Copy, PartialEq, Eq)]
enum Headers {
    All,
    Id,
    Rmqtt(rmqtt::Groups),
}

pub(crate) struct Outbound {
    pub topic: Template,
    key: Option<Template>,
    pub partition: Option<u16>,
    pub compression: Compression,
    pub missing_topics: MissingTopics,
    has_tombstones: bool,
    headers: Headers,
    skip_levels: usize,
    pub batch_bytes: usize,
    pub record_bytes_max: usize,
}

impl Outbound {
    pub fn read(definition: &Definition) -> Result<Self, String> {
        let template = |name: &str, text: &str| {
            Template::parse(text, Template::OF_MESSAGES).map_err(|why| format!("{name}: {why}"))
        };
        let topic = template(
            "topic",
            settings::topic(definition)?.unwrap_or(&definition.name),
        )?;
        settings::check_topic(&topic.render(|_| Some("_".into()))?)?;
        let key = definition.setting("key").unwrap_or("${topic}");
        let groups = settings::text(definition, "rmqtt_headers").unwrap_or_default();
        let groups = rmqtt::Groups::parse(groups).map_err(|why| format!("rmqtt_headers: {why}"))?;
        let headers = [
            ("all", Headers::All),
            ("id", Headers::Id),
            ("rmqtt", Headers::Rmqtt(groups)),
        ];
        let bytes = |name: &str, default: usize| match settings::number::<usize>(definition, name)?
            .unwrap_or(default)
        {
            bytes @ 1_000..=RECORD_BYTES_MAX => Ok(bytes),
            _ => Err(format!(
                "{name}: must be between 1000 and {RECORD_BYTES_MAX}"
            )),
        };
        let record_bytes_max = bytes("max_record_bytes", RECORD_BYTES_MAX)?;
        Ok(Self {
            topic,
            key: (!key.is_empty())
                .then(|| template("key", key))
                .transpose()?,
            partition: settings::number(definition, "partition")?,
            compression: settings::choice(definition, "compression", &COMPRESSIONS)?
                .unwrap_or(Compression::Lz4),
            missing_topics: match settings::flag(definition, "create_topics")? {
                Some(true) => MissingTopics::Create,
                _ => MissingTopics::Leave,
            },
            has_tombstones: settings::flag(definition, "tombstones")?.unwrap_or(false),
            headers: settings::choice(definition, "headers", &headers)?.unwrap_or(Headers::All),
            skip_levels: settings::number(definition, "skip_levels")?.unwrap_or(0),
            batch_bytes: bytes("batch_bytes", BATCH_BYTES)?.min(record_bytes_max),
            record_bytes_max,
        })
    }

    /// The Kafka topic. The error is the reason for a dead letter.
    pub fn topic_of(&self, message: &Message<'_>) -> Result<String, String> {
        let message = rmqtt::skip_levels(message, self.skip_levels);
        let topic = self.topic.render_for(&message, for_topic)?;
        settings::check_topic(&topic)?;
        Ok(topic)
    }

    /// The record, without its partition. The error is the reason for a dead letter.
    pub fn record(&self, message: &Message<'_>) -> Result<Record, String> {
        let topic = self.topic_of(message)?;
        let message = rmqtt::skip_levels(message, self.skip_levels);
        let mut record = Record::new(topic, Bytes::copy_from_slice(message.publication.payload));
        record
            .value
            .take_if(|value| self.has_tombstones && value.is_empty());
        record.timestamp = i64::try_from(message.at_ms).ok();
        if let Some(key) = &self.key {
            record.key = Some(key.render_for(&message, unchanged)?.into());
        }
        record.headers = self.headers_of(&message)?;
        record.validate().map_err(|error| error.to_string())?;
        match record.estimated_size() {
            bytes if bytes > self.record_bytes_max => Err(format!(
                "the record is too large: it has {bytes} bytes, and max_record_bytes is {}",
                self.record_bytes_max
            )),
            _ => Ok(record),
        }
    }

    /// The partition that Java's client chooses. A record without a key goes by its MQTT topic, which keeps the order.
    pub fn partition_of(&self, record: &Record, message: &Message<'_>, partitions: usize) -> i32 {
        let key = record
            .key
            .as_deref()
            .unwrap_or(message.publication.topic.as_bytes());
        let hashed =
            || ((krafka::producer::murmur2(key) & 0x7fff_ffff) as usize % partitions.max(1)) as i32;
        self.partition.map_or_else(hashed, i32::from)
    }

    fn headers_of(&self, message: &Message<'_>) -> Result<krafka::Headers, String> {
        let mut headers = vec![("raftmq-id".to_owned(), Some(Bytes::from(message.id())))];
        let mut add = |name: &str, value: &[u8]| {
            headers.push((name.to_owned(), Some(Bytes::copy_from_slice(value))))
        };
        let publication = message.publication;
        let has_properties = match self.headers {
            Headers::Id => false,
            Headers::All => {
                add("mqtt-topic", publication.topic.as_bytes());
                add("mqtt-qos", &[b'0' + publication.qos as u8]);
                let retain = if publication.retain { "true" } else { "" };
                let optional = [
                    ("mqtt-retain", retain),
                    ("mqtt-client-id", publication.publisher),
                    ("mqtt-username", message.user),
                ];
                for (name, value) in optional.into_iter().filter(|(_, value)| !value.is_empty()) {
                    add(name, value.as_bytes());
                }
                true
            }
            Headers::Rmqtt(groups) => {
                let time = message.at_ms.to_string();
                add("ts", time.as_bytes());
                add("time", time.as_bytes());
                for (name, value) in rmqtt::headers(message, groups) {
                    add(name, value.as_bytes());
                }
                groups.properties
            }
        };
        if has_properties {
            let parsed = PublishProperties::parse(publication.properties);
            let parsed = parsed.map_err(|error| format!("the properties are damaged: {error}"))?;
            for property in parsed.properties().iter() {
                match property {
                    Property::UserProperty(name, value) if self.is_reserved(name) => {
                        add(&format!("user-{name}"), value.as_bytes());
                    }
                    Property::UserProperty(name, value) => add(name, value.as_bytes()),
                    Property::ContentType(kind) => add("mqtt-content-type", kind.as_bytes()),
                    Property::ResponseTopic(topic) => add("mqtt-response-topic", topic.as_bytes()),
                    Property::CorrelationData(data) => add("mqtt-correlation-data", data),
                    _ => {}
                }
            }
        }
        Ok(headers)
    }

    /// Whether a publisher could forge the id or the sender with a user property of this name.
    fn is_reserved(&self, name: &str) -> bool {
        let name = name.to_ascii_lowercase();
        let is_of_rmqtt = || name.starts_with("from_") || RMQTT_HEADERS.contains(&name.as_str());
        name.starts_with("raftmq-")
            || name.starts_with("mqtt-")
            || (self.headers != Headers::All && is_of_rmqtt())
    }
}

fn unchanged(value: &str) -> Cow<'_, str> {
    value.into()
}

/// Makes a value fit the name of a Kafka topic. `/` becomes `-`, as in RMQTT.
fn for_topic(value: &str) -> Cow<'_, str> {
    let fitting = |character| match character {
        '/' => '-',
        _ if settings::fits_topic(character) => character,
        _ => '_',
    };
    Cow::Owned(value.chars().map(fitting).collect())
}

/// The record for a dry run.
pub(crate) fn shown(record: &Record) -> Value {
    let text = |bytes: &Option<Bytes>| {
        bytes
            .as_ref()
            .map(|bytes| String::from_utf8_lossy(bytes).into_owned())
    };
    let headers: Vec<_> = record
        .headers
        .iter()
        .map(|(name, value)| json!([name, text(value)]))
        .collect();
    json!({
        "topic": record.topic,
        "key": text(&record.key),
        "timestamp": record.timestamp,
        "headers": headers,
        "value": text(&record.value),
    })
}
