//! Whether a message enters the queues of its targets, and what gives way to it.

use super::apply::created;
use super::fields::Malformed;
use super::messages::Slot;
use super::streams::StreamId;
use super::{Delivery, DropPolicy, Effects, Loss, OWN_SPILLS_MAX, Path, Queue, Queues, Target};
use crate::collections::Handle;

/// The fate of a share group's job whose member is full.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Overflow {
    /// It becomes an orphan, and the leader looks for a member with room.
    Orphan,
    /// The member's policy applies.
    Stay,
}

/// The fate of a message at one target. For several targets, the greatest value counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Reception {
    /// The session has ended.
    Nobody,
    /// The queue was full, and has dropped the message.
    Full,
    Taken,
}

/// How many queues get a message. That decides whether it can begin a [`OwnSpill`](super::OwnSpill).
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Audience {
    Few,
    /// A queue counts a shared message in full, so one large message to a fleet would give all spills to devices.
    Many,
    /// One queue that is being restored from a backup. The message was in memory, or on disk.
    RestoredHead,
    RestoredSpill,
}

impl Audience {
    #[inline(always)]
    pub fn is_restored(self) -> bool {
        matches!(self, Audience::RestoredHead | Audience::RestoredSpill)
    }

    /// That of a message for these encoded targets.
    #[inline(always)]
    pub fn of(mut targets: &[u8]) -> Audience {
        /// The least that an encoded target takes.
        const TARGET_BYTES_MIN: usize = 10;
        let is_few = targets.len() <= OWN_SPILLS_MAX * TARGET_BYTES_MIN
            || (0..=OWN_SPILLS_MAX).any(|_| Target::take(&mut targets).is_err());
        if is_few {
            Audience::Few
        } else {
            Audience::Many
        }
    }
}

impl Queues {
    /// The number of messages that a queue of this state takes at `now_ms` before it is full, if they are small.
    pub fn places_in(&self, queue: &Queue, now_ms: u64) -> usize {
        match self.is_at_limit(queue, now_ms) {
            true => 0,
            false => self.places_by_length(queue, now_ms),
        }
    }

    /// The number of further messages that keep head and spill within the queue's own limit.
    pub(super) fn places_by_length(&self, queue: &Queue, now_ms: u64) -> usize {
        match queue.places(now_ms, &self.messages) {
            usize::MAX => usize::MAX,
            places => places.saturating_sub((self.spilled(queue) - queue.denied().count) as usize),
        }
    }

    /// Whether a queue of this state is full at `now_ms`, by its own limit, its user's, or for lack of space.
    pub fn is_at_limit(&self, queue: &Queue, now_ms: u64) -> bool {
        self.policy_at_limit(queue, 1, now_ms).is_some()
    }

    /// Whether a queue of this state is so far from all limits that its acknowledged deliveries may stay for a while.
    pub fn has_ample_room(&self, queue: &Queue) -> bool {
        /// A chosen bound: a tenth of a second at an everyday rate.
        const SHORT_BYTES: u64 = 64 << 10;
        queue.limits().growth == super::Growth::Auto
            && queue.bytes() < SHORT_BYTES
            && queue.quota().is_none()
            && !queue.has_spill()
            && !self.is_near_mark()
    }

    /// Whether the publisher of a message of `bytes` for this queue must be refused.
    pub fn refuses(&self, queue: &Queue, bytes: u64, now_ms: u64) -> bool {
        let may_refuse = queue.limits().policy == DropPolicy::Refuse
            || self.is_unwritable()
            || queue.epoch() == 0;
        may_refuse && self.policy_at_limit(queue, bytes, now_ms) == Some(DropPolicy::Refuse)
    }

    /// `None`: the queue has room for a message of `bytes`.
    fn policy_at_limit(&self, queue: &Queue, bytes: u64, now_ms: u64) -> Option<DropPolicy> {
        if self.spill_limits().is_some() {
            return self.policy_for_next(queue, bytes, now_ms);
        }
        let loss = self.excess(queue, bytes, 1, now_ms, queue.has_spill());
        loss.map(|_| queue.limits().policy)
    }

    /// Whether the client of a queue of this state would be sent a new message at once, and is likely to take it.
    pub fn is_idle(&self, queue: &Queue, now_ms: u64) -> bool {
        queue.delivery_count() < queue.in_flight() && queue.is_up_to_date(now_ms, &self.messages)
    }

