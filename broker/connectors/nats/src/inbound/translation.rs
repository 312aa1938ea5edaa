//! The MQTT message for a NATS message.

use crate::settings::{number, text};
use async_nats::Message;
use raftmq_connector_api::{Definition, Incoming, QoS, Template, rmqtt};
use std::num::NonZeroU32;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Headers {
    All,
    None,
    Rmqtt,
}

pub(crate) struct Translation {
    topic: Template,
    qos: Option<QoS>,
    retain: Option<bool>,
    expiry_seconds: Option<u32>,
    headers: Headers,
    skips_empty: bool,
}

impl Translation {
    pub(crate) fn read(definition: &Definition) -> Result<Self, String> {
        let written = text(definition, "mqtt_topic").unwrap_or("nats/${path}");
        let topic = Template::parse(written, &["path", "subject", "token.N"])?;
        let sample = topic.render(|_| Some("x".into()))?;
        if sample.contains(['+', '#']) || sample.starts_with('$') {
            return Err(format!(
                "mqtt_topic is {written:?}: it cannot have a wildcard, or begin with $"
            ));
        }
        Ok(Self {
            topic,
            qos: definition
                .choice("qos", &["0", "1", "2"])?
                .and_then(rmqtt::parse_qos),
            retain: definition
                .choice("retain", &["true", "false"])?
                .map(|word| word == "true"),
            expiry_seconds: number(definition, "expiry_seconds")?.map(NonZeroU32::get),
            headers: match definition.choice("headers", &["all", "none", "rmqtt"])? {
                Some("none") => Headers::None,
                Some("rmqtt") => Headers::Rmqtt,
                _ => Headers::All,
            },
            skips_empty: definition.choice("empty_payloads", &["publish", "skip"])? == Some("skip"),
        })
    }

    /// `place` is the stream and the sequence number of a stored message. `None`: the settings skip the message.
    pub(crate) fn of(&self, message: Message, place: Option<(&str, u64)>) -> Option<Incoming> {
        if self.skips_empty && message.payload.is_empty() {
            return None;
        }
        let subject = message.subject.as_str();
        let mut user_properties = self.properties(&message, place);
        let (qos, retain) = match self.headers {
            Headers::Rmqtt => rmqtt::read_headers(&mut user_properties),
            _ => (None, None),
        };
        let topic = self.topic.render(|name| match name {
            "path" => Some(subject.replace('.', "/").into()),
            "subject" => Some(subject.into()),
            _ => {
                let number: usize = name.strip_prefix("token.")?.parse().ok()?;
                subject
                    .split('.')
                    .nth(number.checked_sub(1)?)
                    .map(Into::into)
            }
        });
        Some(Incoming {
            id: place.map_or_else(
                || subject.to_owned(),
                |(stream, sequence)| format!("{stream}:{sequence}"),
            ),
            fault: topic
                .as_ref()
                .err()
                .map(|mistake| format!("{mistake}: its subject is {subject}")),
            topic: topic.unwrap_or_default(),
            payload: message.payload,
            qos: self.qos.or(qos).unwrap_or(QoS::AtLeastOnce),
            retain: self.retain.or(retain).unwrap_or(false),
            expiry_seconds: self.expiry_seconds,
            user_properties,
        })
    }

    fn properties(&self, message: &Message, place: Option<(&str, u64)>) -> Vec<(String, String)> {
        let mut properties = Vec::new();
        if self.headers == Headers::None {
            return properties;
        }
        let own = place.map(|(stream, sequence)| {
            [
                ("nats-stream", stream.to_owned()),
                ("nats-sequence", sequence.to_string()),
            ]
        });
        for (name, values) in message.headers.iter().flat_map(|headers| headers.iter()) {
            let name = name.to_string();
            let is_taken = own.iter().flatten().any(|(own, _)| *own == name);
            if !is_taken && !name.starts_with("Nats-Expected-") {
                properties.extend(values.iter().map(|value| (name.clone(), value.to_string())));
            }
        }
        // The library keeps the names in a hash map.
        properties.sort_by(|one, other| one.0.cmp(&other.0));
        properties.extend(
            own.into_iter()
                .flatten()
                .map(|(name, value)| (name.to_owned(), value)),
        );
        properties
    }
}
