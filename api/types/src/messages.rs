//! Queued and retained messages.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default)]
pub struct QueuePage {
    /// All messages of the queue, also those in flight.
    pub count: u64,
    /// Their size, and that of the withheld messages.
    pub bytes: u64,
    /// The newest messages of `count`, which wait on disk. No page lists them. Absent: none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub on_disk: Option<u64>,
    /// About how many messages of `count` access rules deny. They wait on disk, count against no limit of the queue, and are
    /// withheld when the client returns. Absent: none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub denied: Option<u64>,
    /// Further messages, which access rules deny at present. Absent: none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub withheld: Option<u64>,
    /// When the first of them is deleted, in Unix milliseconds. Absent: there is no time limit.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub withheld_until_ms: Option<u64>,
    pub items: Vec<QueuedMessage>,
    pub has_more: bool,
}

#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default)]
pub struct QueuedMessage {
    /// Ascends within the queue.
    pub number: u64,
    pub topic: String,
    /// The QoS of this delivery.
    pub qos: u8,
    /// Client identifier of the publisher.
    pub client_id: String,
    /// When it entered the queue, Unix milliseconds.
    pub queued_at_ms: u64,
    /// Whether the client may have been sent it.
    pub in_flight: bool,
    /// Base64.
    pub payload: String,
    /// Bytes.
    pub payload_len: usize,
}

#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default)]
pub struct DeletedMessages {
    /// The messages that were deleted or, in a dry run, that match.
    pub count: u64,
    /// The size of their payloads.
    pub payload_bytes: u64,
    /// Nothing was deleted.
    pub dry_run: bool,
    /// The time of a request was up: ask again for the rest.
    pub has_more: bool,
}

#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default)]
pub struct RetainedPage {
    pub items: Vec<RetainedRow>,
    pub has_more: bool,
}

#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default)]
#[schemars(rename = "RetainedMessage")]
pub struct RetainedRow {
    pub topic: String,
    /// Retained messages have none here: they are known by their topic.
    pub msg_id: Option<u64>,
    /// The publisher.
    pub from: RetainedFrom,
    pub publish: RetainedPublish,
    /// Seconds; absent: it never expires.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub remaining_ttl: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub client_id: Option<String>,
    /// Bytes.
    pub payload_len: usize,
}

#[derive(Debug, Serialize, Deserialize, JsonSchema)]
#[serde(untagged)]
pub enum RetainedFrom {
    /// Client identifier.
    Name(String),
    /// With `node.compatibility = "rmqtt"`.
    Object { id: RetainedPublisherId },
}

#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default)]
pub struct RetainedPublisherId {
    pub client_id: String,
}

#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default)]
pub struct RetainedPublish {
    pub topic: String,
    pub qos: u32,
    pub retain: bool,
    pub dup: bool,
    /// Base64.
    pub payload: String,
    /// Unix milliseconds.
    pub create_time: u64,
    pub properties: MessageProperties,
}

/// The answer of a device to `POST /mqtt/request`. Its fields are named as in the body of `POST /mqtt/publish`.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default)]
pub struct DeviceReply {
    /// The `reply_topic` of the request.
    pub topic: String,
    pub payload: String,
    /// `plain`, or `base64` if the payload is not UTF-8.
    pub encoding: String,
    pub properties: MessageProperties,
}

/// Named as in the body of `POST /mqtt/publish`.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default)]
#[schemars(rename = "RetainedProperties")]
pub struct MessageProperties {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub payload_format_indicator: Option<u8>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub message_expiry_interval: Option<u32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub content_type: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub response_topic: Option<String>,
    /// Base64.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub correlation_data: Option<String>,
    /// Names may repeat, the order is the publisher's.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub user_properties: Vec<(String, String)>,
}

impl Default for RetainedFrom {
    fn default() -> Self {
        RetainedFrom::Name(String::new())
    }
}
