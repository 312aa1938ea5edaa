//! A client as `/clients` shows it: the fields of both generations of RMQTT's API.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use schemars::JsonSchema;
use serde::Serialize;

use crate::node::{ClientRow, WillRow, shown_username, split_address};
use crate::time;

/// A client, and whether its node has answered.
pub(super) struct ShownClient {
    pub(super) row: ClientRow,
    /// If false, the row comes from the replicated table, and its client counts as disconnected.
    pub(super) node_answers: bool,
}

#[derive(Debug, Serialize, JsonSchema)]
#[schemars(rename = "Client")]
pub(super) struct ClientJson<'a> {
    clean_start: bool,
    clientid: &'a str,
    /// Whether the client is connected now. False while `node_answers` is false.
    connected: bool,
    /// Local time of the node that answers, as all times without a zone.
    connected_at: String,
    /// Unix milliseconds.
    connected_at_ms: u64,
    created_at: String,
    /// Unix milliseconds.
    created_at_ms: u64,
    /// The messages that access rules have denied on its node: one entry for `publish`, and one for `receive`. An entry
    /// stays for an hour after the last.
    denied: Vec<DenialJson<'a>>,
    /// Empty while connected.
    disconnected_at: String,
    /// Unix milliseconds; null while connected, and when the time is not known.
    disconnected_at_ms: Option<u64>,
    disconnected_reason: &'a str,
    /// Messages that the client lost in the last five to ten minutes, if it is among the clients of its node that lose
    /// most; else 0.
    dropped_recently: u64,
    expiry_interval: u32,
    extra_attrs: u64,
    /// Messages on their way to the client. Has no meaning while `mqueue_known` is false.
    inflight: u64,
    ip_address: &'a str,
    keepalive: u32,
    last_will: Option<WillJson<'a>>,
    /// By which it connected last: `mqtt` for the one at `mqtt.addr`; empty when that is not known.
    listener: &'a str,
    max_inflight: u64,
    max_mqueue: u64,
    max_subscriptions: u64,
    /// The PUBLISH packets of the present connection, from the client and to it. Null if its node does not tell.
    messages_in: Option<u64>,
    messages_out: Option<u64>,
    /// Memory of the messages of a persistent session, each shared one in full; null for other sessions.
    mqueue_bytes: Option<u64>,
    /// Whether only memory limits the queue, so that it can exceed `max_mqueue`.
    mqueue_grows: bool,
    /// False if only the node of the session has its queue, and that node does not answer.
    mqueue_known: bool,
    /// Messages that wait for the client. Has no meaning while `mqueue_known` is false.
    mqueue_len: u64,
    /// Whether the node of the session answers.
    node_answers: bool,
    node_id: u64,
    port: u16,
    proto_ver: u32,
    session_present: bool,
    subscriptions_cnt: u64,
    superuser: bool,
    username: &'a str,
}

#[derive(Debug, Serialize, JsonSchema)]
#[schemars(rename = "ClientDenial")]
struct DenialJson<'a> {
    action: &'a str,
    count: u64,
    last_topic: &'a str,
    /// Unix milliseconds.
    last_at_ms: u64,
    /// The rule that has denied the last one.
    reason: &'a str,
}

#[derive(Debug, Serialize, JsonSchema)]
#[schemars(rename = "Will")]
struct WillJson<'a> {
    /// Base64.
    message: String,
    qos: u32,
    retain: bool,
    topic: &'a str,
}

impl<'a> From<&'a WillRow> for WillJson<'a> {
    fn from(will: &'a WillRow) -> Self {
        let message = STANDARD.encode(&will.message);
        Self {
            message,
            qos: will.qos,
            retain: will.retain,
            topic: &will.topic,
        }
    }
}

impl<'a> From<&'a ShownClient> for ClientJson<'a> {
    fn from(ShownClient { row, node_answers }: &'a ShownClient) -> Self {
        let (ip_address, port) = split_address(&row.peer_address);
        let offline = !row.connected;
        let disconnected_at_ms = Some(row.disconnected_at_ms).filter(|ms| offline && *ms > 0);
        let traffic = row.traffic.as_ref();
        let denials = traffic.iter().flat_map(|it| &it.denials);
        let denied = denials.map(|it| DenialJson {
            action: &it.action,
            count: it.count,
            last_topic: &it.topic,
            last_at_ms: it.at_ms,
            reason: &it.reason,
        });
        Self {
            denied: denied.collect(),
            messages_in: traffic.map(|it| it.messages_in),
            messages_out: traffic.map(|it| it.messages_out),
            mqueue_grows: row.queue_grows,
            clean_start: row.clean_start,
            clientid: &row.client_id,
            connected: row.connected,
            connected_at: time::local(row.connected_at_ms),
            connected_at_ms: row.connected_at_ms,
            created_at: time::local(row.created_at_ms),
            created_at_ms: row.created_at_ms,
            disconnected_at: disconnected_at_ms.map_or_else(String::new, time::local),
            disconnected_at_ms,
            disconnected_reason: if offline {
                &row.disconnected_reason
            } else {
                ""
            },
            dropped_recently: row.dropped_recently,
            expiry_interval: row.expiry_seconds,
            extra_attrs: row.extra_attributes,
            inflight: row.inflight,
            ip_address,
            keepalive: row.keep_alive_seconds,
            last_will: row.will.as_ref().map(WillJson::from),
            listener: &row.listener,
            max_inflight: row.inflight_max,
            max_mqueue: row.queue_max,
            max_subscriptions: row.subscriptions_max,
            mqueue_bytes: row.queue_is_replicated.then_some(row.queue_bytes),
            mqueue_known: *node_answers || row.queue_is_replicated,
            mqueue_len: row.queue,
            node_answers: *node_answers,
            node_id: row.node_id,
            port,
            proto_ver: row.protocol_version,
            session_present: row.session_present,
            subscriptions_cnt: row.subscriptions,
            superuser: row.superuser,
            username: shown_username(row),
        }
    }
}
