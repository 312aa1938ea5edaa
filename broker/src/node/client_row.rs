//! A client's row in the HTTP API, which is the message `ClientRow` of `query.proto`. Its fields have three sources:
//!
//! | source | known to | filled in by |
//! | --- | --- | --- |
//! | the table | every node | [`from_table`] |
//! | the replicated queue | every node | `queue_view` |
//! | the connection | the session's shard | [`add_live`] |

use raftmq_api::node::{ClientRow, WillRow};
use raftmq_engine::{Engine, LiveSession};
use raftmq_plugin_api::worded;
use raftmq_proto::v1;
use raftmq_store::table::{Session, Table};
use raftmq_telemetry::clock::on_calendar;

/// The row of a session as far as the table knows it; queue lengths are unknown and 0.
pub(super) fn from_table(
    session: &Session,
    table: &Table,
    engine: &Engine,
    now_ms: u64,
) -> ClientRow {
    let settings = &engine.settings;
    let attributes = session.attributes();
    ClientRow {
        node_id: session.node.into(),
        client_id: session.client_id.to_string(),
        username: attributes.username,
        superuser: attributes.superuser,
        protocol_version: attributes.protocol_version,
        peer_address: attributes.peer_address,
        connected: session.connected,
        connected_at_ms: on_calendar(attributes.connected_at_ms),
        disconnected_at_ms: on_calendar(session.disconnected_at_ms),
        disconnected_reason: worded(&session.disconnected_reason, settings.compatibility)
            .to_owned(),
        keep_alive_seconds: attributes.keep_alive_seconds,
        clean_start: session.clean_start,
        session_present: session.session_present,
        expiry_seconds: expiry_left(session, table, now_ms),
        created_at_ms: on_calendar(session.created_at_ms),
        subscriptions: session.subscription_count() as u64,
        subscriptions_max: settings.max_subscriptions as u64,
        inflight: 0,
        inflight_max: u64::from(settings.max_inflight),
        queue: 0,
        queue_max: u64::from(settings.outbound_limits.queue_messages_max),
        extra_attributes: 0,
        will: session.will().and_then(will_row),
        listener: attributes.listener,
        dropped_recently: 0,
        discarded_recently: 0,
        queue_is_replicated: false,
        queue_bytes: 0,
        queue_grows: settings.outbound_limits.grows,
        traffic: None,
        suspended: None,
    }
}

/// For a connected client, its shard's counts replace those of the replicated queue.
pub(super) fn add_live(row: &mut ClientRow, live: &LiveSession) {
    let LiveSession {
        client_id: _,
        inflight,
        inflight_max,
        queue,
        messages_in,
        messages_out,
    } = *live;
    row.traffic = Some(v1::ClientTraffic {
        messages_in,
        messages_out,
        ..Default::default()
    });
    row.inflight = inflight as u64;
    row.inflight_max = inflight_max.into();
    row.queue = queue as u64;
}

fn expiry_left(session: &Session, table: &Table, now_ms: u64) -> u32 {
    let Some(at_ms) = table.expires_at_ms(session) else {
        return session.expiry_seconds;
    };
    let left_seconds = at_ms.saturating_sub(now_ms).div_ceil(1_000);
    let left_seconds = u32::try_from(left_seconds).unwrap_or(u32::MAX);
    left_seconds.min(session.expiry_seconds)
}

fn will_row(will: &v1::Will) -> Option<WillRow> {
    let message = will.message.as_ref()?;
    Some(WillRow {
        topic: message.topic.clone(),
        message: message.payload.clone(),
        qos: message.qos,
        retain: message.retain,
    })
}
