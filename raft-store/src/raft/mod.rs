//! Runs openraft for both groups. The first comment of each module says why openraft does not do its job.
//!
//! | module | concern |
//! | --- | --- |
//! | `groups`, `config` | the Raft of each group; its configuration |
//! | `roles` | waiting for a change of role, vote or members |
//! | `state_machine`, `any_state` | openraft's state machine; one type for the states of both groups |
//! | `client`, `follower` | openraft's requests to a peer; their way into the peer's Raft |
//! | `snapshot_stream`, `snapshot_receivers` | a snapshot file as a stream, both ends; the followers that receive one now |
//! | `election`, `heartbeats`, `abdication` | the timers of group 0, the table |
//! | `leader`, `leadership_transfer`, `step_down` | requests to the current leader; changing the leader on purpose, or after its removal |
//! | `merger` | the leader merges batches into log entries |
//! | `pipeline` | the batches that a node has in flight |
//! | `quorum` | when a quorum last acknowledged the leader |
//! | `read_index` | linearizable reads |

pub(crate) mod abdication;
mod any_state;
pub(crate) mod client;
pub(crate) mod config;
pub(crate) mod election;
mod follower;
pub(crate) mod groups;
pub(crate) mod heartbeats;
pub(crate) mod leader;
pub(crate) mod leadership_transfer;
pub(crate) mod merger;
pub(crate) mod pipeline;
pub(crate) mod quorum;
pub(crate) mod read_index;
pub(crate) mod roles;
pub(crate) mod snapshot_receivers;
pub(crate) mod snapshot_stream;
pub(crate) mod state_machine;
pub(crate) mod step_down;
#[cfg(test)]
mod tests;

/// The handle of one group's Raft.
pub(crate) type Raft = openraft::Raft<crate::types::TypeConfig, state_machine::StateMachine>;
