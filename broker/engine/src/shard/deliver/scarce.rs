//! Deliveries while memory is scarce: messages wait in the queues, and the largest queues lose messages.

use super::{Deliverer, enqueue::Enqueued};
use crate::session::{
    entries::{SessionEntry, SessionKey},
    memory::{Memory, Weight},
    records::RecordBuffer,
};
use raftmq_mqtt::budget::Part;
use raftmq_mqtt::{
    codec::QoS,
    fanout::Fanout,
    session::{Delivery, DropReason, Offer, Pumped, QueuedQos0},
};
use raftmq_telemetry::log_limit::LogLimit;
use std::collections::BinaryHeap;

/// A tight shard fills an out-buffer only up to this size, plus one message.
pub(crate) const TIGHT_OUT_BYTES: usize = 4 << 10;

static REPLAY_ENDED: LogLimit = LogLimit::new(10);

/// On a tight shard, queues a message instead of copying it into an out-buffer. `None`: the caller offers it as usual,
/// because it is small and the client keeps up, or because the usual rules keep it out of the buffer.
#[cold]
pub(super) fn hold_back(
    (key, entry): (SessionKey, &mut SessionEntry),
    message: &mut Fanout<'_, '_>,
    delivery: Delivery<'_>,
    records: &RecordBuffer,
    memory: &mut Memory,
) -> Option<Enqueued> {
    let connection = entry.connection.as_deref_mut()?;
    let is_raised = entry.session.outbound.queued_qos_0() == QueuedQos0::Raised;
    if entry.cursor.is_some() && (delivery.qos != QoS::AtMostOnce || is_raised) {
        return None;
    }
    if connection.out.len() >= TIGHT_OUT_BYTES && !connection.blocked {
        connection.write_early(records.applied());
    }
    let is_small = connection.out.len().max(message.publication().frame_len()) < TIGHT_OUT_BYTES;
    if is_small || connection.is_congested() {
        return None;
    }
    // The task of a blocked connection sends when the socket is writable.
    if !connection.blocked {
        memory.wait_for_room(key, connection);
    }
    let offered = entry.session.outbound.enqueue(message.stored(), delivery);
    Some(match offered {
        Offer::Sent | Offer::Queued => Enqueued::Taken,
        Offer::Displaced(waiting) => Enqueued::Displaced(waiting),
        Offer::Dropped(reason) => Enqueued::Dropped(reason),
    })
}

/// The bytes that a session would free if it were alone. Other sessions may share its messages.
fn held_bytes(entry: &SessionEntry) -> u64 {
    let replay = entry.replay.as_ref().map_or(0, |it| it.message_bytes());
    let outbound = &entry.session.outbound;
    Weight::of(entry).session + (outbound.queued_bytes() + outbound.kept_bytes() + replay) as u64
}

impl Deliverer<'_> {
    /// Announces up to `bytes` of new output. Returns whether the out-buffers have room for all of it.
    #[inline(always)]
    pub(crate) fn has_room_for(&mut self, bytes: usize) -> bool {
        self.memory.spend(bytes) || self.weigh_for(bytes)
    }

    #[cold]
    pub(super) fn weigh_for(&mut self, bytes: usize) -> bool {
        self.weigh();
        self.memory.spend(bytes);
        self.memory.has_room_for(bytes)
    }

    /// Updates the shard's bytes in the accounts. Beyond the sessions' share, the largest queues lose messages.
    pub(crate) fn weigh(&mut self) {
        if !self.memory.has_room_for(0) {
            while let Some(key) = self.output.take_large_buffer() {
                // Marks the session, so that the weighing frees its buffer.
                self.sessions.get_mut(key);
            }
        }
        let excess = self.weigh_only();
        if excess > 0 {
            self.shrink_sessions(self.memory.of_sessions() - excess);
        }
    }

    fn weigh_only(&mut self) -> u64 {
        self.memory
            .weigh(self.sessions, self.fanout.stored(), self.engine)
    }

    /// Halves the largest queue until the shard's sessions hold at most `target_bytes`.
    fn shrink_sessions(&mut self, target_bytes: u64) {
        let all = self.sessions.iter();
        let held = all.map(|(key, entry)| (held_bytes(entry), key));
        let mut largest: BinaryHeap<_> = held.filter(|(bytes, _)| *bytes > 0).collect();
        // Bounds the sum from above. Without it, queues would pay for messages that no session holds.
        let mut held_sum: u64 = largest.iter().map(|(bytes, _)| bytes).sum();
        let mut leaving = 0;
        while held_sum.min(self.memory.of_sessions().saturating_sub(leaving)) > target_bytes {
            let Some((before, key)) = largest.pop() else {
                break;
            };
            held_sum -= before;
            match self.halve_queue(key, before) {
                Some(after) => {
                    held_sum += after;
                    largest.push((after, key));
                }
                None => {
                    leaving += before;
                    self.memory.too_large.push(key);
                }
            }
            self.weigh_only();
        }
        self.memory.searched_sessions(self.memory.of_sessions());
    }

    /// Returns the bytes that the session holds afterwards. `None`: most of its `bytes` are not in the queue.
    fn halve_queue(&mut self, key: SessionKey, bytes: u64) -> Option<u64> {
        let mut dequeued = self.begin_dequeuing();
        let entry = self.sessions.get_mut(key)?;
        // An offline client cannot be disconnected, so its replay would displace the clients that are connected.
        if entry.connection.is_none() && entry.replay.take().is_some() {
            self.engine.budget.of(Part::Sessions).count_limited();
            if REPLAY_ENDED.admit(self.clock.now).is_some() {
                tracing::warn!(
                    client_id = &*entry.client_id,
                    "memory is short, so this offline client will not get the rest of its retained messages"
                );
            }
            return Some(held_bytes(entry));
        }
        let outbound = &mut entry.session.outbound;
        if outbound.queue_len() == 0 || (outbound.kept_bytes() as u64) > bytes / 2 {
            return None;
        }
        outbound.halve_queue(|lost| dequeued.add(Pumped::Dropped(DropReason::QueueFull, lost)));
        let after = held_bytes(entry);
        self.engine.budget.of(Part::Sessions).count_limited();
        self.end_dequeuing(key, dequeued);
        Some(after)
    }

    /// On a tight shard, sends one large message or a few small ones. The end of their write sends the next.
    #[cold]
    pub(super) fn send_little(&mut self, key: SessionKey) {
        let entry = self.sessions.get_mut(key);
        let connection = entry.and_then(|entry| entry.connection.as_deref_mut());
        let Some(connection) = connection.filter(|connection| !connection.blocked) else {
            return;
        };
        if self.memory.has_full_output() {
            return self.memory.wait_for_room(key, connection);
        }
        let (id, usual) = (connection.id, connection.congested_bytes);
        connection.congested_bytes = usual.min(TIGHT_OUT_BYTES as u32);
        self.send_all_pending(key);
        if let Some(connection) = self.sessions.connection_of(key, id) {
            connection.congested_bytes = usual;
        }
    }

    /// Sends for the connections that wait for room, until the out-buffers are full.
    pub(crate) fn serve_waiting(&mut self) {
        for _ in 0..self.memory.waiting.len() {
            let has_room = !self.memory.has_full_output();
            let Some(key) = has_room.then(|| self.memory.waiting.pop_front()).flatten() else {
                return;
            };
            let entry = self.sessions.get_mut(key);
            if let Some(connection) = entry.and_then(|entry| entry.connection.as_deref_mut()) {
                connection.awaits_room = false;
                self.send_pending(key);
                self.weigh();
            }
        }
    }
}
