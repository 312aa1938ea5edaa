//! The memory that a session holds. A [`StoredMeter`](crate::publication::StoredMeter) counts the frames of its
//! messages, because sessions share them.

use super::{Outbound, OutboundLimits, Session, Waiting, Window, inflight::Inflight};
use std::num::NonZeroU16;

impl Session {
    /// The heap memory without the frames. It assumes that each delivery in flight keeps its message.
    pub fn heap_bytes(&self) -> usize {
        let Outbound {
            inflight, queue, ..
        } = &self.outbound;
        inflight.capacity() * size_of::<Inflight>()
            + inflight.len() * size_of::<Waiting>()
            + queue.heap_bytes()
            + self.inbound.heap_bytes()
    }

    /// Frees the empty lists of both halves.
    pub fn free_idle_memory(&mut self) {
        self.outbound.free_idle_memory();
        self.inbound.free_idle_memory();
    }
}

impl Outbound {
    /// Whether the session's own limits certainly allow twice as many messages as the `queued` ones.
    pub fn has_ample_room(&self, queued: usize) -> bool {
        self.queue.has_ample_room(queued)
    }

    /// The length of the queued frames.
    pub fn queued_bytes(&self) -> usize {
        self.queue.frame_bytes()
    }

    /// Applies new limits. Messages that are already queued stay, even above the new limit.
    pub fn set_limits(&mut self, limits: OutboundLimits) {
        self.queue.set_limits(limits);
    }

    /// Limits the bytes of the queue; 0: no limit. Messages that are already queued stay.
    pub fn limit_queued_bytes(&mut self, bytes_max: u32) {
        self.queue.bytes_max = bytes_max;
    }

    /// Gives the queue the places that the window does not use, so that a small window drops no message of a burst.
    #[inline(always)]
    pub fn follow_window(&mut self, window: &Window) {
        self.queue.window_places = window.max() - window.size();
    }

    /// Lets the queue take the backlog behind a window that the node chooses, and that can reach `size_max`. `None`: the
    /// plain limit binds. Limits in bytes stay, and so does the point at which a share group prefers another member.
    pub fn cover_window(&mut self, size_max: Option<u16>) {
        self.queue.covered_window = size_max.and_then(NonZeroU16::new);
    }

    /// The length of the frames that deliveries in flight keep. Takes time in proportion to the window.
    pub fn kept_bytes(&self) -> usize {
        let kept = self.unacknowledged();
        let own = kept.filter(|waiting| waiting.message.is_copy());
        own.map(|waiting| waiting.message.frame().len()).sum()
    }

    /// Drops half of the queued messages, rounded up, by the policy of a full queue. Calls `lost` for each.
    pub fn halve_queue(&mut self, lost: impl FnMut(&Waiting)) {
        self.queue.halve(lost);
    }
}
