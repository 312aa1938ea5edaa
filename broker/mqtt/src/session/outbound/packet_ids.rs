//! Gives packet identifiers to deliveries, and finds a delivery in flight by its identifier.

use super::Outbound;

impl Outbound {
    pub(super) fn see_whether_lapped(&mut self) {
        let front = self
            .inflight
            .front()
            .map_or(1, |delivery| delivery.packet_id);
        let given = self.inflight.iter().map(|delivery| delivery.packet_id);
        self.has_lapped = !given
            .chain([self.last_packet_id])
            .is_sorted_by_key(|id| distance(front, id));
    }

    /// The next free identifier, `None` while the window is full. A client that never acknowledges one message
    /// still gets the others.
    /// [MQTT-2.2.1-4], [MQTT-4.3.2-1], [MQTT-4.3.3-1], [MQTT-4.9.0-1], [MQTT-4.9.0-2]
    #[inline]
    pub fn next_packet_id(&mut self, window: u16) -> Option<u16> {
        // A window that is not full leaves a free identifier, so the search below ends.
        if self.inflight.len() >= usize::from(window) {
            return None;
        }
        let mut next = following(self.last_packet_id);
        if self.has_lapped && next < self.last_packet_id {
            self.see_whether_lapped();
        }
        while self.is_in_use(next) {
            self.has_lapped = true;
            next = following(next);
        }
        self.last_packet_id = next;
        Some(next)
    }

    fn is_in_use(&self, packet_id: u16) -> bool {
        // Until the counter has passed an identifier in use, it can only collide with the oldest one.
        let met = if self.has_lapped {
            self.inflight.len()
        } else {
            1
        };
        let mut met = self.inflight.iter().take(met);
        met.any(|delivery| delivery.packet_id == packet_id)
    }

    /// Acknowledgements usually arrive in order, so guess the index before searching.
    #[inline]
    pub(in crate::session) fn find(&self, packet_id: u16) -> Option<usize> {
        let front = self.inflight.front()?.packet_id;
        let guess = usize::from(distance(front, packet_id));
        if self
            .inflight
            .get(guess)
            .is_some_and(|d| d.packet_id == packet_id)
        {
            return Some(guess);
        }
        self.inflight.iter().position(|d| d.packet_id == packet_id)
    }
}

/// The packet identifier after this one. There is no identifier 0.
fn following(packet_id: u16) -> u16 {
    packet_id.checked_add(1).unwrap_or(1)
}

/// The number of steps of [`following`] from one identifier to another.
fn distance(from: u16, to: u16) -> u16 {
    to.wrapping_sub(from) - u16::from(to < from)
}
