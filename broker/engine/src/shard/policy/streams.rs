//! The access rules for streams.
//!
//! A reader needs the right to subscribe to `$stream/<name>`. It then gets the messages that an ordinary subscription
//! could bring it: it must be allowed to subscribe to their topics, and to receive them.

use super::{
    Policy,
    access::{Asking, ClientIdentity},
};
use crate::shard::sessions::SessionEntry;
use raftmq_mqtt::{
    codec::QoS,
    stream_filter::{PREFIX, StreamFilter},
};
use raftmq_plugin_api::{AccessRequest, Extensions, Ruling, Source, TopicRules};
use raftmq_telemetry::{counters::Metric, log_limit::LogLimit};

static DENIED: LogLimit = LogLimit::new(10);

/// A subscription to a stream, as the rules see it.
#[derive(Clone, Copy)]
pub(in crate::shard) struct StreamAccess<'a> {
    pub name: &'a str,
    /// The filter for the topics, with the mount point; empty: all topics.
    pub topics: &'a str,
    /// The share name; empty: none.
    pub share: &'a str,
    pub qos: QoS,
}

/// The rules that must judge the topic of each message.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(in crate::shard) enum TopicCheck {
    /// The client may subscribe to all topics of its filter.
    Receiving,
    SubscribingAndReceiving,
}

impl StreamAccess<'_> {
    pub(super) fn request<'r>(&'r self, filter: &'r str) -> AccessRequest<'r> {
        AccessRequest::subscribe(filter, self.qos).in_group(self.share)
    }

    /// `None` if the client may not read the stream. A stream's name has no mount point.
    pub(super) fn check(
        &self,
        client_id: &str,
        identity: &ClientIdentity,
        extensions: &Extensions,
    ) -> Option<TopicCheck> {
        if !identity.is_restricted(extensions) {
            return Some(TopicCheck::Receiving);
        }
        let stream = [PREFIX, self.name].concat();
        let rules = extensions.topic_rules();
        let client = identity.asking(client_id);
        let reader = Asking {
            names_stream: true,
            ..client
        };
        if !rules.decide(&reader, &self.request(&stream)).is_allowed() {
            return None;
        }
        // The server is not asked about each message, so the reader would skip topics that it may have. Guards are.
        let topics = if self.topics.is_empty() {
            "#"
        } else {
            self.topics
        };
        let unguarded = TopicRules {
            guards: &[],
            ..rules
        };
        if identity.server_access().is_some()
            && let Ruling::Denied(Source::Server(_)) | Ruling::Unknown(_) =
                unguarded.decide(&client, &self.request(topics))
        {
            return None;
        }
        let allows_all = !self.topics.is_empty()
            && identity.allows(client_id, extensions, &self.request(self.topics));
        Some(match allows_all {
            true => TopicCheck::Receiving,
            false => TopicCheck::SubscribingAndReceiving,
        })
    }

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
    pub(in crate::shard) fn mounted_stream_filter(&self, parsed: StreamFilter<'_>) -> String {
        parsed.with_topics(|topics| self.rewritten_filter(topics))
    }

    /// Whether the client may subscribe to the stream.
    pub(in crate::shard) fn may_read_stream(&self, access: StreamAccess<'_>) -> bool {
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
