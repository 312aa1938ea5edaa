//! The space that a queue has left before it drops messages or refuses publishers. Applying a record never depends on it.

use super::quota::weight_of;
use super::room::STEPS_MAX;
use super::{Queue, Queues};

/// A limit that can stop a queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Limit {
    /// [`QueueLimits::waiting_max`](super::QueueLimits::waiting_max), in messages.
    Length,
    /// The [`Quota`](super::Quota) that the queues of a user share, in bytes.
    Quota,
    /// The [`Room`](super::Room) that all queues share, in bytes. The largest queue drops first.
    Memory,
    /// The [limit](super::SpillLimits) that all spills share, in bytes. It takes the place of `Memory`.
    Disk,
}

/// The distance of a queue from one limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Space {
    /// The limit.
    pub limit: Limit,
    /// In the unit of the limit. 0: it is reached.
    pub free: u64,
}

/// Messages that are on their way to a queue.
#[derive(Clone, Copy, Debug, Default)]
pub struct Burst {
    /// Their number.
    pub messages: u64,
    /// The size of their frames together.
    pub frame_bytes: u64,
}

impl Burst {
    /// One message.
    pub fn of(frame_bytes: u64) -> Burst {
        Burst {
            messages: 1,
            frame_bytes,
        }
    }

    /// Adds one message.
    pub fn add(&mut self, frame_bytes: u64) {
        self.messages += 1;
        self.frame_bytes += frame_bytes;
    }
}

impl Queues {
    /// Whether a queue of this state can take all these messages at `now_ms`.
    pub fn has_room_for(&self, queue: &Queue, burst: Burst, now_ms: u64) -> bool {
        let bytes = burst.frame_bytes + burst.messages * weight_of(0);
        // The places that a connection adds can end before the messages arrive.
        let waiting_max = u64::from(queue.limits().waiting_max);
        let places = waiting_max.saturating_sub(self.counts_of(queue).deliveries());
        self.space_of(queue, now_ms).all(|space| match space.limit {
            Limit::Length => space.free.min(places) >= burst.messages,
            Limit::Quota | Limit::Memory | Limit::Disk => space.free >= bytes,
        })
    }

    /// The space of a queue of this state under each limit that applies to it at `now_ms`.
    pub fn space_of(&self, queue: &Queue, now_ms: u64) -> impl Iterator<Item = Space> + use<> {
        let places = Some(self.places_by_length(queue, now_ms)).filter(|free| *free < usize::MAX);
        // A full queue lacks the space for one more message, or has just dropped a step of itself.
        let margin = queue.bytes() / (queue.delivery_count() as u64).clamp(1, STEPS_MAX);
        let of_user = queue.quota().zip(self.quota_bytes(queue, now_ms));
        let of_user = of_user
            .map(|(quota, most)| most.saturating_sub(self.live_bytes_of_user(quota.user) + margin));
        let on_disk = match self.spill_limits() {
            Some(_) => self.uses_disk().then(|| self.free_disk_of(queue)),
            None => self.free_disk_ahead(queue),
        };
        let on_disk = on_disk.filter(|_| !self.keeps_up(queue, now_ms));
        let in_memory = self.free_memory_for(queue, margin, now_ms);
        [
            (Limit::Length, places.map(|free| free as u64)),
            (Limit::Quota, of_user),
            (Limit::Memory, in_memory.filter(|_| on_disk.is_none())),
            (Limit::Disk, on_disk),
        ]
        .into_iter()
        .filter_map(|(limit, free)| Some(Space { limit, free: free? }))
    }
}
