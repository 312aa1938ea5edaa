//! Connects the plugins to this node.

mod host;

pub(super) use host::NodeHost;
