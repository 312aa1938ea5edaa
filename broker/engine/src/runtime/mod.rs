//! Starts and stops the threads and tasks of the engine, and passes their inputs to the other modules. Only this module
//! adds methods to `Shard` that do more than lend a handler.
//!
//! | module | concern |
//! | --- | --- |
//! | `lifecycle` | opens the store, builds the engine, starts and stops it |
//! | `leader_duties` | the task of the queues' leader, which calls `durable`, `streams` and `jobs` |
//! | `drain`, `delayed` | execute drains and publish delayed messages, as the table orders |
//! | `table_observer` | passes the table's events to the shards, in log order |
//! | `event_loop` | a shard's threads, timers and mail |
//!
//! # Invariants
//!
//! - The store calls the observers while it applies an entry, so they never wait.
//! - The leader's duties run only while this node leads the queues and has its lease. A new leader derives all open work from
//!   the two states.
//! - The loss of a permanent task ends the process.

mod delayed;
mod drain;
pub(crate) mod event_loop;
mod leader_duties;
pub(crate) mod lifecycle;
mod table_observer;
