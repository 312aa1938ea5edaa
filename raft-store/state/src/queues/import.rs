//! Applies [`Record::Imported`](super::Record::Imported): the front of a queue from a backup, or the part of a journal.

use rustc_hash::FxHashSet;

use super::apply::created;
use super::enqueue::{Audience, Overflow};
use super::fields::{Fields, Malformed};
use super::packet_ids::IdCounter;
use super::{Delivery, Effects, ImportedDelivery, Owner, Path, Queues, SessionId, Stage, Target};

impl Queues {
    /// Adds imported deliveries to a queue, before those that have arrived meanwhile.
    pub(super) fn import(
        &mut self,
        owner: &Owner<'_>,
        unreleased: &[[u8; 2]],
        deliveries: &[u8],
        effects: &mut dyn Effects,
    ) -> Result<(), Malformed> {
        let session = owner.claim.session;
        let queue = created(
            &mut self.sessions,
            &mut self.sums,
            session,
            owner.client_id,
            effects,
        );
        match (queue.epoch(), owner.claim.epoch) {
            (0, 0) => {}
            (0, _) => self.sums.change(queue, |queue| queue.set_owner(owner)),
            (_, 0) => return self.import_late(session, deliveries, effects),
            _ => return Ok(()),
        }
        let mut present = self
            .sums
            .change(queue, |queue| Vec::from_iter(queue.take_all()));
        // Several journals can have messages for one session. Only their times relate them.
        present.sort_by_key(|delivery| self.messages.get(delivery.slot).at_ms);
        let mut from = Fields(deliveries);
        let mut front = Vec::new();
        while !from.is_empty() {
            let imported = ImportedDelivery::read(&mut from)?;
            let slot = self.messages.insert(imported.frame, imported.at_ms);
            let mut delivery = self.messages.delivery(slot, imported.options);
            self.messages.release(slot);
            delivery.stage = imported.stage;
            delivery.packet_id = imported.packet_id;
            front.push(delivery);
        }
        self.refill_head(session, unreleased, front, present);
        self.forget_import(session);
        if owner.claim.epoch != 0 && self.spill_limits().is_none() {
            self.spill_later_messages(session, effects);
        }
        Ok(())
    }

    /// Fills an empty head with the imported `front`, and then with the deliveries that it had. No connection has seen
    /// those, so their numbers and packet identifiers can change.
    pub(super) fn refill_head(
        &mut self,
        session: SessionId,
        unreleased: &[[u8; 2]],
        front: Vec<Delivery>,
        present: Vec<Delivery>,
    ) {
        let begun = present.iter().filter(|it| it.stage != Stage::Waiting);
        let used: FxHashSet<u16> = begun.map(|delivery| delivery.packet_id).collect();
        let mut all = Vec::with_capacity(front.len() + present.len());
        for mut delivery in front {
            if delivery.packet_id == 0 || used.contains(&delivery.packet_id) {
                if delivery.stage == Stage::Received {
                    self.messages.finish(delivery);
                    continue;
                }
                delivery.stage = Stage::Waiting;
            }
            all.push(delivery);
        }
        all.extend(present);
        all.sort_by_key(|delivery| delivery.stage == Stage::Waiting);
        let queue = self.sessions.get_mut(&session).expect("a queue");
        self.sums.subtract(queue);
        for packet_id in unreleased {
            let packet_id = u16::from_le_bytes(*packet_id);
            self.unreleased
                .change(queue, |queue| queue.hold_id(packet_id, None));
        }
        for mut delivery in all {
            match delivery.stage {
                Stage::Waiting => delivery.packet_id = 0,
                _ => queue.ids = IdCounter::after(delivery.packet_id),
            }
            queue.push(delivery, &self.messages);
        }
        queue.assign_ids(self.id_space);
        self.sums.add(queue);
    }

    /// Appends imported deliveries as new ones, because a connection may have used their packet identifiers.
    fn import_late(
        &mut self,
        session: SessionId,
        deliveries: &[u8],
        effects: &mut dyn Effects,
    ) -> Result<(), Malformed> {
        let mut from = Fields(deliveries);
        while !from.is_empty() {
            let ImportedDelivery {
                stage,
                options,
                at_ms,
                frame,
                ..
            } = ImportedDelivery::read(&mut from)?;
            if stage != Stage::Received {
                let slot = self.messages.insert(frame, at_ms);
                self.enqueue(
                    slot,
                    Target {
                        session,
                        path: Path::Queue,
                        options,
                    },
                    Overflow::Stay,
                    Audience::Few,
                    effects,
                );
                self.messages.release(slot);
            }
        }
        Ok(())
    }
}
