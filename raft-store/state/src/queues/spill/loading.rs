//! How much the leader loads from a spill, and how deliveries leave one.

use std::ops::Bound;

use super::super::fields::{Fields, Malformed};
use super::super::messages::Slot;
use super::super::{Delivery, Effects, Loss, Queue, Queues, SessionId};
use super::block::read_bodies;
use super::extent::Section;
use super::parts::{Spill, SpillId};
use super::record::RecordedLoad;
use super::tally::Tally;
use super::{Portion, SpillReader, SpillRecord};

/// The head of a connected client is filled up to this size. At 100 MB a second, that lasts for several commits.
const STREAMING_BYTES: u64 = 8 << 20;
/// A client that acknowledges gets at least this much, so that few clients load at a time, and each needs few reads.
const WHOLE_HEAD_BYTES: u64 = 64 << 10;
/// Any other client gets at least this much. It may have lost its signal, and then holds its head until its keep alive.
const FIRST_HEAD_BYTES: u64 = 4 << 10;

/// The rights that access rules leave to the client of a spill.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rights {
    /// The loading goes on. Denied messages are withheld as they reach the head, and hold up no others.
    Some,
    /// All its subscriptions are suspended. That may be a mistake, so its messages stay on disk for the grace time.
    Suspended,
}

impl Queues {
    /// The queues that may need a load, by ascending session, from behind `after` on.
    pub fn spill_readers(&self, after: SessionId) -> impl Iterator<Item = (SessionId, &Queue)> {
        let later = (Bound::Excluded(after), Bound::Unbounded);
        let sessions = self.sums.spills.readers.range(later);
        sessions.filter_map(|session| Some((*session, self.queue(*session)?)))
    }

    /// The memory that loads may fill now. The write-out keeps the tails below half, so a quarter is left to heads.
    /// Withheld deliveries give way, so they hold up no load.
    pub fn memory_for_loads(&self) -> u64 {
        let withheld_bytes = self.bytes() - self.live_bytes();
        (self.memory_for_messages() / 4 * 3 + withheld_bytes).saturating_sub(self.message_bytes())
    }

    /// The next load of a queue of this state. `None`: it needs none.
    pub fn wanted_load(&self, queue: &Queue, rights: Rights) -> Option<(SpillReader, Portion)> {
        let spill = queue.spill()?;
        match self.wanted_deliveries(queue, spill, rights) {
            Some(portion) if spill.begun_count() > 0 => Some((self.begun_reader(spill), portion)),
            Some(portion) => Some((self.waiting_reader(spill), portion)),
            None if spill.needs_trim() => Some((self.waiting_reader(spill), Portion::Doomed)),
            None => None,
        }
    }

    /// A further load for a connected member of a share group whose whole head fits its window. It has been sent all of
    /// that, so no other member can get a job from it.
    pub fn load_beyond_window(&self, queue: &Queue) -> Option<(SpillReader, Portion)> {
        let spill = queue.spill()?;
        let is_all_sent = queue.delivery_count() <= usize::from(queue.limits().window);
        let is_wanted = is_all_sent
            && spill.has_jobs()
            && spill.begun_count() == 0
            && queue.is_connected()
            && !queue.has_own_spill();
        let portion = Portion::Deliveries((queue.bytes() / 2).max(1));
        is_wanted.then(|| (self.waiting_reader(spill), portion))
    }

