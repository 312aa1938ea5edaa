use std::sync::Arc;

use raftmq_proto::v1::{ClientAttributes, Message};

use super::accounts::{AccountRefusal, ClientIdRefusal, Concerned};
use super::{DueWill, Epoch, NodeId, Session, SessionId};
use crate::streams::StreamId;

/// The results of applying one log entry.
#[derive(Debug, Default)]
pub struct Applied {
    /// Per batch of the entry, one outcome per command; none for a batch that had been applied before.
    pub outcomes: Vec<Vec<Outcome>>,
    /// Events for the observer, in order.
    pub events: Vec<TableEvent>,
    /// Topic filters whose subscribers changed.
    pub(super) changed: Changed,
}

/// The topic filters whose routing may have changed.
#[derive(Debug, Default)]
pub(super) struct Changed {
    pub filters: Vec<Arc<str>>,
    pub everything: bool,
}

/// The result of one command.
#[derive(Clone, Debug, PartialEq)]
pub enum Outcome {
    /// The client identifier is claimed.
    Claimed {
        /// The claim.
        epoch: Epoch,
        /// Whether an existing session was resumed.
        session_present: bool,
        /// The previous owner of the client identifier.
        previous: Option<Previous>,
        /// The new or resumed session.
        session: SessionId,
        /// Whether the session has a replicated queue.
        is_persistent: bool,
    },
    /// The result for each subscription.
    Subscribed {
        /// In the order of the command.
        each: Vec<Subscribed>,
    },
    /// Per subscription, whether it existed.
    Unsubscribed {
        /// In the order of the command.
        existed: Vec<bool>,
    },
    /// The connection is released.
    Released,
    /// The session has no will any more.
    WillDropped,
    /// The table has stored the report of a node.
    Recorded,
    /// The session has ended.
    Ended(Box<Ended>),
    /// The retained message is set or deleted.
    Retained,
    /// The node's new life has begun.
    NodeUp,
    /// The node's life has ended.
    NodeDown,
    /// The node's drain order is set or cleared.
    DrainSet,
    /// The node is not part of the cluster any more.
    NodeForgotten,
    /// The ban is set.
    BanSet,
    /// Whether there was a ban to be lifted.
    BanLifted {
        /// Whether the ban existed.
        existed: bool,
    },
    /// All changes of accounts are applied.
    AccountsChanged,
    /// No change of accounts is applied.
    AccountsRefused {
        /// The index of the first refused change.
        change: usize,
        /// The reason.
        refusal: AccountRefusal,
    },
    /// The stream is added or changed.
    StreamSet(StreamId),
    /// The stream is removed.
    StreamDeleted(StreamId),
    /// The connector is added or changed.
    ConnectorSet {
        /// Its id.
        id: u64,
    },
    /// The connector is removed.
    ConnectorDeleted,
    /// The connector is claimed or released, with this epoch.
    ConnectorClaimed(Epoch),
    /// The message is kept until it is due.
    Delayed,
    /// Per delayed message, whether it existed and was assigned to the proposer.
    DelayedEnded {
        /// In the order of the command.
        was_its_own: Vec<bool>,
    },
    /// Per delayed message, whether it existed and was not due yet.
    DelayedDeleted {
        /// In the order of the command.
        was_waiting: Vec<bool>,
    },
    /// The part of a large command is kept. The outcome of its last part is that of the command.
    PartKept,
    /// The proposer's stored parts were dropped.
    PartsDropped,
    /// The group of the queues is formed, by this command or an earlier one.
    QueuesFormed,
    /// The messages have left the outbox.
    OutgoingForgotten,
    /// The cluster uses the protocol version.
    ProtocolInUse,
    /// An item of a backup was valid.
    Restored(Restored),
    /// The deadlines up to the tick's time were processed.
    Ticked,
    /// A raised default has reached a range of sessions.
    Extended {
        /// The number of those that had a shorter expiry interval.
        sessions: usize,
    },
    /// The tables are compared as they are after this entry.
    Checkpoint {
        /// Index of the log entry.
        index: u64,
    },
    /// Nothing was changed.
    Refused(Refusal),
}

/// The owner of a session before a claim.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Previous {
    /// Its node.
    pub node: NodeId,
    /// Its claim.
    pub epoch: Epoch,
    /// Whether a client was connected.
    pub connected: bool,
}

/// A session that an administrator ended.
#[derive(Clone, Debug, PartialEq)]
pub struct Ended {
    /// Its node.
    pub node: NodeId,
    /// Its claim.
    pub epoch: Epoch,
    /// Whether a client was connected.
    pub connected: bool,
    /// The client's attributes.
    pub attributes: ClientAttributes,
}

