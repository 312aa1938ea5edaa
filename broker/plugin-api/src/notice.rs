//! Notices for plugins: every step of a client, its session and its messages, in full.
//!
//! The events of the HTTP API's tail are for people and travel between nodes. A notice is for a plugin on the same
//! node, and has all fields of the corresponding RMQTT hook. A notice copies its message, so it is built only if a
//! plugin wants this kind with this topic ([`Interest`]).

use futures::future::{BoxFuture, JoinAll, join_all};
use parking_lot::RwLock;
use raftmq_mqtt::{
    codec::{ReasonCode, Version},
    publication::{Origin, Publication},
    topic,
};
use raftmq_proto::v1;
use raftmq_telemetry::event::EventClient;
use std::sync::{
    Arc,
    atomic::{AtomicU32, Ordering::Relaxed},
};

/// The kinds of notices, under the names that users of RMQTT know.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum NoticeKind {
    /// A CONNECT has been read.
    ClientConnect,
    /// The CONNECT is answered with CONNACK.
    ClientConnack,
    /// The client is connected.
    ClientConnected,
    /// The connection has ended.
    ClientDisconnected,
    /// A SUBSCRIBE requests a topic filter, before authorization.
    ClientSubscribe,
    /// An UNSUBSCRIBE names a topic filter.
    ClientUnsubscribe,
    /// A session has begun.
    SessionCreated,
    /// A session has ended.
    SessionTerminated,
    /// A subscription has been added to a session.
    SessionSubscribed,
    /// A subscription has been removed from a session.
    SessionUnsubscribed,
    /// A message has been accepted, and is about to be routed.
    MessagePublish,
    /// A message has been sent to a subscriber for the first time.
    MessageDelivered,
    /// A subscriber has acknowledged a message.
    MessageAcked,
    /// A message for a subscriber has been dropped.
    MessageDropped,
    /// A message has been queued for an offline subscriber.
    OfflineMessage,
}

impl NoticeKind {
    /// All kinds.
    pub const ALL: [NoticeKind; 15] = [
        Self::ClientConnect,
        Self::ClientConnack,
        Self::ClientConnected,
        Self::ClientDisconnected,
        Self::ClientSubscribe,
        Self::ClientUnsubscribe,
        Self::SessionCreated,
        Self::SessionTerminated,
        Self::SessionSubscribed,
        Self::SessionUnsubscribed,
        Self::MessagePublish,
        Self::MessageDelivered,
        Self::MessageAcked,
        Self::MessageDropped,
        Self::OfflineMessage,
    ];

    /// The name of the kind.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::ClientConnect => "client_connect",
            Self::ClientConnack => "client_connack",
            Self::ClientConnected => "client_connected",
            Self::ClientDisconnected => "client_disconnected",
            Self::ClientSubscribe => "client_subscribe",
            Self::ClientUnsubscribe => "client_unsubscribe",
            Self::SessionCreated => "session_created",
            Self::SessionTerminated => "session_terminated",
            Self::SessionSubscribed => "session_subscribed",
            Self::SessionUnsubscribed => "session_unsubscribed",
            Self::MessagePublish => "message_publish",
            Self::MessageDelivered => "message_delivered",
            Self::MessageAcked => "message_acked",
            Self::MessageDropped => "message_dropped",
            Self::OfflineMessage => "offline_message",
        }
    }

    /// The kind with this name.
    pub fn parse(name: &str) -> Option<NoticeKind> {
        Self::ALL.into_iter().find(|kind| kind.as_str() == name)
    }

    /// Whether notices of this kind have a topic name or filter.
    pub fn has_topic(self) -> bool {
        self >= Self::MessagePublish
            || matches!(
                self,
                Self::ClientSubscribe
                    | Self::ClientUnsubscribe
                    | Self::SessionSubscribed
                    | Self::SessionUnsubscribed
            )
    }
}

/// One event for plugins.
#[derive(Clone, Debug)]
pub struct Notice {
    /// The node on which the event happened.
    pub node_id: u64,
    /// The time of the event, in Unix milliseconds.
    pub at_ms: u64,
    /// The client concerned; for a published message, the publisher. `None` for a message that was dropped before its
    /// subscriber was known.
    pub client: Option<EventClient>,
    /// The event itself.
    pub what: What,
}

