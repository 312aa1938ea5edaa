//! The replicated table as the handlers read it.
//!
//! Lists are read in pieces ([`PIECE_ROWS`]) and the task yields between them: a list of a
//! million subscriptions must hold up neither the table's writer nor the runtime.

pub(crate) mod cleanup;
pub mod commands;
pub mod connectors;
pub(crate) mod fillers;
pub mod streams;

use std::collections::BTreeMap;
use std::io::{Read, Seek};
use std::sync::Arc;

use bytes::Bytes;
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use raftmq_accounts::{Accounts, Directory};
use raftmq_api_types::{BackupExtent, ImportOptions, ImportReport};
use raftmq_store::health::NodeHealth;
use raftmq_store::{
    MembershipChange, MembershipError, Mode,
    table::{Ban, BanOf, Direction, Lists},
};

use crate::node::{ClientRow, PublishProperties, Sessions};
use crate::replicated::cleanup::{CleanupError, OfflineChange, QueuePiece};
use crate::replicated::fillers::{Backlogged, Filler};

/// Subscriptions or routes read per piece.
pub const PIECE_ROWS: usize = 512;

/// Retained messages scanned per piece.
pub const PIECE_RETAINED: usize = 512;

/// The bytes of a backup file.
pub type BackupStream = BoxStream<'static, std::io::Result<Bytes>>;

