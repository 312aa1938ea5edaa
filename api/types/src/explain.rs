//! The explanation of a route.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::{collections::BTreeMap, iter::Sum};

/// Fields of a row.
#[derive(Debug, Clone, Copy, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default)]
pub struct Acl<'a> {
    /// `allowed`, `denied` or `not_checked`.
    #[schemars(extend("enum" = ["allowed", "denied", "not_checked"]))]
    pub acl: &'a str,
    /// The number of the rule that decides, from 1.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub acl_rule: Option<u32>,
    /// The source of the rule: `rmqtt-acl`, `rmqtt-auth-http`, `accounts`, or `client`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub acl_source: Option<&'a str>,
    /// The role that decides.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub acl_role: Option<&'a str>,
    /// For people.
    pub acl_why: &'a str,
}

impl Acl<'_> {
    pub fn denies(&self) -> bool {
        self.acl == "denied"
    }
}

/// A subscription that access rules deny at present.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default)]
pub struct SuspendedSubscriber<'a> {
    pub clientid: &'a str,
    pub filter: &'a str,
    /// When the subscription ends, in Unix milliseconds.
    pub until_ms: u64,
    /// Those of the whole session.
    pub withheld_messages: u64,
}

/// A filter that nearly matches a topic.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default)]
pub struct NearFilter {
    pub filter: String,
    /// The first of its subscribers.
    pub clientid: String,
    pub subscriptions: usize,
    /// For people.
    pub why: String,
}

/// One node's answer beside that of the publisher's node.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(untagged)]
pub enum ExplainedNode {
    Answer {
        node_id: u64,
        applied_index: u64,
        agrees: bool,
        #[serde(skip_serializing_if = "Vec::is_empty")]
        differences: Vec<String>,
    },
    Missing {
        node_id: u64,
        error: String,
    },
}

#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default)]
pub struct Explanation<'a> {
    pub topic: &'a str,
    /// The topic that it is published to, if that is another one: rewritten, or without its delay.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub published_to: Option<&'a str>,
    /// How long it waits before that. The answer says who would get it now.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub delay_seconds: Option<u32>,
    pub from_node: u64,
    pub qos: u8,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub clientid: Option<&'a str>,
    pub applied_index: u64,
    #[serde(flatten)]
    pub acl: Acl<'a>,
    #[serde(skip_deserializing)]
    #[schemars(!skip_deserializing)]
    pub filters: &'a [String],
    /// The number of subscribers for each outcome.
    pub outcomes: Outcomes,
    /// The same for the subscribers of each node.
    pub outcomes_by_node: BTreeMap<u64, Outcomes>,
    /// Up to 20 clients whose subscription to the topic ended or was refused within a day, the latest first.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub former_subscribers: Vec<crate::PastEvent>,
    pub subscribers: Vec<SubscriberFate<'a>>,
    pub share_groups: Vec<GroupFate<'a>>,
    /// Up to 20 suspended subscriptions that match the topic; absent if there is none.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub suspended: Vec<SuspendedSubscriber<'a>>,
    /// The streams whose filters match the topic; absent if there is none.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub streams: Vec<StreamFate<'a>>,
    /// Up to ten subscribed filters that miss the topic by a common mistake; absent if there is none.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub near_filters: Vec<NearFilter>,
    /// Whether the search for them ran out of time. Absent: false.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub near_filters_incomplete: bool,
    /// Whether there are more subscribers than rows.
    pub truncated: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub nodes: Option<Vec<ExplainedNode>>,
}

#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default)]
#[schemars(rename = "ExplainedSubscriber")]
pub struct SubscriberFate<'a> {
    pub clientid: &'a str,
    pub node_id: u64,
    pub epoch: u64,
    #[serde(skip_deserializing)]
    #[schemars(!skip_deserializing)]
    pub filters: &'a [String],
    /// The QoS of the subscription, and that of the delivery.
    pub granted_qos: u8,
    pub qos: u8,
    pub no_local: bool,
    pub retain_as_published: bool,
    pub subscription_ids: Vec<u32>,
    /// `null`: its node does not say.
    pub online: Option<bool>,
    pub inflight: Option<u64>,
    pub inflight_max: Option<u64>,
    pub queue: Option<u64>,
    pub queue_max: Option<u64>,
    /// true: `queue_max` is no limit.
    pub queue_grows: Option<bool>,
    /// Whether it might subscribe now; that it has subscribed counts.
    #[serde(flatten)]
    pub acl: Acl<'a>,
    pub outcome: Outcome,
    pub reason: &'a str,
    pub why: String,
}

#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default)]
#[schemars(rename = "ExplainedGroup")]
pub struct GroupFate<'a> {
    pub share: &'a str,
    pub filter: &'a str,
    pub picked: Option<&'a str>,
    pub why: String,
    pub members: Vec<SubscriberFate<'a>>,
}

/// Numbers of subscribers. A share group counts once, for the member that is picked; when chance picks it, all members
/// that can be picked count as unknown. If `truncated`, further subscribers are not counted.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default)]
pub struct Outcomes {
    pub sent: u64,
    pub queued: u64,
    pub not_delivered: u64,
    pub unknown: u64,
}

impl Outcomes {
    pub fn count(&mut self, outcome: Outcome) {
        let number = match outcome {
            Outcome::Sent => &mut self.sent,
            Outcome::Queued => &mut self.queued,
            Outcome::NotDelivered => &mut self.not_delivered,
            Outcome::Unknown => &mut self.unknown,
        };
        *number += 1;
    }
}

impl Sum for Outcomes {
    fn sum<I: Iterator<Item = Self>>(all: I) -> Self {
        all.fold(Self::default(), |sum, other| Self {
            sent: sum.sent + other.sent,
            queued: sum.queued + other.queued,
            not_delivered: sum.not_delivered + other.not_delivered,
            unknown: sum.unknown + other.unknown,
        })
    }
}

#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default)]
#[schemars(rename = "ExplainedStream")]
pub struct StreamFate<'a> {
    pub name: &'a str,
    pub outcome: StreamOutcome,
    pub why: &'a str,
    /// Its connectors, and up to 20 clients whose filters match.
    pub readers: Vec<ReaderFate<'a>>,
}

#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default)]
#[schemars(rename = "ExplainedReader")]
pub struct ReaderFate<'a> {
    /// `client`, `worker` or `connector`.
    pub kind: &'a str,
    pub name: &'a str,
    /// The group of a worker.
    #[serde(skip_serializing_if = "str::is_empty")]
    pub group: &'a str,
    /// `sent`, `queued` or `not_delivered`, if the stream keeps the message.
    pub outcome: &'a str,
    pub why: &'a str,
}

#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum StreamOutcome {
    /// The stream would keep the message.
    Captured,
    /// The stream cannot take the message, so the publisher would get 0x97.
    Refused,
    /// The stream would not get the message for another reason.
    #[default]
    #[serde(other)]
    NotCaptured,
}

/// The predicted outcome.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Outcome {
    /// It would be sent at once.
    Sent,
    /// It would wait in the session's queue.
    Queued,
    /// The subscriber would not get it.
    NotDelivered,
    /// The subscriber's node does not answer.
    #[default]
    #[serde(other)]
    Unknown,
}
