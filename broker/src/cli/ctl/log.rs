//! The arguments of `log`.

use std::time::Duration;

use clap::Args;

use super::{bans::time, nodes::node};
use crate::logging::checked_override;
use raftmq_tools::ctl::{Command, LogAction};

#[derive(Args)]
#[command(after_help = "Examples:\n  \
    raftmq ctl log raftmq=debug --for 10m\n  \
    raftmq ctl log warn,raftmq_engine::link=trace --node 2\n  \
    raftmq ctl log --reset")]
pub(super) struct LogArgs {
    /// New level: error, warn, info, debug, trace or off, also for single modules, as in the setting log.filter
    #[arg(value_parser = checked_override)]
    filter: Option<String>,
    /// Time until the configured filter applies again, such as 30s, 10m or 2h [default: until a restart]
    #[arg(long = "for", value_name = "TIME", value_parser = time, requires = "filter")]
    duration: Option<Duration>,
    /// Return to the configured filter
    #[arg(long, conflicts_with_all = ["filter", "duration"])]
    reset: bool,
    /// Only on this node, not on all
    #[arg(long, value_name = "NODE", value_parser = node)]
    node: Option<u64>,
}

impl LogArgs {
    pub(super) fn command(self) -> Command {
        let action = match self.filter {
            Some(filter) => LogAction::Set(filter, self.duration),
            None if self.reset => LogAction::Reset,
            None => LogAction::Show,
        };
        Command::Log(self.node, action)
    }
}
