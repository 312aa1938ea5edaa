//! How much the leader loads from a spill, and how deliveries leave one.

use super::super::fields::{Fields, Malformed};
use super::super::streams::StreamId;
use super::super::{Delivery, Effects, ImportedDelivery, Loss, Queue, Queues, Rights, SessionId};
use super::{Copies, OwnSpill, OwnSpillRecord};

/// The head of a connected client is filled up to this size. At 100 MB a second, that lasts for several commits.
const STREAMING_BYTES: u64 = 8 << 20;
/// So many copies may take any memory, or a spill of large messages would never end.
pub(super) const COPIES_MIN: usize = 4;

impl Queues {
    /// The size up to which the leader may fill a head. All heads together then take a quarter of the memory.
    pub(super) fn head_bytes_max(&self) -> u64 {
        self.own_spills.limits().memory_bytes / 4 / self.own_spills.all.len().max(1) as u64
    }

    /// The size up to which the leader fills the head of a queue.
    pub(super) fn head_bytes_for(&self, queue: &Queue) -> u64 {
        // Some clients acknowledge only whole batches, so they need a full window.
        let lacks_window = queue.delivery_count() < 2 * usize::from(queue.limits().window);
        // The jobs of an absent member leave its head for the other members.
        let is_read =
            queue.is_connected() || self.own_spill_of(queue).is_some_and(OwnSpill::has_jobs);
        match is_read && !self.is_near_mark() {
            true if lacks_window => self.head_bytes_max(),
            true => self.head_bytes_max().min(STREAMING_BYTES),
            false => self.load_bytes_min(),
        }
    }

    fn load_bytes_min(&self) -> u64 {
        (self.own_spills.limits().head_bytes() / 2).max(1)
    }

    /// About how many bytes the leader should load from a spill of this state now. `None`: the head has enough.
    pub fn wanted_own_load(&self, spill: &OwnSpill, rights: Rights) -> Option<u64> {
        let queue = self
            .queue(spill.session)
            .filter(|queue| queue.epoch() != 0)?;
        // The jobs of an ended session pass through the orphans, which have no limit of their own.
        if !queue.is_connected() && self.orphans().next().is_some() {
            return None;
        }
        let passed_bytes = match rights {
            Rights::Some => queue.withheld_bytes(),
            Rights::Suspended => 0,
        };
        let head_bytes = queue.bytes() - queue.fed().bytes - passed_bytes;
        let (least, most) = (self.load_bytes_min(), self.head_bytes_for(queue));
        // The deliveries in flight to an absent member cannot move, and must not hold up the jobs behind them.
        let is_stuck = || {
            !queue.is_connected() && spill.has_jobs() && queue.unsent(0..=u64::MAX).next().is_none()
        };
        (head_bytes < most || is_stuck()).then(|| most.saturating_sub(head_bytes).max(least))
    }

    pub(in crate::queues) fn apply_to_own_spills(
        &mut self,
        record: OwnSpillRecord<'_>,
        effects: &mut dyn Effects,
    ) -> Result<(), Malformed> {
        let find = |id: StreamId| self.own_spills.all.iter().position(|spill| spill.id == id);
        match record {
            OwnSpillRecord::Limits(limits) => self.own_spills.set_limits(limits),
            OwnSpillRecord::Loaded {
                spill,
                from,
                next,
                expired,
                deliveries,
            } => {
                let is_next = |index: &usize| {
                    let numbers = self.own_spills.all[*index].numbers();
                    from == numbers.start && (from + 1..=numbers.end).contains(&next)
                };
                if let Some(index) = find(spill).filter(is_next) {
                    self.load(index, next, expired, deliveries, effects)?;
                }
            }
            OwnSpillRecord::Purged { spill, before }
            | OwnSpillRecord::Evicted { spill, before } => {
                let loss = match record {
                    OwnSpillRecord::Purged { .. } => Loss::Purged,
                    _ => Loss::NoDisk,
                };
                if let Some(index) = find(spill) {
                    self.drop_spilled(index, before, loss, effects);
                }
            }
        }
        Ok(())
    }

