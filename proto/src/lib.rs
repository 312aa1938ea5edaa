//! The protobuf messages that nodes exchange: the commands of the replicated table, the Raft messages, the message
//! links and the queries of the HTTP API. The `.proto` files in `raftmq/v1` are the documentation; this crate contains
//! the generated code and the list of [`versions`].
//!
//! This crate knows nothing of MQTT sessions, HTTP or disks.

pub mod traffic;
pub mod versions;

/// The generated code. `v1` is the name of the protobuf package, not a protocol version.
#[allow(missing_docs, clippy::all, rustdoc::all)]
pub mod v1 {
    tonic::include_proto!("raftmq.v1");
}

impl std::fmt::Debug for v1::ConnectorSecret {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}: (hidden)", self.name)
    }
}
