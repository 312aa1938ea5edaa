//! Requests between the nodes, over gRPC.
//!
//! * `pool`: one connection per peer for the table's small requests, one for the queues and one for snapshots, so that
//!   heartbeats never queue behind a gigabyte.
//! * `dialer`: plain TCP, or the transport that the program supplies.
//! * `peer_channel`: connects anew when an outdated name may have led to the wrong node.
//! * `raft_client`: openraft's view of a peer; `append_size`: how much one request carries; `commit_notice`: which
//!   requests need no reply; `known_entries`: which entries need no request.
//! * `exchanges`: requests and replies over a long-lived gRPC stream.
//! * `snapshot_stream`: a snapshot file as a stream, both ends.
//! * `service`: the RPC handlers.
//! * `admission`: checks of the request headers.
//! * `peer_versions`: which version of the protocol each peer speaks.
//! * `cause`: why a request failed; `process_exits`: what that says about the process of the other node.

pub(crate) mod admission;
mod append_size;
pub(crate) mod cause;
mod commit_notice;
pub(crate) mod dialer;
pub(crate) mod exchanges;
mod known_entries;
pub(crate) mod peer_channel;
pub(crate) mod peer_versions;
pub(crate) mod pool;
pub(crate) mod process_exits;
pub(crate) mod raft_client;
pub(crate) mod service;
pub(crate) mod snapshot_stream;

use std::time::Duration;

use raftmq_telemetry::log_limit::LogLimits;

/// The largest message accepted from a peer. A request carries at most 1 MiB of log entries; the rest is headroom for
/// later versions.
pub(crate) const MESSAGE_BYTES_MAX: usize = 16 << 20;

/// Time between two log lines about the refusals of one node, which retries constantly.
const REFUSAL_LOG_INTERVAL: Duration = Duration::from_secs(30);
/// Limit on the nodes whose last line is remembered. A refused request can name any node id.
const REFUSED_NODES_MAX: usize = 64;

/// A limit on the log lines about refused requests, by node id.
const fn refusal_log() -> LogLimits<u64> {
    LogLimits::every(REFUSAL_LOG_INTERVAL, REFUSED_NODES_MAX)
}

/// The connection for the requests of a group.
pub(crate) fn purpose_of(group: u32) -> pool::Purpose {
    match group {
        crate::raft::types::TABLE_GROUP => pool::Purpose::Raft,
        _ => pool::Purpose::Queues,
    }
}