/// Why a command changed nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Refusal {
    /// The session or connector belongs to a later claim, or the connector has changed.
    StaleEpoch,
    /// There is no such session.
    NoSession,
    /// The proposing node's life is not up.
    NodeNotUp,
    /// The life is not newer than the one that is known.
    StaleIncarnation,
    /// The table knows no such node.
    UnknownNode,
    /// No other node that is up would take the clients.
    NoOtherNode,
    /// The client is banned.
    Banned,
    /// Another user has the session, and the claim's guard does not describe it, or that user is in the table.
    OtherUser,
    /// The accounts do not let the client have this identifier.
    ClientId(ClientIdRefusal),
    /// The accounts have changed since the login was checked. The client may try again.
    LoginOutdated,
    /// The user has as many connections as its role allows.
    TooManyConnections,
    /// The user has as many offline sessions as its role allows.
    TooManySessions,
    /// The retained message exceeds the limit of its owner. Unlike other refusals, this deletes the topic's earlier message.
    RetainedQuota,
    /// A stream has this name already.
    StreamExists,
    /// Another change of the stream has come in between.
    StreamChanged,
    /// There is no such stream.
    NoStream,
    /// A connector reads the stream.
    StreamInUse,
    /// A connector has this name already.
    ConnectorExists,
    /// There is no such connector.
    NoConnector,
    /// The limit on bans, streams, connectors, delayed messages or restored accounts is reached.
    TooMany,
    /// A topic name or filter is not valid.
    InvalidTopic,
    /// The command is empty or unknown to this version.
    Malformed,
}

/// The result for one topic filter of a SUBSCRIBE.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Subscribed {
    /// The subscription is new.
    Added,
    /// The subscription replaced an existing one.
    Replaced,
    /// Nothing changed: the filter's limit on sessions or the session's limit on subscriptions is reached.
    Full,
}

/// Why a session ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EndReason {
    /// The session expired, or its connection ended with an expiry interval of 0.
    Expired,
    /// The table was nearly full, and the session abandoned.
    Abandoned,
    /// A client connected with Clean Start.
    CleanStart,
    /// An administrator ended it.
    Administrator,
    /// Its node went down, and its expiry interval was 0.
    NodeDown,
}

/// An effect of a log entry that every node's observer receives.
#[derive(Clone, Debug, PartialEq)]
pub enum TableEvent {
    /// A claim took a session, or its identifier, from an earlier claim.
    SessionTaken {
        /// Client identifier.
        client_id: Arc<str>,
        /// Node of the earlier claim.
        previous_node: NodeId,
        /// The earlier claim.
        previous_epoch: Epoch,
        /// Whether its client was connected.
        was_connected: bool,
        /// Node of the claim.
        node: NodeId,
        /// The claim.
        epoch: Epoch,
        /// Whether the claim resumes the session, rather than only reusing the identifier.
        goes_on: bool,
    },
    /// A session ended.
    SessionEnded {
        /// Client identifier.
        client_id: Arc<str>,
        /// Its node.
        node: NodeId,
        /// Its claim.
        epoch: Epoch,
        /// Why the session ended.
        reason: EndReason,
    },
    /// An administrator disconnected a client whose session persists.
    Disconnected {
        /// Client identifier.
        client_id: Arc<str>,
        /// Its node.
        node: NodeId,
        /// Its claim.
        epoch: Epoch,
    },
    /// A connection broke, and its node wants that to be counted.
    ConnectionBroken {
        /// Client identifier.
        client_id: Arc<str>,
        /// The node that reported it.
        node: NodeId,
    },
    /// A will is due. Each node delivers it to its own subscribers and to its own chosen members of share groups, so it
    /// is published once cluster-wide. Deliveries to queues go through the outbox instead.
    WillDue(DueWill),
    /// Accounts have changed. Follows the events of the sessions and connections that the change has ended.
    AccountsChanged(Concerned),
    /// A stream was added, changed or removed.
    StreamsChanged,
    /// Delayed messages are to be published, by the nodes that the table names.
    DelayedDue,
    /// The entry added messages to the outbox. Always its last event.
    Outgoing,
    /// A node's new life began.
    NodeUp {
        /// The node.
        node: NodeId,
    },
    /// A drained node entered or left standby.
    Standby {
        /// The node.
        node: NodeId,
        /// Whether it is on standby now.
        is_standby: bool,
    },
    /// A node's life ended.
    NodeDown {
        /// The node.
        node: NodeId,
    },
    /// A node's life ended before the node could report the end of its connections. Each slice of them has an event.
    ConnectionsLost {
        /// The node that reports them: the lowest that is up, or the node itself after a restart.
        by: NodeId,
        /// The node that had the connections.
        node: NodeId,
        /// Why they ended.
        reason: &'static str,
        /// In order of client identifier.
        clients: Vec<LostClient>,
        /// The connections of all slices, in the first event of a life.
        total: Option<usize>,
    },
    /// An event for the metrics. Every node applies it, but only one counts it.
    Counted {
        /// The node that counts: the affected node or, if that is down, the lowest that is up.
        by: NodeId,
        /// The event to count.
        what: Countable,
    },
}

/// A client whose connection ended with its node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LostClient {
    /// Client identifier.
    pub client_id: Arc<str>,
    /// The claim of the connection.
    pub epoch: Epoch,
    /// User name; empty: none.
    pub username: String,
    /// "ip:port" of the client.
    pub peer_address: String,
}

/// An event that is counted once cluster-wide, when it is applied.
#[derive(Clone, Debug, PartialEq)]
pub enum Countable {
    /// A claim created this session.
    SessionCreated(Arc<Session>),
    /// A claim resumed an existing session.
    SessionResumed,
    /// A session ended.
    SessionTerminated {
        /// The session's final state.
        session: Arc<Session>,
        /// Why it ended.
        reason: EndReason,
    },
    /// A will was published.
    WillPublished(Arc<Message>),
}

/// The effect of an item of a backup.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Restored {
    /// The item was added.
    Added,
    /// The table has such an item, and keeps its own.
    Existing,
    /// The time of the item is over.
    Expired,
}
