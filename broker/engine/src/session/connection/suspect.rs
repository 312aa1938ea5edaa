//! The questionable message that a connection was sent last.

use crate::session::entries::SessionEntry;

/// A client that goes on for this long after a QoS 0 message has borne it.
const BORNE_AFTER_MS: u64 = 5000;

/// The first questionable message that a client has not got past.
pub(crate) struct Suspect {
    /// See [`Subscriber::with`].
    pub(crate) pair: u64,
    /// 0 with QoS 0.
    pub(crate) packet_id: u16,
    pub(crate) sent_at_ms: u64,
}

impl Suspect {
    pub fn is_open(&self, entry: &SessionEntry, now_ms: u64) -> bool {
        let mut in_flight = entry.session.outbound.packet_ids_in_flight();
        match self.packet_id {
            0 => now_ms.saturating_sub(self.sent_at_ms) < BORNE_AFTER_MS,
            packet_id => in_flight.any(|it| it == packet_id),
        }
    }
}
