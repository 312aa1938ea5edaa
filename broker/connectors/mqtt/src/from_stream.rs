//! `stream = "NAME"`: the outgoing messages of a bridge wait in a stream, on disk.
//!
//! The local client reads the whole stream, and the relay filters. So the position belongs to the bridge's name and the
//! stream, and outlasts a change of the filter. The node raises each message to QoS 1, and adds its id and its time.
//!
//! A bridge that had no stream before still has its former session, with a queue. The entry first ends the
//! subscriptions of that session, and sends its messages.

use super::entry::{Entry, without_share};
use raftmq_connector_api::retry::RetryPolicy;
use raftmq_mqtt::text::shell_word;
use raftmq_mqtt::{
    codec::{Publish, QoS},
    stream_filter::{
        BRIDGED_ID_PROPERTY, BRIDGED_TIME_PROPERTY, GAP_PROPERTY, Start, StreamFilter,
        UPSTREAM_PROPERTIES, is_id_salted,
    },
    topic,
    user_properties::append_pair,
};
use raftmq_net::connect_request::{RESERVED_PREFIX, STREAM_BRIDGE_PREFIX};
use raftmq_plugin_api::{Host, KnownStream};
use std::sync::Arc;

/// Where the messages of an entry wait.
pub(super) enum Supply {
    /// In the queue of its session at the source.
    Queue,
    /// The same, in a file that also has a bridge with a stream. A publisher could use such an entry to forge the ids of
    /// that bridge, so it removes ids and times.
    QueueBesideStream,
    /// In the stream. `former` is the same entry without it.
    Stream {
        name: String,
        former: Arc<Entry>,
        options: StreamOptions,
    },
    /// In a queue that the stream of this name replaces.
    FormerQueue(String),
}

/// The settings that only a bridge with a stream has.
pub(super) struct StreamOptions {
    pub retry_policy: RetryPolicy,
    /// The users whose messages keep the id and the time that an earlier bridge gave them.
    pub trusted_users: Vec<String>,
}

/// The node's additions to a message of the stream.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Stored {
    pub sequence: u64,
    /// The time of its capture, in Unix milliseconds.
    pub at_ms: u64,
    /// The messages that the stream has dropped just before it.
    pub gap: u64,
}

impl Stored {
    pub fn of(publish: &Publish<'_>) -> Stored {
        let mut stored = Stored::default();
        for (name, value) in publish.properties.user_properties().iter() {
            let number = || value.rsplit('-').next().and_then(|it| it.parse().ok());
            match (name, Start::parse(value)) {
                (BRIDGED_ID_PROPERTY, _) => stored.sequence = number().unwrap_or(0),
                (BRIDGED_TIME_PROPERTY, Ok(Start::UnixMs(at_ms))) => stored.at_ms = at_ms,
                (GAP_PROPERTY, _) => stored.gap = number().unwrap_or(0),
                _ => {}
            }
        }
        stored
    }
}

/// Appends the id and the time of a message of the stream.
pub(super) fn append_identity(
    publish: &Publish<'_>,
    cluster: &str,
    trusted_users: &[String],
    out: &mut Vec<u8>,
) {
    let pairs = publish.properties.user_properties();
    let value_of = |wanted: &str| {
        pairs
            .iter()
            .find(|(name, _)| *name == wanted)
            .map(|(_, value)| value)
    };
    let names = [BRIDGED_ID_PROPERTY, BRIDGED_TIME_PROPERTY];
    let [user, upstream @ ..] = UPSTREAM_PROPERTIES;
    // Only a node that salts its ids has removed a publisher's own properties with these names.
    let is_salted = || value_of(BRIDGED_ID_PROPERTY).is_some_and(|id| is_id_salted(id, cluster));
    let is_trusted = !trusted_users.is_empty()
        && value_of(user).is_some_and(|user| trusted_users.iter().any(|trusted| trusted == user))
        && is_salted();
    for (name, source) in names
        .into_iter()
        .zip(if is_trusted { upstream } else { names })
    {
        if let Some(value) = value_of(source) {
            append_pair(out, name, value.as_bytes());
        }
    }
}

/// The filter that reads a stream. A new bridge begins at the oldest message, so the stream can be added first.
pub(super) fn filter_of(stream: &str) -> String {
    format!("$stream/{stream}@earliest")
}

