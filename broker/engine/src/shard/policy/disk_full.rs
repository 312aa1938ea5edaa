//! Refuses new sessions and subscriptions while the disk is nearly full, because they would grow the replicated table.
//!
//! Clients may still replace a session or a subscription. They may also resume a session, since receiving its messages
//! frees space. Messages are checked in `durable/replicate` and `retain_limits`.
//!
//! The table can change between a check and its command, so a new session or subscription occasionally gets through.

use super::Policy;

impl Policy<'_> {
    /// Whether disk space allows the subscription. With a nearly full disk, a client may only replace an existing one.
    /// `share` is empty if the subscription is not shared.
    pub(crate) fn has_disk_space_for_subscription(&self, filter: &str, share: &str) -> bool {
        if !self.engine.is_disk_full() || self.is_own_client() {
            return true;
        }
        let Some(entry) = self.entry else {
            return true;
        };
        let table = self.engine.store.table().read();
        let share = Some(share).filter(|share| !share.is_empty());
        let session = table.session(&entry.client_id);
        session.is_some_and(|session| session.is_subscribed(filter, share))
    }

    /// Whether the client is internal to the broker, such as a bridge.
    pub(crate) fn is_own_client(&self) -> bool {
        let entry = self.entry;
        let connection = entry.and_then(|entry| entry.connection.as_deref());
        connection.is_some_and(|connection| connection.listener.is_internal)
    }
}
