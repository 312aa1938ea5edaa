//! The fingerprint of a QoS 2 PUBLISH, which tells a retransmission from a new message with the same packet identifier.
//!
//! It covers only topic and payload. DUP and the properties cannot decide: rumqttc retransmits without DUP, a new
//! message can be retransmitted with it, and a library can lower the expiry or drop an alias.

use std::num::NonZeroU64;

/// The hash of the topic in the upper half, or 0 if the packet had only an alias. The hash of the payload in the lower
/// half.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Fingerprint(pub NonZeroU64);

impl Fingerprint {
    /// `topic` is the name in the packet, before any rewriting. `hash` must be equal on all nodes and in all versions.
    #[inline]
    pub fn new(topic: &str, payload: &[u8], hash: impl Fn(&[u8]) -> u32) -> Fingerprint {
        let topic = match topic {
            "" => 0,
            topic => hash(topic.as_bytes()).max(1),
        };
        let both = u64::from(topic) << 32 | u64::from(hash(payload));
        Fingerprint(NonZeroU64::new(both).unwrap_or(NonZeroU64::MIN))
    }

    /// Whether the two packets are certainly different messages. An alias lasts for one connection, so it says nothing
    /// about the topic of a packet on another one.
    pub(super) fn contradicts(self, other: Fingerprint) -> bool {
        let topics = [self, other].map(|both| both.0.get() >> 32);
        match topics.contains(&0) {
            true => self.0.get() as u32 != other.0.get() as u32,
            false => self != other,
        }
    }
}