    /// Whether memory is so short that the queue is too large for `bytes` more with this QoS.
    #[inline]
    pub(super) fn lacks_room(&self, queue: &Queue, bytes: u64, qos: u8, now_ms: u64) -> bool {
        self.shortage()
            .is_some_and(|shortage| shortage.stops(queue, bytes, qos, now_ms, &self.messages))
    }

    pub(super) fn distribute(
        &mut self,
        slot: Slot,
        mut targets: &[u8],
        overflow: Overflow,
        audience: Audience,
        effects: &mut dyn Effects,
    ) -> Result<Reception, Malformed> {
        let mut reception = Reception::Nobody;
        while !targets.is_empty() {
            let target = Target::take(&mut targets)?;
            let of_target = match target.path {
                Path::Queue => self.enqueue(slot, target, overflow, audience, effects),
                Path::InheritedQueue(client_id) => {
                    created(
                        &mut self.sessions,
                        &mut self.sums,
                        target.session,
                        client_id,
                        effects,
                    );
                    self.enqueue(slot, target, overflow, audience, effects)
                }
                Path::Direct(_) => {
                    effects.passed(target, self.messages.get(slot));
                    Reception::Taken
                }
                Path::Stream(user) => {
                    self.capture(StreamId(target.session.0), user, slot, effects);
                    Reception::Taken
                }
                Path::Subscribers => return Err(Malformed),
            };
            reception = reception.max(of_target);
        }
        Ok(reception)
    }

    /// Leaves out the queues that have a claim behind `epoch_max`.
    #[cold]
    pub(super) fn distribute_upto(
        &mut self,
        epoch_max: u64,
        slot: Slot,
        mut targets: &[u8],
        effects: &mut dyn Effects,
    ) -> Result<(), Malformed> {
        while !targets.is_empty() {
            let target = Target::take(&mut targets)?;
            match self.queue(target.session) {
                Some(queue) if queue.epoch() > epoch_max => {
                    effects.lost(queue, self.messages.get(slot), Loss::Overtaken);
                }
                _ => _ = self.enqueue(slot, target, Overflow::Orphan, Audience::Few, effects),
            }
        }
        Ok(())
    }

    pub(super) fn enqueue(
        &mut self,
        slot: Slot,
        target: Target<'_>,
        overflow: Overflow,
        audience: Audience,
        effects: &mut dyn Effects,
    ) -> Reception {
        if self.can_evict() {
            self.evict_for(slot, target, effects);
        }
        let options = target.options;
        let Some(handle) = self.sessions.find(&target.session) else {
            // The session has ended since the message was routed.
            if options.group.is_empty() {
                return Reception::Nobody;
            }
            let delivery = self.messages.delivery(slot, options);
            self.orphan(delivery, effects);
            return Reception::Taken;
        };
        if self.spill_limits().is_some() {
            self.admit_delivery(handle, (slot, target), (overflow, audience), effects)
        } else {
            self.admit_by_own_spills(handle, (slot, target), (overflow, audience), effects)
        }
    }

    /// Whether a delivery for a full queue is a job for which the leader looks for another member.
    pub(super) fn becomes_orphan(&self, target: Target<'_>, overflow: Overflow) -> bool {
        // Orphans belong to no queue, so nothing could make them give way.
        overflow == Overflow::Orphan
            && !target.options.group.is_empty()
            && self.room().is_some_and(|room| !room.pins)
            && !self.is_beyond_mark()
    }

    /// Adds a delivery to the head of the target's queue at `handle`, whatever the limits say.
    #[inline]
    pub(super) fn append(
        &mut self,
        handle: Handle,
        slot: Slot,
        target: Target<'_>,
        effects: &mut dyn Effects,
    ) {
        let (
            Target {
                session, options, ..
            },
            messages,
        ) = (target, &mut self.messages);
        let queue = self.sessions.lend(handle);
        self.sums.change(queue, |queue| {
            queue.push(messages.delivery(slot, options), messages)
        });
        effects.queued(queue, messages.get(slot), options);
        queue.assign_ids(self.id_space);
        if queue.is_connected() {
            effects.sendable(session, queue);
        }
    }

    pub(super) fn orphan(&mut self, mut delivery: Delivery, effects: &mut dyn Effects) {
        self.last_orphan += 1;
        delivery.number = self.last_orphan;
        self.orphans.push_back(delivery);
        effects.orphaned();
    }
}
