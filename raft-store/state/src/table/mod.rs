//! The replicated table: a pure state machine. Applying is a function of (table, log entry). It reads no clock and no
//! random numbers, and no result depends on the iteration order of a hash map.
//!
//! | module | concern |
//! | --- | --- |
//! | [`apply`](self) | commands, one function each |
//! | `sessions`, `subscribers`, `retained`, `bans`, `delayed` | the state, each with its indexes |
//! | [`accounts`], `user_sessions` | users, groups, roles and tokens; the sessions of each user |
//! | `clients`, `share_groups`, `sorted` | the subscribers and groups of a filter; the list for them and the indexes |
//! | `session_clock` | the outages of the cluster, which count for no session |
//! | `connections` | the connected sessions of each node |
//! | `streams`, `connectors` | the definitions of the streams; the connectors and their claims |
//! | `node_settings` | each node's settings for queues and expiry |
//! | `fingerprints`, `plugin_loads` | what each node's plugin files say; the plugins that were loaded at run time |
//! | `suspensions` | subscriptions and wills that access rules deny at present |
//! | `parts` | large commands that are not complete |
//! | `attributes`, `reason`, `subscription` | the compact parts of a session |
//! | `persistence` | which sessions have replicated queues, and since when |
//! | `outbox`, `targets` | due wills and delayed messages for those queues; their recipients |
//! | `presence` | the events for the begin and the end of a connection |
//! | `broadcasts` | the subscribers of a topic that has very many with a queue, in slices |
//! | `wills`, `candidates` | the recipients of a will; the members of large groups that can be one |
//! | `query`, `listing`, `direction` | routing and single rows; paginated lists, from either end |
//! | `snapshot`, `backup` | the state as a file; as the items of a backup |
//! | `recovery` | the first table of a recovered cluster |
//! | `bytes`, `room` | the memory of the items; whether a node may propose more |
//! | `abandoned` | the sessions that a nearly full table ends early |
//! | `hash` | a hash of the state |
//! | `shared` | concurrent access: locks and generations |
//!
//! It knows nothing of Raft, sockets or disks.

mod abandoned;
pub mod accounts;
mod apply;
mod attributes;
mod backup;
mod bans;
mod broadcasts;
mod bytes;
mod candidates;
mod clients;
mod connections;
mod connectors;
mod counts;
mod crowds;
mod delayed;
mod direction;
mod fingerprints;
mod guard;
mod hash;
mod ids;
mod limits;
mod listing;
mod node_settings;
mod outbox;
mod outcome;
mod parts;
mod persistence;
mod plugin_loads;
mod presence;
mod query;
mod reason;
mod recovery;
mod retained;
mod retained_search;
mod room;
mod session_clock;
mod sessions;
mod share_groups;
mod shared;
mod snapshot;
mod snapshot_format;
mod snapshot_rows;
mod sorted;
mod streams;
mod subscribers;
mod subscription;
mod suspensions;
mod targets;
mod user_sessions;
mod wills;

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::rules::TableRules;

pub use apply::{ExtensionSlice, is_default_expiry};
pub use attributes::PeerAddress;
pub use bans::{BANS_MAX, Ban, BanOf, Suspect};
pub use broadcasts::BroadcastSizes;
pub use connectors::{CONNECTOR_BYTES_MAX, CONNECTORS_MAX, check_connector};
pub use counts::{Counts, Lists};
pub use crowds::{ListCounts, Selection};
pub use delayed::DelayedMessage;
pub use direction::Direction;
pub use guard::TableGuard;
pub use ids::{Epoch, Incarnation, NodeId, SessionId};
pub use listing::{Listed, Piece, Place, Scope};
pub use node_settings::SettingsReports;
pub use outbox::{Outgoing, OutgoingKind, WillPosition};
pub use outcome::{
    Applied, Countable, EndReason, Ended, LostClient, Outcome, Previous, Refusal, Restored,
    Subscribed, TableEvent,
};
pub use persistence::QueuesFormed;
pub use query::{FilterId, MatchingFilter, ShareMember, Subscriber, Visitor};
pub use reason::Reason;
pub use recovery::Recovery;
pub use retained::{OWNED_OVERHEAD_BYTES, owned_bytes};
pub use room::TableFull;
pub use sessions::Session;
pub use shared::{Newest, NodeLife, Overflowed, SharedTable};
pub use snapshot::{Frozen, RestoreError};
pub use sorted::Sorted;
pub use subscription::{Subscription, Terms};
pub use suspensions::Suspension;
pub use wills::{ChosenMember, DueWill};

