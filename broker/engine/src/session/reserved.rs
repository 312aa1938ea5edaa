//! The packet identifiers of QoS 2 deliveries that a resumed session cannot get again.
//!
//! Such a message has expired, is denied, is set aside, or is too large. The client may still work on it, and then PUBREL
//! must wait for its PUBREC [MQTT-4.3.3-4]. Or its PUBREC was lost, and only PUBREL frees the identifier. So the
//! identifier is reserved for a while. It takes no place in the window.

use super::{
    cursor::Cursor, entries::SessionEntry, output_hold::OutputHold, records::RecordBuffer,
};
use raftmq_mqtt::codec::ReasonCode;
use raftmq_store::queues::Queue;
use std::collections::BTreeMap;

/// The patrols, one a second, after which PUBREL comes without PUBREC. A longer time suits longer jobs, but a client
/// whose PUBREC was lost waits as long.
pub(crate) const PATROLS_MAX: u8 = 60;

/// The reserved identifiers of one connection. They were in flight together, so `mqtt.max_inflight` limits them.
#[derive(Default)]
pub(crate) struct Reserved {
    /// The number of each delivery, by its packet identifier.
    pub numbers: BTreeMap<u16, u64>,
    pub(crate) patrols: u8,
}

impl Cursor {
    /// The number of the queue's deliveries from streams whose identifiers are reserved.
    pub(crate) fn reserved_fed_count(&self, queue: &Queue) -> usize {
        let is_fed = |number: &&u64| {
            let found = queue.after(**number - 1).next();
            found.is_some_and(|delivery| delivery.number == **number && delivery.is_fed())
        };
        let reserved = self.reserved.as_ref();
        reserved.map_or(0, |reserved| {
            reserved.numbers.values().filter(is_fed).count()
        })
    }
}

impl SessionEntry {
    #[inline(always)]
    pub(crate) fn has_reserved_ids(&self) -> bool {
        self.cursor
            .as_ref()
            .is_some_and(|cursor| cursor.reserved.is_some())
    }

    /// Answers a PUBREC with this reason code. Returns `false` if its identifier is not reserved.
    #[cold]
    pub(crate) fn release_reserved(
        &mut self,
        packet_id: u16,
        reason: ReasonCode,
        records: &mut RecordBuffer,
    ) -> bool {
        let (Some(cursor), Some(connection)) = (&mut self.cursor, &mut self.connection) else {
            return false;
        };
        let reserved = cursor.reserved.as_mut();
        let Some(number) = reserved.and_then(|reserved| reserved.numbers.remove(&packet_id)) else {
            return false;
        };
        cursor
            .reserved
            .take_if(|reserved| reserved.numbers.is_empty());
        if reason.is_failure() {
            cursor.done(number, records);
            return true;
        }
        OutputHold::around(connection, records, |connection, _, hold| {
            self.session
                .outbound
                .release(packet_id, number, &mut connection.wire());
            hold.require(cursor);
        });
        true
    }
}