    fn wanted_deliveries(&self, queue: &Queue, spill: &Spill, rights: Rights) -> Option<Portion> {
        if queue.epoch() == 0 || queue.has_own_spill() {
            return None;
        }
        // The jobs of an absent member pass through its head. Those of an ended session go on to the orphans, which
        // have no limit of their own.
        if !queue.is_connected() && (!spill.has_jobs() || self.orphans().next().is_some()) {
            return None;
        }
        let memory_bytes = self.memory_for_messages();
        let share_bytes = memory_bytes / 4 / self.sums.spills.readers.len().max(1) as u64;
        let least_bytes = if queue.has_acknowledged() {
            WHOLE_HEAD_BYTES
        } else {
            FIRST_HEAD_BYTES
        };
        let mut most_bytes = share_bytes.max(least_bytes.min(memory_bytes / 16)).max(1);
        // Some clients acknowledge only whole batches, so they need a full window.
        let lacks_window = queue.delivery_count() < 2 * usize::from(queue.limits().window);
        if !lacks_window {
            most_bytes = most_bytes.min(STREAMING_BYTES);
        }
        let passed_bytes = match rights {
            Rights::Some => queue.withheld_bytes(),
            Rights::Suspended => 0,
        };
        let head_bytes = queue.bytes() - queue.fed().bytes - passed_bytes;
        // Each load reads a list again, so a head with enough work waits until it has space for more than a few.
        let is_low = head_bytes < most_bytes && (lacks_window || head_bytes <= most_bytes / 4 * 3);
        // The deliveries in flight to an absent member cannot move, and must not hold up the jobs behind them.
        let is_stuck = || !queue.is_connected() && queue.unsent(0..=u64::MAX).next().is_none();
        let wanted_bytes = most_bytes.saturating_sub(head_bytes).max(most_bytes / 4);
        (is_low || is_stuck()).then_some(Portion::Deliveries(wanted_bytes.max(1)))
    }

    pub(in crate::queues) fn apply_to_spills(
        &mut self,
        record: SpillRecord<'_>,
        effects: &mut dyn Effects,
    ) -> Result<(), Malformed> {
        match record {
            SpillRecord::Limits(limits) => {
                self.spills.limits = Some(limits);
                self.streams.rules.has_spill_limits = true;
                self.spills.retry_bytes = 0;
                self.spills.files.continue_after(self.own_spills.begun());
                self.own_spills.follow(limits);
            }
            SpillRecord::Swept(ceiling) => self.spills.ceiling = ceiling,
            SpillRecord::Loaded { bodies, loads } => self.load_all(bodies, loads, effects)?,
            SpillRecord::Restored {
                backup_id,
                bodies,
                parts,
            } => self.restore_block(backup_id, bodies, parts, effects)?,
            SpillRecord::Purged { session, spill } => {
                if let Some(spill) = self.spill_named(session, spill) {
                    let keeps_begun = spill.purgeable_count() < spill.count();
                    let begun_count = if keeps_begun { 0 } else { spill.begun_count() };
                    self.report_spilled_losses(session, begun_count, Loss::Purged, effects);
                    self.drop_waiting(session, Loss::Purged, effects);
                    if !keeps_begun {
                        self.change_spill(session, |it, _| it.spill_mut().clear(Section::Begun));
                    }
                    self.settle(session, effects);
                }
            }
            SpillRecord::Expired {
                session,
                spill,
                numbers,
            } => {
                if self.spill_named(session, spill).is_some() {
                    let numbers = Vec::from_iter(numbers.iter().copied().map(u64::from_le_bytes));
                    self.drop_from_tail(session, &numbers, Loss::Expired, effects);
                }
            }
            SpillRecord::Denied {
                claim,
                spill,
                denied,
            } => self.note_denied(claim, spill, denied),
            SpillRecord::Thinned {
                file,
                bytes,
                entries,
                expired,
            } => self.thin((file, bytes), entries, expired, effects)?,
        }
        Ok(())
    }

    pub(super) fn spill_named(&self, session: SessionId, id: SpillId) -> Option<&Spill> {
        let spill = self.queue(session)?.spill()?;
        (spill.id() == id).then_some(spill)
    }

    /// The caller must release each slot.
    pub(super) fn insert_bodies(&mut self, bodies: &[u8]) -> Result<Vec<Slot>, Malformed> {
        let all = read_bodies(bodies)?.into_iter();
        Ok(Vec::from_iter(
            all.map(|(at_ms, frame)| self.messages.insert(frame, at_ms)),
        ))
    }

