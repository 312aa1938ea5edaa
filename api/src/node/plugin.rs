//! Plugins as the HTTP API sees them: parts of a node that an operator can switch and configure while
//! it runs, each with a file of its own.

pub use raftmq_proto::v1::{PluginNotice, PluginNoticeKind, PluginRow};

/// An operation on a plugin.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PluginCommand {
    /// Reads the plugin's file and loads the plugin.
    Load,
    /// Unloads the plugin.
    Unload,
    /// Reads the plugin's file again. An invalid file changes nothing.
    Reload,
}