/// The [`Entry::id`] of a bridge with a stream.
pub(super) fn id_of(bridge: &str, stream: &str) -> String {
    let kind = &STREAM_BRIDGE_PREFIX[RESERVED_PREFIX.len()..];
    format!("{kind}{bridge}:{stream}")
}

impl Entry {
    /// Makes the entry send from a stream. `former` is a second copy of it.
    ///
    /// # Errors
    /// The entry cannot have a stream.
    pub fn sending_from(
        self,
        stream: &str,
        mut former: Entry,
        options: StreamOptions,
    ) -> Result<Entry, String> {
        if StreamFilter::is_one(&self.filter) {
            return Err(
                "local.topic_filter: write the topics here, and the stream in stream".into(),
            );
        }
        former.supply = Supply::FormerQueue(stream.to_owned());
        Ok(Entry {
            id: id_of(&self.bridge, stream),
            // A broker may pass on QoS 2 only at PUBREL, so that a later message with QoS 1 would overtake it.
            qos: self.qos.or(Some(QoS::AtLeastOnce)),
            supply: Supply::Stream {
                name: stream.to_owned(),
                former: Arc::new(former),
                options,
            },
            ..self
        })
    }

    /// The stream that the entry reads, or that replaces its queue.
    pub fn stream(&self) -> Option<&str> {
        match &self.supply {
            Supply::Stream { name, .. } | Supply::FormerQueue(name) => Some(name),
            Supply::Queue | Supply::QueueBesideStream => None,
        }
    }

    /// The same entry without its stream, if it has one.
    pub fn former(&self) -> Option<&Arc<Entry>> {
        match &self.supply {
            Supply::Stream { former, .. } => Some(former),
            _ => None,
        }
    }

    pub fn retry_policy(&self) -> RetryPolicy {
        match &self.supply {
            Supply::Stream { options, .. } => options.retry_policy,
            _ => RetryPolicy::Never,
        }
    }

    pub fn reads_stream(&self) -> bool {
        self.former().is_some()
    }

    /// The former entry, while it has a session. A node with an older file can bring that session back. If the
    /// entry is leaving, that session is its successor's.
    pub fn unfinished_former(&self, host: &dyn Host) -> Option<&Arc<Entry>> {
        if self.is_leaving {
            return None;
        }
        self.former()
            .filter(|former| host.session(&former.local_client_id()).is_some())
    }

    pub fn filters(&self) -> impl Iterator<Item = &str> {
        let plain = self.prefixed.is_none().then_some(&*self.filter);
        let prefixed = self.prefixed.iter().flatten();
        prefixed.map(|one| &*one.filter).chain(plain)
    }

    /// Whether a message of the source is one of the entry's.
    pub fn wants(&self, name: &str) -> bool {
        self.filters()
            .any(|filter| topic::matches(without_share(filter), name))
    }

    /// The entry that sends a message of the source: this one, or one whose session it has inherited. `None`: the message
    /// is one of the stream's other topics.
    pub fn sender_of<'e>(
        &'e self,
        inherited: &'e [Arc<Entry>],
        publish: &Publish<'_>,
    ) -> Option<&'e Entry> {
        let is_of_own_subscription = inherited.is_empty() && !self.reads_stream();
        if is_of_own_subscription || self.wants(publish.topic) {
            return Some(self);
        }
        let was_in_force = |old: &Entry| {
            let until_ms = old.recipe.replaced_at_ms.filter(|_| old.reads_stream());
            until_ms.is_none_or(|until_ms| Stored::of(publish).at_ms <= until_ms)
        };
        let mut earlier = inherited.iter().map(Arc::as_ref);
        let old = earlier.rfind(|old| old.wants(publish.topic) && was_in_force(old));
        old.or((!self.reads_stream()).then_some(self))
    }

    /// The reason why the stream does not bring all messages of the entry. `known` is `None` for a missing stream.
    pub fn stream_problem(&self, known: Option<&KnownStream>) -> Option<String> {
        let name = self.stream()?;
        let Some(known) = known else {
            return Some(format!(
                "its stream {name} does not exist; add it with raftmq ctl stream add {name} --topic FILTER",
                name = shell_word(&name)
            ));
        };
        let is_captured = |filter: &str| known.filters.iter().any(|it| topic::covers(it, filter));
        let lacking = self.filters().find(|it| *it != "#" && !is_captured(it))?;
        Some(format!(
            "its stream {name} does not capture all of {lacking:?}, and the other topics are never sent; change the \
             stream or the filter, where \"#\" stands for the whole stream"
        ))
    }
}
