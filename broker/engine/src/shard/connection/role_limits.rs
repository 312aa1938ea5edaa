//! Gives a connection its part of the message rate and of the queue bytes of its user.

use crate::{
    node::engine::Engine,
    session::{connection::Connection, entries::SessionEntry},
};
use std::time::Instant;

/// Applies the present limits of the user's roles. Call it for a new connection, and then once a second: the parts
/// follow the number of the user's connections. The caller must not hold the table's lock.
#[inline]
pub(crate) fn apply(entry: &mut SessionEntry, engine: &Engine, now: Instant) {
    let Some(connection) = entry.connection.as_deref_mut() else {
        return;
    };
    let identity = &connection.identity;
    let limits = identity.limits().filter(|_| identity.is_table_user());
    let (per_second, queue_bytes) =
        limits.map_or((0, 0), |it| (it.messages_per_second, it.queue_bytes));
    let user = identity.user_name.as_ref();
    let user = user.filter(|_| per_second > 0 || queue_bytes > 0);
    let Some(user) = user.cloned() else {
        entry.session.outbound.limit_queued_bytes(0);
        return leave_rate(connection);
    };
    let table = engine.store.table().read();
    // The table can have ended this connection already.
    let here = table.connections_of_on(&user, engine.node_id.into()).max(1);
    let all = table.connections_of(&user).max(here);
    drop(table);

    let bytes_max = u32::try_from(queue_bytes.div_ceil(all as u64)).unwrap_or(u32::MAX);
    entry.session.outbound.limit_queued_bytes(bytes_max);
    if per_second == 0 {
        return leave_rate(connection);
    }
    let of_node = f64::from(per_second) * here as f64 / all as f64;
    match &mut connection.rate.get_or_insert_default().of_user {
        Some(rate) => rate.set(of_node, now),
        none => *none = Some(engine.entrance.user_rates.join(&user, of_node, now)),
    }
}

fn leave_rate(connection: &mut Connection) {
    let of_user = connection
        .rate
        .as_mut()
        .and_then(|rate| rate.of_user.take());
    if of_user.is_some() && connection.listener.rate_limits.is_none() {
        connection.rate = None;
    }
}
