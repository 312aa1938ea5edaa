//! The commands of `raftmq`, and its refusals to start.

mod apply;
mod convert;
pub(crate) mod ctl;
mod dev;
mod habits;
mod startup_errors;
mod verify;
