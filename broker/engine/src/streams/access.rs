//! Applies the access rules for streams to a connected client.

use crate::{
    access::streams::{StreamAccess, TopicCheck},
    session::entries::SessionEntry,
    shard::policy::Policy,
};
use raftmq_mqtt::stream_filter::StreamFilter;
use raftmq_plugin_api::Extensions;
use raftmq_telemetry::{counters::Metric, log_limit::LogLimit};

static DENIED: LogLimit = LogLimit::new(10);

impl StreamAccess<'_> {
    /// Like `check`, for the session's present connection.
    pub fn check_for(&self, entry: &SessionEntry, extensions: &Extensions) -> Option<TopicCheck> {
        self.check(
            &entry.client_id,
            &entry.connection.as_ref()?.identity,
            extensions,
        )
    }

    /// Whether the client may get a message with this topic name.
    pub fn allows(
        &self,
        check: TopicCheck,
        entry: &SessionEntry,
        extensions: &Extensions,
        topic: &str,
    ) -> bool {
        let may_subscribe = || {
            let identity = entry.connection.as_ref().map(|it| &it.identity);
            identity.is_some_and(|it| it.allows(&entry.client_id, extensions, &self.request(topic)))
        };
        entry.may_read(topic) && (check == TopicCheck::Receiving || may_subscribe())
    }
}

impl Policy<'_> {
    /// The filter for the table. The mount point and the rewrite rules apply to the part for the topics, so groups of
    /// different tenants have different positions.
    pub(crate) fn mounted_stream_filter(&self, parsed: StreamFilter<'_>) -> String {
        parsed.with_topics(|topics| self.rewritten_filter(topics))
    }

    /// Whether the client may subscribe to the stream.
    pub(crate) fn may_read_stream(&self, access: StreamAccess<'_>) -> bool {
        let Some(entry) = self.entry else {
            return false;
        };
        let connection = entry.connection.as_ref();
        if connection.is_some_and(|it| it.identity.is_restricted(self.extensions)) {
            self.counters.add(Metric::ClientSubscribeCheckAcl, 1);
        }
        if access.check_for(entry, self.extensions).is_some() {
            return true;
        }
        self.counters.add(Metric::ClientSubscribeAuthError, 1);
        if let Some(left_out) = DENIED.admit(std::time::Instant::now()) {
            tracing::info!(
                client_id = &*entry.client_id,
                stream = access.name,
                left_out = Some(left_out).filter(|count| *count > 0),
                "a subscription was denied: access rules do not allow $stream/<name>"
            );
        }
        false
    }
}
