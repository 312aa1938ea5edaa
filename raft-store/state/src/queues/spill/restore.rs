//! Restores the [blocks](super::block) of a backup. Each delivery counts once, so an import can be repeated.
//!
//! A queue takes its waiting deliveries first, and its front last. Until then it has the epoch 0, and its client must wait.
//! Live messages collect at the end of its head meanwhile.

use super::super::apply::created;
use super::super::fields::{Fields, Malformed, put_bytes, put_u64};
use super::super::messages::Slot;
use super::super::{Delivery, Effects, Owner, Queues, Record, Records, SessionId};
use super::SpillRecord;
use super::block::Block;
use super::entries::Item;

/// Added to a session's id, this is the log whose [carried](Queues::carried) place is that of its last restored delivery.
const BLOCK_LOGS: u64 = 0xBB << 56;
/// The same for the id of the backup that these deliveries are from.
const BACKUP_IDS: u64 = 0xBC << 56;

impl Records {
    /// Appends the record that restores the parts of a block, as far as `owner_of` their client identifier is known.
    pub fn restore_block<'b>(
        &mut self,
        block: &Block<'b>,
        mut owner_of: impl FnMut(&'b str) -> Option<Owner<'b>>,
    ) {
        let mut parts = Vec::new();
        for part in &block.saved.parts {
            if let Some(owner) = owner_of(&part.client_id) {
                owner.append_to(&mut parts);
                put_u64(&mut parts, part.place);
                put_bytes(&mut parts, &part.unreleased);
                put_bytes(&mut parts, &part.deliveries);
            }
        }
        if !parts.is_empty() {
            self.push(&Record::Spill(SpillRecord::Restored {
                backup_id: block.saved.backup_id,
                bodies: &block.saved.bodies,
                parts: &parts,
            }));
        }
    }
}

impl Queues {
    /// Whether a queue has some blocks of a backup, and awaits the rest.
    pub fn is_importing(&self) -> bool {
        let mut logs = self.carried.range(BLOCK_LOGS..BACKUP_IDS);
        logs.next().is_some()
    }

    /// Whether the queue of a session has a part of another backup than this one. Only that backup can complete it.
    pub fn awaits_other_backup(&self, session: SessionId, backup_id: u64) -> bool {
        let begun = self.carried.get(&(BACKUP_IDS | session.0));
        begun.is_some_and(|id| *id != backup_id)
    }

    pub(in crate::queues) fn forget_import(&mut self, session: SessionId) {
        self.carried.remove(&(BACKUP_IDS | session.0));
        self.carried.remove(&(BLOCK_LOGS | session.0));
    }

    pub(super) fn restore_block(
        &mut self,
        backup_id: u64,
        bodies: &[u8],
        parts: &[u8],
        effects: &mut dyn Effects,
    ) -> Result<(), Malformed> {
        let slots = self.insert_bodies(bodies)?;
        let mut from = Fields(parts);
        while !from.is_empty() {
            let owner = self.completed(Owner::read(&mut from)?);
            let place = from.u64()?;
            let unreleased = from.bytes()?.as_chunks().0;
            let mut items = Vec::new();
            for item in Item::read_all(Fields(from.bytes()?))?.into_iter().flatten() {
                items.push((*slots.get(item.body as usize).ok_or(Malformed)?, item));
            }
            let session = owner.claim.session;
            let queue = created(
                &mut self.sessions,
                &mut self.sums,
                session,
                owner.client_id,
                effects,
            );
            if queue.epoch() != 0 || self.awaits_other_backup(session, backup_id) {
                continue;
            }
            if place == 0 {
                self.restore_front(&owner, unreleased, &items, effects);
            } else {
                self.carried.insert(BACKUP_IDS | session.0, backup_id);
                self.restore_waiting(session, place, &items);
            }
        }
        for slot in slots {
            self.messages.release(slot);
        }
        self.keep_imported(effects);
        Ok(())
    }

    fn restore_waiting(&mut self, session: SessionId, place: u64, items: &[(Slot, Item<'_>)]) {
        let last = self.carried.entry(BLOCK_LOGS | session.0).or_default();
        let earlier_count = *last;
        *last = earlier_count.max(place - 1 + items.len() as u64);
        let new = items
            .iter()
            .skip(earlier_count.saturating_sub(place - 1) as usize);
        let new =
            Vec::from_iter(new.map(|(slot, item)| self.messages.delivery(*slot, item.options)));
        if new.is_empty() {
            return;
        }
        let uses_disk = self.uses_disk();
        let queue = self.sessions.get_mut(&session).expect("a queue");
        // Without a spill, the earlier deliveries are at the front of the head.
        let restored_count = match queue.spill() {
            Some(_) => 0,
            None => queue.delivery_count().min(earlier_count as usize),
        };
        if uses_disk {
            self.change_spill(session, |queue, messages| {
                let earlier = queue.extract(&Vec::from_iter(0..restored_count), messages);
                for delivery in earlier.into_iter().chain(new) {
                    queue.spill_mut().push_to_tail(delivery, messages);
                }
            });
        } else {
            self.sums.change(queue, |queue| {
                let live = queue.take_last(queue.delivery_count() - restored_count, &self.messages);
                for mut delivery in new.into_iter().chain(live) {
                    delivery.packet_id = 0;
                    queue.push(delivery, &self.messages);
                }
            });
        }
    }

    fn restore_front(
        &mut self,
        owner: &Owner<'_>,
        unreleased: &[[u8; 2]],
        items: &[(Slot, Item<'_>)],
        effects: &mut dyn Effects,
    ) {
        let session = owner.claim.session;
        self.forget_import(session);
        self.move_live_behind_restored(session);
        let begun = |(slot, item): &(Slot, Item<'_>)| -> Delivery {
            let mut delivery = self.messages.delivery(*slot, item.options);
            delivery.stage = item.stage;
            delivery.packet_id = item.packet_id;
            delivery
        };
        let front = Vec::from_iter(items.iter().map(begun));
        let queue = self.sessions.get_mut(&session).expect("a queue");
        let present = self.sums.change(queue, |queue| {
            queue.set_owner(owner);
            Vec::from_iter(queue.take_all())
        });
        self.refill_head(session, unreleased, front, present);
        self.settle(session, effects);
        self.note_writable(self.queue(session).map_or(0, |queue| queue.bytes()));
    }
}
