//! Converts nodes, sessions and subscriptions to and from the records of a snapshot.

use raftmq_proto::v1::{self, TableNode, TableSession, TableSubscriptions};

use super::attributes::Attributes;
use super::sessions::{SessionWill, Sessions};
use super::{Epoch, NodeEntry, NodeId, Session, SessionId, Subscription};

/// Subscriptions in one record.
const SUBSCRIPTIONS_PER_RECORD: usize = 256;

/// `None` if the state has only defaults. The hash of the table covers this choice.
fn drain_state(entry: &NodeEntry) -> Option<v1::DrainState> {
    let state = entry.drain.map(|drain| v1::DrainState {
        index: drain.index,
        is_automatic: drain.is_automatic,
        is_standby: drain.is_standby,
    });
    state.filter(|state| *state != v1::DrainState::default())
}

pub(super) fn stored_node((id, entry): &(NodeId, NodeEntry)) -> TableNode {
    TableNode {
        node_id: id.0,
        incarnation: entry.incarnation,
        is_up: entry.is_up,
        name: entry.name.to_string(),
        rpc_address: entry.rpc_address.to_string(),
        version: entry.version.to_string(),
        since_ms: entry.since_ms,
        last_seq: entry.last_seq,
        drain_state: drain_state(entry),
        is_kept_in_service: entry.is_kept_in_service,
        drain: entry.drain.map(|drain| v1::Drain {
            clients_per_second: drain.clients_per_second,
            since_ms: drain.since_ms,
        }),
        server_reference: entry.server_reference.to_string(),
        raft_id: entry.raft_id,
    }
}

pub(super) fn stored_session(session: &Session) -> TableSession {
    TableSession {
        client_id: session.client_id.to_string(),
        node_id: session.node.0,
        epoch: session.epoch.0,
        connected: session.connected,
        clean_start: session.clean_start,
        session_present: session.session_present,
        expiry_seconds: session.expiry_seconds,
        created_at_ms: session.created_at_ms,
        disconnected_at_ms: session.disconnected_at_ms,
        disconnected_reason: session.disconnected_reason.to_string(),
        attributes: Some(session.attributes()),
        will: session.will().cloned(),
        will_due_ms: session.will_due_ms(),
        in_memory: session.in_memory,
        id: session.id.0,
        is_persistent: session.is_persistent,
        is_restored: session.is_restored,
        is_unchecked: session.is_unchecked,
        may_end_early: session.may_end_early,
        earlier_outages_seconds: session.earlier_outages_seconds,
    }
}

pub(super) fn session_of(stored: TableSession, sessions: &mut Sessions) -> Session {
    let due_ms = stored.will_due_ms;
    let will = |will| Box::new(SessionWill { will, due_ms });
    let (id, is_persistent) = match stored.id {
        // Formats 1 and 2 are older than `FormQueues`: see `persistence`.
        0 => (stored.epoch, stored.expiry_seconds > 0),
        id => (id, stored.is_persistent),
    };
    Session {
        id: SessionId(id),
        is_restored: stored.is_restored,
        is_unchecked: stored.is_unchecked,
        may_end_early: stored.may_end_early,
        is_persistent,
        client_id: stored.client_id.into(),
        node: NodeId(stored.node_id),
        epoch: Epoch(stored.epoch),
        connected: stored.connected,
        clean_start: stored.clean_start,
        session_present: stored.session_present,
        expiry_seconds: stored.expiry_seconds,
        in_memory: stored.in_memory,
        created_at_ms: stored.created_at_ms,
        disconnected_at_ms: stored.disconnected_at_ms,
        earlier_outages_seconds: stored.earlier_outages_seconds,
        disconnected_reason: sessions.reasons.of(&stored.disconnected_reason),
        attributes: Attributes::new(&stored.attributes.unwrap_or_default(), &mut sessions.kinds),
        will: stored.will.map(will),
        subscriptions: Default::default(),
    }
}

pub(super) fn stored_subscriptions(session: &Session) -> impl Iterator<Item = TableSubscriptions> {
    let mut all = session.subscriptions.iter().map(Subscription::stored);
    let records = session
        .subscriptions
        .len()
        .div_ceil(SUBSCRIPTIONS_PER_RECORD);
    (0..records).map(move |_| TableSubscriptions {
        client_id: session.client_id.to_string(),
        subscriptions: all.by_ref().take(SUBSCRIPTIONS_PER_RECORD).collect(),
    })
}