/// The handlers' interface to the replicated state.
pub trait ReplicatedView: Send + Sync + 'static {
    /// The log index up to which this node has applied.
    fn applied_index(&self) -> u64;
    /// All nodes that the table knows, in ascending order of identifier.
    fn nodes(&self) -> Vec<KnownNode>;
    /// The sizes and last changes of the lists.
    fn lists(&self) -> Lists;
    /// The number of messages that wait in the queues of all offline sessions.
    fn queued_for_offline(&self) -> u64;
    /// The number of subscriptions in a scope.
    fn subscription_count(&self, scope: &SubscriptionScope) -> usize;
    /// One client's session.
    fn session(&self, client_id: &str) -> Option<KnownSession>;
    /// All sessions, for a search.
    fn sessions(&self) -> &dyn Sessions;
    /// At most `count` subscriptions following `after`, in order of (client identifier, filter, share group).
    /// A short piece need not be the last: check [`SubscriptionPiece::next`].
    fn subscriptions_after(
        &self,
        scope: &SubscriptionScope,
        direction: Direction,
        after: Option<&SubscriptionPlace>,
        count: usize,
    ) -> SubscriptionPiece;
    /// At most `count` routes following `after`, in order of (filter, node).
    fn routes_after(
        &self,
        direction: Direction,
        after: Option<&(String, u64)>,
        count: usize,
    ) -> Vec<(String, u64)>;
    /// At most `count` routes whose filter matches a topic name, in order of (filter, node),
    /// following `after`.
    fn routes_matching(
        &self,
        topic: &str,
        direction: Direction,
        after: Option<&(String, u64)>,
        count: usize,
    ) -> Vec<(String, u64)>;
    /// Ends a client's session, whichever node owns it. Completes when the command is committed and applied here.
    fn end_session(&self, client_id: &str) -> BoxFuture<'_, Result<(), ReplicationError>>;
    /// Ends the session of one claim, unless its client is connected by then, and returns whether it ended. Completes
    /// like [`end_session`](Self::end_session), and may queue behind other proposals.
    fn end_offline(
        &self,
        client_id: &str,
        epoch: u64,
    ) -> BoxFuture<'_, Result<bool, ReplicationError>>;
    /// Scans up to `count` retained messages following `after`, in order of topic, and returns the ones that
    /// match `filter`, even if they have expired.
    fn retained_after(
        &self,
        filter: &str,
        direction: Direction,
        after: Option<&str>,
        count: usize,
    ) -> RetainedPiece;
    /// The retained message of a topic, also when it has expired.
    fn retained(&self, topic: &str) -> Option<KnownRetained>;
    /// Deletes the retained message of a topic. Completes when the command is committed and applied here.
    fn delete_retained(&self, topic: &str) -> BoxFuture<'_, Result<(), ReplicationError>>;
    /// At most `count` delayed messages following `after`, in order of (time, id).
    fn delayed_after(&self, after: Option<(u64, u64)>, count: usize) -> Vec<KnownDelayed>;
    /// Deletes delayed messages, and returns for each whether it was still waiting.
    fn delete_delayed(&self, ids: Vec<u64>) -> BoxFuture<'_, Result<Vec<bool>, CleanupError>>;
    /// At most `count` queued messages with numbers above `after`. The piece ends once it has `bytes_max`.
    fn queue_after<'a>(
        &'a self,
        client_id: &'a str,
        after: u64,
        count: usize,
        bytes_max: usize,
    ) -> BoxFuture<'a, Result<QueuePiece, CleanupError>>;
    /// Deletes the queued messages of a persistent session, and returns their number.
    fn purge_queue<'a>(&'a self, client_id: &'a str) -> BoxFuture<'a, Result<u64, CleanupError>>;
    /// The number of messages that [`purge_queue`](Self::purge_queue) would delete.
    fn purgeable(&self, client_id: &str) -> Result<u64, CleanupError>;
    /// The publishers that have a large part of a backlog, the largest first.
    fn fillers<'a>(&'a self, backlogged: Backlogged<'a>) -> BoxFuture<'a, Vec<Filler>>;

    /// The least and the most messages that wait for a persistent session: in memory, on disk and in streams. `None`: unknown.
    fn backlog_length(&self, client_id: &str) -> Option<std::ops::RangeInclusive<u64>>;

    /// Changes an offline session. Returns for each filter whether it is subscribed now, or whether it was removed.
    fn change_offline<'a>(
        &'a self,
        client_id: &'a str,
        change: OfflineChange,
    ) -> BoxFuture<'a, Result<Vec<bool>, CleanupError>>;
    /// Starts draining a node; with `None`, the node admits clients again. Completes when every node that is up has
    /// applied the change.
    fn set_drain(
        &self,
        node_id: u64,
        order: Option<DrainOrder>,
    ) -> BoxFuture<'_, Result<(), DrainRefusal>>;
    /// At most `count` bans following `after`, in order of (kind, target).
    fn bans_after(
        &self,
        direction: Direction,
        after: Option<(BanOf, &str)>,
        count: usize,
    ) -> Vec<Arc<Ban>>;
    /// Adds a ban. Completes when every serving node enforces it.
    fn set_ban(&self, ban: Ban) -> BoxFuture<'_, Result<(), BanRefusal>>;
    /// Lifts a ban, and returns whether it existed.
    fn lift_ban(&self, of: BanOf, who: &str) -> BoxFuture<'_, Result<bool, ReplicationError>>;
    /// The streams.
    fn streams(&self) -> &dyn streams::StreamsView;
    /// The connectors.
    fn connectors(&self) -> &dyn connectors::ConnectorsView;
    /// This node's copy of the accounts, even if it is behind.
    fn accounts(&self) -> Accounts;
    /// Changes the accounts.
    fn directory(&self) -> &dyn Directory;
    /// How far this node can rely on the tokens in its copy. Call it before reading them.
    fn token_knowledge(&self) -> TokenKnowledge;
    /// The number of a user's connections in the cluster.
    fn connections_of(&self, user: &str) -> usize;
    /// Those of them that have logged in with its old password.
    fn connections_with_old_password(&self, user: &str) -> usize;
    /// The user's offline sessions whose last login had its old password.
    fn offline_with_old_password(&self, user: &str) -> usize;
    /// The number of subscriptions that the roles allow now, and that these accounts would deny.
    fn count_suspensions(&self, after: Accounts) -> BoxFuture<'_, u64>;
    /// Whether a backup file has users, groups, roles, tokens or a policy. Reads the file, so it blocks.
    fn holds_accounts(&self, file: &mut BackupFile) -> std::io::Result<bool>;
    /// The members by Raft's log, by id, and where this node reaches them; empty before this node is
    /// part of a cluster.
    fn members(&self) -> BTreeMap<u64, String>;
    /// Adds a node to the cluster or, in a dry run, reports the effect.
    fn admit(
        &self,
        node_id: u64,
        address: String,
        mode: Mode,
    ) -> BoxFuture<'_, Result<MembershipChange, MembershipError>>;
    /// Removes a node from the cluster or, in a dry run, reports the effect.
    fn remove(
        &self,
        node_id: u64,
        mode: Mode,
    ) -> BoxFuture<'_, Result<MembershipChange, MembershipError>>;
    /// Completes when this node has applied every write that was acknowledged before the call.
    fn read_barrier(&self) -> BoxFuture<'_, Result<(), ReplicationError>>;
    /// Writes a log entry at which every node hashes its table ([`crate::node::Node::table_hash`]). Returns the index once
    /// every node that is up has applied the entry.
    fn checkpoint(&self) -> BoxFuture<'_, Result<u64, ReplicationError>>;
    /// Writes an entry into the log of the queues, at which every node hashes them ([`crate::node::Node::queues_hash`]).
    fn queues_checkpoint(&self) -> BoxFuture<'_, Result<u64, ReplicationError>>;
    /// The number of sessions whose queues a node has not yet imported from the data of version 0.1.0.
    fn unimported_sessions(&self, node_id: u64) -> BoxFuture<'_, u64>;
    /// A backup file with every write that was acknowledged before the call.
    fn export(&self, extent: BackupExtent)
    -> BoxFuture<'_, Result<BackupStream, ReplicationError>>;
    /// Checks a whole backup file, and then adds the items that the cluster lacks.
    fn import(
        &self,
        file: BackupFile,
        options: ImportOptions,
    ) -> BoxFuture<'_, Result<ImportReport, ImportError>>;
    /// Completes when every later message on `topic` reaches the wait, from any node. With `correlation`, only a message
    /// with these correlation data is the reply. Without, only one that has none.
    fn await_reply(
        &self,
        topic: String,
        correlation: Option<Bytes>,
    ) -> BoxFuture<'_, Result<Box<dyn commands::ReplyWait>, commands::WaitError>>;
    /// Whether this node holds its lease, which shows that a quorum works and that its table is current.
    fn has_lease(&self) -> bool;
    /// The leader that this node knows.
    fn leader(&self) -> Option<u64>;
    /// Whether that node is drained, and has no clients left.
    fn is_on_standby(&self, _node_id: u64) -> bool {
        false
    }
    /// Whether changes return without waiting for this node, so that even with a lease its table may be behind.
    fn may_be_standby(&self) -> bool {
        false
    }
    /// The state of this node as a member of its cluster.
    fn health(&self) -> NodeHealth;
    /// When the cluster has declared a node down, in Unix milliseconds; `None` if it has not.
    fn down_since_ms(&self, _node_id: u64) -> Option<u64> {
        None
    }
    /// The refusal of each caller without a token, if this node has had `http.bearer_token` and now lacks it by accident.
    fn lost_token(&self) -> Option<String> {
        None
    }
    /// Whether a rebalance wants load balancers to avoid this node, although it accepts clients.
    fn steers_clients_away(&self) -> bool {
        false
    }
    /// Whether this node can hardly take further clients, while another one can.
    fn is_fuller_than_another(&self) -> bool {
        false
    }
}

