//! Decides the fate of a new delivery: it enters the head or the tail, an older one gives way to it, or it is dropped.
//!
//! [`Queues::admit_delivery`] collects the facts, [`decide`] decides, and the rest of this file acts. The size of the
//! memory decides only where a delivery waits. So with enough disk, a client gets the same messages for any memory.

use super::super::enqueue::{Audience, Overflow, Reception};
use super::super::messages::Slot;
use super::super::quota::weight_of;
use super::super::room::STEPS_MAX;
use super::super::{DropPolicy, Effects, Loss, OwnSpill, Queue, Queues, SessionId, Target};
use super::parts::Spill;
use super::tally::Class;
use crate::collections::Handle;

/// The most deliveries that give way to one message.
const VICTIMS_MAX: usize = 4_096;

/// A limit that a further message exceeds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Full {
    /// The queue's own limit in messages.
    Length,
    /// Its user's limit in bytes.
    Quota,
    /// Disk space is short, and the queue is among the largest.
    Disk,
    /// Memory is short, and the disk is full or not in use.
    Memory(Loss),
    /// Memory is short although the disk has space: windows fill it, or queues that are smaller than a spill or await their
    /// import. Nothing that
    /// is acknowledged may be dropped then, so the queue refuses publishers, whatever its policy is.
    Unwritable,
}

impl Full {
    fn loss(self) -> Loss {
        match self {
            Full::Length | Full::Quota => Loss::QueueFull,
            Full::Disk => Loss::NoDisk,
            Full::Memory(loss) => loss,
            Full::Unwritable => Loss::NoRoom,
        }
    }

    fn policy_of(self, queue: &Queue) -> DropPolicy {
        match self {
            Full::Unwritable => DropPolicy::Refuse,
            _ => queue.limits().policy,
        }
    }
}

/// The facts about a full queue.
#[derive(Clone, Copy, Debug)]
struct Situation {
    policy: DropPolicy,
    /// The class of the new delivery.
    class: Class,
    /// Whether the queue has a waiting delivery of each [`Class`].
    has_waiting: [bool; 2],
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Decision {
    /// The delivery enters beyond the limit. Its publisher may have its acknowledgement, and the nodes refuse later ones.
    Exceed,
    /// The oldest waiting delivery of this class gives way.
    Displace(Class),
    /// The new delivery is dropped.
    Drop,
}

/// The policy of a full queue: QoS 0 goes first, and never displaces QoS 1 or 2.
fn decide(situation: Situation) -> Decision {
    let [has_qos_0, has_others] = situation.has_waiting;
    match (situation.policy, situation.class) {
        (DropPolicy::Refuse, Class::Acknowledged) => Decision::Exceed,
        (_, Class::Acknowledged) if has_qos_0 => Decision::Displace(Class::AtMostOnce),
        (DropPolicy::Oldest, Class::Acknowledged) => Decision::Displace(Class::Acknowledged),
        // Behind a delivery that stays, the doomed ones could never be trimmed from the disk.
        (DropPolicy::Oldest, Class::AtMostOnce) if has_qos_0 && !has_others => {
            Decision::Displace(Class::AtMostOnce)
        }
        _ => Decision::Drop,
    }
}

impl Queues {
    /// The policy that a further message of `bytes` meets, if this queue is full.
    #[inline]
    pub(in crate::queues) fn policy_for_next(
        &self,
        queue: &Queue,
        bytes: u64,
        now_ms: u64,
    ) -> Option<DropPolicy> {
        let full = self.limit_reached(queue, bytes, 1, now_ms)?;
        Some(full.policy_of(queue))
    }

    pub(in crate::queues) fn lacks_memory_for_imports(&self) -> bool {
        self.uses_disk() && self.message_bytes() > self.memory_for_messages() / 4 * 3
    }

    /// Whether the last write-out has found nothing that is worth writing.
    #[inline]
    pub(in crate::queues) fn is_unwritable(&self) -> bool {
        self.spills.retry_bytes != 0
    }

    #[inline(always)]
    fn limit_reached(&self, queue: &Queue, bytes: u64, qos: u8, now_ms: u64) -> Option<Full> {
        let is_long = if queue.has_spill() {
            self.places_by_length(queue, now_ms) == 0
        } else {
            queue.is_full(now_ms, &self.messages)
        };
        if is_long {
            Some(Full::Length)
        } else if self.exceeds_quota(queue, bytes, now_ms) {
            Some(Full::Quota)
        } else if !self.uses_disk() {
            let lacks_room = self.lacks_room(queue, bytes, qos, now_ms) && !self.can_evict();
            lacks_room.then_some(Full::Memory(Loss::NoRoom))
        } else if queue.has_spill() || self.is_half_full() {
            self.lack_of_space(queue, bytes, now_ms)
        } else {
            None
        }
    }