/// A node as the table knows it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeEntry {
    /// Its current or last life.
    pub incarnation: u64,
    /// Whether that life is up.
    pub is_up: bool,
    /// Display name.
    pub name: Arc<str>,
    /// "host:port" for the other nodes.
    pub rpc_address: Arc<str>,
    /// Version of the program.
    pub version: Arc<str>,
    /// Since when it is up or down, Unix milliseconds.
    pub since_ms: u64,
    /// Sequence number of the node's last processed command.
    pub last_seq: u64,
    /// Set while the node is drained. Survives restarts of the node.
    pub drain: Option<Drain>,
    /// An operator has ended its drain. That forbids automatic drains until the leader finds the node well.
    pub is_kept_in_service: bool,
    /// Server Reference that leads MQTT clients to it (MQTT 5 §4.13); empty: it has none.
    pub server_reference: Arc<str>,
    /// The Raft id of its data directory; 0 if an earlier version did not report it.
    pub raft_id: u64,
}

/// An order to move clients off a node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Drain {
    /// The highest rate of disconnects. With 0, connected clients stay and only new clients are redirected.
    pub clients_per_second: u32,
    /// When it was ordered, Unix milliseconds.
    pub since_ms: u64,
    /// The log index at which it began, which tells it from the node's earlier drains. 0: an older version began it.
    pub index: u64,
    /// Whether the leader has ordered it for a limping node.
    pub is_automatic: bool,
    /// Whether the node has stopped routing, so that the others need not wait for it.
    pub is_standby: bool,
}

impl NodeEntry {
    /// Whether the node accepts clients.
    pub fn takes_clients(&self) -> bool {
        self.is_up && self.drain.is_none()
    }

    /// Whether the node only votes and stores.
    pub fn is_standby(&self) -> bool {
        self.drain.is_some_and(|drain| drain.is_standby)
    }
}

/// The replicated table.
#[derive(Clone, Default)]
pub struct Table {
    applied_index: u64,
    protocol_in_use: u32,
    nodes: BTreeMap<NodeId, NodeEntry>,
    /// Raft ids of permanently removed data directories: one for each node that ever left or lost its disk.
    removed: BTreeSet<u64>,
    /// The nodes that have ended their last life themselves, and so have reported its connections. Not in snapshots: it
    /// changes only the list of clients in an event.
    stopped: BTreeSet<NodeId>,
    fingerprints: BTreeMap<NodeId, Arc<raftmq_proto::v1::Fingerprints>>,
    plugin_loads: plugin_loads::PluginLoads,
    node_settings: Arc<SettingsReports>,
    sessions: sessions::Sessions,
    session_clock: session_clock::SessionClock,
    ended_as_abandoned: Option<raftmq_proto::v1::AbandonedSessions>,
    subscribers: subscribers::Subscribers,
    /// Shared with frozen tables until it is changed.
    suspensions: Arc<suspensions::Suspensions>,
    retained: retained::Retained,
    /// Shared with frozen tables until it is changed.
    bans: Arc<bans::Bans>,
    accounts: accounts::Accounts,
    /// Shared with frozen tables until it is changed.
    streams: Arc<streams::Streams>,
    /// Shared with frozen tables until it is changed.
    connectors: Arc<connectors::Connectors>,
    delayed: delayed::Delayed,
    parts: parts::Parts,
    queues_formed: Option<QueuesFormed>,
    outbox: outbox::Outbox,
    /// A setting, which no snapshot has.
    broadcast_sizes: BroadcastSizes,
}

impl Table {
    /// An empty table.
    pub fn new() -> Table {
        Table::default()
    }

    /// Whether the data directory with this Raft id has been permanently removed from the cluster.
    pub fn is_removed(&self, raft_id: u64) -> bool {
        self.removed.contains(&raft_id)
    }

    /// The protocol version that every member must speak; 0: any.
    pub fn protocol_in_use(&self) -> u32 {
        self.protocol_in_use
    }

    /// The rules for the next log entry.
    fn rules(&self) -> TableRules {
        TableRules::under(self.protocol_in_use)
    }

    /// Index of the last log entry that was applied.
    pub fn applied_index(&self) -> u64 {
        self.applied_index
    }
}
