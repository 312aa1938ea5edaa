//! Empties the queue of a persistent session for an operator. The session and its subscriptions stay.

use crate::node::engine::Engine;
use raftmq_store::{
    QueueLog, Urgency,
    queues::{LAPSED_MAX, OwnSpillRecord, Queue, Record, Records, SessionId, Spill, SpillRecord},
};

/// The most deliveries that one record removes, so that applying it takes a few milliseconds.
const RECORD_DELIVERIES: usize = 8_192;

/// Why a queue was not emptied.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PurgeError {
    /// The client has no session, or an ordinary one.
    #[error("the client has no persistent session")]
    NoQueue,
    /// This node has lost its place in the cluster. A part of the messages may be gone.
    #[error("the queues cannot be changed at the moment")]
    Unavailable,
}

/// Removes the messages that the queue has now, also the withheld ones, and returns their number. QoS 2 messages that
/// the client may have seen stay. For a connected client, the number includes messages that it acknowledges during the call.
///
/// # Errors
/// [`PurgeError`].
pub async fn purge(engine: &Engine, client_id: &str) -> Result<u64, PurgeError> {
    let session = engine
        .store
        .table()
        .read()
        .session(client_id)
        .map(|session| session.id);
    let session = session.ok_or(PurgeError::NoQueue)?;
    let log = engine.store.queues();
    let last_number = || log.read().queue(session).map(Queue::last_number);
    last_number().ok_or(PurgeError::NoQueue)?;
    // The spill goes first, or the leader would fill the head from it.
    let spilled = purge_spill(log, session).await?;
    let last = last_number().ok_or(PurgeError::NoQueue)?;
    let (mut removed, mut upto) = (0, 0);
    loop {
        let before = removed;
        if let Some(queue) = log.read().queue(session) {
            for (_, delivery) in queue.removable(upto + 1..=last).take(RECORD_DELIVERIES) {
                (removed, upto) = (removed + 1, delivery.number);
            }
        }
        let mut records = Records::default();
        if removed > before {
            records.push(&Record::Purged { session, upto });
        }
        if let Some(queue) = log.read().queue(session)
            && queue
                .withheld()
                .any(|withheld| withheld.delivery.number <= last)
        {
            removed += queue.withheld_count().min(LAPSED_MAX) as u64;
            records.push(&Record::Lapsed {
                session,
                at_ms: u64::MAX,
            });
        }
        if records.is_empty() {
            return Ok(removed + spilled);
        }
        let applied = log.proposer().propose(records, Urgency::Awaited).await;
        applied.map_err(|_| PurgeError::Unavailable)?;
    }
}

/// Returns the number of the messages that were behind the head, without those that have reached the head meanwhile.
async fn purge_spill(log: &QueueLog, session: SessionId) -> Result<u64, PurgeError> {
    let mut records = Records::default();
    let (count, last_number) = {
        let queues = log.read();
        let Some(queue) = queues.queue(session).filter(|queue| queue.has_spill()) else {
            return Ok(0);
        };
        if let Some(spill) = queue.spill().map(Spill::id) {
            records.push(&Record::Spill(SpillRecord::Purged { session, spill }));
        }
        if let Some(own) = queues.own_spill_of(queue) {
            records.push(&Record::OwnSpill(OwnSpillRecord::Purged {
                spill: own.id(),
                before: own.numbers().end,
            }));
        }
        (queues.purgeable_spilled(queue), queue.last_number())
    };
    let applied = log.proposer().propose(records, Urgency::Awaited).await;
    applied.map_err(|_| PurgeError::Unavailable)?;
    let now = log
        .read()
        .queue(session)
        .map_or(last_number, Queue::last_number);
    Ok(count.saturating_sub(now - last_number))
}
