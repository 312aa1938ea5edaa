//! The outgoing half of a connection, as a session sees it: the output buffer and the client's limits.

use crate::user_properties::ClientKind;
use crate::{
    codec::{Ack, AckType, PacketId, ReasonCode, USUAL_PACKET_SIZE_MAX, Version},
    publication::Publication,
    topic_alias::OutboundAliases,
};

/// The destination of a session's packets.
#[derive(Debug)]
pub struct Wire<'a> {
    /// The protocol version of the connection.
    pub version: Version,
    /// Bytes to be sent.
    pub out: &'a mut Vec<u8>,
    /// Maximum number of QoS 1 and 2 deliveries in flight: the lower of the client's Receive Maximum and ours.
    pub window: u16,
    /// How packets must be adapted to the client.
    pub recipient: Recipient,
    /// The client counts as slow when at least this many bytes are unsent.
    pub congested_bytes: usize,
    /// The bytes of `out` that belong to an unusually large message. The owner lowers it as it sends.
    pub large_bytes: &'a mut u32,
    /// Topic aliases towards the client; `None`: the client accepts none [MQTT-3.1.2-27].
    pub aliases: Option<&'a mut OutboundAliases>,
}

/// The fixed traits of a client. They fit into one word, because each delivery copies them into a [`Wire`].
#[derive(Clone, Copy, Debug)]
pub struct Recipient {
    /// The client's Maximum Packet Size, in bytes.
    pub max_packet_size: u32,
    /// The length of the prefix that is removed from each topic name: the client's mount point.
    pub mount_bytes: u16,
    /// Decides which properties give way to `max_packet_size`.
    pub kind: ClientKind,
}

/// Makes room for `bytes` and some answers in an out-buffer with a large message. A `Vec` would double its size instead.
#[cold]
pub fn reserve_beside_large(out: &mut Vec<u8>, bytes: usize) {
    const SPARE_BYTES: usize = 64 << 10;
    if out.capacity() - out.len() < bytes + SPARE_BYTES {
        out.reserve_exact(bytes + 2 * SPARE_BYTES);
    }
}

impl Wire<'_> {
    /// Whether the client reads slower than its messages arrive.
    pub fn is_congested(&self) -> bool {
        self.out.len() >= self.congested_bytes
    }

    /// Whether a QoS 0 message is dropped. It is not if one large message is the only cause of the congestion.
    #[inline(always)]
    pub(super) fn is_too_slow_for(&mut self, message: &Publication<'_>) -> bool {
        self.is_congested() && !self.make_room_beside_large(message.frame_len())
    }

    #[cold]
    fn make_room_beside_large(&mut self, bytes: usize) -> bool {
        let others = self.out.len().saturating_sub(*self.large_bytes as usize);
        let has_room = *self.large_bytes > 0 && others + bytes < self.congested_bytes;
        if has_room {
            reserve_beside_large(self.out, bytes);
        }
        has_room
    }

    /// Notes a payload that is about to be sent. Returns whether it is unusually large.
    #[inline(always)]
    pub(crate) fn note_payload(&mut self, payload: &[u8]) -> bool {
        let is_large = payload.len() > USUAL_PACKET_SIZE_MAX as usize;
        if is_large {
            *self.large_bytes = payload.len() as u32;
        }
        is_large
    }

    /// Notes a payload that is about to be appended.
    #[inline(always)]
    pub(crate) fn prepare_for(&mut self, payload: &[u8]) {
        if self.note_payload(payload) {
            reserve_beside_large(self.out, payload.len());
        }
    }

    pub(super) fn puback(&mut self, packet_id: u16, reason: ReasonCode) {
        self.ack(AckType::PubAck, packet_id, reason);
    }

    pub(super) fn pubrec(&mut self, packet_id: u16, reason: ReasonCode) {
        self.ack(AckType::PubRec, packet_id, reason);
    }

    pub(super) fn pubrel(&mut self, packet_id: u16, reason: ReasonCode) {
        self.ack(AckType::PubRel, packet_id, reason);
    }

    /// Answers PUBREL.
    pub fn pubcomp(&mut self, packet_id: u16, reason: ReasonCode) {
        self.ack(AckType::PubComp, packet_id, reason);
    }

    fn ack(&mut self, ack_type: AckType, packet_id: u16, reason: ReasonCode) {
        let Some(packet_id) = PacketId::new(packet_id) else {
            debug_assert!(false, "packet identifiers are not zero [MQTT-2.2.1-3]");
            return;
        };
        if reason == ReasonCode::Success || self.version != Version::V5 {
            Ack::encode_success(ack_type, packet_id, self.out);
            return;
        }
        // The packet has five bytes, which fits every usable Maximum Packet Size. A client with a smaller limit gets no
        // acknowledgement [MQTT-3.1.2-24].
        let _ = Ack::new(packet_id, reason).encode(
            ack_type,
            self.version,
            self.recipient.max_packet_size,
            self.out,
        );
    }
}
