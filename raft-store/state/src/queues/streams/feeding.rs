//! Moves a persistent session's reader as messages enter its queue, and as the queue gives them back.

use std::ops::Range;

use super::super::fields::{Fields, Malformed};
use super::super::quota::weight_of;
use super::super::{Claim, Effects, ImportedDelivery, Options, Queues, SessionId};
use super::{ReaderKey, StreamId, Streams};

impl Streams {
    /// Moves a reader that is still at `next` to the position that `recall` finds, given the stream's first number.
    pub(in crate::queues) fn move_back(
        &mut self,
        (id, session, filter): (StreamId, SessionId, &str),
        next: u64,
        recall: impl FnOnce(u64) -> Option<u64>,
    ) {
        self.change(id, |stream| {
            let key = ReaderKey::Session { session, filter };
            stream.reader(key).filter(|it| it.next() == next)?;
            let position = recall(stream.first())?.min(next);
            stream
                .readers
                .change(key, |reader| reader.move_to(position))
        });
    }
}

impl Queues {
    pub(super) fn feed(
        &mut self,
        claim: Claim,
        (id, filter): (StreamId, &str),
        numbers: Range<u64>,
        (deliveries, positions): (&[u8], &[u8]),
        effects: &mut dyn Effects,
    ) -> Result<(), Malformed> {
        let (mut from, mut all) = (Fields(deliveries), Vec::new());
        while !from.is_empty() {
            all.push(ImportedDelivery::read(&mut from)?);
        }
        let session = claim.session;
        let bytes = all.iter().map(|it| weight_of(it.frame.len() as u64)).sum();
        let is_taken = self.queue(session).is_some_and(|queue| {
            queue.epoch() == claim.epoch && self.takes_fed(queue, all.len(), bytes)
        });
        let Some(queue) = self.sessions.get_mut(&session).filter(|_| is_taken) else {
            return Ok(());
        };
        let has_moved = self.streams.change(id, |stream| {
            let (key, first) = (ReaderKey::Session { session, filter }, stream.first());
            let is_next = stream.reader(key)?.next() == numbers.start;
            if !is_next || !(numbers.start..=stream.next).contains(&numbers.end) {
                return None;
            }
            stream.readers.change(key, |reader| {
                reader.feed(numbers.end, all.len() as u64, first)
            })
        });
        if has_moved.is_none() && !filter.is_empty() {
            return Ok(());
        }
        let first_number = queue.last_number() + 1;
        for fed in &all {
            // No other member may get the delivery when the session ends.
            let options = Options {
                group: "",
                ..fed.options
            };
            let slot = self.messages.insert(fed.frame, fed.at_ms);
            let mut delivery = self.messages.delivery(slot, options);
            self.messages.mark_as_fed(&mut delivery);
            self.messages.release(slot);
            self.sums
                .change(queue, |queue| queue.push(delivery, &self.messages));
            effects.queued(queue, self.messages.get(slot), options);
        }
        if self.streams.rules.has_group_rules() && queue.fed().count > 0 {
            queue.forget_finished_jobs();
        }
        if self.streams.rules.lends_fed()
            && queue.fed().count > 0
            && let Some(part) = queue.fed_part_mut()
        {
            // A delivery without a position cannot go back, and neither can the earlier ones.
            let positions = positions
                .as_chunks()
                .0
                .iter()
                .copied()
                .map(u64::from_le_bytes);
            let positions = positions.map(|it| if it < numbers.end { it } else { 0 });
            let lent = (first_number..)
                .zip(positions.chain(std::iter::repeat(0)))
                .take(all.len());
            (part.loans).note((id, filter), numbers.clone(), lent, part.counts.count);
        }
        queue.assign_ids(self.id_space);
        if queue.is_connected() {
            effects.sendable(session, queue);
        } else {
            self.recall_jobs(session);
            self.give_back_if_short(session);
        }
        self.evict_for_fed(session, effects);
        Ok(())
    }
}
