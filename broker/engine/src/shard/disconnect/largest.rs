//! Disconnects the clients that hold the most memory, when the connections or the sessions exceed their share.

use super::Disconnector;
use crate::session::{entries::SessionKey, memory::Weight};
use raftmq_mqtt::budget::Part;
use raftmq_mqtt::codec::ReasonCode;

/// A client that takes no byte for this many ticks of 200 ms gives way to those that wait for room.
const STALLED_TICKS_MAX: u8 = 5;

const HOLDS_BUFFERS: &str = "memory is used up, and this client holds the most in incomplete packets, topic aliases and unsent bytes";
const HOLDS_MESSAGES: &str =
    "the sessions exceed their memory, and this one holds the most in unacknowledged messages";
const IS_STALLED: &str =
    "the client does not read, and other clients need the memory of its unsent bytes";

impl Disconnector<'_> {
    /// Weighs the shard, frees memory beyond the shares, and gives free room to the connections that wait for it.
    #[cold]
    pub(crate) fn keep_within_budget(&mut self) {
        self.deliverer.weigh();
        let excess = self.deliverer.memory.excess_of_connections;
        let too_large = std::mem::take(&mut self.deliverer.memory.too_large);
        if excess > 0 || !too_large.is_empty() {
            for key in too_large {
                self.evict(key, Part::Sessions, HOLDS_MESSAGES);
            }
            self.evict_largest(excess);
            self.deliverer.weigh();
        }
        self.deliverer.serve_waiting();
    }

    fn evict_largest(&mut self, mut excess_bytes: u64) {
        let all = self.deliverer.sessions.iter();
        let weights = all.map(|(key, entry)| (Weight::of(entry), key));
        let held = weights.map(|(weight, key)| (weight.input + weight.output, key));
        let mut largest: std::collections::BinaryHeap<_> = held.collect();
        while let Some((bytes, key)) = largest.pop().filter(|it| it.0 > 0 && excess_bytes > 0) {
            excess_bytes = excess_bytes.saturating_sub(bytes);
            // An empty out-buffer is only a cache.
            let entry = self.deliverer.sessions.get_mut(key);
            let connection = entry.and_then(|entry| entry.connection.as_deref_mut());
            match connection.filter(|it| it.out.is_empty() && it.out.capacity() > 0) {
                Some(connection) => {
                    let rest = bytes - std::mem::take(&mut connection.out).capacity() as u64;
                    excess_bytes += rest;
                    largest.push((rest, key));
                }
                None => self.evict(key, Part::Connections, HOLDS_BUFFERS),
            }
        }
    }

    /// The work of one timer tick. While connections wait for room, it disconnects the clients that do not read.
    pub(crate) fn watch_memory(&mut self) {
        self.deliverer.memory.tick();
        self.keep_within_budget();
        if self.deliverer.memory.waiting.is_empty() || !self.deliverer.memory.has_full_output() {
            return;
        }
        for key in self.deliverer.sessions.connected_keys() {
            let entry = self.deliverer.sessions.get_mut(key);
            let connection = entry.and_then(|entry| entry.connection.as_deref_mut());
            if let Some(connection) = connection.filter(|connection| connection.blocked) {
                connection.stalled_ticks += 1;
                if connection.stalled_ticks >= STALLED_TICKS_MAX {
                    self.evict(key, Part::Connections, IS_STALLED);
                }
            }
        }
        self.keep_within_budget();
    }

    fn evict(&mut self, key: SessionKey, part: Part, why: &str) {
        let entry = self.deliverer.sessions.get(key);
        if entry.is_some_and(|entry| entry.connection.is_some()) {
            self.engine.budget.of(part).count_limited();
            self.close(key, ReasonCode::QuotaExceeded, why);
        }
    }
}
