//! Counts the deliveries that a session's readers have taken from streams into its queue.
//!
//! The reader has moved past them, so no drop policy, quota or room rule removes one. They do not use up the queue's
//! limit on messages either.

use super::loans::Loans;
use super::messages::Messages;
use super::{Delivery, Queue};

/// The deliveries of [`StreamRecord::Fed`](super::streams::StreamRecord::Fed) in one queue.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Fed {
    /// The number of those that the queue still has.
    pub count: usize,
    /// Their part of [`Queue::bytes`].
    pub bytes: u64,
    /// The number of the latest one, which may have left the queue; 0: none.
    pub last_number: u64,
    pub(super) qos_0_count: usize,
}

/// The part of a queue that only readers of streams have.
#[derive(Clone, Debug, Default)]
pub(super) struct FedPart {
    pub counts: Fed,
    pub loans: Loans,
}

impl FedPart {
    pub fn none_after(last_number: u64) -> FedPart {
        FedPart {
            counts: Fed::none_after(last_number),
            loans: Loans::default(),
        }
    }

    #[inline(never)]
    pub fn add(part: &mut Option<Box<FedPart>>, delivery: &Delivery, messages: &Messages) {
        let fed = &mut part.get_or_insert_default().counts;
        fed.count += 1;
        fed.bytes += messages.weight(delivery);
        fed.qos_0_count += usize::from(delivery.qos == 0);
        fed.last_number = fed.last_number.max(delivery.number);
    }

    /// Call this with all deliveries that leave the queue.
    #[inline(never)]
    pub fn subtract<'d>(
        &mut self,
        leaving: impl IntoIterator<Item = &'d Delivery>,
        messages: &Messages,
    ) {
        for delivery in leaving.into_iter().filter(|delivery| delivery.is_fed) {
            self.counts.count -= 1;
            self.counts.bytes -= messages.weight(delivery);
            self.counts.qos_0_count -= usize::from(delivery.qos == 0);
        }
        if self.counts.count == 0 {
            self.loans = Loans::default();
        }
    }
}

impl Fed {
    pub(super) fn none_after(last_number: u64) -> Fed {
        Fed {
            last_number,
            ..Fed::default()
        }
    }
}

impl Queue {
    /// The deliveries that come from streams.
    pub fn fed(&self) -> Fed {
        self.fed_part()
            .map_or_else(Fed::default, |part| part.counts)
    }
}
