//! Keeps each session's read filter in step with its connection and the access rules.
//!
//! The filter decides when a message is sent. Before that, the publisher's node keeps unreadable messages out of the
//! replicated queues (`publish/route.rs`). The filter outlives the connection for the sake of `mqtt.queue_qos0`. After
//! a restart or a change of the rules, an offline session has none.

use crate::shard::sessions::SessionEntry;
use raftmq_plugin_api::{Extensions, ReadFilter};

impl SessionEntry {
    /// Builds the filter for the session's present connection, and drops the queued messages that it denies.
    pub(in crate::shard) fn renew_read_filter(&mut self, extensions: &Extensions) {
        let rules = extensions.access.as_ref();
        self.read_filter = self.connection.as_deref().and_then(|connection| {
            let identity = &connection.identity;
            let rules = rules.filter(|_| !identity.superuser);
            let mount_point = &connection.listener.settings.mount_point;
            ReadFilter::of(rules, &identity.who(&self.client_id), mount_point).map(Box::new)
        });
        let Some(filter) = &self.read_filter else {
            return;
        };
        let outbound = &mut self.session.outbound;
        outbound.take_queued(|waiting| !filter.allows(waiting.message().publication().topic));
    }
}
