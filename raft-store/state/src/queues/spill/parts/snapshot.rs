//! One spill as an item of the snapshot, and the check of its sums. The deliveries of its tail are further items.

use super::super::super::fields::{Fields, Malformed, put_u32, put_u64};
use super::super::super::messages::Messages;
use super::super::super::validate::{Broken, require};
use super::super::super::{Delivery, SessionId, Stage};
use super::super::denied::Denied;
use super::super::extent::{Extent, Section};
use super::super::tally::Tally;
use super::{Spill, SpillId};
use crate::collections::Chunked;

impl Spill {
    pub(in crate::queues) fn append_to(&self, out: &mut Vec<u8>) {
        put_u64(out, self.id.0);
        put_u32(out, self.revision);
        out.push(self.has_begun_qos_2.into());
        let others = [self.begun_bytes, self.last_tail_number, self.front_ms];
        for number in self
            .next_places
            .into_iter()
            .chain(self.doomed)
            .chain(others)
        {
            put_u64(out, number);
        }
        self.stored.append_to(out);
        self.denied.append_to(out);
        self.extents.iter().for_each(|it| it.append_to(out));
    }

    pub(in crate::queues) fn read(
        session: SessionId,
        from: &mut Fields<'_>,
    ) -> Result<Spill, Malformed> {
        let mut spill = Spill {
            session,
            id: SpillId(from.counter()?),
            revision: from.u32()?,
            has_begun_qos_2: from.u8()? != 0,
            next_places: [from.counter()?, from.counter()?],
            doomed: [from.counter()?, from.counter()?],
            begun_bytes: from.counter()?,
            last_tail_number: from.counter()?,
            front_ms: from.u64()?,
            stored: Tally::read(from)?,
            denied: Denied::read(from)?,
            extents: Vec::new(),
            tail: Chunked::new(),
            in_tail: Tally::default(),
        };
        while !from.is_empty() {
            spill.insert(spill.extents.len(), Extent::read(from)?);
        }
        spill.validate_extents().map_err(|_| Malformed)?;
        Ok(spill)
    }

    /// Appends a delivery of the snapshot to the tail, under its number.
    pub(in crate::queues) fn restore_to_tail(
        &mut self,
        delivery: Delivery,
        messages: &Messages,
    ) -> Result<(), Malformed> {
        let previous = self.tail.iter().next_back().map_or(0, |it| it.number);
        if !(previous + 1..=self.last_tail_number).contains(&delivery.number) {
            return Err(Malformed);
        }
        self.in_tail.add(Tally::of_delivery(&delivery, messages));
        self.tail.push_back(delivery);
        Ok(())
    }

    fn validate_extents(&self) -> Result<(), Broken> {
        let sections = self.extents.iter().map(|extent| extent.section as u8);
        require(sections.is_sorted(), "begun extents come first")?;
        let has_places = |extent: &Extent| extent.count > 0;
        require(self.extents.iter().all(has_places), "an extent has places")?;
        let are_stored = |class: usize| self.doomed[class] <= self.stored.counts[class];
        require(
            are_stored(0) && are_stored(1),
            "doomed deliveries are stored",
        )?;
        let has_waiting = !self.extents_of(Section::Waiting).is_empty();
        require(
            has_waiting == (self.stored.count() > 0),
            "a spill has waiting extents exactly if it counts their deliveries",
        )
    }

    pub(in crate::queues) fn validate(&self, messages: &Messages) -> Result<(), Broken> {
        self.validate_extents()?;
        require(!self.is_empty(), "a spill has a delivery")?;
        let mut recounted = Tally::default();
        for delivery in self.tail.iter() {
            recounted.add(Tally::of_delivery(delivery, messages));
            let is_unsent = delivery.stage == Stage::Waiting && delivery.packet_id == 0;
            require(is_unsent, "a tail has only unsent deliveries")?;
        }
        require(recounted == self.in_tail, "the sums of a tail")
    }
}
