//! The arguments of commands that print lists: `clients`, `subs`, `routes` and `bans`.

use clap::{Args, ValueEnum};

use super::{given, text};
use raftmq_tools::ctl::{Command, Extent};

#[derive(Args)]
pub(super) struct ListArgs {
    /// Print at most this many rows
    #[arg(long, value_name = "ROWS", conflicts_with = "all")]
    limit: Option<u32>,
    /// Print all rows, not only the first page
    #[arg(long)]
    all: bool,
}

impl ListArgs {
    fn extent(&self) -> Extent {
        match self.all {
            true => Extent::All,
            false => Extent::OnePage,
        }
    }

    pub(super) fn bans(self) -> Command {
        let extent = self.extent();
        Command::Bans(given([("_limit", text(self.limit))]), extent)
    }
}

/// Orders of a list of clients, named as the columns of the table.
#[derive(Clone, Copy, ValueEnum)]
enum Sort {
    Clientid,
    Since,
    Subs,
    Inflight,
    Queue,
}

impl Sort {
    /// The API's name; a minus sign puts the largest value first.
    fn field(self) -> &'static str {
        match self {
            Sort::Clientid => "clientid",
            Sort::Since => "-connected_at",
            Sort::Subs => "-subscriptions_cnt",
            Sort::Inflight => "-inflight",
            Sort::Queue => "-mqueue_len",
        }
    }
}

#[derive(Args)]
pub(super) struct ClientsArgs {
    /// Print only the client with this identifier
    #[arg(value_name = "CLIENTID", conflicts_with = "client")]
    client_id: Option<String>,
    /// The same as CLIENTID
    #[arg(long, value_name = "CLIENTID")]
    client: Option<String>,
    /// Only identifiers that contain this text
    #[arg(long, value_name = "TEXT")]
    like: Option<String>,
    /// Only clients of this user
    #[arg(long, value_name = "NAME")]
    username: Option<String>,
    /// Only user names that contain this text
    #[arg(long, value_name = "TEXT")]
    like_username: Option<String>,
    /// Only clients with this IP address
    #[arg(long, value_name = "IP")]
    ip: Option<String>,
    /// Only clients of this listener
    #[arg(long, value_name = "NAME")]
    listener: Option<String>,
    /// true: only connected clients. false: only sessions of offline clients
    #[arg(long, value_name = "true|false", hide_possible_values = true)]
    connected: Option<bool>,
    /// Only clients with at least this many queued messages
    #[arg(long, value_name = "MESSAGES")]
    min_queue: Option<u64>,
    /// Sort by this column. The largest numbers and latest times come first
    #[arg(long, value_name = "COLUMN")]
    sort: Option<Sort>,
    #[command(flatten)]
    list: ListArgs,
}

impl ClientsArgs {
    pub(super) fn command(self) -> Command {
        let extent = self.list.extent();
        let parameters = given([
            ("clientid", self.client_id.or(self.client)),
            ("_like_clientid", self.like),
            ("username", self.username),
            ("_like_username", self.like_username),
            ("ip_address", self.ip),
            ("listener", self.listener),
            ("connected", text(self.connected)),
            ("_gte_mqueue_len", text(self.min_queue)),
            ("_sort", text(self.sort.map(Sort::field))),
            ("_limit", text(self.list.limit)),
        ]);
        Command::Clients(parameters, extent)
    }
}

#[derive(Args)]
pub(super) struct SubsArgs {
    /// Only subscriptions of this client
    #[arg(long, value_name = "CLIENTID")]
    client: Option<String>,
    /// Only subscriptions that match this topic name
    #[arg(long = "match", value_name = "TOPIC")]
    matching: Option<String>,
    /// Only subscriptions with exactly this topic filter
    #[arg(long, value_name = "FILTER")]
    topic: Option<String>,
    /// Only subscriptions of this share group
    #[arg(long, value_name = "GROUP")]
    share: Option<String>,
    #[command(flatten)]
    list: ListArgs,
}

impl SubsArgs {
    pub(super) fn command(self) -> Command {
        let extent = self.list.extent();
        let parameters = given([
            ("clientid", self.client),
            ("_match_topic", self.matching),
            ("topic", self.topic),
            ("share", self.share),
            ("_limit", text(self.list.limit)),
        ]);
        Command::Subscriptions(parameters, extent)
    }
}

#[derive(Args)]
pub(super) struct RoutesArgs {
    /// Print only filters that match this topic name
    topic: Option<String>,
    #[command(flatten)]
    list: ListArgs,
}

impl RoutesArgs {
    pub(super) fn command(self) -> Command {
        Command::Routes {
            extent: self.list.extent(),
            topic: self.topic,
            limit: self.list.limit,
        }
    }
}
