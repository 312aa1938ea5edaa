//! Runs the tasks of the shards, on as few threads as their load needs.
//!
//! A thread that sleeps and wakes costs more than a few deliveries. So two shards form a [`Pool`], and one thread runs
//! both in turn. The pool's other thread joins in while the first one falls behind.
//!
//! The [`Tasks`] of one shard never run at the same time, and run in the order of their wake-ups. Sockets and timers
//! are those of a tokio runtime, which the pool shares. That runtime knows nothing of shards, so a task that locks a
//! shard must come from [`spawn`], and not from `tokio::spawn`.
//!
//! | module | concern |
//! | --- | --- |
//! | `schedule` | the next step of a thread: run a shard, poll the sockets, or stand by |
//! | `spare_core` | whether a second thread would find a core |
//! | `pool` | the loop of the threads |
//! | `tasks` | the futures of one shard, and their wakers |

#![cfg_attr(
    test,
    allow(clippy::disallowed_methods, reason = "tests run on the real machine")
)]

mod pool;
mod schedule;
mod spare_core;
mod tasks;
#[cfg(test)]
mod tests;

pub use pool::Pool;
pub use spare_core::{ProcessorTimes, processor_times};
pub use tasks::{Tasks, give_way, spawn, spawn_bounded, wake_after_poll, yield_now};
