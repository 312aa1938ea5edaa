//! The settings of an inbound connector, and the message for a record.

use crate::settings;
use base64::{Engine, engine::general_purpose::STANDARD};
use krafka::{ConsumerRecord, consumer::IsolationLevel};
use raftmq_connector_api::{Definition, Incoming, Template, rmqtt};
use raftmq_mqtt::{
    codec::QoS,
    questionable::{is_questionable, is_questionable_char},
    topic,
};
use std::{borrow::Cow, ops::RangeInclusive};

const PLACEHOLDERS: [&str; 3] = ["topic", "key", "partition"];

/// The first offset in a topic that neither the connector nor its group has read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Start {
    At(i64),
    BeforeEnd(i64),
}

impl Start {
    fn parse(text: &str) -> Result<Self, String> {
        match (text.to_ascii_lowercase().as_str(), text.parse::<i64>()) {
            ("earliest", _) => Ok(Self::At(0)),
            ("latest", _) => Ok(Self::BeforeEnd(0)),
            (_, Ok(offset @ 0..)) => Ok(Self::At(offset)),
            (_, Ok(offset)) => Ok(Self::BeforeEnd(offset.saturating_neg())),
            _ => Err(format!(
                "start: {text:?} is none of earliest, latest, an offset, or -N for the last N records"
            )),
        }
    }

