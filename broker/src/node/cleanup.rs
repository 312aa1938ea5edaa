//! Empties queues, and deletes delayed messages, for the HTTP API.

use raftmq_api::{CleanupError, ReplicationError};
use raftmq_engine::{Engine, PurgeError};
use raftmq_proto::v1;
use raftmq_store::table::Outcome;

pub(super) fn not_replicated(why: impl ToString) -> CleanupError {
    ReplicationError(why.to_string()).into()
}

pub(super) fn purgeable(engine: &Engine, client_id: &str) -> Result<u64, CleanupError> {
    let session = engine
        .store
        .table()
        .read()
        .session(client_id)
        .map(|session| session.id);
    let queues = engine.store.queues().read();
    let queue = session
        .and_then(|session| queues.queue(session))
        .ok_or(CleanupError::NoQueue)?;
    let removable = queue.removable(1..=queue.last_number()).count();
    Ok((removable + queue.withheld_count()) as u64 + queues.purgeable_spilled(queue))
}

pub(super) async fn purge_queue(engine: &Engine, client_id: &str) -> Result<u64, CleanupError> {
    let purged = raftmq_engine::purge(engine, client_id).await;
    purged.map_err(|error| match error {
        PurgeError::NoQueue => CleanupError::NoQueue,
        PurgeError::Unavailable => not_replicated(error),
    })
}

pub(super) async fn delete_delayed(
    engine: &Engine,
    ids: Vec<u64>,
) -> Result<Vec<bool>, CleanupError> {
    let kind = Some(v1::op::Kind::DeleteDelayed(v1::DeleteDelayed { ids }));
    match engine
        .proposer
        .propose(v1::Op { kind })
        .await
        .map_err(not_replicated)?
    {
        Outcome::DelayedDeleted { was_waiting } => Ok(was_waiting),
        other => Err(not_replicated(format!(
            "the cluster state answered {other:?}"
        ))),
    }
}