/// Why the replicated state could not be changed or read linearizably; 503. Whether a change
/// happened is then unknown.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct ReplicationError(pub String);

/// How far a node knows the tokens of its cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TokenKnowledge {
    /// The node holds a lease, so its table shows every change that has returned.
    Current,
    /// The node has no lease. It may have missed changes, or not have applied its own log since it started.
    Outdated {
        /// Whether the cluster had tokens when the node last knew them.
        had_tokens: bool,
    },
    /// The node has started with an empty data directory, and has not served yet.
    Absent,
}

/// A node in the table.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KnownNode {
    /// Its identifier.
    pub id: u64,
    /// Its rpc address, "host:port".
    pub rpc_address: String,
    /// Whether the table lists the node as up.
    pub is_up: bool,
    /// Set while an operator drains the node.
    pub drain: Option<KnownDrain>,
}

/// A drain in the table.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct KnownDrain {
    /// Maximum clients disconnected per second; 0: they stay connected.
    pub clients_per_second: u32,
    /// When the drain was requested, in Unix milliseconds.
    pub since_ms: u64,
}

/// An operator's drain request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DrainOrder {
    /// Maximum clients disconnected per second; 0: they stay connected, and only new clients go elsewhere.
    pub clients_per_second: u32,
}

/// Why a drain could not be started or cancelled.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum DrainRefusal {
    /// The table knows no such node.
    #[error("there is no such node")]
    UnknownNode,
    /// No other node would accept the clients.
    #[error("no other node is up and takes clients")]
    NoOtherNode,
    /// Replication failed; the change may or may not have been applied.
    #[error("{0}")]
    NotReplicated(String),
}

/// Why a ban was refused.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum BanRefusal {
    /// The ban has no target, has an overlong text, or has already expired.
    #[error("it has no target, a text in it is too long, or it has ended already")]
    Malformed,
    /// The limit on the number of bans is reached.
    #[error("there are as many bans as there may be")]
    TooMany,
    /// The table has no room.
    #[error("the memory for the cluster state is used up (mqtt.max_table_bytes)")]
    TableFull,
    /// Replication failed; the change may or may not have been applied.
    #[error("{0}")]
    NotReplicated(String),
}

/// A session in the table.
#[derive(Debug, Clone, PartialEq)]
pub struct KnownSession {
    /// The session's row. The message counts of an ordinary session are 0, because only its node knows them.
    pub row: ClientRow,
    /// Address that the client connected to, "ip:port".
    pub local_address: String,
    /// The epoch of the session's claim.
    pub epoch: u64,
}