    #[inline(never)]
    fn lack_of_space(&self, queue: &Queue, bytes: u64, now_ms: u64) -> Option<Full> {
        // The live messages for a queue that awaits its import stay in memory. They must leave some to that import.
        if queue.epoch() == 0 {
            return self.lacks_memory_for_imports().then_some(Full::Unwritable);
        }
        if self.is_at_ceiling(queue) {
            // Until the sweep has freed the files, a further delivery could only take the memory of the smaller queues.
            if self.is_disk_full() && self.is_near_mark() {
                return Some(Full::Memory(Loss::NoDisk));
            }
            return Some(Full::Disk);
        }
        let full = if self.is_disk_full() {
            Full::Memory(Loss::NoDisk)
        } else if self.is_unwritable() {
            Full::Unwritable
        } else {
            return None;
        };
        let is_stuck = self.is_far_beyond_mark(weight_of(bytes)) && !self.can_evict();
        (is_stuck && !self.keeps_up(queue, now_ms)).then_some(full)
    }

    /// Whether a delivery enters the tail. The head of an offline client can go to disk later, but not with a job in it.
    #[inline(always)]
    fn enters_tail(&self, queue: &Queue, slot: Slot, target: Target<'_>) -> bool {
        if queue.has_spill() {
            // Live messages belong behind all that a backup has yet to restore, so they wait in the head.
            return queue.epoch() != 0;
        }
        let may_begin = self.spills.limits.is_some_and(|limits| limits.may_begin);
        if !may_begin || !self.is_half_full() || queue.epoch() == 0 {
            return false;
        }
        if !queue.is_connected() {
            return !target.options.group.is_empty();
        }
        // A client that keeps up needs no disk, so abandoned sessions cannot starve it.
        let keeps_up = self.keeps_up(queue, self.messages.get(slot).at_ms);
        !keeps_up || (self.is_near_mark() && self.wants_write_out())
    }

