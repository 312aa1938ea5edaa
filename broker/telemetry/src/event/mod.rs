//! Live client events: connects, refusals, disconnects, takeovers, drops, subscriptions.
//!
//! Unlike counters, events name the client and the reason. Delivery is best effort: every queue on the way is bounded,
//! the broker never waits for a reader, and events that do not fit are counted ([`Told::Skipped`]). `GET /api/v1/tail`
//! shows the events of all nodes.

mod administrator;
mod budget;
mod filter;
mod wire;

use std::borrow::Cow;
use std::net::SocketAddr;
use std::sync::Arc;

pub use administrator::{administrator, as_administrator};
pub use budget::Budget;
pub use filter::EventFilter;

/// Something that happened to one client on one node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Event {
    /// The node where it happened.
    pub node_id: u64,
    /// The time by that node's clock, in Unix milliseconds.
    pub at_ms: u64,
    /// The affected client.
    pub client: EventClient,
    /// The kind and its details.
    pub kind: EventKind,
}

impl Event {
    /// Approximate memory use, in bytes.
    pub fn size_bytes(&self) -> usize {
        let username = self.client.username.as_ref().map_or(0, |name| name.len());
        let texts = match &self.kind {
            EventKind::Disconnected { reason, .. } | EventKind::Refused { reason, .. } => {
                reason.len()
            }
            EventKind::Denied { topic, reason, .. } => topic.len() + reason.len(),
            EventKind::Traced(step) => step.size_bytes(),
            kind => kind.topic().map_or(0, str::len),
        };
        size_of::<Self>() + self.client.client_id.len() + username + texts
    }
}

/// The client of an event.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EventClient {
    /// Client identifier.
    pub client_id: Arc<str>,
    /// User name; `None`: none given, or the client is not connected.
    pub username: Option<Arc<str>>,
    /// Remote address; `None` if the client is not connected.
    pub peer: Option<SocketAddr>,
}

/// The kind of an event, with its details.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum EventKind {
    /// CONNACK with success was sent.
    Connected {
        /// Protocol level of CONNECT: 3, 4 or 5.
        protocol_version: u8,
        /// Whether a session was resumed.
        session_present: bool,
        /// The claim by which the node owns the session.
        epoch: u64,
    },
    /// The broker refused a client. The client identifier is empty when the broker could not read one.
    Refused {
        /// Human-readable reason.
        reason: String,
        /// The MQTT 5 reason code, even if it was not sent to the client; `None` if the client did not speak MQTT.
        reason_code: Option<u8>,
    },
    /// The connection ended.
    Disconnected {
        /// Human-readable reason.
        reason: String,
        /// Reason code of the broker's DISCONNECT; `None` if the broker did not end the connection.
        reason_code: Option<u8>,
    },
    /// Another CONNECT with the same identifier took over from a connection. The node that had the connection reports
    /// this event, and also the disconnect.
    TakenOver {
        /// The claim that lost the session.
        previous: ClaimName,
        /// The claim that owns the session now.
        new: ClaimName,
    },
    /// Messages were not delivered. Reported at most once a second for each client, topic and reason.
    Dropped {
        /// The name of a [`LossReason`](crate::counters::LossReason).
        reason: Cow<'static, str>,
        /// Topic name; `None` for messages dropped from a queue, whose topic is unknown.
        topic: Option<String>,
        /// Number of messages.
        count: u64,
    },
    /// SUBACK granted a topic filter.
    Subscribed {
        /// Topic filter without `$share/<group>/`.
        filter: String,
        /// Share group.
        share: Option<String>,
        /// Granted QoS, 0 to 2.
        qos: u8,
    },
    /// A subscription was removed.
    Unsubscribed {
        /// Topic filter without `$share/<group>/`.
        filter: String,
        /// Share group.
        share: Option<String>,
    },
    /// Access rules have denied messages. Reported at most once a second for each client, topic and action.
    Denied {
        /// `publish` or `receive`.
        action: Cow<'static, str>,
        /// Topic name.
        topic: String,
        /// The rule, in words.
        reason: String,
        /// Number of messages.
        count: u64,
    },
    /// A packet, or a step of a message. Only a filter that names this kind gets it, because it can have a payload.
    Traced(Box<TraceStep>),
}

/// See [`EventKind::Traced`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TraceStep {
    /// `received` or `sent` for a packet. For a message: `routed`, `queued`, `delivered`, `acknowledged`, `withheld` or
    /// `dropped`.
    pub step: Cow<'static, str>,
    /// The topic name of the message.
    pub topic: Option<String>,
    /// The publisher, if the event's client is a subscriber.
    pub publisher: Option<String>,
    /// The packet or the result, in words.
    pub detail: String,
    /// The start of the payload.
    pub payload: Option<Vec<u8>>,
}

impl TraceStep {
    fn size_bytes(&self) -> usize {
        let texts = self
            .topic
            .iter()
            .chain(&self.publisher)
            .chain([&self.detail]);
        size_of::<Self>()
            + texts.map(String::len).sum::<usize>()
            + self.payload.as_ref().map_or(0, Vec::len)
    }
}

/// A claim of a session: its node, and its position in the replicated log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ClaimName {
    /// Node.
    pub node_id: u64,
    /// Epoch.
    pub epoch: u64,
}

/// The kinds of events by name, as filters and rows write them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "EventKind says what they are")]
pub enum EventName {
    Connected,
    Disconnected,
    TakenOver,
    Dropped,
    Subscribed,
    Unsubscribed,
    Refused,
    Denied,
    Traced,
}

impl EventName {
    /// All kinds, except the steps of a trace.
    pub const ALL: [EventName; 8] = [
        Self::Connected,
        Self::Disconnected,
        Self::TakenOver,
        Self::Dropped,
        Self::Subscribed,
        Self::Unsubscribed,
        Self::Refused,
        Self::Denied,
    ];

    /// The name used in filters and rows.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Connected => "connected",
            Self::Refused => "refused",
            Self::Disconnected => "disconnected",
            Self::TakenOver => "taken_over",
            Self::Dropped => "dropped",
            Self::Subscribed => "subscribed",
            Self::Unsubscribed => "unsubscribed",
            Self::Denied => "denied",
            Self::Traced => "traced",
        }
    }

    /// The kind with this name, among [`EventName::ALL`].
    pub fn parse(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|kind| kind.as_str() == name)
    }
}

impl EventKind {
    /// The name of this kind.
    pub fn name(&self) -> EventName {
        match self {
            Self::Connected { .. } => EventName::Connected,
            Self::Refused { .. } => EventName::Refused,
            Self::Disconnected { .. } => EventName::Disconnected,
            Self::TakenOver { .. } => EventName::TakenOver,
            Self::Dropped { .. } => EventName::Dropped,
            Self::Subscribed { .. } => EventName::Subscribed,
            Self::Unsubscribed { .. } => EventName::Unsubscribed,
            Self::Denied { .. } => EventName::Denied,
            Self::Traced(_) => EventName::Traced,
        }
    }

    /// The topic name or topic filter that it is about.
    pub fn topic(&self) -> Option<&str> {
        match self {
            Self::Dropped { topic, .. } => topic.as_deref(),
            Self::Denied { topic, .. } => Some(topic),
            Self::Traced(step) => step.topic.as_deref(),
            Self::Subscribed { filter, .. } | Self::Unsubscribed { filter, .. } => Some(filter),
            _ => None,
        }
    }
}

/// One item of a listener's feed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Told {
    /// An event.
    Event(Arc<Event>),
    /// This many matching events were skipped.
    Skipped(u64),
}
