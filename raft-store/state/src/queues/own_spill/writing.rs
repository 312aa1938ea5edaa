//! When a queue begins a spill, how a delivery enters it, and what gives way at the limit.

use std::collections::VecDeque;

use super::super::enqueue::Audience;
use super::super::messages::Slot;
use super::super::streams::{Entry, Segment};
use super::super::{DropPolicy, Effects, Loss, Message, Queue, Queues, SessionId, Target};
use super::label::label_of;
use super::{OWN_SPILLS_MAX, OwnSpill};

impl Queues {
    /// Whether the next delivery of this queue goes into a file.
    #[inline(always)]
    pub(in crate::queues) fn spills_next(
        &self,
        queue: &Queue,
        slot: Slot,
        audience: Audience,
    ) -> bool {
        (queue.has_own_spill() || queue.bytes() > self.own_spills.small_bytes)
            && self.spills_large(queue, slot, audience)
    }

    #[inline(never)]
    fn spills_large(&self, queue: &Queue, slot: Slot, audience: Audience) -> bool {
        // Live messages belong behind all that a backup has yet to restore, so they wait in the head.
        let awaits_import = queue.epoch() == 0;
        if queue.has_own_spill() {
            return !awaits_import
                || matches!(audience, Audience::RestoredHead | Audience::RestoredSpill);
        }
        let is_half_full = self.bytes() > self.own_spills.limits().memory_bytes / 2;
        let may_begin = match audience {
            Audience::Many => false,
            Audience::RestoredHead => is_half_full,
            // The memory may be needed for later queues of the backup, as it was in its cluster.
            Audience::RestoredSpill => true,
            // The leader would load a smaller spill again at once.
            Audience::Few => {
                is_half_full
                    && !awaits_import
                    && queue.bytes() > self.head_bytes_for(queue)
                    && !self.keeps_up(queue, self.messages.get(slot).at_ms)
            }
        };
        may_begin && self.could_spill(queue)
    }

    /// Whether the queue is large enough for a spill, and the disk has space for one.
    fn could_spill(&self, queue: &Queue) -> bool {
        let (spills, limits) = (&self.own_spills, self.own_spills.limits());
        queue.bytes() - queue.fed().bytes - queue.withheld_bytes() > spills.small_bytes
            && spills.all.len() < OWN_SPILLS_MAX
            && (spills.bytes < limits.disk_bytes || self.largest_beyond_its_part().is_some())
    }

    /// The part of the limit that each spill may have, however large the others are.
    fn fair_bytes(&self) -> u64 {
        self.own_spills.limits().mark_bytes() / self.own_spills.all.len().max(1) as u64
    }

    /// The spill that gives way to one that is below its fair part. It refuses no publisher.
    fn largest_beyond_its_part(&self) -> Option<usize> {
        let fair_bytes = self.fair_bytes();
        let drops = |spill: &OwnSpill| {
            let policy = self.queue(spill.session).map(|queue| queue.limits().policy);
            spill.bytes > fair_bytes && policy != Some(DropPolicy::Refuse)
        };
        let all = self.own_spills.all.iter().enumerate();
        let dropping = all.filter(|(_, spill)| drops(spill));
        dropping
            .max_by_key(|(_, spill)| spill.bytes)
            .map(|(index, _)| index)
    }

    /// The bytes that the files of this queue's spill can gain before it is full.
    pub(in crate::queues) fn free_disk_for(&self, queue: &Queue) -> u64 {
        let (spills, limits) = (&self.own_spills, self.own_spills.limits());
        let own_bytes = self.own_spill_of(queue).map_or(0, OwnSpill::file_bytes);
        let below_part = self.fair_bytes().saturating_sub(own_bytes);
        let below_mark = limits.mark_bytes().saturating_sub(spills.bytes);
        let below_limit = limits.disk_bytes.saturating_sub(spills.bytes);
        if below_part > below_limit && self.largest_beyond_its_part().is_some() {
            return below_part;
        }
        below_mark.max(below_part.min(below_limit))
    }

    /// The bytes that a queue can gain before it is full, if it has a spill or is about to begin one.
    pub(in crate::queues) fn free_disk_ahead(&self, queue: &Queue) -> Option<u64> {
        if queue.has_own_spill() {
            return Some(self.free_disk_for(queue));
        }
        // A large queue that is still in memory by then gets only messages that begin no spill.
        let memory_bytes = self.own_spills.limits().memory_bytes;
        let is_early = self.bytes() < memory_bytes / 4 * 3;
        (is_early && self.could_spill(queue))
            .then(|| self.free_disk_for(queue) + (memory_bytes / 2).saturating_sub(self.bytes()))
    }

    /// The memory that a queue keeps when all together are short of it; `None`: it has no spill. If its head could be
    /// emptied, the leader would fill it again, and so the whole spill would be lost.
    pub(in crate::queues) fn kept_head_bytes(&self, queue: &Queue) -> Option<u64> {
        Some(match self.own_spill_of(queue)?.is_loading {
            // A load can exceed its target by a few messages of any size.
            true if queue.delivery_count() <= 2 * super::loading::COPIES_MIN => u64::MAX,
            true => 2 * self.head_bytes_max(),
            false => self.own_spills.limits().head_bytes(),
        })
    }

