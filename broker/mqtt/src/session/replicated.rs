//! Deliveries of a persistent session. Its replicated queue assigns numbers and packet identifiers, and [`Outbound`]
//! holds only the deliveries in flight on the current connection.
//!
//! The order of calls for each connection: [`Outbound::restore`] for each delivery that an earlier connection began,
//! [`Outbound::resume`], [`Outbound::send`] whenever [`Outbound::can_send`], and [`Outbound::abandon_inflight`].

use super::{
    Delivery, DropReason, InflightState, Outbound, Pumped, Waiting, Wire,
    inflight::{Inflight, Repeat, write, write_borrowed},
};
use crate::{
    codec::{QoS, ReasonCode},
    fanout::Scratch,
    publication::Publication,
};

/// The queue assigns a packet identifier again only after more deliveries than this.
const ID_REUSE_DISTANCE: u64 = 32_768;

impl Outbound {
    /// Adds a delivery that an earlier connection began.
    pub fn restore(&mut self, packet_id: u16, number: u64, state: InflightState) {
        self.inflight
            .push_back(Inflight::new(packet_id, number, state));
    }

    /// Like [`Outbound::restore`], after [`Outbound::resume`]: the queue had the delivery on disk. [`Outbound::repeat`]
    /// sends its PUBLISH.
    pub fn restore_late(
        &mut self,
        (packet_id, number): (u16, u64),
        state: InflightState,
        wire: &mut Wire<'_>,
    ) {
        let mut delivery = Inflight::new(packet_id, number, state);
        delivery.awaits_repeat = !matches!(delivery.state, InflightState::Released);
        if delivery.awaits_repeat {
            self.unrepeated += 1;
        } else {
            wire.pubrel(packet_id, ReasonCode::Success);
        }
        self.inflight.push_back(delivery);
    }

    /// Sends PUBREL for a [forgone](Pumped::Forgone) delivery, which then waits for PUBCOMP.
    pub fn release(&mut self, packet_id: u16, number: u64, wire: &mut Wire<'_>) {
        let at = self
            .inflight
            .partition_point(|delivery| delivery.number < number);
        self.inflight.insert(
            at,
            Inflight::new(packet_id, number, InflightState::Released),
        );
        wire.pubrel(packet_id, ReasonCode::Success);
    }

    /// Whether the next delivery of the queue can be sent now [MQTT-3.3.4-9].
    pub fn can_send(&self, packet_id: u16, number: u64, qos: QoS, wire: &Wire<'_>) -> bool {
        // A full queue can drop a QoS 1 message that is in flight, and then reuse its identifier.
        let inflight = self.inflight.iter();
        let mut old = inflight.take_while(|d| number - d.number > ID_REUSE_DISTANCE);
        let is_in_use = old.any(|d| d.packet_id == packet_id);
        let has_room = self.inflight.len() < usize::from(wire.window) && !is_in_use;
        self.unrepeated == 0 && !wire.is_congested() && (has_room || qos == QoS::AtMostOnce)
    }

    /// Sends a delivery for the first time, unless it has expired or is too large, and passes the outcome to `done`.
    pub fn send(
        &mut self,
        packet_id: u16,
        delivery: Waiting,
        wire: &mut Wire<'_>,
        now_ms: u64,
        scratch: &mut Scratch,
        done: impl FnOnce(Pumped<'_>),
    ) {
        let packet_id = if delivery.qos == QoS::AtMostOnce {
            0
        } else {
            packet_id
        };
        match write(&delivery, packet_id, Repeat::First, wire, now_ms, scratch) {
            Ok(()) => {
                done(Pumped::Sent(packet_id, &delivery));
                self.sent(packet_id, delivery);
            }
            Err(reason) => done(Pumped::Dropped(reason, &delivery)),
        }
    }

    /// Like [`Outbound::send`], but keeps no copy: the next connection takes the message from the queue.
    ///
    /// # Errors
    /// The message has expired or is too large. Nothing has changed.
    pub fn send_borrowed(
        &mut self,
        (packet_id, number): (u16, u64),
        message: (Publication<'_>, Delivery<'_>),
        wire: &mut Wire<'_>,
        now_ms: u64,
        scratch: &mut Scratch,
    ) -> Result<(), DropReason> {
        let (origin, qos) = (message.0.origin, message.1.qos);
        if qos == QoS::AtMostOnce {
            return write_borrowed(message, 0, Repeat::First, wire, now_ms, scratch);
        }
        write_borrowed(message, packet_id, Repeat::First, wire, now_ms, scratch)?;
        self.sent_unkept(packet_id, number, qos, origin);
        Ok(())
    }

    /// The number of the first restored delivery that this connection has not been sent.
    pub fn first_unrepeated(&self) -> Option<u64> {
        let first = self.inflight.iter().find(|d| d.awaits_repeat);
        first.map(|d| d.number)
    }

    /// Forgets the restored deliveries that this connection has not sent yet, and that have left the queue.
    pub fn forget_unrepeated(&mut self, has_left: impl Fn(u64) -> bool) {
        let before = self.inflight.len();
        self.inflight
            .retain(|delivery| !(delivery.awaits_repeat && has_left(delivery.number)));
        self.unrepeated -= before - self.inflight.len();
    }

    /// The number of the delivery in flight that has this packet identifier.
    pub fn number_in_flight(&self, packet_id: u16) -> Option<u64> {
        let found = self
            .inflight
            .iter()
            .find(|delivery| delivery.packet_id == packet_id);
        found.map(|delivery| delivery.number)
    }

    /// The numbers of the deliveries in flight that have one, ascending.
    pub fn numbers_in_flight(&self) -> impl Iterator<Item = u64> {
        self.inflight
            .iter()
            .map(|d| d.number)
            .filter(|number| *number != 0)
    }

    /// The packet identifiers in flight, the oldest first.
    pub fn packet_ids_in_flight(&self) -> impl Iterator<Item = u16> {
        self.inflight.iter().map(|delivery| delivery.packet_id)
    }

    /// Forgets the deliveries in flight when the connection ends. The replicated queue still has them.
    pub fn abandon_inflight(&mut self) {
        self.inflight = Default::default();
        self.unrepeated = 0;
    }
}