    fn load_all(
        &mut self,
        bodies: &[u8],
        loads: &[u8],
        effects: &mut dyn Effects,
    ) -> Result<(), Malformed> {
        let slots = self.insert_bodies(bodies)?;
        let mut from = Fields(loads);
        while !from.is_empty() {
            let load = RecordedLoad::read(&mut from)?;
            if load.items.iter().any(|it| it.body as usize >= slots.len()) {
                return Err(Malformed);
            }
            self.load_one(&load, &slots, effects);
        }
        for slot in slots {
            self.messages.release(slot);
        }
        self.write_out(effects);
        Ok(())
    }

    /// A load counts only if it begins at the front of its section, and its deliveries are the next for the head.
    fn load_one(&mut self, load: &RecordedLoad<'_>, slots: &[Slot], effects: &mut dyn Effects) {
        let session = load.session;
        let Some(spill) = self.spill_named(session, load.spill) else {
            return;
        };
        if load.place_count > 0 {
            let section = spill.section_at(load.first_place, load.place_count);
            let Some(section) = section.filter(|_| spill.revision() == load.revision) else {
                return;
            };
            let overtakes = section == Section::Waiting && spill.begun_count() > 0;
            if overtakes && !load.items.is_empty() {
                return;
            }
            self.take_from_disk(load, section, slots, effects);
        }
        self.promote(session, load.tail_bytes, effects);
        self.settle(session, effects);
    }

    fn take_from_disk(
        &mut self,
        load: &RecordedLoad<'_>,
        section: Section,
        slots: &[Slot],
        effects: &mut dyn Effects,
    ) {
        let session = load.session;
        let spill = self.spill_named(session, load.spill);
        let loss = if !load.is_eviction {
            Loss::Expired
        } else if spill.is_some_and(Spill::is_all_denied) {
            Loss::Evicted
        } else {
            Loss::NoDisk
        };
        let mut loaded = Vec::with_capacity(load.items.len());
        let (passed_count, damaged_count) = self.change_spill(session, |queue, messages| {
            let spill = queue.spill_mut();
            let (passed_count, damaged_count) = match section {
                Section::Begun => (0, load.place_count.saturating_sub(load.items.len() as u64)),
                Section::Waiting => (spill.release(load.passed), spill.release(load.damaged)),
            };
            for item in &load.items {
                let slot = slots[item.body as usize];
                let message = messages.get(slot);
                let tally = Tally::of(item.options, message.frame.len());
                // The queue may have given the delivery up since the leader has read it.
                if section == Section::Waiting && spill.release(tally) == 0 {
                    continue;
                }
                spill.note_loaded(section, tally.bytes, message.at_ms);
                let mut delivery = messages.delivery(slot, item.options);
                if section == Section::Begun {
                    (delivery.stage, delivery.packet_id) = (item.stage, item.packet_id);
                }
                loaded.push(delivery);
            }
            let unlisted_count = spill.advance(section, load.place_count);
            (passed_count, damaged_count + unlisted_count)
        });
        self.report_spilled_losses(session, passed_count, loss, effects);
        self.report_spilled_losses(session, damaged_count, Loss::Damaged, effects);
        self.push_to_head(session, loaded, effects);
    }

    /// Moves about `bytes` of the tail into the head, if nothing lies between them.
    fn promote(&mut self, session: SessionId, bytes: u64, effects: &mut dyn Effects) {
        let queue = self.queue(session);
        let queue = queue.filter(|queue| queue.epoch() != 0 && !queue.has_own_spill());
        let Some(spill) = queue.and_then(Queue::spill) else {
            return;
        };
        if !spill.extents().is_empty() {
            return;
        }
        let mut moved_bytes = 0;
        let fits = |delivery: &&Delivery| {
            let has_room = moved_bytes < bytes;
            moved_bytes += self.messages.weight(delivery);
            has_room
        };
        let count = spill.tail_after(0).take_while(fits).count();
        let deliveries = self.change_spill(session, |queue, messages| {
            queue.spill_mut().take_from_tail(0..count, messages)
        });
        self.push_to_head(session, deliveries, effects);
    }

