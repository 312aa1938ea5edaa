//! A parsed `raftmq ctl` command.

use raftmq_api::client::Client;
use std::{path::PathBuf, time::Duration};

/// The command, the target node and the output format.
#[derive(Debug)]
pub struct Plan {
    /// The API of one or more nodes, in the order of preference.
    pub clients: Vec<Client>,
    /// The output format.
    pub format: Format,
    /// The command.
    pub command: Command,
}

/// An output format.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Format {
    /// Text for people: sentences and tables.
    Text,
    /// The server's JSON.
    Json,
}

/// The verbosity of text output.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Detail {
    /// The conclusions.
    Short,
    /// Also the figures behind them.
    Full,
}

/// The number of pages of a list to fetch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Extent {
    /// One response, with as many rows as the server returns at once.
    OnePage,
    /// All pages.
    All,
}

/// Whether the user is asked before something is changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Consent {
    /// At a terminal the user is asked first.
    Asked,
    /// The command line has `--yes`.
    Given,
}

/// An operation on the log filter.
#[derive(Debug, PartialEq, Eq)]
pub enum LogAction {
    /// Prints the filter.
    Show,
    /// Overrides the configured filter, with or without a time limit.
    Set(String, Option<Duration>),
    /// Returns to the configured filter.
    Reset,
}

/// The parameters of a query string, in order.
pub type Parameters = Vec<(&'static str, String)>;

/// A command of `raftmq ctl`.
#[derive(Debug, PartialEq)]
pub enum Command {
    /// Machine and load of each node.
    Nodes,
    /// Whether the cluster serves, and the state of each node.
    Cluster(Detail),
    /// Problems, and how to solve them.
    Doctor(Detail),
    /// Plugins of each node.
    Plugins,
    /// Loads, unloads or reloads a plugin, or shows its settings.
    Plugin(PluginOrder),
    /// Shows or changes the log filter of one node, or of all.
    Log(Option<u64>, LogAction),
    /// Clients and sessions.
    Clients(Parameters, Extent),
    /// Disconnects a client and ends its session.
    Kick {
        /// Client identifier.
        client_id: String,
        /// Whether the user is asked first.
        consent: Consent,
    },
    /// Prints queued messages of one client.
    Queue(Parameters),
    /// Counts stored messages, and deletes them.
    Purge(Stored, MemberWish),
    /// Adds or removes a subscription of a connected or offline client.
    Subscription {
        /// Client identifier.
        client_id: String,
        /// Topic filter.
        filter: String,
        /// `None` removes the subscription.
        qos: Option<u8>,
    },
    /// Shows or changes users, groups, roles or tokens.
    Accounts(Box<super::AccountOrder>),
    /// Shows, changes or reads streams.
    Stream(Box<super::StreamCommand>),
    /// Shows, changes or tests connectors.
    Connector(Box<super::ConnectorCommand>),
    /// Makes accounts, streams and connectors equal to files.
    Apply(super::Apply),
    /// Prints them as such a file.
    Definitions(super::Definitions),
    /// Lists the bans.
    Bans(Parameters, Extent),
    /// Bans a client, a user, an address or a network.
    Ban(Ban, Consent),
    /// Lifts a ban.
    Unban(Banned),
    /// Subscriptions.
    Subscriptions(Parameters, Extent),
    /// Topic filters and the nodes to which their messages go. With a topic, only the filters that match it.
    Routes {
        /// Topic name.
        topic: Option<String>,
        /// Maximum number of rows.
        limit: Option<u32>,
        /// One page or all pages.
        extent: Extent,
    },
    /// Lists the subscribers that would get a message, with reasons.
    Explain(Parameters, Detail),
    /// Moves a node's clients to the other nodes.
    Drain {
        /// The node.
        node: u64,
        /// The disconnect rate, if given.
        parameters: Parameters,
        /// Order, forecast or progress.
        wish: DrainWish,
    },
    /// Lets a node take clients again.
    Undrain {
        /// The node.
        node: u64,
    },
    /// Admits a running node to the cluster.
    Join {
        /// The node.
        node: u64,
        /// "host:port" of its RPC service.
        address: String,
        /// Change or forecast.
        wish: MemberWish,
    },
    /// Removes a node from the cluster permanently.
    Remove {
        /// The node.
        node: u64,
        /// Change or forecast.
        wish: MemberWish,
    },
    /// Publishes a message.
    Publish(Publication),
    /// Writes a backup.
    Export(PathBuf, raftmq_api::BackupExtent),
    /// Adds the content of a backup.
    Import(PathBuf, raftmq_api::SessionExpiry),
    /// Follows messages.
    Sub(super::Sub),
    /// Follows events.
    Tail(Parameters),
    /// Follows the packets and messages of a client or a topic filter.
    Trace(Parameters),
    /// Rates of each node.
    Top(Watch),
}

/// The messages that `purge` deletes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Stored {
    /// The queue of the client with this identifier.
    Queue(String),
    /// The retained messages that match this topic filter.
    Retained(String),
    /// The delayed messages that match this topic filter.
    Delayed(String),
}

/// The target of a ban.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Banned {
    /// As the API names it: `clientid`, `username`, `peerhost` or `peerhost_net`.
    pub named_as: &'static str,
    /// Client identifier, user name, address or network.
    pub who: String,
}

/// A ban to create.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Ban {
    /// The target.
    pub banned: Banned,
    /// The duration, or `None` for a permanent ban.
    pub time: Option<Duration>,
    /// The reason, for display.
    pub reason: Option<String>,
    /// The person or program that creates the ban, for display.
    pub by: String,
}

/// A command for a plugin.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PluginOrder {
    /// The action.
    pub action: PluginAction,
    /// The plugin's name.
    pub name: String,
    /// `None`: all nodes.
    pub node: Option<u64>,
}

/// An action on a plugin.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PluginAction {
    /// Activates the plugin.
    Load,
    /// Deactivates the plugin.
    Unload,
    /// Reads the plugin's configuration file again.
    Reload,
    /// Shows the plugin's settings.
    Config,
}

/// The mode of the `drain` command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DrainWish {
    /// The forecast, then the drain.
    Order(Consent),
    /// The forecast alone.
    Forecast,
    /// The progress of a drain.
    Progress,
}

/// The mode of the `join`, `remove` and `purge` commands.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MemberWish {
    /// The forecast, then the change.
    Change(Consent),
    /// The forecast alone.
    Forecast,
}

/// A message to be published.
#[derive(Debug, PartialEq, Eq)]
pub struct Publication {
    /// Topic name.
    pub topic: String,
    /// Payload as text; `-`: standard input.
    pub payload: String,
    /// 0 to 2.
    pub qos: u8,
    /// Whether it is kept as the topic's retained message.
    pub retain: bool,
    /// Shown as the publisher.
    pub client_id: Option<String>,
}

/// The options of the `top` command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Watch {
    /// Time between two requests.
    pub interval: Duration,
    /// One frame, or continuous updates.
    pub frames: Frames,
}

/// The number of times that rates are shown.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Frames {
    /// Once.
    One,
    /// Until the user quits.
    UntilEnd,
}
