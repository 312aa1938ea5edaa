//! The recent history of a client.

use crate::MissingNode;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default)]
pub struct ClientHistory {
    /// The nodes that answer have all events of the client after this time, in Unix milliseconds. Their age or a limit
    /// can have removed earlier ones.
    pub complete_since_ms: u64,
    /// In the order of `last_at_ms`, the oldest first.
    pub events: Vec<PastEvent>,
    /// The nodes whose events are missing.
    pub missing_nodes: Vec<MissingNode>,
}

/// An event of a client, or several equal ones with the details of the last. Texts are cut at 256 bytes.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default)]
pub struct PastEvent {
    pub clientid: String,
    /// `connected`, `disconnected`, `taken_over`, `refused`, `subscription_refused`, `unsubscribed`, `session_ended`,
    /// `publish_denied`, `receive_denied` or `messages_lost`.
    pub event: String,
    /// The node that has recorded it.
    pub node_id: u64,
    /// For the last three events: the number of messages.
    pub count: u64,
    /// Unix milliseconds.
    pub first_at_ms: u64,
    /// Unix milliseconds.
    pub last_at_ms: u64,
    /// For people.
    pub reason: String,
    /// For `messages_lost`: the reason as in the counters, such as `expired`. With an empty `clientid`, the row is
    /// about many subscribers of its topic.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub loss: Option<String>,
    /// The broker's reason code of MQTT 5, also for a client of MQTT 3.
    pub reason_code: Option<u32>,
    /// Empty: none, or unknown.
    pub username: String,
    /// Empty: unknown.
    pub ip_address: String,
    /// Up to 32 topic filters that ended or were refused, or the topic of the last denied or lost message.
    pub topics: Vec<String>,
}