    fn push_to_head(&mut self, session: SessionId, all: Vec<Delivery>, effects: &mut dyn Effects) {
        let queue = self.sessions.get_mut(&session).expect("a queue");
        self.sums.subtract(queue);
        for delivery in all {
            // For an offline client, the observer has heard of the message when it entered the queue.
            if queue.is_connected() {
                effects.queued(queue, self.messages.get(delivery.slot), delivery.options());
            }
            queue.push_loaded(delivery, &self.messages);
        }
        self.sums.add(queue);
        queue.assign_ids(self.id_space);
    }

    /// Ends a spill that is empty, or whose offline client has nothing on disk. The last spill takes all files with it.
    pub(in crate::queues) fn settle(&mut self, session: SessionId, effects: &mut dyn Effects) {
        let Some(queue) = self.queue(session) else {
            return;
        };
        let Some(spill) = queue.spill() else {
            return;
        };
        if !queue.is_connected() && !spill.has_jobs() {
            self.promote(session, u64::MAX, effects);
        }
        let queue = self.sessions.get_mut(&session).expect("a queue");
        // Later deliveries must not take the place of denied ones that have left.
        let denied = queue.denied();
        if denied.count > 0 {
            queue.spill_mut().set_denied(denied);
        }
        if queue.spill().is_some_and(Spill::is_empty) {
            self.sums.change(queue, |queue| queue.set_spill(None));
        }
        // The connection also waits for the end of the spill.
        if queue.is_connected() {
            effects.sendable(session, queue);
        }
        if self.sums.spills.count == 0 {
            self.spills.files.remove_all(&mut self.messages, effects);
            self.spills.ceiling = super::Ceiling::default();
        }
    }

    /// Drops the spill of a session that has ended.
    pub(in crate::queues) fn end_spill(&mut self, session: SessionId, effects: &mut dyn Effects) {
        if self.queue(session).and_then(Queue::spill).is_some() {
            self.drop_waiting(session, Loss::SessionEnded, effects);
            self.change_spill(session, |queue, _| queue.spill_mut().clear(Section::Begun));
            self.settle(session, effects);
        }
    }

    fn drop_waiting(&mut self, session: SessionId, loss: Loss, effects: &mut dyn Effects) {
        let (count, tail) = self.change_spill(session, |queue, messages| {
            let spill = queue.spill_mut();
            let all = 0..spill.tail_after(0).len();
            (
                spill.clear(Section::Waiting),
                spill.take_from_tail(all, messages),
            )
        });
        self.report_spilled_losses(session, count + tail.len() as u64, loss, effects);
        self.finish_all(tail);
    }

    /// Drops the deliveries with these numbers from the tail. Returns their size.
    pub(super) fn drop_from_tail(
        &mut self,
        session: SessionId,
        numbers: &[u64],
        loss: Loss,
        effects: &mut dyn Effects,
    ) -> u64 {
        let victims = self.change_spill(session, |queue, messages| {
            (queue.spill_mut()).extract_from_tail(numbers.iter().copied(), messages)
        });
        let queue = self.sessions.get(&session).expect("a queue");
        let mut bytes = 0;
        for victim in victims {
            effects.lost(queue, self.messages.get(victim.slot), loss);
            bytes += self.messages.finish(victim);
        }
        self.settle(session, effects);
        bytes
    }

    pub(in crate::queues) fn report_spilled_losses(
        &self,
        session: SessionId,
        count: u64,
        loss: Loss,
        effects: &mut dyn Effects,
    ) {
        if let Some(queue) = self.queue(session).filter(|_| count > 0) {
            effects.lost_spilled(queue, count, loss);
        }
    }
}
