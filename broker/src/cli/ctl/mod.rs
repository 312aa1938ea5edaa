//! The command line of `raftmq ctl`, as a [`Plan`].

mod bans;
mod cleanup;
mod connector_help;
mod lists;
mod log;
mod messages;
mod nodes;
mod own_node;
mod plugin;
#[cfg(test)]
mod tests;

use std::path::PathBuf;

use clap::{Args, Subcommand};

use super::{Environment, Refusal};
pub(super) use nodes::without_the_word_node;
use raftmq_api::SessionExpiry;
use raftmq_api::client::{Address, Client, ClientError};
use raftmq_tools::ctl::{
    AccountOrder, Command, ConnectorCommand, Consent, Detail, Format, Parameters, Plan,
    StreamCommand,
};

const DEFAULT_URL: &str = "http://127.0.0.1:6060";
/// Environment variables that can replace flags. They are not node settings.
const URL_VARIABLE: &str = raftmq_config::CTL_VARIABLES[0];
const TOKEN_VARIABLE: &str = raftmq_config::CTL_VARIABLES[1];
const CA_VARIABLE: &str = raftmq_config::CTL_VARIABLES[2];

/// Help heading of the options that all `ctl` commands share.
const COMMON: &str = "Options of all 'raftmq ctl' commands";

#[derive(Args)]
#[command(
    after_help = "Any node answers for the whole cluster.\n\nExamples:\n  \
    raftmq ctl doctor\n  \
    raftmq ctl clients --like sensor\n  \
    raftmq ctl --url http://node2:6060 nodes"
)]
pub(super) struct CtlArgs {
    /// HTTP API of any node, or of several with commas between them; also RAFTMQ_URL [default: the node that the RAFTMQ_ variables describe, else http://127.0.0.1:6060]
    #[arg(long, value_name = "URL", global = true, help_heading = COMMON)]
    url: Option<String>,
    /// Token of the HTTP API (http.bearer_token, or from 'token add'). Better: RAFTMQ_TOKEN, which other users of the machine cannot see
    #[arg(long, value_name = "TOKEN", global = true, help_heading = COMMON)]
    token: Option<String>,
    /// PEM file with the CA of an https:// node; also RAFTMQ_CA [default: the CAs that this machine trusts]
    #[arg(long, value_name = "FILE", global = true, help_heading = COMMON)]
    ca: Option<PathBuf>,
    /// Ask the node with this configuration file, with its token. It stands before the command [default: /etc/raftmq/raftmq.toml, if it can be read]
    #[arg(short = 'f', long = "file", value_name = "FILE", conflicts_with_all = ["url", "ca"])]
    configuration: Option<PathBuf>,
    /// Print the JSON of the server, with all details
    #[arg(long, global = true, help_heading = COMMON)]
    json: bool,
    #[command(subcommand)]
    command: CtlCommand,
}

