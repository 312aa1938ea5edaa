//! Nodes start, stop, drain, join and leave.

mod addresses;
pub(crate) mod changes;
mod drain;
mod graceful_stop;
mod managed;
mod replacement_log;
mod restart;
mod standby;
mod start_order;
mod stop_wait;
mod verdicts;
