//! One node's MQTT engine around the pure core `raftmq-mqtt`: shards, routing, links between nodes, and the way of
//! messages into and out of the replicated queues.
//!
//! [`Lifecycle`] builds, starts and stops it, and [`Engine`] is the state that its threads share. The engine knows plugins
//! only by their contract, and knows nothing of HTTP.
//!
//! # Modules
//!
//! Each module has one feature, and begins with a page on its job, its files and its invariants. It imports only from the
//! rows below its own. The test `tidy` checks that, and lists the exceptions with their reasons. An invariant that is
//! *asserted* has a `debug_assert!`, which each test and each seed of the simulation runs.
//!
//! | module | feature |
//! | --- | --- |
//! | `runtime` | starts and stops everything, and passes timers, mail and the events of the store to the modules below |
//! | `admin` | the queries and commands of operators |
//! | `connect` | from an accepted socket to CONNACK |
//! | `jobs` | moves the messages of a share group from one member to another |
//! | `durable` | the replicated queues of persistent sessions |
//! | `revoke` | applies changed access rules to sessions that exist |
//! | `streams` | the messages that enter streams, and their readers |
//! | `shard` | **the path of an ordinary message**: packets in, routing, delivery, bytes out |
//! | `observe` | tells operators and plugins what happens to clients and messages |
//! | `session` | the data of a shard's clients |
//! | `access` | who a client is, and what it may do |
//! | `node` | all that the threads share: `Engine`, mailboxes, links, router, counters |
//!
//! A feature above `shard` adds its methods to the handlers of `shard`. For example, `durable/from_queue.rs` has an
//! `impl Deliverer`. So the ordinary path can call a feature at the place where it branches off, without knowing its types.

#![cfg_attr(
    test,
    allow(clippy::disallowed_methods, reason = "tests run on the real machine")
)]

mod access;
pub mod admin;
mod connect;
mod durable;
mod jobs;
mod node;
mod observe;
mod revoke;
mod runtime;
mod session;
mod shard;
pub mod streams;
#[cfg(test)]
mod testing;
#[cfg(test)]
mod tests;

use raftmq_cluster_port as cluster_port;
use raftmq_scheduler as scheduler;

pub use access::account::{Account, AccountHolder};
pub use admin::{
    consumers::Consumer,
    explain::ReceiverState,
    live_sessions::{DrainLoad, LiveSession, SubscribeRefusal},
    trace::Trace,
};
pub use cluster_port::{ClusterPort, NODE_NAME, NodeVerifier, endpoint};
pub use connect::{
    http_login::{HttpLogin, StreamRights},
    local_client,
};
pub use durable::{
    backlog::{BacklogScan, PIECES_PER_SECOND, backlog_length},
    broadcasts::await_broadcasts,
    forwarding::carry_all,
    gauges::count_offline,
    idle::Revision,
    inherited,
    purge::{PurgeError, purge},
};
pub use node::{
    disk_watch::RESERVE_BYTES,
    draining::Step as DrainStep,
    engine::{Engine, control},
    events::{Terms, Watch, Watched},
    fatal::{end_at_panic, permanent, survive_panics},
    ids::shard_of,
    link::LinkStatus,
    lockout::{Lockout, LockoutCause},
    router::{DryRun, Explained, ExplainedGroup, Explanation, explain},
};
pub use observe::history::stored::{folded, stored_name};
pub use revoke::suspended::suspended_parts;
pub use runtime::{
    event_loop::threads::ListenSockets,
    lifecycle::{
        Lifecycle,
        open::{OpenError, Parts},
        store_config::store_config,
    },
};
pub use shard::publish::pending_acks::PublishOutcome;
