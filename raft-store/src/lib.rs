//! The replicated table: sessions and their nodes, subscriptions, routes and retained messages. One Raft group keeps it
//! identical on every node, and a second one the queues of persistent sessions ([`Store::queues`]).
//!
//! The public interface is small: [`Store::propose`] changes the table, [`Store::table`] reads it, [`Store::lease`]
//! says whether this node may serve. openraft and sled are not exposed. This crate knows nothing of client sockets,
//! MQTT packets or HTTP; it uses only MQTT's topic rules (`raftmq_mqtt::topic`).

// openraft's errors are large, and its traits return them by value.
#![allow(clippy::result_large_err)]

mod abdication;
mod applied;
mod batcher;
pub mod budget;
mod catch_up;
mod checkpoints;
mod clock;
mod compaction;
mod config;
mod election;
mod error;
mod failure;
mod fence;
#[cfg(test)]
mod fixtures;
mod formation;
mod groups;
mod heartbeats;
mod identity;
mod leader;
mod leader_duties;
mod leadership_transfer;
mod lease;
mod life;
mod lives;
mod local;
mod log;
mod membership;
mod network;
mod progress;
mod progress_links;
mod progress_reports;
mod queue_log;
pub mod queues;
mod raft_runtime;
mod raft_types;
mod read_index;
mod replicated;
mod reserve;
mod rollback;
pub mod segments;
mod settled;
mod snapshot;
mod state_machine;
mod status;
mod stopped;
mod store;
pub mod table;
mod wire;

pub use applied::{Observer, Phase};
pub use batcher::{Proposal, Proposals, client_of};
pub use checkpoints::NoTableHash;
pub use config::{Limits, Peer, StoreConfig, Timing};
pub use error::{OpenError, ProposeError, ReadError};
pub use identity::{Identity, IdentityError};
pub use lease::Lease;
pub use log::{FlushTimes, LogOpenError, is_panic_handled};
pub use membership::{MembershipChange, MembershipError, Mode};
pub use network::cause::{NAME_UNRESOLVED, cause};
pub use network::dialer::Dialer;
pub use network::peer_channel::PeerChannel;
pub use network::peer_versions::PeerVersions;
pub use network::service::RaftService;
pub use queue_log::{
    Proposer, QueueLog, QueueObserver, QueuesStatus, RecordsLost, RecordsProposal, Urgency,
};
pub use reserve::free_bytes;
pub use settled::Pledge;
pub use status::{ClusterStatus, LOG_DOUBTED, MemberStatus, Readiness, Role};
pub use stopped::{LogEnd, RecoverableDir, Recovered, StoppedDir, StoppedError, StoppedNode};
pub use store::Store;