/// The matches in one piece of the retained messages.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct RetainedPiece {
    /// In order of topic.
    pub found: Vec<KnownRetained>,
    /// The topic after which the next piece begins; `None` for the last piece.
    pub next: Option<String>,
}

/// A retained message in the table.
#[derive(Debug, Clone, PartialEq)]
pub struct KnownRetained {
    /// Topic name.
    pub topic: String,
    /// Never empty.
    pub payload: Bytes,
    /// 0 to 2.
    pub qos: u32,
    /// The properties of an MQTT 5 PUBLISH, with the expiry interval that was requested.
    pub properties: PublishProperties,
    /// Client identifier of the publisher.
    pub client_id: String,
    /// When the broker received the message, in Unix milliseconds.
    pub received_at_ms: u64,
}

/// A message in the table that is published later.
#[derive(Debug, Clone, PartialEq)]
pub struct KnownDelayed {
    /// Distinguishes messages with the same due time.
    pub id: u64,
    /// When it is published, Unix milliseconds.
    pub due_ms: u64,
    /// The topic name that it is published to.
    pub topic: String,
    /// May be empty.
    pub payload: Bytes,
    /// 0 to 2.
    pub qos: u32,
    /// Whether it is retained then.
    pub retain: bool,
    /// Client identifier of the publisher.
    pub client_id: String,
}

impl KnownRetained {
    /// The memory of its parts that have a variable size.
    pub fn bytes(&self) -> usize {
        let pairs = size_of_val(&self.properties.user_properties[..]);
        let properties = prost::Message::encoded_len(&self.properties) + pairs;
        self.topic.len() + self.payload.len() + self.client_id.len() + properties
    }

    /// When it expires, Unix milliseconds; `None`: it never does.
    pub fn expires_at_ms(&self) -> Option<u64> {
        let lifetime_ms = u64::from(self.properties.expiry_seconds?) * 1_000;
        Some(self.received_at_ms.saturating_add(lifetime_ms))
    }

    /// Seconds until it expires, 0 when it has; `None`: it never does.
    pub fn seconds_left(&self, now_ms: u64) -> Option<u64> {
        Some(self.expires_at_ms()?.saturating_sub(now_ms).div_ceil(1_000))
    }
}

/// Which subscriptions are listed. A client, a filter or a topic is looked up, not searched for.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum SubscriptionScope {
    /// All subscriptions.
    All,
    /// The subscriptions of one client.
    Client(String),
    /// Subscriptions to exactly this topic filter, shared or not.
    Filter(String),
    /// Subscriptions whose filter matches this topic name.
    Matching(String),
    /// All subscriptions, but in order of (filter, client identifier, share group). Only the filters can descend.
    AllByFilter,
}

/// A read position in a list of subscriptions.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SubscriptionPlace {
    /// Client identifier.
    pub client_id: Arc<str>,
    /// Filter and share group (empty: none) of the last subscription read; `None` if the client has no more.
    pub within: Option<(Arc<str>, Arc<str>)>,
}

/// A piece of a list of subscriptions.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct SubscriptionPiece {
    /// The rows.
    pub rows: Vec<KnownSubscription>,
    /// The position from which to continue; `None` for the last piece.
    pub next: Option<SubscriptionPlace>,
}

/// A client that subscribes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Subscribing {
    /// Client identifier.
    pub client_id: Arc<str>,
    /// Its node.
    pub node_id: u64,
    /// Its address, "ip:port".
    pub peer_address: String,
    /// 3, 4 or 5.
    pub protocol_version: u32,
}

/// A subscription in the table.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KnownSubscription {
    /// The subscriber.
    pub client: Arc<Subscribing>,
    /// Topic filter without `$share/<group>/`.
    pub filter: Arc<str>,
    /// Share group; `None`: an ordinary subscription.
    pub share: Option<Arc<str>>,
    /// Subscription options as in MQTT 5 §3.8.3.1.
    pub options: u8,
    /// Subscription identifier; 0: none.
    pub id: u32,
    /// How many sessions may have such a subscription of this filter; 0: any number.
    pub limit: u32,
}

/// Why an import failed.
#[derive(Debug)]
pub enum ImportError {
    /// The file is not a complete backup. Nothing has changed.
    Invalid(String),
    /// The cluster cannot take all items now.
    Refused(String),
}

/// The content of a backup, which an import reads twice.
pub trait Rereadable: Read + Seek + Send {}

impl<T: Read + Seek + Send> Rereadable for T {}

/// An uploaded backup file. The reader has to rewind it first.
pub type BackupFile = Box<dyn Rereadable>;
