//! Remembers the persistent sessions that a client or an operator has ended, until their queues have ended, too.
//!
//! The record `Ended` has no reason, but it follows the table's fence. So every node that is up knows the reason by
//! then. An unknown end counts as an expiry, which errs on the loud side.

use parking_lot::Mutex;
use raftmq_store::{
    queues::{Queue, Queues, SessionId},
    table::{EndReason, Session},
};
use raftmq_telemetry::counters::LossReason;
use std::{collections::BTreeMap, sync::Arc};

/// The latest such session of each client, with its last epoch.
#[derive(Default)]
pub struct ChosenEnds(Mutex<BTreeMap<Arc<str>, (SessionId, u64)>>);

impl ChosenEnds {
    pub(super) fn note(&self, session: &Session, reason: EndReason) {
        if reason != EndReason::Expired || session.expiry_seconds == 0 {
            let ended = (session.id, session.epoch.0);
            self.0.lock().insert(session.client_id.clone(), ended);
        }
    }

    /// The reason for which a queue that is ending loses its messages.
    pub(super) fn reason(&self, queue: &Queue) -> LossReason {
        match self.0.lock().get(queue.client_id()) {
            Some((_, epoch)) if queue.epoch() <= *epoch => LossReason::SessionEnded,
            _ => LossReason::SessionExpired,
        }
    }

    /// Forgets the sessions whose queues are gone. Called once a second.
    pub fn prune(&self, queues: &Queues) {
        let mut ends = self.0.lock();
        ends.retain(|_, (session, _)| queues.queue(*session).is_some());
    }
}
