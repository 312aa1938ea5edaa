//! One node's MQTT engine around the pure core `raftmq-mqtt`: shards, routing, links between nodes, and the way of
//! messages into and out of the replicated queues.
//!
//! [`Lifecycle`] builds, starts and stops it, and [`Engine`] is the state that its threads share. `shard` is where the
//! work happens. The engine knows plugins only by their contract, and knows nothing of HTTP.

#![cfg_attr(
    test,
    allow(clippy::disallowed_methods, reason = "tests run on the real machine")
)]

mod account;
pub mod admin;
mod agreement;
mod clock;
pub mod control;
mod control_topics;
mod delayed;
mod disk_watch;
mod drain;
mod engine;
mod entrance;
mod events;
mod fatal;
mod ids;
mod lifecycle;
mod link;
pub mod local_client;
mod metrics;
mod moves;
mod proposer;
mod queues;
mod quic;
mod router;
mod shard;
mod stored;
pub mod streams;
mod strikes;
mod table_observer;
mod trace;
pub mod upgrade;
mod visit_budget;

use raftmq_cluster_port as cluster_port;
use raftmq_scheduler as scheduler;

pub use account::{Account, AccountHolder};
pub use cluster_port::{ClusterPort, NODE_NAME, NodeVerifier, endpoint};
pub use drain::Step as DrainStep;
pub use engine::Engine;
pub use events::{Terms, Watch, Watched};
pub use fatal::{end_at_panic, permanent, survive_panics};
pub use ids::shard_of;
pub use lifecycle::{Lifecycle, OpenError, Parts, store_config};
pub use link::LinkStatus;
pub use queues::{
    PurgeError, await_broadcasts,
    backlog::{BacklogScan, PIECES_PER_SECOND},
    carry_all, count_offline, purge,
    rest::Revision,
    suspended_parts,
};
pub use router::{DryRun, Explained, ExplainedGroup, Explanation, explain};
pub use shard::connect::stream_login::{StreamLogin, StreamRights};
pub use shard::{
    Consumer, DrainLoad, ListenSockets, LiveSession, PublishOutcome, ReceiverState,
    SubscribeRefusal,
};
pub use trace::Trace;
