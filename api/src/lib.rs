//! The HTTP API of a node, which answers for the whole cluster.
//!
//! There is one module per resource ([`serve`] knows them all). Handlers read replicated state from this node's table.
//! They query live state from every node through one interface, [`node::Node`], which both the local node and the
//! client of a peer implement. Peers are queried concurrently, each with a deadline. A response never silently omits a
//! peer that did not answer.
//!
//! This crate knows nothing of how a session works: it has no MQTT packet and no socket of a client.

mod api;
pub mod client;
mod cluster;
mod config;
mod dashboard;
mod endpoints;
mod error;
mod event_row;
mod http;
pub mod node;
mod openapi;
mod rate;
mod replicated;
mod reply;
mod resources;
mod router;
mod time;

pub use api::{Api, ApiParts, Phase};
pub use cluster::watch::watch;
pub use config::ApiConfig;
pub use http::access::without_url_paths;
pub use node::{Identity, Node, NodeError, PeerNode, query_server};
pub use raftmq_api_types::{
    BackupExtent, ImportCounts, ImportOptions, ImportReport, RemovedAccounts, SessionExpiry,
    SkipReason,
};
pub use replicated::cleanup::{CleanupError, KnownQueued, OfflineChange, QueuePiece};
pub use replicated::fillers::{Backlogged, Filler};
pub use replicated::{BackupFile, ImportError};
pub use replicated::{
    BackupStream, BanRefusal, DrainOrder, DrainRefusal, KnownDelayed, KnownDrain, KnownNode,
    KnownRetained, KnownSession, KnownSubscription, PIECE_RETAINED, PIECE_ROWS, ReplicatedView,
    ReplicationError, RetainedPiece, Subscribing, SubscriptionPiece, SubscriptionPlace,
    SubscriptionScope, TokenKnowledge,
};
pub use replicated::{commands, connectors, streams};
pub use resources::{check_account, check_stream, check_stream_group};
pub use router::serve;
