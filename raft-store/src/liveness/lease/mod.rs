//! Leases: the time-limited permission to serve clients.
//!
//! A node may serve only as long as the rest of the cluster waits for it (`fence`). The leader grants each node a
//! lease. It may declare a node down, which ends that waiting, only after all leases of that life have expired. Nodes
//! exchange only durations and never compare clocks. A node counts from before it sent its request. The leader counts
//! from the last acknowledgement by a quorum, when it was certainly the leader.
//!
//! * `node::lease`: the lease that this node holds.
//! * `renewal`: periodic lease requests.
//! * `grantor`: the leader's side, including the detection of silent nodes.
//! * `raft::quorum`: when a quorum last acknowledged the leader.

pub(crate) mod grantor;
pub(crate) mod renewal;