    /// Applies the policy of a queue whose spill is full. Returns whether the new message enters it.
    pub(in crate::queues) fn make_place_on_disk(
        &mut self,
        target: Target<'_>,
        effects: &mut dyn Effects,
    ) -> bool {
        let Some(queue) = self
            .queue(target.session)
            .filter(|_| target.options.qos > 0)
        else {
            return false;
        };
        match (queue.limits().policy, self.own_spills.index_of(queue)) {
            (DropPolicy::Newest, _) => return false,
            (DropPolicy::Oldest, Some(index)) => self.drop_oldest_segment(index, effects),
            // The nodes refuse further publishers. This one may have its acknowledgement on the way.
            _ => {}
        }
        true
    }

    fn drop_oldest_segment(&mut self, index: usize, effects: &mut dyn Effects) {
        let before = self.own_spills.all[index]
            .segments
            .front()
            .map_or(0, Segment::end);
        self.drop_spilled(index, before, Loss::NoDisk, effects);
    }

    /// Adds a delivery to the spill of the target's queue, whatever the limits say. Begins one if there is none.
    #[inline(never)]
    pub(in crate::queues) fn append_to_own_spill(
        &mut self,
        slot: Slot,
        target: Target<'_>,
        effects: &mut dyn Effects,
    ) {
        let Target {
            session, options, ..
        } = target;
        let limits = self.own_spills.limits();
        // A spill that is being restored lets nothing give way. The import checks the limit itself.
        let is_small = |queue: &Queue| {
            queue.epoch() != 0
                && self.own_spill_of(queue).map_or(0, OwnSpill::file_bytes) < self.fair_bytes()
        };
        if self.own_spills.bytes >= limits.disk_bytes
            && self.queue(session).is_some_and(is_small)
            && let Some(largest) = self.largest_beyond_its_part()
        {
            self.drop_oldest_segment(largest, effects);
        }
        let Some(index) = self.spill_for(session) else {
            return;
        };
        let copies_bytes_max = self.head_bytes_max() / 2;
        let (spill, message) = (&mut self.own_spills.all[index], self.messages.get(slot));
        let (label, sequence) = (label_of(options), spill.numbers().end);
        let bytes = Entry::OVERHEAD_BYTES + (label.len() + message.frame.len()) as u64;
        // The times in a file ascend.
        let at_ms =
            (spill.segments.back()).map_or(message.at_ms, |open| open.last_ms.max(message.at_ms));
        let open =
            (spill.segments).pop_back_if(|open| open.bytes + bytes <= limits.segment_bytes());
        let mut open = open.unwrap_or(Segment {
            first: sequence,
            first_ms: at_ms,
            ..Segment::default()
        });
        let stored = Message {
            frame: message.frame.clone(),
            at_ms,
        };
        effects.stream_appended(spill.id, open.first, open.bytes, sequence, &label, &stored);
        (open.count, open.bytes, open.last_ms) = (open.count + 1, open.bytes + bytes, at_ms);
        spill.segments.push_back(open);
        spill.bytes += bytes;
        self.own_spills.bytes += bytes;
        if !options.group.is_empty() {
            spill.last_job = sequence;
        }
        if options.qos == 0 {
            spill.last_qos_0 = sequence;
        }
        if let Some(copies) = &mut spill.copies {
            let copy = self.messages.delivery(slot, options);
            copies.bytes += self.messages.weight(&copy);
            copies.deliveries.push(copy);
            if copies.bytes > copies_bytes_max
                && copies.deliveries.len() > super::loading::COPIES_MIN
            {
                self.forget_copies(index);
            }
        }
        if let Some(queue) = self.queue(session) {
            effects.spilled(queue, self.messages.get(slot), options);
        }
    }

    /// The index of the session's spill, which begins if there is none.
    fn spill_for(&mut self, session: SessionId) -> Option<usize> {
        if let Some(index) = self.own_spills.index_of(self.queue(session)?) {
            return Some(index);
        }
        let is_free = |key: &u8| self.own_spills.all.iter().all(|spill| spill.key != *key);
        let key = (1..=u8::MAX).find(is_free).expect("at most 64 spills");
        self.sessions.get_mut(&session)?.own_spill = key;
        self.own_spills.begun += 1;
        let id = self.last_own_spill();
        self.own_spills.all.push(OwnSpill {
            id,
            session,
            key,
            position: 1,
            segments: VecDeque::new(),
            bytes: 0,
            last_job: 0,
            last_qos_0: 0,
            is_loading: false,
            copies: None,
        });
        Some(self.own_spills.all.len() - 1)
    }

    /// Ends the import of a queue: the live messages that have waited in its head go behind the restored ones.
    pub(in crate::queues) fn spill_later_messages(
        &mut self,
        session: SessionId,
        effects: &mut dyn Effects,
    ) {
        let Some(queue) = self.queue(session) else {
            return;
        };
        let Some(last) = self
            .own_spill_of(queue)
            .and_then(|spill| spill.segments.back())
        else {
            return;
        };
        let later = queue.removable(0..=u64::MAX);
        let later = later.filter(|(_, delivery)| self.message(delivery).at_ms > last.last_ms);
        let (positions, deliveries): (Vec<_>, Vec<_>) =
            later.map(|(at, delivery)| (at, delivery.clone())).unzip();
        for delivery in &deliveries {
            let target = Target {
                session,
                path: super::super::Path::Queue,
                options: delivery.options(),
            };
            self.append_to_own_spill(delivery.slot, target, effects);
        }
        self.remove(session, &positions, None, effects);
    }
}
