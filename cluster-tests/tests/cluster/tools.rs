//! The commands of `raftmq`, and its refusals to start.

mod convert;
pub(crate) mod ctl;
mod dev;
mod habits;
mod init;
mod startup_errors;
mod verify;
