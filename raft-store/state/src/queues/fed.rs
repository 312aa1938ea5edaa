//! Counts the deliveries that a session's readers have taken from streams into its queue.
//!
//! The reader has moved past them, so no drop policy, quota or room rule removes one. They do not use up the queue's
//! limit on messages either.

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

impl Fed {
    #[inline(never)]
    pub(super) fn add(fed: &mut Option<Box<Fed>>, delivery: &Delivery, messages: &Messages) {
        let fed = fed.get_or_insert_default();
        fed.count += 1;
        fed.bytes += messages.weight(delivery);
        fed.qos_0_count += usize::from(delivery.qos == 0);
        fed.last_number = fed.last_number.max(delivery.number);
    }

    /// Call this with all deliveries that leave the queue.
    #[inline(never)]
    pub(super) fn subtract<'d>(
        &mut self,
        leaving: impl IntoIterator<Item = &'d Delivery>,
        messages: &Messages,
    ) {
        for delivery in leaving.into_iter().filter(|delivery| delivery.is_fed) {
            self.count -= 1;
            self.bytes -= messages.weight(delivery);
            self.qos_0_count -= usize::from(delivery.qos == 0);
        }
    }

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
        self.held.fed.as_deref().copied().unwrap_or_default()
    }

    pub(super) fn push_fed(&mut self, mut delivery: Delivery, messages: &Messages) {
        delivery.is_fed = true;
        self.push(delivery, messages);
    }
}
