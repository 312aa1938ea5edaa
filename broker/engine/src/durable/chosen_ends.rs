//! Remembers the persistent sessions that a client or an operator has ended, until their queues have ended, too.
//!
//! The record `Ended` has no reason, but it follows the table's fence. So every node that is up knows the reason by
//! then. An unknown end counts as an expiry, which errs on the loud side.

use parking_lot::Mutex;
use raftmq_store::{
    Slice,
    queues::{Queue, Queues, SessionId},
    table::{EndReason, Session},
};
use raftmq_telemetry::counters::LossReason;
use std::{collections::BTreeMap, sync::Arc};

/// The sessions that were ended on purpose.
#[derive(Default)]
pub struct ChosenEnds(Mutex<Ends>);

#[derive(Default)]
struct Ends {
    /// The latest such session of each client, with its last epoch.
    by_client: BTreeMap<Arc<str>, (SessionId, u64)>,
    /// The client at which pruning continues.
    next: Option<Arc<str>>,
}

impl ChosenEnds {
    pub(super) fn note(&self, session: &Session, reason: EndReason) {
        let is_unchosen = matches!(reason, EndReason::Expired | EndReason::Abandoned);
        if !is_unchosen || session.expiry_seconds == 0 {
            let ended = (session.id, session.epoch.0);
            self.0
                .lock()
                .by_client
                .insert(session.client_id.clone(), ended);
        }
    }

    /// The reason for which a queue that is ending loses its messages.
    pub(super) fn reason(&self, queue: &Queue) -> LossReason {
        match self.0.lock().by_client.get(queue.client_id()) {
            Some((_, epoch)) if queue.epoch() <= *epoch => LossReason::SessionEnded,
            _ => LossReason::SessionExpired,
        }
    }

    /// Looks at the next slice of the sessions, and forgets those whose queues are gone. Returns whether more follow.
    pub fn prune(&self, queues: &Queues) -> bool {
        let Ends { by_client, next } = &mut *self.0.lock();
        let mut rest = by_client.range(next.take().unwrap_or_default()..);
        let slice = rest.by_ref().take(Slice::STEPS);
        let gone = slice.filter(|(_, (session, _))| queues.queue(*session).is_none());
        let gone: Vec<_> = gone.map(|(client_id, _)| client_id.clone()).collect();
        *next = rest.next().map(|(client_id, _)| client_id.clone());
        for client_id in gone {
            by_client.remove(&client_id);
        }
        next.is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node::router::testing::Cluster;

    #[test]
    fn ends_are_forgotten_in_slices_once_their_queues_are_gone() {
        let (mut cluster, ends) = (Cluster::up().formed(), ChosenEnds::default());
        for n in 0..Slice::STEPS + 10 {
            let client_id = format!("{n:05}");
            cluster.connect(1, &client_id, if n == 5 { 60 } else { 0 });
            let session = cluster.table.session(&client_id).expect("a session");
            ends.note(session, EndReason::CleanStart);
        }
        let prune = || {
            let has_more = ends.prune(&cluster.queues);
            (has_more, ends.0.lock().by_client.len())
        };
        assert_eq!(
            [prune(), prune(), prune()],
            [(true, 11), (false, 1), (false, 1)]
        );
    }
}