    fn load(
        &mut self,
        index: usize,
        mut next: u64,
        expired: u64,
        deliveries: &[u8],
        effects: &mut dyn Effects,
    ) -> Result<(), Malformed> {
        let (mut from, mut loaded) = (Fields(deliveries), Vec::new());
        while !from.is_empty() {
            let delivery = ImportedDelivery::read(&mut from)?;
            let slot = self.messages.insert(delivery.frame, delivery.at_ms);
            loaded.push(self.messages.delivery(slot, delivery.options));
            self.messages.release(slot);
        }
        let spill = &mut self.own_spills.all[index];
        let absent = (next - spill.position).checked_sub(loaded.len() as u64);
        let damaged = absent.and_then(|absent| absent.checked_sub(expired));
        let damaged = damaged.ok_or(Malformed)?;
        let session = spill.session;
        spill.is_loading = true;
        if let Some(copies) = spill.copies.as_mut().filter(|copies| copies.first <= next) {
            loaded.extend(copies.deliveries.split_off((next - copies.first) as usize));
            next = spill.numbers().end;
        }
        self.report_spilled_losses(session, expired, Loss::Expired, effects);
        self.report_spilled_losses(session, damaged, Loss::Damaged, effects);
        self.push_loaded(session, loaded, effects);
        let copies_bytes_max = self.head_bytes_max() / 2;
        if let Some(spill) = self.advance(index, next, effects)
            && (spill.bytes() <= copies_bytes_max || spill.count() <= COPIES_MIN as u64)
        {
            let first = spill.numbers().end;
            spill.copies.get_or_insert_with(|| Copies {
                first,
                ..Copies::default()
            });
        }
        Ok(())
    }

    fn push_loaded(
        &mut self,
        session: SessionId,
        loaded: Vec<Delivery>,
        effects: &mut dyn Effects,
    ) {
        let queue = self
            .sessions
            .get_mut(&session)
            .expect("a spill has a queue");
        self.sums.subtract(queue);
        for delivery in loaded {
            // For an offline client, the observer has heard of the message when it was spilled.
            if queue.is_connected() {
                effects.queued(queue, self.messages.get(delivery.slot), delivery.options());
            }
            queue.push(delivery, &self.messages);
        }
        self.sums.add(queue);
        queue.assign_ids(self.id_space);
    }

    /// Drops the oldest delivery of an own spill.
    pub(in crate::queues) fn drop_first_of_own_spill(
        &mut self,
        id: StreamId,
        loss: Loss,
        effects: &mut dyn Effects,
    ) {
        if let Some(index) = self.own_spills.all.iter().position(|spill| spill.id == id) {
            let before = self.own_spills.all[index].position + 1;
            self.drop_spilled(index, before, loss, effects);
        }
    }

    /// Drops the deliveries below the number `before`.
    pub(super) fn drop_spilled(
        &mut self,
        index: usize,
        before: u64,
        loss: Loss,
        effects: &mut dyn Effects,
    ) {
        let spill = &self.own_spills.all[index];
        let before = before.clamp(spill.position, spill.numbers().end);
        self.report_spilled_losses(spill.session, before - spill.position, loss, effects);
        self.advance(index, before, effects);
    }

    /// Drops the spill of a session that has ended.
    pub(in crate::queues) fn end_own_spill(
        &mut self,
        session: SessionId,
        effects: &mut dyn Effects,
    ) {
        if let Some(index) = self
            .queue(session)
            .and_then(|queue| self.own_spills.index_of(queue))
        {
            self.drop_spilled(index, u64::MAX, Loss::SessionEnded, effects);
        }
    }

    /// Moves the position, and drops the segments behind it. Returns the spill, unless it is empty and so has ended.
    fn advance(
        &mut self,
        index: usize,
        position: u64,
        effects: &mut dyn Effects,
    ) -> Option<&mut OwnSpill> {
        let spill = &mut self.own_spills.all[index];
        let (id, session, bytes_before) = (spill.id, spill.session, spill.bytes);
        spill.position = position;
        while let Some(passed) = spill
            .segments
            .pop_front_if(|oldest| oldest.end() <= position)
        {
            spill.bytes -= passed.bytes;
        }
        let first = spill.segments.front().map(|oldest| oldest.first);
        if spill.bytes < bytes_before {
            self.own_spills.bytes -= bytes_before - spill.bytes;
            effects.stream_dropped(id, first.unwrap_or(u64::MAX));
        }
        let queue = self
            .sessions
            .get_mut(&session)
            .expect("a spill has a queue");
        if first.is_none() {
            queue.own_spill = 0;
        }
        // The connection also waits for the end of the spill.
        if queue.is_connected() {
            effects.sendable(session, queue);
        }
        if first.is_none() {
            self.forget_copies(index);
            self.own_spills.all.remove(index);
            return None;
        }
        Some(&mut self.own_spills.all[index])
    }

    pub(super) fn forget_copies(&mut self, index: usize) {
        let copies = self.own_spills.all[index].copies.take();
        for copy in copies.into_iter().flat_map(|copies| copies.deliveries) {
            self.messages.finish(copy);
        }
    }
}
