//! Runs openraft for both groups, and adds the parts of Raft that its version 0.9 lacks.
//!
//! | module | concern |
//! | --- | --- |
//! | `groups`, `config` | the Raft of each group; its configuration |
//! | `state_machine` | openraft's state machine |
//! | `client`, `snapshot_stream` | openraft's requests to a peer; a snapshot file as a stream, both ends |
//! | `snapshot_receivers` | the followers that receive a snapshot now |
//! | `election`, `heartbeats`, `abdication` | the timers of group 0, the table |
//! | `leader`, `leadership_transfer` | requests to the current leader; changing the leader on purpose |
//! | `merger` | the leader merges batches into log entries |
//! | `pipeline` | the batches that a node has in flight |
//! | `quorum` | when a quorum last acknowledged the leader |
//! | `read_index` | linearizable reads |
//! | `silence` | how long a Raft has taken no request |

pub(crate) mod abdication;
pub(crate) mod client;
pub(crate) mod config;
pub(crate) mod election;
pub(crate) mod groups;
pub(crate) mod heartbeats;
pub(crate) mod leader;
pub(crate) mod leadership_transfer;
pub(crate) mod merger;
pub(crate) mod pipeline;
pub(crate) mod quorum;
pub(crate) mod read_index;
pub(crate) mod silence;
pub(crate) mod snapshot_receivers;
pub(crate) mod snapshot_stream;
pub(crate) mod state_machine;
