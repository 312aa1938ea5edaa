//! The two state machines that Raft replicates to every node: the [`table`] (group 0) and the [`queues`] (group 1).
//! The state of group 1 includes the [`streams`].
//!
//! Applying a log entry is a function of the state and the entry. A command or record that needs the time carries it.
//! This crate knows nothing of Raft, sockets or disks: `raftmq-store` passes in the entries and stores the snapshots.

mod collections;
pub mod health;
mod id_form;
pub mod queues;
mod rules;
mod slice;
mod stream_rules;
pub mod table;

pub use queues::streams;
pub use slice::Slice;
