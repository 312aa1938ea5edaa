//! Messages above the client's Maximum Packet Size. They go without the properties that the broker has added, if that
//! makes them fit.

use super::{Delivery, DropReason, Offer, Outbound, Wire};
use crate::fanout::Fanout;

impl Outbound {
    #[cold]
    #[inline(never)]
    pub(super) fn offer_trimmed(
        &mut self,
        wire: &mut Wire<'_>,
        message: &mut Fanout<'_, '_>,
        delivery: Delivery<'_>,
    ) -> Offer {
        let offered = message.trimmed(wire.recipient.kind, |trimmed| {
            self.offer(Some(wire), trimmed, delivery)
        });
        offered.unwrap_or(Offer::Dropped(DropReason::TooLarge))
    }
}

/// Like [`Fanout::append_to`]. `None`: the message is too large as its publisher sent it.
#[cold]
pub(super) fn append_trimmed(
    message: &mut Fanout<'_, '_>,
    wire: &mut Wire<'_>,
    delivery: Delivery<'_>,
    packet_id: u16,
) -> Option<usize> {
    message.trimmed(wire.recipient.kind, |trimmed| {
        match trimmed.fits(wire, delivery) {
            true => Some(trimmed.append_to(wire, delivery, packet_id)),
            false => append_trimmed(trimmed, wire, delivery, packet_id),
        }
    })?
}
