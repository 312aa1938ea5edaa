//! Requests between the nodes, over gRPC.
//!
//! * `pool`: one connection per peer for the table's small requests, one for the queues and one for snapshots, so that
//!   heartbeats never queue behind a gigabyte.
//! * `dialer`: plain TCP, or the transport that the program supplies.
//! * `peer_channel`: connects anew when an outdated name may have led to the wrong node.
//! * `raft_client`: openraft's view of a peer; `append_size`: how much one request carries; `commit_notice`: which
//!   requests need no reply.
//! * `exchanges`: requests and replies over a long-lived gRPC stream.
//! * `snapshot_stream`: a snapshot file as a stream, both ends.
//! * `service`: the RPC handlers.
//! * `admission`: checks of the request headers.
//! * `peer_versions`: which version of the protocol each peer speaks.
//! * `refusal_log`: how often the log mentions a node that is refused.
//! * `cause`: why a request failed; `process_exits`: what that says about the process of the other node.

pub(crate) mod admission;
mod append_size;
pub(crate) mod cause;
mod commit_notice;
pub(crate) mod dialer;
pub(crate) mod exchanges;
pub(crate) mod peer_channel;
pub(crate) mod peer_versions;
pub(crate) mod pool;
pub(crate) mod process_exits;
pub(crate) mod raft_client;
mod refusal_log;
pub(crate) mod service;
pub(crate) mod snapshot_stream;

/// The largest message accepted from a peer. A request carries at most 1 MiB of log entries; the rest is headroom for
/// later versions.
pub(crate) const MESSAGE_BYTES_MAX: usize = 16 << 20;

/// The connection for the requests of a group.
pub(crate) fn purpose_of(group: u32) -> pool::Purpose {
    match group {
        crate::raft::types::TABLE_GROUP => pool::Purpose::Raft,
        _ => pool::Purpose::Queues,
    }
}
