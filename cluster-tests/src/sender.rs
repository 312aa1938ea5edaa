//! The sending side of QoS 1 and 2 for numbered messages, across the connections of a session.

use std::collections::VecDeque;

use crate::raw::{Frame, packet};
use crate::stream::numbered;

/// The client's session state: its incomplete exchanges (MQTT 5 §4.3).
#[derive(Debug)]
pub struct Sender {
    topic: &'static str,
    qos: u8,
    retain: bool,
    unfinished: VecDeque<Unfinished>,
    /// Unused packet identifiers, in the order in which they became free.
    free: VecDeque<u16>,
    begun: u64,
    acknowledged: Vec<u64>,
}

#[derive(Debug)]
struct Unfinished {
    packet_id: u16,
    number: u64,
    is_released: bool,
}

impl Sender {
    /// A QoS 2 sender with `window` packet identifiers, and so at most that many messages in flight.
    #[must_use]
    pub fn new(topic: &'static str, window: u16) -> Self {
        Self {
            topic,
            qos: 2,
            retain: false,
            unfinished: VecDeque::new(),
            free: (1..=window).collect(),
            begun: 0,
            acknowledged: Vec::new(),
        }
    }

    /// Sets the QoS, 1 or 2.
    #[must_use]
    pub fn qos(self, qos: u8) -> Self {
        Self { qos, ..self }
    }

    /// Sets RETAIN on all messages.
    #[must_use]
    pub fn retained(self) -> Self {
        Self {
            retain: true,
            ..self
        }
    }

    /// Gives up the incomplete exchanges, as a clean start does.
    pub fn discard(&mut self) {
        self.free
            .extend(self.unfinished.drain(..).map(|message| message.packet_id));
    }

    /// The packets to resend on a new connection [MQTT-4.4.0-1].
    #[must_use]
    pub fn resume(&self) -> Vec<u8> {
        const DUP: u8 = 0b1000;
        let packets = self.unfinished.iter().map(|message| {
            if message.is_released {
                return packet::acknowledgement(0x62, message.packet_id);
            }
            let mut publish = self.publish(message);
            publish[0] |= DUP;
            publish
        });
        packets.collect::<Vec<_>>().concat()
    }

    /// Starts a new message for each free packet identifier.
    pub fn begin(&mut self) -> Vec<u8> {
        let mut packets = Vec::new();
        while let Some(packet_id) = self.free.pop_front() {
            let message = Unfinished {
                packet_id,
                number: self.begun,
                is_released: false,
            };
            self.begun += 1;
            packets.extend(self.publish(&message));
            self.unfinished.push_back(message);
        }
        packets
    }

    /// Handles an MQTT 3.1.1 PUBACK, PUBREC or PUBCOMP, and returns the reply.
    ///
    /// # Panics
    /// On any other packet, or on an unexpected acknowledgement.
    pub fn take(&mut self, frame: &Frame) -> Vec<u8> {
        let packet_id = u16::from_be_bytes([frame.body[0], frame.body[1]]);
        let of = |message: &Unfinished| message.packet_id == packet_id;
        let at = self.unfinished.iter().position(of);
        let at = at.unwrap_or_else(|| panic!("{frame:?} for nothing in {self:?}"));
        let expected = match (self.qos, self.unfinished[at].is_released) {
            (1, _) => 4,
            (_, false) => 5,
            (_, true) => 7,
        };
        assert_eq!(
            frame.kind(),
            expected,
            "{frame:?} for {:?}",
            self.unfinished
        );
        if frame.kind() != 7 {
            self.acknowledged.push(self.unfinished[at].number);
        }
        if frame.kind() == 5 {
            self.unfinished[at].is_released = true;
            return packet::acknowledgement(0x62, packet_id);
        }
        self.unfinished.remove(at);
        self.free.push_back(packet_id);
        Vec::new()
    }

    /// The number of messages started so far.
    #[must_use]
    pub fn begun(&self) -> u64 {
        self.begun
    }

    /// The numbers that got PUBACK or PUBREC, in that order.
    #[must_use]
    pub fn acknowledged(&self) -> &[u64] {
        &self.acknowledged
    }

    /// Whether all exchanges are complete.
    #[must_use]
    pub fn is_done(&self) -> bool {
        self.unfinished.is_empty()
    }

    fn publish(&self, message: &Unfinished) -> Vec<u8> {
        let payload = numbered(message.number);
        let mut publish = packet::publish(4, self.topic, self.qos, message.packet_id, &payload);
        publish[0] |= u8::from(self.retain);
        publish
    }
}
