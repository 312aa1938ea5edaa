//! Clients, their subscriptions and routes, and bans.

use crate::Word;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default)]
#[schemars(rename = "Client")]
pub struct ClientJson<'a> {
    pub clean_start: bool,
    pub clientid: &'a str,
    /// Whether the client is connected now. False while `node_answers` is false.
    pub connected: bool,
    /// Local time of the node that answers, as all times without a zone.
    pub connected_at: String,
    /// Unix milliseconds.
    pub connected_at_ms: u64,
    pub created_at: String,
    /// Unix milliseconds.
    pub created_at_ms: u64,
    /// The messages that access rules have denied on its node: one entry for `publish`, and one for `receive`. An entry
    /// stays for an hour after the last.
    pub denied: Vec<DenialJson<'a>>,
    /// Empty while connected.
    pub disconnected_at: String,
    /// Unix milliseconds; null while connected, and when the time is not known.
    pub disconnected_at_ms: Option<u64>,
    pub disconnected_reason: &'a str,
    /// Messages that were dropped for the client in the last five to ten minutes, if it is among the clients of its node
    /// with the most drops; else 0.
    pub dropped_recently: u64,
    /// The part of `dropped_recently` that was intended, such as expired messages. Absent: none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub discarded_recently: Option<u64>,
    pub expiry_interval: u32,
    /// Always 0. RMQTT counts here the values that plugins attach to a session.
    pub extra_attrs: u64,
    /// Messages on their way to the client. Has no meaning while `mqueue_known` is false.
    pub inflight: u64,
    pub ip_address: &'a str,
    pub keepalive: u32,
    pub last_will: Option<WillJson<'a>>,
    /// By which it connected last: `mqtt` for the one at `mqtt.addr`; empty when that is not known.
    pub listener: &'a str,
    pub max_inflight: u64,
    pub max_mqueue: u64,
    pub max_subscriptions: u64,
    /// The PUBLISH packets of the present connection, from the client and to it. Null if its node does not tell.
    pub messages_in: Option<u64>,
    pub messages_out: Option<u64>,
    /// Memory of the messages of a persistent session, each shared one in full; null for other sessions.
    pub mqueue_bytes: Option<u64>,
    /// Whether only memory limits the queue, so that `max_mqueue` rises with `mqueue_len`.
    pub mqueue_grows: bool,
    /// False if only the node of the session has its queue, and that node does not answer.
    pub mqueue_known: bool,
    /// Messages that wait for the client. Has no meaning while `mqueue_known` is false.
    pub mqueue_len: u64,
    /// False while the node of the session is a member and does not answer.
    #[serde(default = "nodes_of_0_1_answer")]
    #[schemars(!default)]
    pub node_answers: bool,
    pub node_id: u64,
    pub port: u16,
    pub proto_ver: u32,
    pub session_present: bool,
    pub subscriptions_cnt: u64,
    pub superuser: bool,
    /// Absent: none. `subscriptions_cnt` and `mqueue_len` do not include these parts.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub suspended: Option<SuspendedJson>,
    pub username: &'a str,
}

/// The parts of a session that access rules deny, and that are kept for a correction.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default)]
#[schemars(rename = "SuspendedParts")]
pub struct SuspendedJson {
    pub subscriptions: u64,
    pub withheld_messages: u64,
    /// When the first part is deleted, in Unix milliseconds; null: there is no time limit.
    pub until_ms: Option<u64>,
}

#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default)]
#[schemars(rename = "ClientDenial")]
pub struct DenialJson<'a> {
    pub action: &'a str,
    pub count: u64,
    pub last_topic: &'a str,
    /// Unix milliseconds.
    pub last_at_ms: u64,
    /// The rule that has denied the last one.
    pub reason: &'a str,
}

#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default)]
#[schemars(rename = "Will")]
pub struct WillJson<'a> {
    /// Base64.
    pub message: String,
    pub qos: u32,
    pub retain: bool,
    pub topic: &'a str,
}

#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default)]
#[schemars(rename = "Subscription")]
pub struct SubscriptionRow<'a> {
    pub client_addr: &'a str,
    pub clientid: &'a str,
    pub node_id: u64,
    pub opts: SubscriptionOptions<'a>,
    pub qos: u8,
    pub share: Option<&'a str>,
    pub topic: &'a str,
}

/// Options that only MQTT 5 has are left out for a client of an earlier version, unless the broker has set them for a bridge.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default)]
pub struct SubscriptionOptions<'a> {
    pub qos: u8,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub group: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub id: Option<u32>,
    /// How many sessions may have such a subscription (`$limit/`, `$exclusive/`).
    #[serde(skip_serializing_if = "Option::is_none")]
    pub limit: Option<u32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub no_local: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub retain_as_published: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub retain_handling: Option<u8>,
}

#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default)]
pub struct Route<'a> {
    pub node_id: u64,
    pub topic: &'a str,
}

/// A share group with its backlog.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default)]
pub struct ShareGroup {
    pub share: String,
    /// The topic filter, without `$share/GROUP/`.
    pub topic: String,
    pub members: u64,
    pub connected_members: u64,
    /// The jobs that no member has acknowledged yet, in memory and on disk.
    pub waiting_jobs: u64,
    /// About their size, with topics and properties.
    pub waiting_bytes: u64,
    /// About the age of the oldest; 0: no job waits.
    pub oldest_age_ms: u64,
}

/// The subject of a ban.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum BanAs {
    /// A client identifier.
    Clientid,
    /// A user name.
    Username,
    /// An IP address.
    Peerhost,
    /// A network, such as `10.0.0.0/8`.
    PeerhostNet,
}

/// A ban.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default)]
pub struct Banned {
    #[serde(rename = "as")]
    pub named_as: Word<BanAs>,
    pub who: String,
    pub by: String,
    pub reason: String,
    /// RFC 3339.
    pub at: String,
    /// RFC 3339, or `infinity`.
    pub until: String,
}

fn nodes_of_0_1_answer() -> bool {
    true
}
