//! The queue of the web hook, whose events outlive a planned stop of their node.

use futures::future::BoxFuture;
use raftmq_proto::v1::UnsentEvents;
use tokio::time::Instant;

/// A stopping node calls [`begin_stop`](Self::begin_stop), [`Prepared::stop`](crate::Prepared::stop) and
/// [`take_unsent`](Self::take_unsent). Another node, or this one at its next start, then calls [`adopt`](Self::adopt).
pub trait EventQueue: Send + Sync {
    /// The node is about to end all its connections at once.
    fn begin_stop(&self);

    /// Stops sending for good, and removes the queued events. Requests in flight can finish until the deadline.
    fn take_unsent(&self, deadline: Instant) -> BoxFuture<'_, Vec<UnsentEvents>>;

    /// Queues the events of a stopped node.
    ///
    /// # Errors
    /// The reason why it has queued none.
    fn adopt(&self, unsent: &UnsentEvents) -> Result<(), &'static str>;
}

impl crate::Extensions {
    /// See [`EventQueue::adopt`].
    ///
    /// # Errors
    /// Also if the plugin is not loaded.
    pub fn adopt_events(&self, unsent: &UnsentEvents) -> Result<(), &'static str> {
        let queue = self.event_queue.as_ref();
        queue.ok_or("the plugin is not loaded")?.adopt(unsent)
    }
}