/// The kind of an event, with its details.
#[derive(Clone, Debug)]
pub enum What {
    /// See [`NoticeKind::ClientConnect`].
    Connect(Introduction),
    /// See [`NoticeKind::ClientConnack`].
    Connack(Introduction, ReasonCode),
    /// See [`NoticeKind::ClientConnected`].
    Connected {
        /// The parameters of CONNECT.
        introduction: Introduction,
        /// The claim of the connection. Later connections of a client have higher epochs.
        epoch: u64,
        /// Session Present of CONNACK.
        session_present: bool,
        /// The User Properties of CONNECT; MQTT 5 only.
        user_properties: Vec<(String, String)>,
    },
    /// See [`NoticeKind::ClientDisconnected`].
    Disconnected {
        /// As in [`What::Connected`].
        epoch: u64,
        /// The cause, in words.
        reason: String,
    },
    /// See [`NoticeKind::ClientSubscribe`].
    Subscribe(v1::Subscription),
    /// See [`NoticeKind::ClientUnsubscribe`].
    Unsubscribe(v1::Subscription),
    /// See [`NoticeKind::SessionCreated`].
    SessionCreated {
        /// The session's start, in Unix milliseconds.
        created_at_ms: u64,
    },
    /// See [`NoticeKind::SessionTerminated`].
    SessionTerminated {
        /// The cause, in words.
        reason: String,
    },
    /// See [`NoticeKind::SessionSubscribed`].
    SessionSubscribed(v1::Subscription),
    /// See [`NoticeKind::SessionUnsubscribed`].
    SessionUnsubscribed(v1::Subscription),
    /// See [`NoticeKind::MessagePublish`].
    Publish(Copied),
    /// See [`NoticeKind::MessageDelivered`].
    Delivered(Copied),
    /// See [`NoticeKind::MessageAcked`].
    Acked(Copied),
    /// See [`NoticeKind::MessageDropped`].
    Dropped {
        /// The dropped message.
        copy: Copied,
        /// The cause, in words.
        reason: &'static str,
    },
    /// See [`NoticeKind::OfflineMessage`].
    Offline(Copied),
}

/// The parameters of a CONNECT.
#[derive(Clone, Copy, Debug)]
pub struct Introduction {
    /// The MQTT version.
    pub version: Version,
    /// Clean Start, or Clean Session before MQTT 5.
    pub clean_start: bool,
    /// Keep Alive; 0 turns it off.
    pub keep_alive_seconds: u16,
}

/// A message with the fields that are specific to one copy of it.
#[derive(Clone, Debug)]
pub struct Copied {
    /// The fields that all copies share.
    pub message: Arc<NoticedMessage>,
    /// 0 to 2.
    pub qos: u8,
    /// The RETAIN flag.
    pub retain: bool,
    /// The DUP flag.
    pub dup: bool,
    /// 0 if the copy has no packet identifier.
    pub packet_id: u16,
}

/// The message of a notice, shared by all notices about its copies.
#[derive(Debug)]
pub struct NoticedMessage {
    /// The topic name.
    pub topic: String,
    /// The payload.
    pub payload: Vec<u8>,
    /// The kind of publisher.
    pub origin: Origin,
    /// The publisher's client identifier, or empty if there is none.
    pub publisher: String,
    /// The time at which this node received the message, in Unix milliseconds.
    pub taken_at_ms: u64,
    /// The only receiver, if the publisher has addressed one client.
    pub addressee: Option<String>,
}

impl NoticedMessage {
    /// Copies a publication.
    pub fn new(publication: &Publication<'_>, taken_at_ms: u64) -> Arc<NoticedMessage> {
        let target = publication.target.filter(|target| target.group.is_empty());
        Arc::new(NoticedMessage {
            topic: publication.topic.to_owned(),
            payload: publication.payload.to_vec(),
            origin: publication.origin,
            publisher: publication.publisher.to_owned(),
            addressee: target.map(|target| target.client_id.to_owned()),
            taken_at_ms: publication
                .expiry
                .map_or(taken_at_ms, |expiry| expiry.received_at_ms),
        })
    }

    /// Copies a publication for notices about its delivery. Returns `None` for the broker's own messages: as in RMQTT,
    /// only their publication is reported.
    pub fn of(publication: &Publication<'_>, taken_at_ms: u64) -> Option<Arc<NoticedMessage>> {
        (publication.origin != Origin::System).then(|| Self::new(publication, taken_at_ms))
    }
}

