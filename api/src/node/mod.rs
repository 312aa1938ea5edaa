//! One node as the HTTP API sees it: the state that only the node itself knows.
//!
//! The replicated table has the sessions, their nodes and their subscriptions. Queries for live state (queue lengths,
//! load, counters) and actions inside a session go to the node concerned through [`Node`]. The local node implements
//! it, and so does [`PeerNode`], the client of [`query_server`]: a handler cannot tell them apart.

mod client_order;
mod episode_role;
mod feed;
mod history;
mod order;
mod page;
mod peer;
mod plugin;
mod queries;
mod query;
mod search;
mod service;
mod timeline;

use std::net::IpAddr;
use std::time::Duration;

use futures::{future::BoxFuture, stream::BoxStream};
use raftmq_mqtt::consent::UnreadLoss;
pub use raftmq_proto::v1::{AbsentMember, ShareGroupState};
pub use raftmq_proto::v1::{
    AclVerdict, Arrivals, Backlog, CertificateState, ClientLoss, DrainProgress, DrainReply,
    ExplainReply, ExplainedGroup, ExplainedStream, ExplainedSubscriber, FlushState, InspectReply,
    LinkState, LiveSubscriber, MemberState, MemoryPart, MemoryState, QueueMark, QueuesState,
    ShareMemberState, TakeoverCount,
};
pub use raftmq_proto::v1::{
    AdminPublication, BrokerReply, ClientFilter, ClientPlace, ClientRow, FeaturesReply,
    IdempotencyKey, KeyUse, LinkVitals, LogChange, LogReply, Machine, NodeReply, PublishProperties,
    UserProperty, VitalsReply, WillRow,
};
pub use raftmq_proto::v1::{
    CertificateRole, ClaimConnector, ConnectorRun, ConnectorTestReply, TlsCertificate, TlsUsage,
    UncheckedClient, UncheckedReply,
};
pub use raftmq_proto::v1::{ClientHistoryReply, MessagesReply, NodeDelay, WatchedMessage};
pub use raftmq_proto::v1::{RebalanceOrder, RebalanceState, disconnect_request::Selection};
pub use raftmq_proto::v1::{SettingsReply, Timeline, TrafficReply};
use raftmq_proto::versions::{Speaker, Spoken};
use raftmq_store::Dialer;

pub use client_order::{ClientField, ClientOrder};
pub(crate) use episode_role::{DRAINING, Role, STOP_REQUESTED};
pub use history::{HistoryQuery, decode_samples, encode_next_sample, encode_samples};
pub use order::{Direction, Order, OrderField};
pub(crate) use page::merge;
pub use page::{ClientPage, PageBuilder};
pub use peer::PeerNode;
pub(crate) use peer::{HAS_NOT_JOINED, PROBE_TIMEOUT};
pub use plugin::{PluginCommand, PluginNotice, PluginNoticeKind, PluginRow};
pub use queries::Node;
pub use query::ClientQuery;
pub(crate) use query::{shown_username, split_address};
pub use search::{ClientFacts, Owners, PIECE_SESSIONS, Piece, Search, Sessions, Visitor};
pub use service::query_server;
pub use timeline::TimelineRecorder;
pub(crate) use timeline::state_condition;

use raftmq_telemetry::event::Told;

/// The events of one node, from the moment it was asked. It ends with an error when the node is
/// lost; it never ends by itself.
pub type EventFeed = BoxStream<'static, Result<Told, NodeError>>;

/// Batches of the messages that are published on one node, several a second, also empty ones. It ends like an
/// [`EventFeed`].
pub type MessageFeed = BoxStream<'static, Result<MessagesReply, NodeError>>;

/// The future result of a query.
pub type Answer<'a, T> = BoxFuture<'a, Result<T, NodeError>>;