    /// Gives a message to the queue at `handle`, as far as its limits allow.
    #[inline]
    pub(in crate::queues) fn admit_delivery(
        &mut self,
        handle: Handle,
        (slot, target): (Slot, Target<'_>),
        (overflow, audience): (Overflow, Audience),
        effects: &mut dyn Effects,
    ) -> Reception {
        let queue = self.sessions.at(handle);
        if audience.is_restored() && queue.epoch() == 0 && self.uses_disk() {
            self.restore_to_tail(slot, target, effects);
            return Reception::Taken;
        }
        let message = self.messages.get(slot);
        let bytes = message.frame.len() as u64;
        if let Some(full) = self.limit_reached(queue, bytes, target.options.qos, message.at_ms) {
            if self.becomes_orphan(target, overflow) {
                let delivery = self.messages.delivery(slot, target.options);
                self.orphan(delivery, effects);
                return Reception::Taken;
            }
            if !self.apply_policy(target, full, weight_of(bytes), effects) {
                let queue = self.sessions.at(handle);
                effects.lost(queue, self.messages.get(slot), full.loss());
                return Reception::Full;
            }
        }
        self.place(handle, slot, target, effects);
        Reception::Taken
    }

    /// Adds a delivery to the queue at `handle`, whatever the limits say.
    #[inline(always)]
    pub(in crate::queues) fn place(
        &mut self,
        handle: Handle,
        slot: Slot,
        target: Target<'_>,
        effects: &mut dyn Effects,
    ) {
        if self.enters_tail(self.sessions.at(handle), slot, target) {
            self.append_to_tail(slot, target, effects);
        } else {
            self.append(handle, slot, target, effects);
        }
    }

    #[inline(never)]
    fn append_to_tail(&mut self, slot: Slot, target: Target<'_>, effects: &mut dyn Effects) {
        self.change_spill(target.session, |queue, messages| {
            let delivery = messages.delivery(slot, target.options);
            queue.spill_mut().push_to_tail(delivery, messages);
        });
        if let Some(queue) = self.queue(target.session) {
            effects.spilled(queue, self.messages.get(slot), target.options);
        }
    }

    /// Adds a message of a backup to a queue that awaits its import.
    #[cold]
    fn restore_to_tail(&mut self, slot: Slot, target: Target<'_>, effects: &mut dyn Effects) {
        let at_ms = self.messages.get(slot).at_ms;
        self.change_spill(target.session, |queue, messages| {
            // Older messages in the head were restored before the cluster could use its disks.
            let older = queue
                .after(0)
                .enumerate()
                .filter(|_| !queue.has_own_spill());
            let older = older.take_while(|(_, it)| messages.get(it.slot).at_ms <= at_ms);
            let positions = Vec::from_iter(older.map(|(position, _)| position));
            for delivery in queue.extract(&positions, messages) {
                queue.spill_mut().push_to_tail(delivery, messages);
            }
        });
        self.append_to_tail(slot, target, effects);
    }

    /// Before the front of an imported queue arrives: the live messages in its head go behind the restored ones.
    pub(in crate::queues) fn move_live_behind_restored(&mut self, session: SessionId) {
        let awaits_front = |queue: &Queue| queue.epoch() == 0 && queue.spill().is_some();
        if self.queue(session).is_some_and(awaits_front) {
            self.change_spill(session, |queue, messages| {
                let live = queue.after(0).enumerate().filter(|(_, it)| !it.is_fed());
                let positions = Vec::from_iter(live.map(|(position, _)| position));
                for delivery in queue.extract(&positions, messages) {
                    queue.spill_mut().push_to_tail(delivery, messages);
                }
            });
        }
    }

    /// Returns whether the new delivery, which takes `bytes`, enters the full queue.
    #[cold]
    fn apply_policy(
        &mut self,
        target: Target<'_>,
        full: Full,
        bytes: u64,
        effects: &mut dyn Effects,
    ) -> bool {
        let session = target.session;
        let needed_bytes = if full == Full::Length { 1 } else { bytes };
        let mut freed_bytes = 0;
        for _ in 0..VICTIMS_MAX {
            let queue = self.queue(session).expect("the full queue");
            let situation = Situation {
                policy: full.policy_of(queue),
                class: Class::of(target.options.qos),
                has_waiting: Class::ALL.map(|class| self.has_waiting(queue, class)),
            };
            let class = match decide(situation) {
                Decision::Exceed => return true,
                Decision::Drop => return false,
                Decision::Displace(class) => class,
            };
            let missing_bytes = needed_bytes - freed_bytes;
            // Nothing gives way to a message that would not fit even then.
            if self.bytes_of(queue) - queue.fed().bytes < missing_bytes {
                return false;
            }
            let freed = if full == Full::Length || queue.has_spill() {
                self.give_up(session, class, full, effects)
            } else {
                self.give_up_bytes(session, missing_bytes, full, effects)
            };
            match freed {
                Some(bytes) if bytes >= missing_bytes => return true,
                Some(bytes) => freed_bytes += bytes,
                None => return false,
            }
        }
        false
    }

    fn has_waiting(&self, queue: &Queue, class: Class) -> bool {
        queue.spill().is_some_and(|spill| spill.count_of(class) > 0)
            || match class {
                Class::AtMostOnce => queue.has_qos_0(),
                Class::Acknowledged => queue.has_waiting_above_qos_0() || queue.has_own_spill(),
            }
    }

    /// Drops about `bytes` of a queue that is all in memory. Returns the freed bytes.
    fn give_up_bytes(
        &mut self,
        session: SessionId,
        bytes: u64,
        full: Full,
        effects: &mut dyn Effects,
    ) -> Option<u64> {
        let queue = self.queue(session)?;
        let before = queue.bytes();
        // The search for QoS 0 messages can read the whole queue, so it makes room for many messages.
        let step_bytes = match self.shortage().filter(|_| full != Full::Quota) {
            _ if !queue.has_qos_0() => 0,
            Some(shortage) => shortage.slice,
            None => before / STEPS_MAX,
        };
        let left = self.shrink(session, bytes.max(step_bytes), full.loss(), effects)?;
        Some(before - left)
    }

    /// Drops the oldest waiting delivery of a class, wherever it is. Returns about its size.
    fn give_up(
        &mut self,
        session: SessionId,
        class: Class,
        full: Full,
        effects: &mut dyn Effects,
    ) -> Option<u64> {
        let loss = full.loss();
        let queue = self.sessions.get_mut(&session)?;
        let position = match class {
            Class::AtMostOnce => queue.oldest_qos_0(),
            Class::Acknowledged => queue.oldest(),
        };
        if let Some(position) = position {
            let remove = |queue: &mut Queue| queue.remove(position, &self.messages);
            let victim = self.sums.change(queue, remove)?;
            effects.lost(queue, self.messages.get(victim.slot), loss);
            return Some(self.messages.finish(victim));
        }
        // A delivery on disk frees no memory.
        let may_be_on_disk = !matches!(full, Full::Memory(_));
        let own = self.own_spill_of(self.queue(session)?);
        if let Some(own) = own.filter(|_| may_be_on_disk && class == Class::Acknowledged) {
            let (id, bytes) = (OwnSpill::id(own), own.bytes() / own.count());
            self.drop_first_of_own_spill(id, loss, effects);
            return Some(bytes);
        }
        self.queue(session)?.spill()?;
        let doom = |queue: &mut Queue, _: &mut _| queue.spill_mut().doom(class);
        if may_be_on_disk && let Some(bytes) = self.change_spill(session, doom) {
            self.report_spilled_losses(session, 1, loss, effects);
            return Some(bytes);
        }
        let has_class = |spill: &&Spill| spill.in_tail(class) > 0;
        let mut tail = self
            .queue(session)?
            .spill()
            .filter(has_class)?
            .tail_after(0);
        let number = tail.find(|it| Class::of(it.qos) == class)?.number;
        drop(tail);
        Some(self.drop_from_tail(session, &[number], loss, effects))
    }
}
