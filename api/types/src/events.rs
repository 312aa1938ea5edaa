//! The events of `/tail`, `/trace` and `/messages`.

use crate::MessageProperties;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::borrow::Cow;

/// Its fields are named as in the body of `POST /mqtt/publish`.
#[derive(Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default)]
#[schemars(rename = "WatchedMessage")]
pub struct WatchRow<'a> {
    pub event: &'a str,
    /// The node of the publisher.
    pub node_id: u64,
    /// When that node received it. RFC 3339, with milliseconds.
    pub time: String,
    pub topic: &'a str,
    pub qos: u32,
    pub retain: bool,
    /// The client identifier of the publisher; empty: none.
    pub clientid: &'a str,
    /// The payload, or its start: at most 256 KiB, and under load 16 KiB.
    pub payload: Cow<'a, str>,
    /// `plain` if the payload is UTF-8, otherwise `base64`.
    pub encoding: &'a str,
    /// The bytes of the whole payload.
    pub payload_len: u64,
    /// Absent if the message has none, or if they exceed the limit of the payload.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub properties: Option<MessageProperties>,
    /// The messages of this topic that were left out before this one.
    pub skipped: u64,
}

/// Why no further event follows, as in the body of an error.
#[derive(Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default)]
pub struct WatchEnd<'a> {
    pub event: &'a str,
    pub code: &'a str,
    pub message: &'a str,
}

/// Events that were left out.
#[derive(Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default)]
pub struct Skipped<'a> {
    pub event: &'a str,
    pub count: u64,
}

/// Whether a node's events come: `listening` or `unreachable`.
#[derive(Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default, rename = "NodeState")]
pub struct FeedState<'a> {
    pub event: &'a str,
    pub node_id: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub error: Option<&'a str>,
}

#[derive(Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default, inline)]
pub struct EventHead<'a> {
    pub event: &'a str,
    pub node_id: u64,
    pub at_ms: u64,
    pub at: String,
    pub clientid: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub username: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ip_address: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub port: Option<u16>,
}

#[derive(Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default, inline)]
pub struct TracedStep<'a> {
    /// `received` or `sent` for a packet. For a message: `routed`, `queued`, `delivered`, `acknowledged`, `withheld`
    /// or `dropped`.
    pub step: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub topic: Option<&'a str>,
    /// The publisher, if `clientid` is a subscriber.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub publisher: Option<&'a str>,
    pub detail: &'a str,
    /// The first 256 bytes of the payload. The node replaces bytes that are not UTF-8 with U+FFFD.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub payload: Option<Cow<'a, str>>,
}
