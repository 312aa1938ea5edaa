//! A delivery in flight, and the encoding of its PUBLISH: the first time, and again after a reconnect.

use super::{
    Wire,
    outbound::{Delivery, DropReason, Outbound, Pumped},
    pending_delivery::{InflightState, Waiting},
    trimmed::append_trimmed,
};
use crate::{
    codec::{AckType, QoS, ReasonCode},
    fanout::{Fanout, Scratch},
    publication::Publication,
};

/// One delivery that waits for its acknowledgement.
#[derive(Debug)]
pub(super) struct Inflight {
    pub(super) packet_id: u16,
    /// See [`Waiting::number`].
    pub(super) number: u64,
    pub(super) state: InflightState,
    /// The retransmission waits for space in this connection's window.
    pub(super) awaits_repeat: bool,
}

impl Inflight {
    pub(super) fn new(packet_id: u16, number: u64, state: InflightState) -> Inflight {
        Inflight {
            packet_id,
            number,
            state,
            awaits_repeat: false,
        }
    }

    /// Sent, and not acknowledged.
    pub(super) fn published(packet_id: u16, waiting: Waiting) -> Inflight {
        let number = waiting.number;
        Inflight::new(packet_id, number, InflightState::Published(waiting.into()))
    }

    /// Retransmits the PUBLISH [MQTT-3.3.1-1] or the PUBREL. Returns `false` if the delivery leaves the window,
    /// because the packet is too large for this connection.
    pub(super) fn repeat(
        &mut self,
        wire: &mut Wire<'_>,
        now_ms: u64,
        scratch: &mut Scratch,
        done: &mut impl FnMut(Pumped<'_>),
    ) -> bool {
        let waiting = match &self.state {
            InflightState::Published(waiting) => waiting,
            InflightState::Unkept(..) => return false,
            InflightState::Released => {
                wire.pubrel(self.packet_id, ReasonCode::Success);
                return true;
            }
        };
        let (id, again) = (self.packet_id, Repeat::Again);
        let Err(reason) = write(waiting, id, again, wire, now_ms, scratch) else {
            return true;
        };
        done(match waiting.qos {
            QoS::ExactlyOnce => Pumped::Forgone(reason, id, waiting),
            _ => Pumped::Dropped(reason, waiting),
        });
        false
    }
}

impl Outbound {
    /// The number of deliveries in flight before the one that this PUBACK or PUBREC refuses. `None`: no delivery waits for it.
    pub fn open_before_refused(&self, answer: AckType, packet_id: u16) -> Option<usize> {
        let at = self.find(packet_id)?;
        let awaited = match self.inflight[at].state.unacknowledged_qos()? {
            QoS::ExactlyOnce => AckType::PubRec,
            _ => AckType::PubAck,
        };
        (answer == awaited).then_some(at)
    }

    /// The unacknowledged deliveries that neither a replicated queue nor a stream has.
    pub fn unacknowledged_only_here(&self) -> usize {
        let unnumbered = self.inflight.iter().filter(|delivery| delivery.number == 0);
        unnumbered
            .filter(|delivery| delivery.state.unacknowledged_qos().is_some())
            .count()
    }

    /// The number of deliveries directly before this one that wait for the same kind of acknowledgement.
    pub fn overtaken_by(&self, packet_id: u16) -> usize {
        let Some(at) = self.find(packet_id) else {
            return 0;
        };
        let awaited = self.inflight[at].state.unacknowledged_qos();
        let earlier = self.inflight.range(..at).rev();
        earlier
            .take_while(|delivery| delivery.state.unacknowledged_qos() == awaited)
            .count()
    }

    /// Whether the newest delivery in flight has its PUBREC.
    pub fn is_newest_received(&self) -> bool {
        let newest = self.inflight.back();
        newest.is_some_and(|delivery| matches!(delivery.state, InflightState::Released))
    }
}

/// Whether a PUBLISH is sent for the first time: the DUP flag [MQTT-3.3.1-1].
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Repeat {
    First,
    Again,
}

pub(super) fn write(
    waiting: &Waiting,
    packet_id: u16,
    repeat: Repeat,
    wire: &mut Wire<'_>,
    now_ms: u64,
    scratch: &mut Scratch,
) -> Result<(), DropReason> {
    let message = (waiting.message.publication(), waiting.delivery());
    write_borrowed(message, packet_id, repeat, wire, now_ms, scratch)
}

#[inline]
pub(super) fn write_borrowed(
    (publication, delivery): (Publication<'_>, Delivery<'_>),
    packet_id: u16,
    repeat: Repeat,
    wire: &mut Wire<'_>,
    now_ms: u64,
    scratch: &mut Scratch,
) -> Result<(), DropReason> {
    // Once its delivery has begun a message is completed, expired or not [MQTT-4.3.3-7].
    if repeat == Repeat::First
        && publication
            .expiry
            .is_some_and(|e| e.remaining_seconds(now_ms).is_none())
    {
        return Err(DropReason::Expired);
    }
    let mut message = Fanout::new(publication, now_ms, scratch);
    let at = match message.fits(wire, delivery) {
        true => message.append_to(wire, delivery, packet_id),
        false => {
            append_trimmed(&mut message, wire, delivery, packet_id).ok_or(DropReason::TooLarge)?
        }
    };
    if repeat == Repeat::Again {
        wire.out[at] |= DUP;
    }
    Ok(())
}

const DUP: u8 = 1 << 3;
