//! Deliveries that access rules deny at present. They wait beside their queue, so they hold up no other message.
//!
//! They count against the room and the user's quota, and are the first that their queue drops when memory is short.

use super::messages::Messages;
use super::{Claim, Delivery, Effects, Loss, Queue, Queues, SessionId, Stage};

/// The most deliveries that one [`Record::Lapsed`](super::Record::Lapsed) removes, so that it holds the lock briefly.
const LAPSED_MAX: usize = 8_192;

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

impl Queue {
    /// The withheld deliveries, in the order in which they were withheld.
    pub fn withheld(&self) -> impl Iterator<Item = &Withheld> {
        self.held.withheld.iter().flat_map(|all| all.iter())
    }

    /// The number of withheld deliveries.
    pub fn withheld_count(&self) -> usize {
        self.held.withheld.as_ref().map_or(0, |all| all.len())
    }

    pub(super) fn push_withheld(&mut self, withheld: Withheld, messages: &Messages) {
        let held = self.held.change();
        held.bytes += messages.weight(&withheld.delivery);
        held.withheld.get_or_insert_default().push_back(withheld);
    }

    /// Removes the first `count` withheld deliveries.
    fn take_withheld(&mut self, count: usize, messages: &Messages) -> Vec<Delivery> {
        let mut taken = Vec::with_capacity(count);
        let held = self.held.change();
        if let Some(all) = &mut held.withheld {
            all.drain(0..count, |withheld| taken.push(withheld.delivery));
        }
        held.withheld.take_if(|all| all.is_empty());
        held.bytes -= taken
            .iter()
            .map(|delivery| messages.weight(delivery))
            .sum::<u64>();
        taken
    }

    /// Moves one delivery out of the queue. A QoS 2 message that the client may have seen stays, or it could come twice.
    fn withhold(&mut self, number: u64, until_ms: u64, messages: &mut Messages) {
        let found = self.after(number.saturating_sub(1)).next();
        let Some(queued) = found.filter(|found| {
            found.number == number && (found.qos < 2 || found.stage == Stage::Waiting)
        }) else {
            return;
        };
        let mut delivery = if queued.is_fed {
            // A copy, because the memory of readers is only for messages on their way.
            let message = messages.get(queued.slot).clone();
            let slot = messages.insert(&message.frame, message.at_ms);
            let copy = messages.delivery(slot, queued.options());
            messages.release(slot);
            copy
        } else {
            messages.delivery(queued.slot, queued.options())
        };
        delivery.number = number;
        self.push_withheld(Withheld { delivery, until_ms }, messages);
        self.done(number, number, messages);
    }

    /// Puts all withheld deliveries among the unsent ones, in their first order. All of these get new numbers, because a
    /// connection reads only forwards.
    fn reinstate(&mut self, sent_upto: Option<u64>, messages: &Messages) {
        let sent = match sent_upto {
            Some(number) => self.delivery_count() - self.after(number).len(),
            None if self.is_connected() => self.reach(),
            None => 0,
        };
        // The readers of streams know their deliveries by number.
        let unsent = self.after(0).enumerate().skip(sent.max(self.begun()));
        let positions: Vec<_> = unsent
            .filter(|(_, delivery)| !delivery.is_fed)
            .map(|(at, _)| at)
            .collect();
        let mut all = self.take_withheld(self.withheld_count(), messages);
        all.extend(self.extract(&positions, messages));
        all.sort_by_key(|delivery| delivery.number);
        for mut delivery in all {
            delivery.packet_id = 0;
            self.push(delivery, messages);
        }
    }
}

impl Queues {
    /// The number of withheld deliveries in all queues.
    pub fn withheld_count(&self) -> usize {
        self.withheld_count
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
        self.withheld_count -= queue.withheld_count();
        self.sums
            .change(queue, |queue| change(queue, &mut self.messages));
        self.withheld_count += queue.withheld_count();
        queue.assign_ids(self.id_space);
        if queue.is_connected() {
            effects.sendable(claim.session, queue);
        }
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

    fn drop_withheld(
        &mut self,
        session: SessionId,
        count: usize,
        loss: Loss,
        effects: &mut dyn Effects,
    ) {
        if count > 0
            && let Some(queue) = self.sessions.get_mut(&session)
        {
            self.withheld_count -= count;
            for delivery in self
                .sums
                .change(queue, |queue| queue.take_withheld(count, &self.messages))
            {
                effects.lost(queue, self.messages.get(delivery.slot), loss);
                self.messages.finish(delivery);
            }
            queue.held.trim();
        }
    }
}
