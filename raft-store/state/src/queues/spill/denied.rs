//! The waiting deliveries of a spill that access rules deny. They are not withheld before they reach the head, because the
//! state cannot find them. But it knows their sum, and leaves that out of the queue's limit and of its user's quota.

use super::super::fields::{Fields, Malformed, put_u64};
use super::super::quota::weight_of;
use super::super::{Claim, Queue, Queues};
use super::parts::{Spill, SpillId};

/// A sum over denied deliveries. It is exact when a node has counted them, and an estimate after some have left.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Denied {
    /// Their number.
    pub count: u64,
    /// The memory that they would take in the head.
    pub bytes: u64,
}

impl Denied {
    /// Counts a delivery with this frame.
    pub fn add(&mut self, frame: &[u8]) {
        self.count += 1;
        self.bytes += weight_of(frame.len() as u64);
    }

    pub(super) fn append_to(self, out: &mut Vec<u8>) {
        put_u64(out, self.count);
        put_u64(out, self.bytes);
    }

    pub(super) fn read(from: &mut Fields<'_>) -> Result<Denied, Malformed> {
        Ok(Denied {
            count: from.counter()?,
            bytes: from.counter()?,
        })
    }
}

impl Queue {
    /// The denied deliveries behind its head.
    #[inline]
    pub fn denied(&self) -> Denied {
        self.spill().map_or_default(Spill::denied)
    }

    /// Whether the queue has a limit beside those that all queues share.
    pub fn has_own_limit(&self) -> bool {
        self.limits().growth != super::super::Growth::Auto || self.quota().is_some()
    }

    #[inline]
    pub(in crate::queues) fn bytes_against_quota(&self) -> u64 {
        self.bytes_with_spill() - self.denied().bytes
    }
}

impl Queues {
    /// The sum of [`Denied::count`] over all queues.
    pub fn denied_count(&self) -> u64 {
        self.sums.spills.denied_count
    }

    pub(super) fn note_denied(&mut self, claim: Claim, id: SpillId, denied: Denied) {
        let has_claim = self.queue(claim.session).map(Queue::epoch) == Some(claim.epoch);
        if has_claim && self.spill_named(claim.session, id).is_some() {
            self.change_spill(claim.session, |it, _| it.spill_mut().set_denied(denied));
        }
    }
}