impl Notice {
    /// The kind of the notice.
    pub fn kind(&self) -> NoticeKind {
        match &self.what {
            What::Connect(_) => NoticeKind::ClientConnect,
            What::Connack(..) => NoticeKind::ClientConnack,
            What::Connected { .. } => NoticeKind::ClientConnected,
            What::Disconnected { .. } => NoticeKind::ClientDisconnected,
            What::Subscribe(_) => NoticeKind::ClientSubscribe,
            What::Unsubscribe(_) => NoticeKind::ClientUnsubscribe,
            What::SessionCreated { .. } => NoticeKind::SessionCreated,
            What::SessionTerminated { .. } => NoticeKind::SessionTerminated,
            What::SessionSubscribed(_) => NoticeKind::SessionSubscribed,
            What::SessionUnsubscribed(_) => NoticeKind::SessionUnsubscribed,
            What::Publish(_) => NoticeKind::MessagePublish,
            What::Delivered(_) => NoticeKind::MessageDelivered,
            What::Acked(_) => NoticeKind::MessageAcked,
            What::Dropped { .. } => NoticeKind::MessageDropped,
            What::Offline(_) => NoticeKind::OfflineMessage,
        }
    }

    /// The topic name or filter of the notice, if any.
    pub fn topic(&self) -> Option<&str> {
        match &self.what {
            What::Subscribe(of)
            | What::Unsubscribe(of)
            | What::SessionSubscribed(of)
            | What::SessionUnsubscribed(of) => Some(&of.filter),
            _ => self.copy().map(|copy| &*copy.message.topic),
        }
    }

    /// The message of the notice, if any.
    pub fn copy(&self) -> Option<&Copied> {
        match &self.what {
            What::Publish(copy)
            | What::Delivered(copy)
            | What::Acked(copy)
            | What::Offline(copy)
            | What::Dropped { copy, .. } => Some(copy),
            _ => None,
        }
    }

    /// Whether the notice is about one of the broker's own messages.
    pub fn is_of_system(&self) -> bool {
        let copy = self.copy();
        copy.is_some_and(|copy| copy.message.origin == Origin::System)
    }

    /// The approximate size in memory.
    pub fn size_bytes(&self) -> usize {
        let texts = match &self.what {
            What::Disconnected { reason, .. } | What::SessionTerminated { reason } => reason.len(),
            What::Connected {
                user_properties: properties,
                ..
            } => properties
                .iter()
                .map(|(name, value)| name.len() + value.len())
                .sum(),
            _ => self.topic().map_or(0, str::len),
        };
        let payload = self.copy().map_or(0, |copy| copy.message.payload.len());
        let client = self.client.as_ref().map_or(0, |c| c.client_id.len());
        size_of::<Self>() + texts + payload + client
    }
}

/// The notices that a plugin wants.
#[derive(Clone, Debug, Default)]
pub struct Interest {
    kinds: u32,
    /// Topic filters by kind. `None` matches every topic.
    topics: [Option<Vec<String>>; NoticeKind::ALL.len()],
}

impl Interest {
    /// Adds a kind, for all topics (`None`) or for the topics that match one of `filters`. The topic filter of a
    /// subscription is matched as if it were a topic name.
    pub fn add(&mut self, kind: NoticeKind, filters: Option<&[String]>) {
        let is_new = !self.has(kind);
        self.kinds |= bit(kind);
        let wanted = &mut self.topics[kind as usize];
        match (filters, wanted.as_mut()) {
            (None, _) => *wanted = None,
            (Some(more), None) if is_new => *wanted = Some(more.to_vec()),
            (Some(more), Some(wanted)) => wanted.extend_from_slice(more),
            (Some(_), None) => {}
        }
    }

    /// Whether any notices of this kind are wanted.
    pub fn has(&self, kind: NoticeKind) -> bool {
        self.kinds & bit(kind) != 0
    }

    /// Whether a notice of this kind with this topic is wanted.
    pub fn wants(&self, kind: NoticeKind, name: Option<&str>) -> bool {
        let matches = |filters: &Vec<String>| {
            name.is_some_and(|name| filters.iter().any(|filter| topic::matches(filter, name)))
        };
        self.has(kind) && self.topics[kind as usize].as_ref().is_none_or(matches)
    }
}

fn bit(kind: NoticeKind) -> u32 {
    1 << kind as u32
}

/// A plugin that receives notices.
pub trait NoticeListener: Send + Sync {
    /// The notices that the plugin wants.
    fn interest(&self) -> &Interest;

    /// Receives the notices of one turn of one shard, which may include notices that only other plugins want. Runs
    /// within that turn, so it must neither block nor do the work itself.
    fn receive(&self, notices: &[Arc<Notice>]);

    /// Whether the plugin can queue many more notices. Only callers that can wait check this.
    fn has_room(&self) -> bool;

