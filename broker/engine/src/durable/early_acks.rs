//! Decides whether a message for sessions with `sessions = "memory"` is acknowledged before its record is applied.
//!
//! Only the applied record tells whether a full queue has dropped the message. So a publisher that can be refused waits
//! for it, unless one of the queues has room for this message and for the shard's earlier ones that are still in flight.

use crate::{
    node::{ids::AckId, router::Recipient},
    shard::publish::Publishing,
};
use raftmq_mqtt::publication::Publication;

impl Publishing<'_> {
    /// Whether the publisher must wait for the record that was just staged for these receivers.
    #[cold]
    pub(crate) fn may_all_drop(
        &mut self,
        publication: &Publication<'_>,
        receivers: impl Iterator<Item = Recipient>,
        ack: AckId,
    ) -> bool {
        let frame_bytes = publication.frame_len() as u64;
        let burst = self.deliverer.records.count_for_memory(frame_bytes);
        let mut receivers = receivers.peekable();
        if receivers.peek().is_none() || !self.can_be_refused(ack) {
            return false;
        }
        let queues = self.engine.store.queues().read();
        let now_ms = self.clock.steady_ms();
        receivers.all(|receiver| {
            let queue = queues.queue(receiver.session);
            queue.is_some_and(|queue| !queues.has_room_for(queue, burst, now_ms))
        })
    }
}
