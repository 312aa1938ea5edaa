//! Frees the reserved packet identifiers of a resumed session after a time. `session/reserved` says why they exist.

use super::Deliverer;
use crate::session::{entries::SessionKey, reserved::PATROLS_MAX};
use raftmq_mqtt::codec::ReasonCode;

impl Deliverer<'_> {
    /// Counts a patrol, and ends the reservations after the last one.
    pub(crate) fn age_reserved_ids(&mut self, key: SessionKey) {
        let Some(entry) = self.sessions.get_mut(key) else {
            return;
        };
        let Some(reserved) = entry
            .cursor
            .as_mut()
            .and_then(|cursor| cursor.reserved.as_mut())
        else {
            return;
        };
        reserved.patrols += 1;
        if reserved.patrols < PATROLS_MAX {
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