#[derive(Subcommand)]
enum CtlCommand {
    /// Find problems of the cluster, and how to solve them
    #[command(after_help = "The exit status is 1 if a problem is critical.")]
    Doctor(DetailArgs),
    /// Show whether the cluster is in service, its leader, and the state of each node
    #[command(visible_alias = "status")]
    Cluster(DetailArgs),
    /// List the nodes with their machines and load
    Nodes,
    /// List connected clients and the sessions of offline clients
    Clients(lists::ClientsArgs),
    /// List subscriptions
    Subs(lists::SubsArgs),
    /// List topic filters and the nodes with their subscribers
    Routes(lists::RoutesArgs),
    /// Show which subscribers would get a message, and why others would not
    #[command(after_help = "Nothing is published.")]
    Explain(messages::ExplainArgs),
    /// Follow events of clients on all nodes: connects, disconnects, subscriptions, lost messages
    Tail(messages::TailArgs),
    /// Follow the packets of a client or the messages of a topic, with the fate of each message
    #[command(
        after_help = "It needs a full token, and slows all nodes down until it ends.\n\nExamples:\n  \
        raftmq ctl trace --client sensor-17\n  \
        raftmq ctl trace --topic 'dev/+/climate' --seconds 30"
    )]
    Trace(messages::TraceArgs),
    /// Watch the rates of all nodes; q or Ctrl-C ends it
    Top(messages::TopArgs),
    /// Print the messages that are published on any node
    #[command(
        after_help = "No publisher waits for this command. Under load it prints a sample, and says so.\n\
        'stream read' prints past messages. 'subscribe' changes the subscriptions of a client."
    )]
    Sub(raftmq_tools::ctl::Sub),
    /// Publish a message
    Publish(messages::PublishArgs),
    /// Disconnect a client and end its session
    #[command(
        after_help = "Its subscriptions and queued messages are lost. The client may connect again: see 'ban'."
    )]
    Kick {
        /// Client identifier
        #[arg(value_name = "CLIENTID")]
        client_id: String,
        #[command(flatten)]
        consent: ConsentArgs,
    },
    /// Print the queued messages of a persistent session, the oldest first
    Queue(cleanup::QueueArgs),
    /// Count and delete the messages of a queue, or retained or delayed messages
    #[command(subcommand)]
    Purge(cleanup::PurgeCommand),
    /// Subscribe a client to a topic filter, also while it is offline
    Subscribe {
        #[command(flatten)]
        subscription: cleanup::SubscriptionArgs,
        /// Maximum QoS of the messages: 0, 1 or 2
        #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u8).range(0..=2))]
        qos: u8,
    },
    /// Remove a subscription of a client, also while it is offline
    Unsubscribe(cleanup::SubscriptionArgs),
    /// Add, list, change and read streams: the history of topics on disk
    #[command(subcommand, alias = "streams")]
    Stream(StreamCommand),
    /// Add, watch and change connectors: messages to PostgreSQL, Kafka, NATS and HTTP, and from Kafka and NATS
    #[command(
        subcommand,
        alias = "connectors",
        mut_subcommand("add", connector_help::with_settings)
    )]
    Connector(Box<ConnectorCommand>),
    #[command(flatten)]
    Accounts(AccountOrder),
    /// Make accounts, streams and connectors equal to files
    #[command(
        after_help = "A second run changes nothing. Objects that the files do not name stay, unless their \
        section [owns] covers them.\n\nExamples:\n  \
        raftmq ctl definitions > plant.toml\n  \
        raftmq ctl apply plant.toml --dry-run\n  \
        raftmq ctl apply plant.toml --wait 2m"
    )]
    Apply(raftmq_tools::ctl::Apply),
    /// Print roles, groups, streams and connectors as a file for 'apply', without secrets
    Definitions(raftmq_tools::ctl::Definitions),
    /// List the bans
    Bans(lists::ListArgs),
    /// Refuse a client, a user, an IP address or a network on all nodes
    Ban(bans::BanArgs),
    /// Lift a ban
    Unban(bans::BannedArgs),
    /// List the plugins, and the nodes on which they are loaded
    Plugins,
    /// Load, unload or reload a plugin, or show its settings
    #[command(subcommand)]
    Plugin(plugin::PluginCommand),
    /// Show or change the log level of running nodes
    Log(log::LogArgs),
    /// Write a backup of sessions, queues, retained and delayed messages, bans, accounts and streams
    Export {
        /// The file to write. An existing one is replaced when the backup is complete. - is standard output
        file: PathBuf,
        /// Add the messages of the streams to their definitions and positions
        #[arg(long)]
        with_messages: bool,
    },
    /// Add the content of a backup; existing sessions, messages and bans are kept
    Import {
        /// A file that 'raftmq ctl export' or 'raftmq export' wrote. - is standard input
        file: PathBuf,
        /// Start the expiry interval of each session again, so that none is skipped as expired
        #[arg(long)]
        restart_expiry: bool,
    },
    /// Move the clients of a node to the other nodes, for example before maintenance
    Drain(nodes::DrainArgs),
    /// Let a drained node take clients again
    Undrain(nodes::UndrainArgs),
    /// Let a running node join the cluster, replace a lost node, or change the address of a node
    Join(nodes::JoinArgs),
    /// Remove a node from the cluster for good
    #[command(
        after_help = "The node can return with an empty data directory only. For maintenance use 'drain'."
    )]
    Remove(nodes::RemoveArgs),
}

/// How much text a command prints.
#[derive(Args)]
struct DetailArgs {
    /// Print the figures behind the conclusions, too
    #[arg(short, long)]
    verbose: bool,
}

impl DetailArgs {
    fn detail(&self) -> Detail {
        match self.verbose {
            true => Detail::Full,
            false => Detail::Short,
        }
    }
}

/// Whether a command asks before it changes something.
#[derive(Args)]
struct ConsentArgs {
    /// Do not ask for confirmation. Without a terminal there is no question
    #[arg(short, long)]
    yes: bool,
}

impl ConsentArgs {
    fn consent(&self) -> Consent {
        match self.yes {
            true => Consent::Given,
            false => Consent::Asked,
        }
    }
}

