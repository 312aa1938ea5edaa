//! Roles, with their rules and limits.

use crate::versions::known_fields;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A role.
#[derive(Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default)]
#[schemars(rename = "AccountRole")]
pub struct RoleRow {
    pub name: String,
    #[serde(deserialize_with = "known_fields")]
    pub rules: Vec<Rule>,
    pub limits: Limits,
    /// False: a subscription with a wildcard is denied if its check reaches this role.
    pub allow_wildcards: bool,
    /// True: a grant to receive that has no equal grant to subscribe narrows the role's overlapping grants to subscribe.
    /// False: it only allows, as in mosquitto. Null from a node of 0.6.0.
    pub narrow_subscriptions: Option<bool>,
    pub text_name: String,
    pub text_description: String,
    /// Only in the answer to a change, and if the role has rules that cannot work as they seem to be meant.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub warnings: Option<Vec<String>>,
}

/// The request that a rule decides. A literal rule matches only the same filter; the others match every topic or filter
/// that theirs covers.
#[derive(Clone, Copy, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(rename = "RuleAction")]
pub enum Action {
    Publish,
    Receive,
    Subscribe,
    SubscribeLiteral,
    Unsubscribe,
    UnsubscribeLiteral,
}

/// An access rule. A role has at most one for each action and topic.
#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(rename = "RoleRule")]
pub struct Rule {
    pub action: Action,
    /// A topic filter. Except in literal rules, the levels %u and %c stand for user name and client identifier.
    pub topic: String,
    #[serde(default = "allows")]
    pub allow: bool,
    /// Higher priorities are checked first.
    #[serde(default)]
    pub priority: i32,
}

/// Limits for each user of a role; null: not set.
#[derive(Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default)]
#[schemars(rename = "RoleLimits")]
pub struct Limits {
    /// Connections in the whole cluster.
    pub connections: Option<u32>,
    /// PUBLISH packets.
    pub messages_per_second: Option<u32>,
    /// Messages that wait for the user's sessions.
    pub queue_bytes: Option<u64>,
    /// Retained messages that the user has set.
    pub retained_bytes: Option<u64>,
    /// Put before each topic of the user, and removed from each delivery. %u stands for the user name.
    pub topic_prefix: Option<String>,
    /// Each client identifier of the user begins with this. %u stands for the user name.
    pub client_id_prefix: Option<String>,
    /// Subscriptions of each session.
    pub subscriptions: Option<u32>,
    /// With this many sessions offline, the user gets no new persistent session.
    pub offline_sessions: Option<u32>,
    /// Delayed messages that wait.
    pub delayed_messages: Option<u32>,
    /// Groups that the user has added to streams.
    pub stream_groups: Option<u32>,
    /// True: the user only joins the groups that a stream has.
    pub adds_no_groups: Option<bool>,
    /// True: the login of the user opens /mqtt/publish and /mqtt/request.
    pub publishes_over_http: Option<bool>,
}

fn allows() -> bool {
    true
}
