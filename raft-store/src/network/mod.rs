//! Connections to the other nodes, over gRPC. Higher layers make the requests, and `service` answers them.
//!
//! * `pool`: one connection per peer for the table's small requests, one for the queues and one for snapshots, so that
//!   heartbeats never queue behind a gigabyte.
//! * `peer_channel`: connects anew when an outdated name may have led to the wrong node.
//! * `exchanges`: requests and replies over a long-lived gRPC stream.
//! * `peer_versions`: which version of the protocol each peer speaks.
//! * `cause`: why a request failed; `process_exits`: what that says about the process of the other node.

pub(crate) mod cause;
pub(crate) mod exchanges;
pub(crate) mod peer_channel;
pub(crate) mod peer_versions;
pub(crate) mod pool;
pub(crate) mod process_exits;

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
pub(crate) const fn refusal_log() -> LogLimits<u64> {
    LogLimits::every(REFUSAL_LOG_INTERVAL, REFUSED_NODES_MAX)
}

/// The connection for the requests of a group.
pub(crate) fn purpose_of(group: u32) -> pool::Purpose {
    match group {
        crate::types::TABLE_GROUP => pool::Purpose::Raft,
        _ => pool::Purpose::Queues,
    }
}
