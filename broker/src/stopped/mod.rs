//! `raftmq export` and `raftmq recover`: the commands that work on the data directory of a stopped node.

mod export;
mod recover;
mod report;

pub use export::Export;
pub use recover::Recover;

use raftmq_tools::ctl::{Failure, output::printable};

/// Escapes the message, because it names paths that users chose.
fn failed(error: impl std::fmt::Display) -> Failure {
    Failure::Refused(printable(&error.to_string()))
}
