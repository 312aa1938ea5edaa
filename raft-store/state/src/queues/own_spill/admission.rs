//! Whether a message enters a queue, and what gives way to it, until the first record of protocol version 19.

use super::super::enqueue::{Audience, Overflow, Reception};
use super::super::messages::Slot;
use super::super::quota::weight_of;
use super::super::room::STEPS_MAX;
use super::super::{DropPolicy, Effects, Loss, Queue, Queues, Target};
use crate::collections::Handle;

impl Queues {
    /// The limit that a further message exceeds. `spills` tells whether the message would go into a file.
    #[inline]
    pub(in crate::queues) fn excess(
        &self,
        queue: &Queue,
        bytes: u64,
        qos: u8,
        now_ms: u64,
        spills: bool,
    ) -> Option<Loss> {
        if spills {
            return self.excess_on_disk(queue, bytes, now_ms);
        }
        if queue.is_full(now_ms, &self.messages) || self.exceeds_quota(queue, bytes, now_ms) {
            return Some(Loss::QueueFull);
        }
        (self.lacks_room(queue, bytes, qos, now_ms) && !self.can_evict()).then_some(Loss::NoRoom)
    }

    #[inline(never)]
    fn excess_on_disk(&self, queue: &Queue, bytes: u64, now_ms: u64) -> Option<Loss> {
        if self.places_by_length(queue, now_ms) == 0 || self.exceeds_quota(queue, bytes, now_ms) {
            return Some(Loss::QueueFull);
        }
        // An import checks the limit itself.
        (queue.epoch() != 0 && self.free_disk_for(queue) == 0).then_some(Loss::NoDisk)
    }

    pub(in crate::queues) fn admit_by_own_spills(
        &mut self,
        handle: Handle,
        (slot, target): (Slot, Target<'_>),
        (overflow, audience): (Overflow, Audience),
        effects: &mut dyn Effects,
    ) -> Reception {
        let (options, message) = (target.options, self.messages.get(slot));
        let queue = self.sessions.at(handle);
        let spills = self.spills_next(queue, slot, audience);
        match self.excess(
            queue,
            message.frame.len() as u64,
            options.qos,
            message.at_ms,
            spills,
        ) {
            None if spills => self.append_to_own_spill(slot, target, effects),
            None => self.append(handle, slot, target, effects),
            Some(_) if self.becomes_orphan(target, overflow) => {
                let delivery = self.messages.delivery(slot, options);
                self.orphan(delivery, effects);
            }
            Some(loss) if self.make_place(slot, target, loss, effects) => match spills {
                true => self.append_to_own_spill(slot, target, effects),
                false => self.append(handle, slot, target, effects),
            },
            Some(loss) => {
                if let Some(queue) = self.queue(target.session) {
                    effects.lost(queue, self.messages.get(slot), loss);
                }
                return Reception::Full;
            }
        }
        Reception::Taken
    }

    /// Applies the policy of a full queue. Returns whether the new message enters it.
    #[cold]
    fn make_place(
        &mut self,
        slot: Slot,
        target: Target<'_>,
        loss: Loss,
        effects: &mut dyn Effects,
    ) -> bool {
        if loss == Loss::NoDisk {
            return self.make_place_on_disk(target, effects);
        }
        let (session, qos, message) = (target.session, target.options.qos, self.messages.get(slot));
        let frame_bytes = message.frame.len() as u64;
        // If bytes are short: those that must be freed, and those that a search for QoS 0 messages frees.
        let lack = match self.shortage().filter(|_| loss == Loss::NoRoom) {
            Some(shortage) => Some((frame_bytes, shortage.slice)),
            None => self
                .queue(session)
                .filter(|queue| self.exceeds_quota(queue, frame_bytes, message.at_ms))
                .map(|queue| (weight_of(frame_bytes), queue.bytes() / STEPS_MAX)),
        };
        let Some(queue) = self.sessions.get_mut(&session) else {
            return false;
        };
        let policy = queue.limits().policy;
        if policy == DropPolicy::Refuse {
            return qos > 0;
        }
        if let Some((needed, slice)) = lack {
            let before = queue.bytes();
            // The search for QoS 0 messages can read the whole queue, so it makes room for many messages.
            let wanted = if queue.has_qos_0() {
                needed.max(slice)
            } else {
                needed
            };
            let gives_way = match queue.has_qos_0() {
                true => qos > 0,
                false => qos > 0 && policy == DropPolicy::Oldest,
            };
            return gives_way
                && before - queue.fed().bytes >= needed
                && self
                    .shrink(session, wanted, loss, effects)
                    .is_some_and(|left| before - left >= needed);
        }
        let displaced = self
            .sums
            .change(queue, |queue| queue.displace(qos, &self.messages));
        displaced.is_some_and(|displaced| {
            effects.lost(queue, self.messages.get(displaced.slot), loss);
            self.messages.finish(displaced);
            true
        })
    }
}
