//! The arguments of `plugin`.

use clap::{Args, Subcommand};

use super::nodes::node;
use raftmq_tools::ctl::{Command, PluginAction, PluginOrder};

#[derive(Subcommand)]
pub(super) enum PluginCommand {
    /// Activate a plugin. It stays active after a restart
    Load(PluginArgs),
    /// Deactivate a plugin. It stays inactive after a restart
    Unload(PluginArgs),
    /// Read the configuration file of a plugin again
    Reload(PluginArgs),
    /// Print the settings of a plugin that are in effect, without secrets
    Config(PluginArgs),
}

#[derive(Args)]
pub(super) struct PluginArgs {
    /// Name of the plugin; 'raftmq ctl plugins' lists all
    name: String,
    /// Only on this node, not on all
    #[arg(long, value_name = "NODE", value_parser = node)]
    node: Option<u64>,
}

impl PluginCommand {
    pub(super) fn command(self) -> Command {
        let (action, args) = match self {
            Self::Load(args) => (PluginAction::Load, args),
            Self::Unload(args) => (PluginAction::Unload, args),
            Self::Reload(args) => (PluginAction::Reload, args),
            Self::Config(args) => (PluginAction::Config, args),
        };
        Command::Plugin(PluginOrder {
            action,
            name: args.name,
            node: args.node,
        })
    }
}
