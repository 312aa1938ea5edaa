//! The replicated table: sessions and their nodes, subscriptions, routes and retained messages. One Raft group keeps it
//! identical on every node, and a second one the queues of persistent sessions ([`Store::queues`]).
//!
//! The public interface is small: [`Store::propose`] changes the table, [`Store::table`] reads it, [`Store::lease`]
//! says whether this node may serve. openraft and sled are not exposed. This crate knows nothing of client sockets,
//! MQTT packets or HTTP. The state machines themselves are in `raftmq-state`.
//!
//! # Layers
//!
//! A module uses only the rows below its own, and the modules to its right. The test `tidy` checks that.
//!
//! | layer | modules |
//! | --- | --- |
//! | entry points and wiring | `store`, `service`, `stopped` |
//! | upkeep of the cluster | `compaction`, `rollback`, `membership`, `liveness`, `migration`, `time` |
//! | replication of queues, streams and table | `operation_errors`, `queue_log`, `stream_copy`, `commands` |
//! | openraft's adapter | `raft` |
//! | this node and its connections | `node`, `network`, `error`, `config`, `dialer` |
//! | files and shared types | `stream_files`, `storage`, `audit`, `types`, `status`, `clock` |
//!
//! A module that needs a higher one calls a trait, and `store` connects the two.
//!
//! | trait | caller | implemented in |
//! | --- | --- | --- |
//! | `Replicated` | `raft::state_machine`, `storage::snapshot` | `commands`, `queue_log` |
//! | `LeaderActivity` | `raft::election` | `liveness` |
//! | `QueueHealth` | `raft::abdication` | `queue_log` |
//! | `SnapshotSegments` | `raft::snapshot_stream` | `stream_copy` |
//! | `LifeObserver` | `commands::applied` | `queue_log` |

#![cfg_attr(
    test,
    allow(clippy::disallowed_methods, reason = "tests run on the real machine")
)]

mod audit;
mod clock;
mod commands;
mod compaction;
mod config;
mod dialer;
mod error;
#[cfg(test)]
mod fixtures;
mod liveness;
mod membership;
mod migration;
mod network;
mod node;
mod operation_errors;
mod queue_log;
mod raft;
mod rollback;
mod service;
mod status;
mod stopped;
mod storage;
mod store;
mod stream_copy;
pub mod stream_files;
mod time;
mod types;

pub use commands::applied::{Observer, Phase};
pub use commands::batcher::{Proposal, Proposals, client_of};
pub use commands::checkpoints::NoTableHash;
pub use commands::settled::Pledge;
pub use config::{Limits, Peer, StoreConfig, Timing, WantedMembers};
pub use dialer::Dialer;
pub use error::{OpenError, ProposeError, ReadError};
pub use membership::{MembershipChange, MembershipError, Mode};
pub use network::cause::{NAME_UNRESOLVED, TlsFailure, cause};
pub use network::peer_channel::PeerChannel;
pub use network::peer_versions::PeerVersions;
pub use node::lease::Lease;
pub use operation_errors::{ConnectorError, StreamError};
pub use queue_log::{
    Disk, Proposer, QueueLog, QueueObserver, QueuesStatus, RecordsLost, RecordsProposal, Urgency,
};
pub use raftmq_state::{Slice, health, queues, streams, table};
pub use service::RaftService;
pub use status::{ClusterStatus, MemberStatus, Role};
pub use stopped::{LogEnd, RecoverableDir, Recovered, StoppedDir, StoppedError, StoppedNode};
pub use storage::identity::{Identity, IdentityError};
pub use storage::log::{FlushTimes, LogOpenError, is_panic_handled};
pub use storage::reserve::free_bytes;
pub use storage::segments;
pub use store::Store;
pub use stream_copy::{StreamCopyProgress, StreamRepairs};
pub use stream_files::{
    Batch, ReadLimits, SpillFiles, SpillPin, StoredEntry, StreamFiles, StreamReadError,
};