    /// The offset in a partition that has the offsets `first..end`.
    pub fn within(self, first: i64, end: i64) -> i64 {
        let wanted = match self {
            Self::At(offset) => offset,
            Self::BeforeEnd(records) => end.saturating_sub(records),
        };
        wanted.min(end).max(first)
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Headers {
    All,
    None,
    Rmqtt,
}

pub(crate) struct Inbound {
    pub topics: Vec<String>,
    pub group: String,
    pub start: Start,
    pub partitions: RangeInclusive<i32>,
    pub isolation: IsolationLevel,
    mqtt_topic: Template,
    qos: Option<QoS>,
    retain: Option<bool>,
    expiry_seconds: Option<u32>,
    headers: Headers,
}

impl Inbound {
    pub fn read(definition: &Definition) -> Result<Self, String> {
        let text = |name: &str| settings::text(definition, name);
        let topics = settings::topic(definition)?
            .ok_or("name the Kafka topic, as in kafka://HOST:9092/TOPIC")?;
        let topics: Vec<_> = topics
            .split(',')
            .map(|topic| topic.trim().to_owned())
            .collect();
        topics
            .iter()
            .try_for_each(|topic| settings::check_topic(topic))?;
        let mqtt_topic = Template::parse(
            text("mqtt_topic").unwrap_or("kafka/${topic}"),
            &PLACEHOLDERS,
        )
        .map_err(|why| format!("mqtt_topic: {why}"))?;
        let sample = mqtt_topic.render(|_| Some("_".into()))?;
        topic::validate_name(&sample).map_err(|error| format!("mqtt_topic: {error}"))?;
        if sample.starts_with('$') {
            return Err(
                "mqtt_topic: a connector cannot publish to a topic that begins with $".into(),
            );
        }
        let isolations = [
            ("read_committed", IsolationLevel::ReadCommitted),
            ("read_uncommitted", IsolationLevel::ReadUncommitted),
        ];
        let levels = [
            ("0", QoS::AtMostOnce),
            ("1", QoS::AtLeastOnce),
            ("2", QoS::ExactlyOnce),
        ];
        let headers = [
            ("all", Headers::All),
            ("none", Headers::None),
            ("rmqtt", Headers::Rmqtt),
        ];
        Ok(Self {
            topics,
            group: text("group")
                .map_or_else(|| format!("raftmq-{}", definition.name), str::to_owned),
            start: Start::parse(text("start").unwrap_or("latest"))?,
            partitions: text("partitions").map_or(Ok(0..=i32::MAX), range)?,
            isolation: settings::choice(definition, "isolation", &isolations)?
                .unwrap_or(IsolationLevel::ReadCommitted),
            mqtt_topic,
            qos: settings::choice(definition, "qos", &levels)?,
            retain: settings::flag(definition, "retain")?,
            expiry_seconds: settings::number::<u32>(definition, "expiry_seconds")?
                .filter(|seconds| *seconds > 0),
            headers: settings::choice(definition, "headers", &headers)?.unwrap_or(Headers::All),
        })
    }

    /// The key of a topic's bookmark. With another group or start, an operator asks for a new beginning.
    pub fn bookmark_key(&self, topic: &str) -> String {
        match self.start {
            Start::At(offset) => format!("{topic} {offset} {}", self.group),
            Start::BeforeEnd(records) => format!("{topic} -{records} {}", self.group),
        }
    }

    /// Whether this is the key of the topic's bookmark with any start.
    pub fn is_key_of(&self, key: &str, topic: &str) -> bool {
        let mut words = key.splitn(3, ' ');
        words.next() == Some(topic) && words.nth(1) == Some(&self.group)
    }

    /// `successor_id` is the id of the record's topic, if that was made anew.
    pub fn message(&self, record: &ConsumerRecord, successor_id: Option<&str>) -> Incoming {
        let mut id = format!("{}:{}:{}", record.topic, record.partition, record.offset);
        if let Some(topic_id) = successor_id {
            id = format!("{id}:{topic_id}");
        }
        let mut user_properties = Vec::new();
        if self.headers != Headers::None {
            let headers = record.headers.iter();
            user_properties.extend(
                headers.map(|(name, value)| property(name, value.as_deref().unwrap_or_default())),
            );
            let name = if self.headers == Headers::Rmqtt {
                "_message_key"
            } else {
                "kafka-key"
            };
            user_properties.extend(record.key.as_deref().map(|key| property(name, key)));
        }
        let (qos, retain) = match self.headers {
            Headers::Rmqtt => rmqtt::read_headers(&mut user_properties),
            _ => (None, None),
        };
        // A record that was in Kafka before must not bring the id of its earlier place.
        user_properties.retain(|(name, _)| name != "kafka-id");
        user_properties.push(("kafka-id".to_owned(), id.clone()));
        let (topic, fault) = match self.topic_of(record) {
            Ok(topic) => (topic, None),
            Err(fault) => (format!("kafka/{}", record.topic), Some(fault)),
        };
        Incoming {
            id,
            topic,
            fault,
            payload: record.value.clone().unwrap_or_default(),
            qos: self.qos.or(qos).unwrap_or(QoS::AtLeastOnce),
            retain: self.retain.or(retain).unwrap_or(false),
            expiry_seconds: self.expiry_seconds,
            user_properties,
        }
    }

    fn topic_of(&self, record: &ConsumerRecord) -> Result<String, String> {
        let key = match &record.key {
            None if self.headers == Headers::Rmqtt => Some(""),
            _ => record.key_str(),
        };
        let topic = self.mqtt_topic.render(|name| match name {
            "topic" => Some(Cow::Borrowed(&*record.topic)),
            "partition" => Some(Cow::Owned(record.partition.to_string())),
            _ => key.map(Cow::Borrowed),
        });
        match topic {
            Ok(topic) if topic.starts_with('$') => {
                Err("the key would make a topic that begins with $".into())
            }
            Ok(topic) => Ok(topic),
            Err(_) => Err("the topic needs the key, which is missing or not UTF-8".into()),
        }
    }
}

/// A receiver may refuse a user property with a control character or a non-character (MQTT 5 §1.5.4). Such values, and
/// those that are no text, travel as Base64, under a name that says so.
fn property(name: &str, value: &[u8]) -> (String, String) {
    let name = name.replace(is_questionable_char, "\u{FFFD}");
    match std::str::from_utf8(value) {
        Ok(text) if !is_questionable(text) => (name, text.to_owned()),
        _ => (format!("{name}.base64"), STANDARD.encode(value)),
    }
}

fn range(text: &str) -> Result<RangeInclusive<i32>, String> {
    let (first, last) = text.split_once('-').unwrap_or((text, text));
    match (first.trim().parse::<i32>(), last.trim().parse::<i32>()) {
        (Ok(first), Ok(last)) if first <= last => Ok(first..=last),
        _ => Err(format!(
            "partitions: {text:?} is neither a number nor a range such as 0-3"
        )),
    }
}
