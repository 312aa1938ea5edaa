//! The memory of the QoS 2 packet identifiers that clients have not released.
//!
//! A client with MQTT 3 can hold 65,535 of them. They count against the room, and beyond a part of it the nodes refuse
//! further ones from the clients that hold most.

use super::{Queue, Queues};

/// The memory of one identifier with its fingerprint, in a map that is half full.
const ID_BYTES: u64 = 32;
/// All identifiers together may take this part of the room before any client is refused.
const ROOM_PARTS: u64 = 8;

/// The sums over all queues. Every change of a queue's identifiers stands between `subtract` and `add`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Unreleased {
    count: u64,
    /// The queues that hold any.
    holders: u64,
}

impl Unreleased {
    #[inline]
    pub fn add(&mut self, queue: &Queue) {
        let count = queue.unreleased().len() as u64;
        self.count += count;
        self.holders += u64::from(count > 0);
    }

    #[inline]
    pub fn subtract(&mut self, queue: &Queue) {
        let count = queue.unreleased().len() as u64;
        self.count -= count;
        self.holders -= u64::from(count > 0);
    }

    /// Changes the identifiers of a queue, and keeps the sums right.
    #[inline]
    pub fn change<T>(&mut self, queue: &mut Queue, change: impl FnOnce(&mut Queue) -> T) -> T {
        self.subtract(queue);
        let result = change(queue);
        self.add(queue);
        result
    }
}

impl Queues {
    /// The memory of the identifiers. The rules of protocol version 18 do not count it.
    #[inline]
    pub(super) fn unreleased_bytes(&self) -> u64 {
        match self.spill_limits() {
            Some(_) => ID_BYTES * self.unreleased.count,
            None => 0,
        }
    }

    /// The identifiers from which a client gets no further one: an equal part of their memory, once that is used up.
    pub fn unreleased_max(&self) -> u64 {
        let most = self
            .room()
            .map_or(u64::MAX, |room| room.bytes / ROOM_PARTS / ID_BYTES);
        if self.unreleased.count <= most {
            return u64::MAX;
        }
        most / self.unreleased.holders
    }
}
