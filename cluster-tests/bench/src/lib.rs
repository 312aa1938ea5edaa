//! Benchmarks of MQTT brokers.
//!
//! - `mqload` is the load generator: see [`load`].
//! - `fleet` generates the load of many devices with TLS, logins and persistent sessions: see [`fleet`].
//! - `wirelimit` shows what sockets and copies cost without a broker: see [`limit`].
//! - `commitlimit` shows what a replicated commit costs without Raft: see [`commit_limit`].
//! - `benchmark` runs brokers and `mqload` in turn and reports the figures: see [`suite`]. `scripts/bench` builds and starts it.

pub mod arguments;
pub mod commit_limit;
pub mod fleet;
pub mod limit;
pub mod load;
pub mod open_files;
pub mod packet;
pub mod suite;
pub mod times;
pub mod usage;

/// The reason why a run ended early.
pub type Failure = Box<dyn std::error::Error + Send + Sync>;
