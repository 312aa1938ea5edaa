//! The single session that a publication is addressed to.

use super::{FrameError, FrameFields, append_text};
use crate::codec::SubscriptionIdentifier;

/// The single session that a publication is addressed to: the chosen member of a share group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Target<'a> {
    /// Client identifier.
    pub client_id: &'a str,
    /// The share group that chose the session: the group's name, a slash, its filter. Empty: none.
    pub group: &'a str,
    /// Subscription options, MQTT 5 §3.8.3.1.
    pub options: u8,
    /// Subscription identifiers, little endian; 0: none.
    pub packed_ids: &'a [[u8; 4]],
}

impl Target<'_> {
    /// Marks a *signal*: a publication for the shard of a share group's member, and not for its client. The identifier is
    /// beyond the range of MQTT.
    pub const SIGNAL_IDS: &'static [[u8; 4]] = &[[0xff; 4]];

    /// Identifiers of the matching subscriptions.
    pub fn subscription_ids(&self) -> impl Iterator<Item = SubscriptionIdentifier> {
        let numbers = self.packed_ids.iter().map(|id| u32::from_le_bytes(*id));
        numbers.filter_map(SubscriptionIdentifier::new)
    }

    /// Whether the subscription has QoS 0.
    pub fn is_qos_0(&self) -> bool {
        self.options & 0b11 == 0
    }

    /// How often busy members of the share group have handed the message on. Each hop appends an identifier of 0, which
    /// older nodes ignore.
    pub fn hops(&self) -> usize {
        self.packed_ids.len().saturating_sub(1)
    }

    pub(super) fn frame_len(&self) -> usize {
        2 + self.client_id.len() + 4 + self.group.len() + 1 + 4 + 4 * self.packed_ids.len()
    }

    pub(super) fn append_to(&self, out: &mut Vec<u8>) {
        append_text(out, self.client_id);
        // The length is a u32, because a rewritten filter can be longer than an MQTT string.
        out.extend_from_slice(&(self.group.len() as u32).to_le_bytes());
        out.extend_from_slice(self.group.as_bytes());
        out.push(self.options);
        out.extend_from_slice(&(self.packed_ids.len() as u32).to_le_bytes());
        out.extend_from_slice(self.packed_ids.as_flattened());
    }
}

impl<'a> Target<'a> {
    pub(super) fn read(from: &mut FrameFields<'a>) -> Result<Target<'a>, FrameError> {
        Ok(Target {
            client_id: from.text()?,
            group: {
                let length = from.u32()? as usize;
                from.utf8(length)?
            },
            options: from.take(1)?[0],
            packed_ids: {
                let count = from.u32()? as usize;
                let bytes = count.checked_mul(4).ok_or(FrameError::Truncated)?;
                from.take(bytes)?.as_chunks().0
            },
        })
    }
}
