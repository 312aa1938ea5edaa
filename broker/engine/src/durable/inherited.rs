//! Sessions whose queues are still being imported, from a backup or from the journals of version 0.1.0.

pub use super::limits::limits_of_import;
use crate::node::engine::Engine;
use raftmq_store::{
    queues::Queues,
    table::{Session, Table},
};
use std::time::{Duration, Instant};

const POLL: Duration = Duration::from_millis(25);
/// How long a CONNECT waits for the import of its session.
const IMPORT_TIMEOUT: Duration = Duration::from_secs(4);

/// Returns when the client may claim its session.
///
/// # Errors
/// The session still awaits its import.
pub(crate) async fn admit(
    engine: &Engine,
    client_id: &str,
    clean_start: bool,
) -> Result<(), String> {
    let is_inherited = |table: &Table| {
        table
            .session(client_id)
            .is_some_and(|session| table.is_inherited(session))
    };
    if clean_start || !is_inherited(&engine.store.table().read()) {
        return Ok(());
    }
    let deadline = Instant::now() + IMPORT_TIMEOUT;
    while let Some(node) = awaited_on(engine, client_id) {
        if Instant::now() >= deadline {
            return Err(format!(
                "node {node} has not imported the session since the upgrade, or from a backup"
            ));
        }
        // Boxed, so that the timer does not enlarge the task of every connection.
        Box::pin(tokio::time::sleep(POLL)).await;
    }
    Ok(())
}

/// Whether the session is inherited, and has not been opened for its client yet.
pub fn awaits_import(session: &Session, table: &Table, queues: &Queues) -> bool {
    table.is_inherited(session)
        && queues
            .queue(session.id)
            .is_none_or(|queue| queue.epoch() == 0)
}

/// The node of the client's session, if the session awaits its import.
pub fn awaited_on(engine: &Engine, client_id: &str) -> Option<u64> {
    let queues = engine.store.queues().read();
    let table = engine.store.table().read();
    let session = table.session(client_id)?;
    awaits_import(session, &table, &queues).then_some(session.node.0)
}
