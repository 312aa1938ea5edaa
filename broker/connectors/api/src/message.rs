//! The messages that leave and enter the broker.

use bytes::Bytes;
use raftmq_mqtt::{codec::QoS, publication::Publication};

/// A message for a sink. It is the same on every node and in every attempt.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Message<'a> {
    /// Identifies the cluster and the stream. It has only ASCII letters, digits and `-`.
    pub origin: &'a str,
    /// The number in the stream, from 1.
    pub sequence: u64,
    /// When the broker received the message, in Unix milliseconds.
    pub at_ms: u64,
    /// The user name of the publisher; empty: none.
    pub user: &'a str,
    /// Topic, payload, QoS, RETAIN and properties. `publisher` is the client identifier.
    pub publication: Publication<'a>,
}

impl Message<'_> {
    /// The id by which a receiver recognises a repeat.
    pub fn id(&self) -> String {
        format!("{}-{}", self.origin, self.sequence)
    }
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
