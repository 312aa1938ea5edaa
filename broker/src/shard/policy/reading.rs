//! Keeps each session's read filter in step with its connection and the access rules.
//!
//! The filter decides when a message is sent. Before that, the publisher's node keeps unreadable messages out of the
//! replicated queues (`publish/route.rs`). The filter outlives the connection for the sake of `mqtt.queue_qos0`. After
//! a restart or a change of the rules, an offline session has none.

use crate::{
    plugin::ReadFilter,
    shard::{Shard, sessions::SessionKey},
};

impl Shard {
    /// Builds the filter for the session's present connection, and drops the queued messages that it denies.
    pub(in crate::shard) fn renew_read_filter(&mut self, key: SessionKey) {
        let Some(entry) = self.sessions.get_mut(key) else {
            return;
        };
        let rules = self.extensions.get().access.as_ref();
        entry.read_filter = entry.connection.as_deref().and_then(|connection| {
            let identity = &connection.identity;
            let rules = rules.filter(|_| !identity.superuser);
            let mount_point = &connection.listener.settings.mount_point;
            ReadFilter::of(rules, &identity.who(&entry.client_id), mount_point).map(Box::new)
        });
        let Some(filter) = &entry.read_filter else {
            return;
        };
        let outbound = &mut entry.session.outbound;
        outbound.take_queued(|waiting| !filter.allows(waiting.message().publication().topic));
    }

    /// Applies changed plugins to all sessions and to the cached routes.
    #[cold]
    pub(in crate::shard) fn renew_read_filters(&mut self) {
        self.routes.forget_all();
        for key in self.sessions.keys() {
            self.renew_read_filter(key);
        }
    }
}
