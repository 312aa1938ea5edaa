//! The will that the remote broker publishes when an entry's connection is lost.

use super::checks::qos;
use base64::{Engine as _, engine::general_purpose::STANDARD};
use raftmq_mqtt::{
    codec::{Property, QoS, Will, WillProperties},
    topic,
};
use raftmq_plugin_api::file;
use serde::Deserialize;
use serde_json::{Value, json};

/// A will as written in the file. The properties need MQTT 5.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct LastWill {
    #[serde(default)]
    qos: u8,
    #[serde(default)]
    retain: bool,
    topic: String,
    message: String,
    #[serde(default, deserialize_with = "file::word")]
    encoding: Encoding,
    will_delay_interval: Option<String>,
    message_expiry_interval: Option<String>,
    content_type: Option<String>,
    response_topic: Option<String>,
    correlation_data: Option<String>,
}

#[derive(Clone, Copy, Debug, Default, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Encoding {
    #[default]
    Plain,
    Base64,
}

/// A validated will.
pub(super) struct CheckedWill {
    pub qos: QoS,
    pub retain: bool,
    pub topic: String,
    pub payload: Vec<u8>,
    /// Encoded as in CONNECT.
    properties: Vec<u8>,
}

impl LastWill {
    /// # Errors
    /// A setting of the will is invalid.
    pub fn read(&self) -> Result<CheckedWill, String> {
        let wrong = |problem: String| format!("last_will: {problem}");
        topic::validate_name(&self.topic).map_err(|error| wrong(error.to_string()))?;
        let payload = match self.encoding {
            Encoding::Plain => self.message.clone().into_bytes(),
            Encoding::Base64 => STANDARD
                .decode(&self.message)
                .map_err(|error| wrong(error.to_string()))?,
        };
        if payload.len() > usize::from(u16::MAX) {
            return Err(wrong("its message has more than 65,535 bytes".into()));
        }
        let properties = self.properties().map_err(wrong)?;
        WillProperties::parse(&properties).map_err(|error| wrong(error.to_string()))?;
        Ok(CheckedWill {
            qos: qos("last_will.qos", self.qos)?,
            retain: self.retain,
            topic: self.topic.clone(),
            payload,
            properties,
        })
    }

    fn properties(&self) -> Result<Vec<u8>, String> {
        let mut out = Vec::new();
        let mut add = |property: Property<'_>| {
            let encoded = property.encode(&mut out);
            encoded.map_err(|error| error.to_string())
        };
        if let Some(seconds) = seconds(&self.will_delay_interval)? {
            add(Property::WillDelayInterval(seconds))?;
        }
        if let Some(seconds) = seconds(&self.message_expiry_interval)? {
            add(Property::MessageExpiryInterval(seconds))?;
        }
        if let Some(content_type) = &self.content_type {
            add(Property::ContentType(content_type))?;
        }
        if let Some(topic) = &self.response_topic {
            add(Property::ResponseTopic(topic))?;
        }
        if let Some(data) = &self.correlation_data {
            add(Property::CorrelationData(data.as_bytes()))?;
        }
        Ok(out)
    }

    /// The will for display, without its payload.
    pub fn shown(&self) -> Value {
        json!({ "qos": self.qos, "retain": self.retain, "topic": self.topic })
    }
}

/// Parses an interval. Zero counts as unset.
fn seconds(text: &Option<String>) -> Result<Option<u32>, String> {
    let interval = file::duration(text.as_deref().unwrap_or_default())?;
    let seconds = u32::try_from(interval.as_secs()).unwrap_or(u32::MAX);
    Ok(Some(seconds).filter(|seconds| *seconds > 0))
}

impl CheckedWill {
    /// The will for CONNECT.
    pub fn will(&self) -> Will<'_> {
        Will {
            qos: self.qos,
            retain: self.retain,
            topic: &self.topic,
            payload: &self.payload,
            // The properties were validated when the file was read.
            properties: WillProperties::parse(&self.properties).unwrap_or_default(),
        }
    }
}
