//! The sessions of this node's table, as a search of the HTTP API visits them.

use super::{client_row, queue_view};
use raftmq_api::node::{
    ClientFacts, ClientQuery, Owners, PIECE_SESSIONS, Piece, Sessions, Visitor,
};
use raftmq_engine::Engine;
use raftmq_store::{queues::Queue, table::Session};
use raftmq_telemetry::clock::{calendar_offset_ms, shifted, steady_ms};
use std::sync::Arc;

pub(super) struct TableSessions(pub Arc<Engine>);

impl Sessions for TableSessions {
    fn count(&self, owners: Owners<'_>) -> usize {
        let table = self.0.store.table().read();
        table.counts_on(|node| owners.include(node.into())).sessions
    }

    fn connected(&self, owners: Owners<'_>, count_max: usize) -> Option<Vec<Arc<str>>> {
        let table = self.0.store.table().read();
        table.connected_ids(|node| owners.include(node.into()), count_max)
    }

    fn visit(
        &self,
        query: &ClientQuery,
        owners: Owners<'_>,
        piece: Piece<'_>,
        visitor: &mut Visitor<'_>,
    ) -> Option<String> {
        let engine = &self.0;
        let now_ms = steady_ms();
        let offset_ms = calendar_offset_ms();
        let needs_queues = query.needs_queues();
        let queues = engine.store.queues().read();
        let table = engine.store.table().read();
        let mut next = None;
        let mut sessions = Vec::with_capacity(PIECE_SESSIONS);
        match piece {
            Piece::Named(client_ids) => {
                sessions.extend(client_ids.iter().filter_map(|id| table.session(id)))
            }
            Piece::After(after) => {
                sessions.extend(
                    table
                        .sessions_behind(query.direction(), after)
                        .take(PIECE_SESSIONS),
                );
                next = sessions
                    .get(PIECE_SESSIONS - 1)
                    .map(|last| last.client_id.to_string());
            }
        }
        sessions.retain(|session| owners.include(session.node.into()));
        for session in sessions {
            let queue = || queues.queue(session.id);
            let row = || {
                let mut row = client_row::from_table(session, &table, engine, now_ms);
                queue_view::complete_row(&mut row, &table, &queues, queue());
                row
            };
            let queue = needs_queues.then(queue).flatten();
            visitor(&mut facts(session, queue, offset_ms), &row);
        }
        next
    }
}

/// `offset_ms` moves the table's times to the calendar.
fn facts<'a>(session: &'a Session, queue: Option<&Queue>, offset_ms: i64) -> ClientFacts<'a> {
    let counts = queue.map(Queue::counts).unwrap_or_default();
    ClientFacts {
        node_id: session.node.into(),
        client_id: &session.client_id,
        username: session.user_name(),
        peer_address: session.peer_address(),
        listener: session.listener(),
        protocol_version: session.protocol_version(),
        connected: session.connected,
        clean_start: session.clean_start,
        session_present: session.session_present,
        created_at_ms: shifted(session.created_at_ms, offset_ms),
        connected_at_ms: shifted(session.connected_at_ms(), offset_ms),
        disconnected_at_ms: shifted(session.disconnected_at_ms, offset_ms),
        subscriptions: session.subscription_count() as u64,
        inflight: counts.in_flight,
        queue: counts.waiting,
        queue_is_replicated: queue.is_some_and(queue_view::is_complete),
        dropped_recently: 0,
        messages_in: 0,
        messages_out: 0,
    }
}
