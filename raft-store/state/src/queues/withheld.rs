//! Deliveries that access rules deny at present. They wait beside their queue, so they hold up no other message.
//!
//! They count against the room and the user's quota, until live messages need that memory: see `eviction`.

use super::messages::Messages;
use super::{Claim, Delivery, Effects, Loss, Queue, Queues, SessionId, Stage};
use crate::collections::Chunked;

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

/// The withheld deliveries of one queue, and their memory.
#[derive(Clone, Debug, Default)]
pub(super) struct WithheldPart {
    all: Chunked<Withheld>,
    bytes: u64,
}

impl Queue {
    /// The withheld deliveries, in the order in which they were withheld.
    pub fn withheld(&self) -> impl Iterator<Item = &Withheld> {
        self.held.withheld.iter().flat_map(|part| part.all.iter())
    }

    /// The number of withheld deliveries.
    pub fn withheld_count(&self) -> usize {
        self.held.withheld.as_ref().map_or(0, |part| part.all.len())
    }

    /// The part of [`Queue::bytes`] that is withheld.
    pub(super) fn withheld_bytes(&self) -> u64 {
        self.held.withheld.as_ref().map_or(0, |part| part.bytes)
    }

    /// When the first withheld delivery ends. `None`: there is none, or it waits without a time limit.
    pub fn withheld_until_ms(&self) -> Option<u64> {
        let until_ms = self.withheld().next()?.until_ms;
        (until_ms != Withheld::INDEFINITELY).then_some(until_ms)
    }

    pub(super) fn push_withheld(&mut self, withheld: Withheld, messages: &Messages) {
        let held = self.held.change();
        let bytes = messages.weight(&withheld.delivery);
        held.bytes += bytes;
        let part = held.withheld.get_or_insert_default();
        part.bytes += bytes;
        part.all.push_back(withheld);
    }

    /// Removes the first `count` withheld deliveries.
    fn take_withheld(&mut self, count: usize, messages: &Messages) -> Vec<Delivery> {
        let mut taken = Vec::with_capacity(count);
        let held = self.held.change();
        if let Some(part) = &mut held.withheld {
            part.all
                .drain(0..count, |withheld| taken.push(withheld.delivery));
            let bytes: u64 = taken.iter().map(|delivery| messages.weight(delivery)).sum();
            part.bytes -= bytes;
            held.bytes -= bytes;
        }
        held.withheld.take_if(|part| part.all.is_empty());
        taken
    }

    fn extract_withheld(&mut self, positions: &[usize], messages: &Messages) -> Vec<Delivery> {
        let held = self.held.change();
        let Some(part) = &mut held.withheld else {
            return Vec::new();
        };
        let extracted = part.all.extract(positions).into_iter();
        let mut taken: Vec<_> = extracted.map(|withheld| withheld.delivery).collect();
        taken.sort_unstable_by_key(|delivery| delivery.number);
        let bytes: u64 = taken.iter().map(|delivery| messages.weight(delivery)).sum();
        part.bytes -= bytes;
        held.bytes -= bytes;
        held.withheld.take_if(|part| part.all.is_empty());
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
            if self.has_begun_on_disk() {
                self.spill_mut().push_to_tail(delivery, messages);
            } else {
                self.push(delivery, messages);
            }
        }
    }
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
                queue.held.trim();
            }
        }
    }
}