impl CtlArgs {
    /// Builds the plan. Flags override the environment, where an empty variable counts as unset.
    ///
    /// # Errors
    ///
    /// An address, a token or a file that cannot be used.
    pub(super) fn plan(self, environment: &Environment) -> Result<Plan, Refusal> {
        let variable = |name: &str| {
            let found = environment.iter().find(|(own, _)| own == name);
            let text = found.and_then(|(_, value)| value.to_str().map(str::to_owned));
            text.filter(|text| !text.trim().is_empty())
        };
        let url = self.url.or_else(|| variable(URL_VARIABLE));
        let of_variable = variable(TOKEN_VARIABLE).filter(|_| self.configuration.is_none());
        let token = self.token.or(of_variable);
        let asks_own_node = url.is_none() && self.ca.is_none() || self.configuration.is_some();
        let url = url.as_deref().unwrap_or(DEFAULT_URL);
        let wrong = |error: ClientError| Refusal::Usage(error.to_string());
        let client = |url: &str| {
            let is_encrypted = Address::parse(url)?.is_encrypted();
            // Ignored for plain HTTP, so that the variable can stay set when only some servers use TLS.
            let of_variable = || {
                variable(CA_VARIABLE)
                    .filter(|_| is_encrypted)
                    .map(PathBuf::from)
            };
            let authorities = self.ca.clone().or_else(of_variable);
            Client::new(url, token.as_deref(), authorities.as_deref())
        };
        let urls = url.trim().trim_end_matches(',').split(',').map(str::trim);
        let clients: Result<Vec<_>, _> = match asks_own_node {
            true => {
                let http = own_node::settings(self.configuration, environment)?;
                own_node::client(&http, token.as_deref()).map(|own| vec![own])
            }
            false => urls.map(client).collect(),
        };
        Ok(Plan {
            clients: clients.map_err(wrong)?,
            format: match self.json {
                true => Format::Json,
                false => Format::Text,
            },
            command: self.command.command(),
        })
    }
}

impl CtlCommand {
    fn command(self) -> Command {
        match self {
            Self::Doctor(args) => Command::Doctor(args.detail()),
            Self::Cluster(args) => Command::Cluster(args.detail()),
            Self::Nodes => Command::Nodes,
            Self::Clients(args) => args.command(),
            Self::Subs(args) => args.command(),
            Self::Routes(args) => args.command(),
            Self::Explain(args) => args.command(),
            Self::Tail(args) => args.command(),
            Self::Trace(args) => args.command(),
            Self::Sub(wish) => Command::Sub(wish),
            Self::Top(args) => args.command(),
            Self::Publish(args) => args.command(),
            Self::Kick { client_id, consent } => Command::Kick {
                client_id,
                consent: consent.consent(),
            },
            Self::Queue(args) => args.command(),
            Self::Purge(command) => command.command(),
            Self::Subscribe { subscription, qos } => subscription.command(Some(qos)),
            Self::Unsubscribe(subscription) => subscription.command(None),
            Self::Stream(command) => Command::Stream(Box::new(command)),
            Self::Connector(command) => Command::Connector(command),
            Self::Accounts(order) => Command::Accounts(Box::new(order)),
            Self::Apply(apply) => Command::Apply(apply),
            Self::Definitions(wish) => Command::Definitions(wish),
            Self::Bans(list) => list.bans(),
            Self::Ban(args) => args.command(),
            Self::Unban(args) => args.command(),
            Self::Plugins => Command::Plugins,
            Self::Plugin(command) => command.command(),
            Self::Export {
                file,
                with_messages,
            } => match with_messages {
                true => Command::Export(file, raftmq_api::BackupExtent::WithMessages),
                false => Command::Export(file, raftmq_api::BackupExtent::WithoutMessages),
            },
            Self::Import {
                file,
                restart_expiry,
            } => match restart_expiry {
                true => Command::Import(file, SessionExpiry::Restarts),
                false => Command::Import(file, SessionExpiry::Continues),
            },
            Self::Log(args) => args.command(),
            Self::Drain(args) => args.command(),
            Self::Undrain(args) => args.command(),
            Self::Join(args) => args.command(),
            Self::Remove(args) => args.command(),
        }
    }
}

fn text(value: Option<impl ToString>) -> Option<String> {
    value.map(|value| value.to_string())
}

/// The parameters that have a value.
fn given<const N: usize>(parameters: [(&'static str, Option<String>); N]) -> Parameters {
    let given = parameters.into_iter();
    given
        .filter_map(|(name, value)| Some((name, value?)))
        .collect()
}
