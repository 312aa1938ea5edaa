//! Moves deliveries between a head and the list of its withheld ones.

use super::super::messages::Messages;
use super::super::{Delivery, Stage, Withheld};
use super::Queue;
use crate::collections::Chunked;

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
    pub(in crate::queues) fn withheld_bytes(&self) -> u64 {
        self.held.withheld.as_ref().map_or(0, |part| part.bytes)
    }

    /// When the first withheld delivery ends. `None`: there is none, or it waits without a time limit.
    pub fn withheld_until_ms(&self) -> Option<u64> {
        let until_ms = self.withheld().next()?.until_ms;
        (until_ms != Withheld::INDEFINITELY).then_some(until_ms)
    }

    pub(in crate::queues) fn push_withheld(&mut self, withheld: Withheld, messages: &Messages) {
        let held = self.held.change();
        let bytes = messages.weight(&withheld.delivery);
        held.bytes += bytes;
        let part = held.withheld.get_or_insert_default();
        part.bytes += bytes;
        part.all.push_back(withheld);
    }

    /// Removes the first `count` withheld deliveries.
    pub(in crate::queues) fn take_withheld(
        &mut self,
        count: usize,
        messages: &Messages,
    ) -> Vec<Delivery> {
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

    pub(in crate::queues) fn extract_withheld(
        &mut self,
        positions: &[usize],
        messages: &Messages,
    ) -> Vec<Delivery> {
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
    pub(in crate::queues) fn withhold(
        &mut self,
        number: u64,
        until_ms: u64,
        messages: &mut Messages,
    ) {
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
        if self.denied().count > 0 {
            self.spill_mut().note_withheld(messages.weight(&delivery));
        }
        self.push_withheld(Withheld { delivery, until_ms }, messages);
        self.done(number, number, messages);
    }

    /// Puts all withheld deliveries among the unsent ones, in their first order. All of these get new numbers, because a
    /// connection reads only forwards.
    pub(in crate::queues) fn reinstate(&mut self, sent_upto: Option<u64>, messages: &Messages) {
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
