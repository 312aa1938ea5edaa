//! The progress of a plugin's deliveries, from which the node finds those that stand still.

/// One target of a plugin.
#[derive(Clone, Debug)]
pub struct Progress {
    /// The target.
    pub of: ProgressOf,
    /// Messages that are delivered.
    pub done: u64,
    /// Messages that wait inside the plugin.
    pub waiting: u64,
    /// Whether this node has to deliver them.
    pub is_own: bool,
    /// The likely cause of a stall, which completes "because". Empty: unknown.
    pub cause: String,
}

/// The kind of a target, with its names.
#[derive(Clone, Debug)]
pub enum ProgressOf {
    /// The URL of a webhook, whose path can be a secret.
    WebHook(String),
    /// An entry of a bridge.
    Bridge {
        /// The bridge's name.
        name: String,
        /// The entry's topic filter.
        filter: String,
        /// The local session, in which outgoing messages wait.
        client_id: String,
        /// The stream that this session reads.
        stream: Option<String>,
    },
}