    /// Resolves when the plugin has passed on the notices that it has received so far. The caller sets a deadline.
    fn flushed(&self) -> BoxFuture<'static, ()>;
}

/// All plugins that receive notices, and a listener of the node itself.
#[derive(Default)]
pub struct NoticeListeners {
    /// The kinds that the plugins or the guest want.
    kinds: AtomicU32,
    all: Vec<Arc<dyn NoticeListener>>,
    guest: RwLock<Option<Arc<dyn NoticeListener>>>,
}

impl NoticeListeners {
    /// Adds a plugin, unless it wants nothing.
    pub fn add(&mut self, listener: Arc<dyn NoticeListener>) {
        let kinds = listener.interest().kinds;
        if kinds != 0 {
            *self.kinds.get_mut() |= kinds;
            self.all.push(listener);
        }
    }

    pub(super) fn guest(&self) -> Option<Arc<dyn NoticeListener>> {
        self.guest.read().clone()
    }

    pub(super) fn set_guest(&self, guest: Option<Arc<dyn NoticeListener>>) {
        let all = self.all.iter().chain(&guest);
        let kinds = all.fold(0, |kinds, it| kinds | it.interest().kinds);
        *self.guest.write() = guest;
        self.kinds.store(kinds, Relaxed);
    }

    /// Whether any notices of this kind are wanted: one comparison.
    #[inline(always)]
    pub fn have(&self, kind: NoticeKind) -> bool {
        self.kinds.load(Relaxed) & bit(kind) != 0
    }

    /// Whether a notice of this kind with this topic is wanted.
    #[inline(always)]
    pub fn want(&self, kind: NoticeKind, topic: Option<&str>) -> bool {
        self.have(kind) && self.any_wants(kind, topic)
    }

    #[inline(never)]
    fn any_wants(&self, kind: NoticeKind, topic: Option<&str>) -> bool {
        let wants = |it: &Arc<dyn NoticeListener>| it.interest().wants(kind, topic);
        self.all.iter().any(wants) || self.guest.read().iter().any(wants)
    }

    /// Whether every plugin can queue many more notices.
    pub fn have_room(&self) -> bool {
        self.all.iter().all(|listener| listener.has_room())
    }

    /// See [`NoticeListener::flushed`]. Leaves out the plugins that do not report the end of a connection.
    pub fn flushed(&self) -> JoinAll<BoxFuture<'static, ()>> {
        let concerned = self
            .all
            .iter()
            .filter(|l| l.interest().has(NoticeKind::ClientDisconnected));
        join_all(concerned.map(|listener| listener.flushed()))
    }

    /// Passes the notices to every plugin.
    pub fn notify(&self, notices: &[Arc<Notice>]) {
        let guest = self.guest();
        let all = self.all.iter().chain(&guest);
        all.for_each(|listener| listener.receive(notices));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_kind_is_wanted_with_the_topics_of_all_rules_together() {
        let mut interest = Interest::default();
        let kind = NoticeKind::MessagePublish;
        assert!(!interest.wants(kind, Some("a/b")));
        interest.add(kind, Some(&["a/#".to_owned()]));
        interest.add(kind, Some(&["b".to_owned()]));
        for (name, wanted) in [("a/b", true), ("b", true), ("c", false)] {
            assert_eq!(interest.wants(kind, Some(name)), wanted, "{name}");
        }
        interest.add(kind, None);
        interest.add(kind, Some(&["a/#".to_owned()]));
        assert!(interest.wants(kind, Some("c")));
        assert!(!interest.wants(NoticeKind::MessageAcked, Some("c")));
    }

    #[test]
    fn every_kind_is_found_by_its_name() {
        for kind in NoticeKind::ALL {
            assert_eq!(NoticeKind::parse(kind.as_str()), Some(kind));
        }
        assert_eq!(NoticeKind::parse("client"), None);
    }

    #[test]
    fn delivery_of_the_brokers_own_messages_creates_no_notice() {
        let system = Publication {
            topic: "$SYS/brokers",
            payload: b"",
            properties: b"",
            qos: raftmq_mqtt::codec::QoS::AtMostOnce,
            retain: false,
            expiry: None,
            origin: Origin::System,
            publisher: "",
            target: None,
        };
        assert!(NoticedMessage::of(&system, 0).is_none());
        let of_client = Publication {
            origin: Origin::Client,
            ..system
        };
        assert!(NoticedMessage::of(&of_client, 0).is_some());
    }
}
