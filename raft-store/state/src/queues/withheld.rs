//! Deliveries that access rules deny at present. They wait beside their queue, so they hold up no other message.
//!
//! They count against the room and the user's quota, until live messages need that memory: see `eviction`.

use super::messages::Messages;
use super::{Claim, Delivery, Effects, Loss, Queue, Queues, SessionId};

/// The most deliveries that one [`Record::Lapsed`](super::Record::Lapsed) removes, so that it holds the lock briefly.
pub const LAPSED_MAX: usize = 8_192;

/// A delivery that waits for its client's right to return.
#[derive(Clone, Debug)]
pub struct Withheld {
    /// It keeps the number that it had in the queue.
    pub delivery: Delivery,
    /// The end of its grace time, Unix milliseconds.
    pub until_ms: u64,
}

impl Withheld {
    /// The `until_ms` of a delivery that only a minority's rules deny.
    pub const INDEFINITELY: u64 = u64::MAX;
}

impl Queues {
    /// The number of withheld deliveries in all queues.
    pub fn withheld_count(&self) -> usize {
        self.withheld.count()
    }

    pub(super) fn withhold(
        &mut self,
        claim: Claim,
        until_ms: u64,
        numbers: &[[u8; 8]],
        effects: &mut dyn Effects,
    ) {
        self.change_withheld(claim, effects, |queue, messages| {
            for number in numbers {
                queue.withhold(u64::from_le_bytes(*number), until_ms, messages);
            }
        });
    }

    pub(super) fn reinstate(
        &mut self,
        claim: Claim,
        sent_upto: Option<u64>,
        effects: &mut dyn Effects,
    ) {
        self.change_withheld(claim, effects, |queue, messages| {
            if queue.withheld_count() > 0 {
                queue.reinstate(sent_upto, messages);
            }
        });
    }

    fn change_withheld(
        &mut self,
        claim: Claim,
        effects: &mut dyn Effects,
        change: impl FnOnce(&mut Queue, &mut Messages),
    ) {
        let queue = self.sessions.get_mut(&claim.session);
        let Some(queue) = queue.filter(|queue| queue.epoch() == claim.epoch) else {
            return;
        };
        self.withheld.subtract(claim.session, queue);
        self.sums
            .change(queue, |queue| change(queue, &mut self.messages));
        self.withheld.add(claim.session, queue);
        queue.assign_ids(self.id_space);
        if queue.is_connected() {
            effects.sendable(claim.session, queue);
        }
    }

    /// Removes the withheld deliveries at these ascending positions.
    pub(super) fn extract_withheld(
        &mut self,
        session: SessionId,
        positions: &[usize],
    ) -> Vec<Delivery> {
        if positions.is_empty() {
            return Vec::new();
        }
        let Some(queue) = self.sessions.get_mut(&session) else {
            return Vec::new();
        };
        self.withheld.subtract(session, queue);
        let taken = self.sums.change(queue, |queue| {
            queue.extract_withheld(positions, &self.messages)
        });
        self.withheld.add(session, queue);
        taken
    }

    pub(super) fn lapse(&mut self, session: SessionId, now_ms: u64, effects: &mut dyn Effects) {
        let all = self.queue(session).into_iter().flat_map(Queue::withheld);
        let count = all
            .take(LAPSED_MAX)
            .take_while(|withheld| withheld.until_ms <= now_ms)
            .count();
        self.drop_withheld(session, count, Loss::Purged, effects);
    }

    /// Drops the oldest withheld deliveries of a queue until they make up `bytes`. Returns the freed bytes.
    pub(super) fn shrink_withheld(
        &mut self,
        session: SessionId,
        bytes: u64,
        loss: Loss,
        effects: &mut dyn Effects,
    ) -> u64 {
        let mut freed = 0;
        let mut count = 0;
        for withheld in self.queue(session).into_iter().flat_map(Queue::withheld) {
            freed += self.messages.weight(&withheld.delivery);
            count += 1;
            if freed >= bytes {
                break;
            }
        }
        self.drop_withheld(session, count, loss, effects);
        freed
    }

    pub(super) fn drop_withheld(
        &mut self,
        session: SessionId,
        count: usize,
        loss: Loss,
        effects: &mut dyn Effects,
    ) {
        if count > 0
            && let Some(queue) = self.sessions.get_mut(&session)
        {
            self.withheld.subtract(session, queue);
            for delivery in self
                .sums
                .change(queue, |queue| queue.take_withheld(count, &self.messages))
            {
                effects.lost(queue, self.messages.get(delivery.slot), loss);
                self.messages.finish(delivery);
            }
            self.withheld.add(session, queue);
            // Trimming copies the live deliveries, so it waits for the last withheld one.
            if queue.withheld_count() == 0 {
                queue.trim();
            }
        }
    }
}
