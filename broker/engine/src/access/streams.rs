//! The access rules for streams.
//!
//! A reader needs the right to subscribe to `$stream/<name>`. It then gets the messages that an ordinary subscription
//! could bring it: it must be allowed to subscribe to their topics, and to receive them.

use super::identity::{Asking, ClientIdentity};
use raftmq_mqtt::{codec::QoS, stream_filter::PREFIX};
use raftmq_plugin_api::{AccessRequest, Extensions, Ruling, Source, TopicRules};

/// A subscription to a stream, as the rules see it.
#[derive(Clone, Copy)]
pub(crate) struct StreamAccess<'a> {
    pub name: &'a str,
    /// The filter for the topics, with the mount point; empty: all topics.
    pub topics: &'a str,
    /// The share name; empty: none.
    pub share: &'a str,
    pub qos: QoS,
}

/// The rules that must judge the topic of each message.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum TopicCheck {
    /// The client may subscribe to all topics of its filter.
    Receiving,
    SubscribingAndReceiving,
}

impl StreamAccess<'_> {
    pub(crate) fn request<'r>(&'r self, filter: &'r str) -> AccessRequest<'r> {
        AccessRequest::subscribe(filter, self.qos).in_group(self.share)
    }

    /// `None` if the client may not read the stream. A stream's name has no mount point.
    pub(crate) fn check(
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
}
