//! Draining: moves a node's clients to other nodes at the request of an operator, or of the leader if the node limps.
//!
//! The drain order is stored in the replicated table, so every node knows it and it survives a restart. While it is
//! active, the node accepts no new clients, transfers leadership if it can, and disconnects its clients at the ordered
//! rate. The node stays a full member: it votes, holds its lease, serves the remaining clients, and keeps its replica of
//! the queues.
//!
//! - This file: the order, its progress, and the nodes to which clients are redirected.
//! - [`run`]: the task that executes the order.
//! - [`standby`]: its last step, after which the other nodes do not wait for this one.
//! - [`rebalance`]: a drain of only some clients.

mod rebalance;
mod run;
mod standby;

pub use run::run;
