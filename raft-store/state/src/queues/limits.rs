//! The limits that a claim gives its queue.

use super::fields::{Fields, Malformed, put_u16};

/// The message that a full queue drops, after all QoS 0 messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DropPolicy {
    /// The arriving message.
    Newest = 0,
    /// The oldest message that is not in flight.
    Oldest = 1,
    /// None with QoS 1 or 2. Nodes refuse the publishers instead. Protocol version 7.
    Refuse = 2,
}

/// Whether [`QueueLimits::waiting_max`] binds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Growth {
    /// The only value before protocol version 7. The limit binds until the [`Room`](super::Room) decides.
    Unstated = 0,
    /// The limit binds.
    Fixed = 1,
    /// Only the memory of all queues limits this one.
    Auto = 2,
    /// Like `Fixed`, but a connected client always has the bound of a burst. The node chooses its window, so a backlog
    /// is no sign that the client is slow. Since protocol version 18.
    CoversWindow = 3,
}

/// The limits of one queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct QueueLimits {
    /// The most messages that wait behind those in flight.
    pub waiting_max: u32,
    /// The most messages in flight on the connection.
    pub window: u16,
    /// The policy of a full queue.
    pub policy: DropPolicy,
    /// Whether the queue may grow beyond `waiting_max`.
    pub growth: Growth,
}

impl QueueLimits {
    /// Policy and growth share a byte, which is as in earlier versions with [`Growth::Unstated`].
    pub(super) fn append_to(self, out: &mut Vec<u8>) {
        out.extend_from_slice(&self.waiting_max.to_le_bytes());
        put_u16(out, self.window);
        out.push(self.policy as u8 | (self.growth as u8) << 4);
    }

    pub(super) fn read(from: &mut Fields<'_>) -> Result<QueueLimits, Malformed> {
        let (waiting_max, window, rules) = (from.u32()?, from.u16()?, usize::from(from.u8()?));
        let policies = [DropPolicy::Newest, DropPolicy::Oldest, DropPolicy::Refuse];
        let growths = [
            Growth::Unstated,
            Growth::Fixed,
            Growth::Auto,
            Growth::CoversWindow,
        ];
        Ok(QueueLimits {
            waiting_max,
            window,
            policy: *policies.get(rules & 0xF).ok_or(Malformed)?,
            growth: *growths.get(rules >> 4).ok_or(Malformed)?,
        })
    }
}
