//! What the shards of two ordinary members of a share group tell each other.
//!
//! A signal travels as a publication for one member, so it stays in order with the jobs. Its publisher is the member
//! that sends it, and its topic is that of a job. No client ever gets it.

use crate::{node::router::GroupMember, shard::publish::Publishing};
use raftmq_mqtt::{
    codec::QoS,
    publication::{Origin, Publication, Target},
};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Signal {
    /// The sender has more jobs than its portion.
    Offer,
    /// The answer to an offer. A member without room gives none.
    Accept(Room),
}

/// What a member can take.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Room {
    pub jobs: u32,
    /// Its Maximum Packet Size.
    pub packet_bytes_max: u32,
}

impl Signal {
    pub fn decode(payload: &[u8]) -> Option<Signal> {
        match payload.as_chunks() {
            ([], []) => Some(Signal::Offer),
            ([jobs, packet_bytes_max], []) => Some(Signal::Accept(Room {
                jobs: u32::from_le_bytes(*jobs),
                packet_bytes_max: u32::from_le_bytes(*packet_bytes_max),
            })),
            _ => None,
        }
    }

    fn encode(self) -> Vec<u8> {
        match self {
            Signal::Offer => Vec::new(),
            Signal::Accept(room) => [room.jobs, room.packet_bytes_max]
                .map(u32::to_le_bytes)
                .concat(),
        }
    }
}

impl Publishing<'_> {
    pub(super) fn send_signal(
        &mut self,
        signal: Signal,
        from: &str,
        topic: &str,
        to: (&str, &GroupMember),
    ) {
        let publication = Publication {
            topic,
            payload: &signal.encode(),
            properties: &[],
            // A full buffer would count a signal with QoS 0 as a lost message.
            qos: QoS::AtLeastOnce,
            retain: false,
            expiry: None,
            origin: Origin::System,
            publisher: from,
            target: None,
        };
        self.send_to_member(&publication, to, Target::SIGNAL_IDS, None);
    }
}
