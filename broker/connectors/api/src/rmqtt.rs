//! The headers of RMQTT's bridges, for targets that replace them.

use crate::Message;
use raftmq_mqtt::{codec::QoS, publication::Origin};

/// The groups of headers that RMQTT sends on request.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Groups {
    /// `from_type`, `from_clientid` and `from_username`. A stream knows neither the node nor the address.
    pub from: bool,
    /// `dup`, `retain` and `qos`. A stream knows no packet identifier.
    pub publish: bool,
    /// The user properties. The target adds them.
    pub properties: bool,
}

impl Groups {
    /// Parses a list such as `from,publish`.
    ///
    /// # Errors
    /// A word is unknown.
    pub fn parse(list: &str) -> Result<Self, String> {
        let mut groups = Self::default();
        for word in list.split(',').map(str::trim) {
            match word {
                "" => {}
                "from" => groups.from = true,
                "publish" => groups.publish = true,
                "properties" => groups.properties = true,
                _ => return Err(format!("{word:?} is none of from, publish and properties")),
            }
        }
        Ok(groups)
    }
}

/// The headers of a message. `topic` is always among them.
pub fn headers<'a>(message: &Message<'a>, groups: Groups) -> Vec<(&'static str, &'a str)> {
    let publication = message.publication;
    let mut headers = Vec::new();
    if groups.from {
        let kind = match publication.origin {
            Origin::Client | Origin::Retained => "custom",
            Origin::Admin => "admin",
            Origin::Will => "lastwill",
            Origin::System => "system",
            Origin::Bridge => "bridge",
        };
        let user = if message.user.is_empty() {
            "undefined"
        } else {
            message.user
        };
        headers.extend([
            ("from_type", kind),
            ("from_clientid", publication.publisher),
            ("from_username", user),
        ]);
    }
    if groups.publish {
        let qos = match publication.qos {
            QoS::AtMostOnce => "0",
            QoS::AtLeastOnce => "1",
            QoS::ExactlyOnce => "2",
        };
        let retain = if publication.retain { "true" } else { "false" };
        headers.extend([("dup", "false"), ("retain", retain), ("qos", qos)]);
    }
    headers.push(("topic", publication.topic));
    headers
}

/// The message without the first levels of its topic. The topic is empty if no level remains.
pub fn skip_levels<'a>(message: &Message<'a>, levels: usize) -> Message<'a> {
    let mut shortened = *message;
    let mut parts = message
        .publication
        .topic
        .splitn(levels.saturating_add(1), '/');
    shortened.publication.topic = parts.nth(levels).unwrap_or_default();
    shortened
}

/// Removes the headers that RMQTT does not pass on as user properties. Returns their QoS and RETAIN flag.
pub fn read_headers(headers: &mut Vec<(String, String)>) -> (Option<QoS>, Option<bool>) {
    let (mut qos, mut retain) = (None, None);
    headers.retain(|(name, value)| {
        match name.as_str() {
            "qos" => qos = parse_qos(value),
            "retain" => retain = value.parse().ok(),
            "from_ipaddress" | "from_clientid" | "from_username" => {}
            _ => return true,
        }
        false
    });
    (qos, retain)
}

/// The QoS that a digit names.
pub fn parse_qos(text: &str) -> Option<QoS> {
    match text {
        "0" => Some(QoS::AtMostOnce),
        "1" => Some(QoS::AtLeastOnce),
        "2" => Some(QoS::ExactlyOnce),
        _ => None,
    }
}
