//! The memory for the deliveries that readers take from streams.
//!
//! It lies beside the room of the queues, so these deliveries make no queue drop a message. A reader without room waits,
//! because the stream keeps its messages.

use super::{Effects, Queue, Queues, SessionId};

/// The room of the readers is that of the queues, divided by this.
pub const QUEUES_PER_READERS: u64 = 5;
/// A queue with this many bytes from streams gets no more.
const FED_BYTES_MAX: u64 = 1 << 20;
/// A queue may have this part of the free room, so that many readers share it.
const FREE_PARTS: u64 = 8;
/// The allowance while room is scarce. One message may exceed it.
const SCARCE_BYTES: u64 = 4 << 10;
/// Readers go on, a little at a time, until their user has this multiple of its quota.
const QUOTA_FACTOR: u64 = 2;

impl Queues {
    /// The memory of all fed deliveries.
    pub fn fed_bytes(&self) -> u64 {
        self.messages.fed.bytes()
    }

    /// The bytes that this queue may have from streams at present; 0: its readers must wait.
    pub fn fed_allowance(&self, queue: &Queue) -> u64 {
        if queue.has_begun_on_disk() {
            return 0;
        }
        let of_user = queue.quota().map_or(u64::MAX, |quota| {
            match self.live_bytes_of_user(quota.user) {
                used if used >= quota.bytes.saturating_mul(QUOTA_FACTOR) => 0,
                used => part_of_free(quota.bytes / 2, used),
            }
        });
        of_user.min(self.fed_allowance_of_room())
    }

    fn fed_allowance_of_room(&self) -> u64 {
        let (room, used) = (self.fed_room(), self.fed_bytes());
        if used < room - room / FREE_PARTS {
            return part_of_free(room, used);
        }
        // Offline sessions cannot give back a QoS 2 message in flight. They must not stop the connected readers.
        let of_connected = self.messages.fed.weight - self.sums.offline_fed_bytes;
        let is_roomy = self
            .room()
            .is_some_and(|room| self.live_bytes() < room.bytes / 2);
        match of_connected <= room / 4 && is_roomy {
            true => SCARCE_BYTES,
            false => 0,
        }
    }

    /// Whether the queue takes `count` deliveries with `bytes` in all. Records that were made at the same time have all
    /// seen the same free room.
    pub(super) fn takes_fed(&self, queue: &Queue, count: usize, bytes: u64) -> bool {
        let fits_quota = queue.quota().is_none_or(|quota| {
            self.live_bytes_of_user(quota.user) + bytes <= quota.bytes.saturating_mul(QUOTA_FACTOR)
        });
        if count > 0 && queue.has_begun_on_disk() {
            return false;
        }
        count == 0
            || !self.streams.rules.has_room_for_fed()
            || (self.fed_allowance(queue) > 0 && (count == 1 || fits_quota))
    }

    /// Has withheld deliveries give way to the fed ones that the session's queue has taken.
    pub(super) fn evict_for_fed(&mut self, session: SessionId, effects: &mut dyn Effects) {
        if self.can_evict()
            && let Some(quota) = self.queue(session).and_then(Queue::quota)
        {
            self.evict_of_user(session, quota.bytes.saturating_mul(QUOTA_FACTOR), effects);
        }
    }

    /// Whether a session may keep its fed deliveries while it is offline.
    pub(super) fn may_keep_fed(&self, queue: &Queue) -> bool {
        let is_within_quota =
            |quota: super::Quota<'_>| self.bytes_of_user(quota.user) <= quota.bytes / 4;
        self.fed_bytes() <= self.fed_room() / 2 && queue.quota().is_none_or(is_within_quota)
    }

    /// The part of [`Messages::bytes`](super::Messages::bytes) that does not count against the room of the queues.
    #[inline]
    pub(super) fn bytes_beside_room(&self) -> u64 {
        match self.messages.fed.weight {
            weight if weight == 0 || !self.streams.rules.has_room_for_fed() => 0,
            weight => weight - self.fed_bytes().saturating_sub(self.fed_room()),
        }
    }

    fn fed_room(&self) -> u64 {
        self.room()
            .map_or(u64::MAX, |room| room.bytes / QUEUES_PER_READERS)
    }
}

fn part_of_free(room: u64, used: u64) -> u64 {
    (room.saturating_sub(used) / FREE_PARTS).clamp(SCARCE_BYTES, FED_BYTES_MAX)
}
