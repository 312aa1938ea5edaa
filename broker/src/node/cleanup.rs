//! Reads and empties queues, and deletes delayed messages, for the HTTP API.

use raftmq_api::{CleanupError, KnownQueued, QueuePiece, ReplicationError};
use raftmq_engine::{Engine, PurgeError};
use raftmq_mqtt::publication::Publication;
use raftmq_proto::v1;
use raftmq_store::table::Outcome;
use raftmq_telemetry::clock::on_calendar;

/// Memory of a message in the answer, beside its frame.
const ITEM_BYTES: usize = 256;

pub(super) fn not_replicated(why: impl ToString) -> CleanupError {
    ReplicationError(why.to_string()).into()
}

/// Copies the messages after it has released the lock, because the frames are shared.
pub(super) fn queue_after(
    engine: &Engine,
    client_id: &str,
    after: u64,
    count: usize,
    bytes_max: usize,
) -> Result<QueuePiece, CleanupError> {
    let session = engine
        .store
        .table()
        .read()
        .session(client_id)
        .map(|s| (s.id, s.is_persistent));
    let Some((session, true)) = session else {
        return Err(CleanupError::NoQueue);
    };
    let queues = engine.store.queues().read();
    // The first record of a session can follow its claim.
    let Some(queue) = queues.queue(session) else {
        return Ok(QueuePiece::default());
    };
    let (all, behind) = (queue.after(0).len(), queue.after(after).len());
    let in_flight = (queue.counts().in_flight as usize).saturating_sub(all - behind);
    let (mut taken, mut bytes) = (Vec::new(), 0);
    for delivery in queue.after(after).take(count) {
        let message = queues.message(delivery).clone();
        bytes += message.frame.len() + ITEM_BYTES;
        taken.push((delivery.number, delivery.options().qos, message));
        if bytes >= bytes_max {
            break;
        }
    }
    let mut piece = QueuePiece {
        count: queues.counts_of(queue).deliveries(),
        bytes: queues.bytes_of(queue),
        on_disk: queues.spilled(queue),
        withheld: queue.withheld_count() as u64,
        withheld_until_ms: queue.withheld_until_ms().map(on_calendar),
        found: Vec::with_capacity(taken.len()),
        has_more: taken.len() < behind,
    };
    drop(queues);
    for (at, (number, qos, message)) in taken.into_iter().enumerate() {
        let mut known = KnownQueued {
            number,
            qos,
            queued_at_ms: on_calendar(message.at_ms),
            in_flight: at < in_flight,
            ..KnownQueued::default()
        };
        // An imported QoS 2 message that awaits only its PUBCOMP has no frame.
        if !message.frame.is_empty() {
            let (publication, _) =
                Publication::parse(&message.frame).map_err(|_| CleanupError::Damaged)?;
            known.topic = publication.topic.to_owned();
            known.payload = publication.payload.to_vec();
            known.client_id = publication.publisher.to_owned();
        }
        piece.found.push(known);
    }
    Ok(piece)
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
