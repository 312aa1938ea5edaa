//! The contents of a CONNECT, kept while the claim of its client identifier is in flight.

use raftmq_mqtt::client_id::ASSIGNED_PREFIX;
use raftmq_mqtt::codec::{Connect, PayloadFormat, QoS, Version, Will};
use raftmq_proto::v1;

pub use raftmq_mqtt::client_id::{RESERVED_PREFIX, is_reserved, looks_assigned};

/// Prefix of the client identifiers of those bridges that send from a stream.
pub const STREAM_BRIDGE_PREFIX: &str = "$bridge:stream:";
/// The Subscription Identifier of a QoS 0 message that the node has queued for its own bridge with QoS 1.
pub const RAISED_MESSAGE: u32 = 1;
/// The Subscription Identifier of a queued copy of a QoS 0 message that deletes a retained message. The node's own
/// bridge gets it besides the original, which an outage or a restart can lose.
pub const DELETION_COPY: u32 = 2;
/// The user property by which a bridge identifies itself in CONNECT. In CONNACK it carries the cluster identifier,
/// which the bridge needs to prevent loops.
pub const BRIDGE_PROPERTY: &str = "raftmq-bridge";

/// A password or Authentication Data, hidden from logs.
#[derive(Clone)]
pub struct Password(pub Vec<u8>);

impl std::fmt::Debug for Password {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Password(hidden)")
    }
}

/// An owned CONNECT.
#[derive(Clone, Debug)]
pub struct ConnectRequest {
    /// Protocol version.
    pub version: Version,
    /// Clean Start (5.0) or Clean Session (3.1, 3.1.1).
    pub clean_start: bool,
    /// Keep Alive in seconds; 0: off.
    pub keep_alive_seconds: u16,
    /// Client identifier; assigned by the broker if the client sent none.
    pub client_id: String,
    /// Whether the broker assigned the client identifier [MQTT-3.1.3-6], [MQTT-3.1.3-7].
    pub is_assigned: bool,
    /// Whether a certificate has proved the client's identity, including its user name if it has one.
    pub is_certified: bool,
    /// Whether the client is on this node's machine, according to its socket and all proxies.
    pub is_local: bool,
    /// User name.
    pub user_name: Option<String>,
    /// Password.
    pub password: Option<Password>,
    /// Will.
    pub will: Option<v1::Will>,
    /// QoS of the will, for `mqtt.max_qos`.
    pub will_qos: QoS,
    /// Session Expiry Interval asked for, in seconds; `None` in 3.1 and 3.1.1.
    pub session_expiry_seconds: Option<u32>,
    /// Receive Maximum of the client.
    pub receive_maximum: u16,
    /// Maximum Packet Size of the client, in bytes.
    pub maximum_packet_size: u32,
    /// Topic Alias Maximum of the client; 0: it accepts no aliases.
    pub topic_alias_maximum: u16,
    /// User properties, which are passed to plugins; MQTT 5 only.
    pub user_properties: Vec<(String, String)>,
    /// Whether the client identifies as a bridge: by [`BRIDGE_PROPERTY`] in MQTT 5, by the protocol level in older
    /// versions.
    pub is_bridge: bool,
    /// Whether the client wants Response Information [MQTT-3.1.2-28].
    pub wants_response_information: bool,
    /// Whether the client wants reason strings [MQTT-3.1.2-29].
    pub wants_reason_strings: bool,
    /// Whether the will's payload is declared as UTF-8 but is not valid UTF-8 (§3.1.3.2.3).
    pub will_breaks_its_format: bool,
    /// The Authentication Method for enhanced authentication (MQTT 5 §4.12).
    pub authentication_method: Option<String>,
    /// The initial Authentication Data.
    pub authentication_data: Option<Password>,
}

impl ConnectRequest {
    /// Copies the packet's contents, and assigns a client identifier if it is empty.
    pub fn new(connect: &Connect<'_>) -> ConnectRequest {
        let properties = &connect.properties;
        let is_assigned = connect.client_id.is_empty();
        let client_id = match is_assigned {
            true => format!("{ASSIGNED_PREFIX}{}", uuid::Uuid::new_v4().simple()),
            false => connect.client_id.to_owned(),
        };
        ConnectRequest {
            version: connect.version,
            clean_start: connect.clean_start,
            keep_alive_seconds: connect.keep_alive,
            will: connect.will.as_ref().map(|w| will(w, &client_id)),
            will_qos: connect.will.as_ref().map_or(QoS::AtMostOnce, |w| w.qos),
            client_id,
            is_assigned,
            is_certified: false,
            is_local: false,
            user_name: connect.user_name.map(str::to_owned),
            password: connect.password.map(|bytes| Password(bytes.to_vec())),
            session_expiry_seconds: (connect.version == Version::V5)
                .then(|| properties.session_expiry_interval.unwrap_or(0)),
            receive_maximum: properties.receive_maximum.map_or(u16::MAX, |n| n.get()),
            maximum_packet_size: properties.maximum_packet_size.map_or(u32::MAX, |n| n.get()),
            topic_alias_maximum: properties.topic_alias_maximum.unwrap_or(0),
            user_properties: properties
                .user_properties
                .iter()
                .map(|(name, value)| (name.to_owned(), value.to_owned()))
                .collect(),
            is_bridge: connect.is_bridge
                || properties
                    .user_properties
                    .iter()
                    .any(|(name, _)| name == BRIDGE_PROPERTY),
            wants_response_information: properties.request_response_information == Some(true),
            wants_reason_strings: properties.request_problem_information != Some(false),
            will_breaks_its_format: connect.will.as_ref().is_some_and(breaks_its_format),
            authentication_method: properties.authentication_method.map(str::to_owned),
            authentication_data: properties
                .authentication_data
                .map(|bytes| Password(bytes.to_vec())),
        }
    }
}

impl ConnectRequest {
    /// Replaces the client identifier, also as the publisher of the will.
    pub fn set_client_id(&mut self, client_id: &str) {
        self.client_id = client_id.to_owned();
        if let Some(message) = self.will.as_mut().and_then(|will| will.message.as_mut()) {
            message.client_id = client_id.to_owned();
        }
    }
}

fn breaks_its_format(will: &Will<'_>) -> bool {
    let properties = will.properties.message();
    properties.payload_format_indicator() == Some(PayloadFormat::Utf8)
        && std::str::from_utf8(will.payload).is_err()
}

fn will(will: &Will<'_>, client_id: &str) -> v1::Will {
    let properties = will.properties.message();
    let mut forwardable = Vec::new();
    properties.append_forwardable(&mut forwardable);
    v1::Will {
        message: Some(v1::Message {
            topic: will.topic.to_owned(),
            payload: will.payload.to_vec().into(),
            qos: u32::from(will.qos.number()),
            retain: will.retain,
            properties: forwardable.into(),
            expiry_seconds: properties.message_expiry_interval(),
            client_id: client_id.to_owned(),
            received_at_ms: 0,
            owner: String::new(),
        }),
        delay_seconds: will.properties.will_delay_interval().unwrap_or(0),
    }
}
