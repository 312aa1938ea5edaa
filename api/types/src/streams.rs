//! Streams, their readers and their messages.

use crate::{MessageProperties, Word};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use std::borrow::Cow;

/// The owner of a durable position.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum ReaderKind {
    /// A persistent session.
    Session,
    /// A share group.
    Group,
}

impl ReaderKind {
    pub fn as_str(self) -> &'static str {
        match self {
            ReaderKind::Session => "session",
            ReaderKind::Group => "group",
        }
    }
}

/// At `max_bytes`, a stream drops its oldest messages. Or it drops only those that all durable readers have read, and
/// otherwise refuses the publishers.
#[derive(Clone, Copy, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum WhenFull {
    DropOldest,
    Refuse,
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct StreamForecast {
    /// The most messages that the stream would drop although a group, a persistent session, a connector or a bridge waits
    /// for them.
    pub unread_lost: u64,
}

#[derive(Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default)]
pub struct StreamList {
    /// By name.
    pub items: Vec<StreamRow>,
}

#[derive(Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default)]
#[schemars(rename = "Stream")]
pub struct StreamRow {
    pub name: String,
    pub topics: Vec<String>,
    /// 0: no limit.
    pub max_age_seconds: u64,
    pub max_bytes: u64,
    pub when_full: Word<WhenFull>,
    /// RFC 3339.
    pub created_at: String,
    /// The number of the oldest message. Above `last_sequence` in an empty stream.
    pub first_sequence: u64,
    /// The number of the newest message, even if it was dropped; 0: there never was one.
    pub last_sequence: u64,
    pub messages: u64,
    /// The size on the disk of each node.
    pub bytes: u64,
    /// RFC 3339; null in an empty stream.
    pub oldest_at: Option<String>,
    /// RFC 3339; null in an empty stream.
    pub newest_at: Option<String>,
    /// The messages that were dropped before a durable reader had read them.
    pub lost_unread: u64,
    /// The number of durable readers.
    pub readers: u64,
    /// The unread messages of the slowest durable reader.
    pub lag_max: u64,
    /// The nodes that fetch streams from other nodes. Each copy covers all streams.
    pub copying: Vec<StreamCopy>,
    /// Sentences for the operator.
    pub warnings: Vec<String>,
}

#[derive(Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default)]
pub struct StreamCopy {
    pub node_id: u64,
    pub done_bytes: u64,
    pub total_bytes: u64,
}

#[derive(Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default)]
pub struct StreamReaderList {
    /// All durable readers of the stream.
    pub count: u64,
    pub items: Vec<StreamReader>,
    pub has_more: bool,
}

#[derive(Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default)]
pub struct StreamReader {
    pub kind: Word<ReaderKind>,
    /// The client identifier, or the name of the group.
    pub name: String,
    /// The subscribed filter of a session. For a group, the part behind the stream's name; may be empty.
    pub filter: String,
    /// The user of a group's first member; empty: none.
    pub username: String,
    /// The lowest sequence number that it has not finished.
    pub position: u64,
    /// The messages from there on, whether they match its filter or not.
    pub lag: u64,
    /// The age of the message at its position. Beyond the 256 slowest readers, it can be too low.
    pub lag_seconds: u64,
    /// The messages that were dropped before it had read them.
    pub missed: u64,
    /// The messages that were handed out and are not acknowledged.
    pub in_flight: u64,
    /// Whether the client, or a member of the group, is connected.
    pub connected: bool,
    /// Present while access rules deny its subscription: when that ends, in Unix milliseconds.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub suspended_until_ms: Option<u64>,
    /// Whether its unread messages have reached 80 % of the limit for the size or for the age.
    pub at_risk: bool,
    /// A group's limit on the deliveries of one job; 0: none.
    pub max_deliveries: u32,
    /// The jobs that have reached it.
    pub dead_letters: u64,
    /// The jobs that members of a group have answered with an error code.
    pub refused: u64,
    /// The key whose jobs a group keeps in order: `topic`, levels of the topic such as `2,3`, or `none`. Absent for a session.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub order: Option<String>,
    /// A member loses its jobs when it has acknowledged none for this time; 0: never. Absent for a session.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub deadline_seconds: Option<u32>,
}

/// The settings of a consumer group.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default)]
pub struct StreamGroup {
    pub group: String,
    /// The part of the subscription behind the stream's name; may be empty.
    pub filter: String,
    /// The key whose jobs keep their order: `topic`, levels of the topic such as `2,3`, or `none`.
    pub order: String,
    /// A member loses its jobs when it has acknowledged none for this time; 0: never.
    pub deadline_seconds: u32,
    /// The limit on the deliveries of one job; 0: none.
    pub max_deliveries: u32,
}

#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default)]
pub struct StreamGroupList {
    pub items: Vec<StreamGroup>,
}

/// A job that a member has answered with an error code.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default)]
pub struct StreamRefusedJob {
    pub sequence: u64,
    /// That of the PUBACK, from 128 on.
    pub reason_code: u8,
    /// Whether the stream still has the message.
    pub readable: bool,
}

#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default)]
pub struct StreamRefusedJobs {
    /// All that the group's members have refused.
    pub count: u64,
    /// The latest 1,024, the oldest first.
    pub items: Vec<StreamRefusedJob>,
}

/// Its fields are named as in the body of `POST /mqtt/publish`.
#[derive(Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default)]
pub struct StreamMessage<'a> {
    /// Its number in the stream, from 1.
    pub sequence: u64,
    /// When the broker received it. RFC 3339, with milliseconds.
    pub time: String,
    pub topic: &'a str,
    pub qos: u8,
    pub retain: bool,
    /// The client identifier of the publisher; empty: none.
    pub clientid: &'a str,
    /// The user name of the publisher.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub username: Option<&'a str>,
    pub payload: Cow<'a, str>,
    /// `plain` if the payload is UTF-8, otherwise `base64`.
    pub encoding: &'a str,
    /// Absent if the message has none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub properties: Option<MessageProperties>,
}

#[derive(Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default)]
pub struct StreamPage {
    /// By ascending sequence number.
    #[schemars(with = "Vec<StreamMessage<'static>>")]
    pub items: Vec<Box<RawValue>>,
    /// The `from` of the next page.
    pub next: u64,
    /// The number of messages from `from` on that the stream has dropped. They lie before the items.
    pub gap: u64,
    /// Whether the page has reached `until`, or the newest message of this node.
    pub at_end: bool,
}

#[derive(Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default)]
pub struct StreamDeadLetters {
    /// All dead letters of the group.
    pub count: u64,
    /// By ascending sequence number.
    #[schemars(with = "Vec<StreamMessage<'static>>")]
    pub items: Vec<Box<RawValue>>,
    /// The `from` of the next page; null: this is the last.
    pub next: Option<u64>,
}

/// Messages that the stream dropped before they were sent.
#[derive(Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default)]
pub struct StreamGap {
    pub count: u64,
}

/// Why no further event follows, as in the body of an error.
#[derive(Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default)]
pub struct StreamEnd<'a> {
    pub code: &'a str,
    pub message: &'a str,
}
