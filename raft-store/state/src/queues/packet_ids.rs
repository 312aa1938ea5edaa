//! Assigns the packet identifiers of deliveries.
//!
//! They are part of the state, so any node resends a message under its original identifier [MQTT-4.4.0-1], and sending
//! needs no record. Only the front of a queue has identifiers. So a queue can be longer than 65,535 messages, and a
//! message that is never acknowledged blocks no other.
//!
//! A full queue can drop a QoS 1 delivery that is in flight, and later reuse its identifier. So the serving node holds a
//! delivery back while its connection still awaits an acknowledgement under that identifier.

use super::Delivery;
use crate::collections::Chunked;

/// The packet identifiers of a session.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct IdSpace {
    /// The highest identifier.
    pub highest: u16,
    /// The number of deliveries at the front of a queue that have one. Less than `highest`.
    pub front: usize,
}

impl Default for IdSpace {
    fn default() -> Self {
        IdSpace {
            highest: u16::MAX,
            front: 16_384,
        }
    }
}

/// Counts through the identifiers, and skips those in use [MQTT-2.2.1-4].
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct IdCounter {
    pub last: u16,
    /// The number of identifiers after `last` that are known to be free. It only saves searches.
    free: u16,
}

impl IdCounter {
    pub fn after(last: u16) -> IdCounter {
        IdCounter { last, free: 0 }
    }

    /// The next identifier that no delivery has.
    pub fn next(&mut self, deliveries: &Chunked<Delivery>, space: IdSpace) -> u16 {
        if self.free == 0 {
            self.skip_used(deliveries, space);
        }
        self.free = self.free.saturating_sub(1);
        self.last = self.last % space.highest + 1;
        self.last
    }

    fn skip_used(&mut self, deliveries: &Chunked<Delivery>, space: IdSpace) {
        let (count, last) = (
            u32::from(space.highest),
            u32::from(self.last % space.highest),
        );
        let used = deliveries
            .iter()
            .map(|d| u32::from(d.packet_id))
            .take_while(|id| *id != 0);
        // 0 is the identifier right after `last`.
        let mut ahead: Vec<u32> = used.map(|id| (id - 1 + count - last) % count).collect();
        // A stable sort, because it takes linear time for the few ascending runs that a queue has.
        ahead.sort();
        ahead.dedup();
        let skipped = ahead
            .iter()
            .zip(0..)
            .take_while(|(used, step)| *used == step)
            .count();
        let next_used = ahead.get(skipped).copied().unwrap_or(count);
        self.last = ((last + skipped as u32) % count) as u16;
        self.free = (next_used - skipped as u32) as u16;
    }
}
