//! Frees the reserved packet identifiers of a resumed session after a time. `session/reserved` says why they exist.

use super::Deliverer;
use crate::session::{entries::SessionKey, reserved::PATROLS_MAX};
use raftmq_mqtt::codec::ReasonCode;
use raftmq_telemetry::clock::steady_ms;

impl Deliverer<'_> {
    /// Counts a patrol, and ends the reservations after the last one. Their deliveries keep their places in the queue, so
    /// a full queue ends them sooner.
    pub(crate) fn age_reserved_ids(&mut self, key: SessionKey) {
        let Some(entry) = self.sessions.get_mut(key) else {
            return;
        };
        let Some(cursor) = &mut entry.cursor else {
            return;
        };
        let Some(reserved) = &mut cursor.reserved else {
            return;
        };
        reserved.patrols += 1;
        let is_full = || {
            let queues = self.engine.store.queues().read();
            let queue = queues.queue(cursor.claim.session);
            queue.is_some_and(|queue| queues.is_at_limit(queue, steady_ms()))
        };
        if reserved.patrols < PATROLS_MAX && !is_full() {
            return;
        }
        let mut all = Vec::from_iter(reserved.numbers.clone());
        all.sort_unstable_by_key(|(_, number)| *number);
        for (packet_id, _) in all {
            entry.release_reserved(packet_id, ReasonCode::Success, self.records);
        }
        self.mark_dirty(key);
    }
}