/// The publication to explain.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ExplainQuestion {
    /// A valid topic name.
    pub topic: String,
    /// Client identifier of the publisher; empty if unspecified.
    pub publisher: String,
    /// The publisher's user name, for access rules, if it is not connected.
    pub username: Option<String>,
    /// The publisher's address, for access rules; `None` if unknown.
    pub ip_address: Option<IpAddr>,
    /// Maximum number of subscribers, members of share groups included; at least 1.
    pub limit: u32,
    /// The topic has been rewritten and stripped of its delay already.
    pub as_routed: bool,
    /// With `as_routed`: the only receiver, if the topic name addressed one client.
    pub addressee: Option<String>,
}

/// Why a node gave no answer.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum NodeError {
    /// The node could not be reached. The request may still have taken effect.
    #[error("{node}: {cause}")]
    Unreachable {
        /// The node, and the gRPC code if there is one.
        node: String,
        /// The words of the operating system or of the node.
        cause: String,
        /// Whether the TLS handshake has failed.
        is_tls: bool,
    },
    /// The node, named first, did not answer in this time. The request may still have taken effect.
    #[error("{0} did not answer in {1:?}")]
    Late(String, Duration),
    /// The node runs, but belongs to no cluster.
    #[error("{0}")]
    NotJoined(String),
    /// The node runs, but has no version of the protocol in common with this one.
    #[error("{0}")]
    Incompatible(String),
    /// The node answers, but does not serve now (no lease, starting, draining).
    #[error("{0}")]
    NotServing(String),
    /// The node owns no session of that client.
    #[error("there is no client with this identifier")]
    UnknownClient,
    /// The node has no such plugin.
    #[error("there is no plugin with this name")]
    UnknownPlugin,
    /// The session exists, but its client is not connected.
    #[error("the client is offline")]
    ClientOffline,
    /// The node rejected the request as invalid.
    #[error("{0}")]
    Refused(String),
    /// The message is larger than the node can store. Nothing was done.
    #[error("{0}")]
    TooLarge(String),
    /// The replicated table has no room. Nothing was done.
    #[error("{0}")]
    TableFull(String),
    /// Nobody has got the message, because the queues of its subscribers are full.
    #[error("{0}")]
    QueuesFull(String),
    /// The change needs consent. Nothing was done.
    #[error(transparent)]
    LosesUnread(UnreadLoss),
    /// Some node that must store the message could not; others may have it.
    #[error("{0}")]
    NotKept(String),
    /// The node failed.
    #[error("{0}")]
    Failed(String),
}

/// This node's identity: the sender of requests to peers, and the required recipient of their requests.
#[derive(Debug)]
pub struct Identity {
    speaker: Speaker,
    cluster_id: std::sync::OnceLock<String>,
    dialer: Dialer,
}

impl Identity {
    /// A node that has not joined a cluster yet: it neither asks nor answers.
    pub fn new(node_id: u64) -> Self {
        Self {
            speaker: Speaker {
                node_id,
                versions: Spoken::OWN,
                program: env!("CARGO_PKG_VERSION").to_owned(),
            },
            cluster_id: std::sync::OnceLock::new(),
            dialer: Dialer::default(),
        }
    }

    /// Sets the source of the channels to peers, which holds this node's certificate.
    #[must_use]
    pub fn dialing(mut self, dialer: Dialer) -> Self {
        self.dialer = dialer;
        self
    }

    /// Overrides the supported versions of the protocol between nodes, for tests.
    #[must_use]
    pub fn speaking(mut self, versions: Spoken) -> Self {
        self.speaker.versions = versions;
        self
    }

    /// The cluster's identifier, known from the moment the node belongs to it. It never changes:
    /// a later call has no effect.
    pub fn set_cluster_id(&self, cluster_id: impl Into<String>) {
        let _ = self.cluster_id.set(cluster_id.into());
    }

    /// This node's identifier.
    pub fn node_id(&self) -> u64 {
        self.speaker.node_id
    }

    /// The versions that this node announces to peers.
    pub(crate) fn speaker(&self) -> &Speaker {
        &self.speaker
    }

    /// The cluster's identifier; `None` before the node belongs to a cluster.
    pub fn cluster_id(&self) -> Option<&str> {
        self.cluster_id.get().map(String::as_str)
    }
}
