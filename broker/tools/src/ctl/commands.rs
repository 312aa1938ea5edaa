//! All commands with their help, and the function that runs each.

use super::{
    Detail, Failure, accounts, apply, backup, backup_import, bans, can_run, cleanup, clients,
    cluster, connectors, doctor, drain, explain, kick, log, membership, nodes, plan, plugins,
    publish, rebalance, request::Server, routes, share_groups, streams, sub, tail, top, traffic,
};

#[expect(missing_docs, reason = "a comment would become the help text")]
#[derive(Debug, PartialEq, clap::Subcommand)]
pub enum Command {
    /// Find problems of the cluster, and how to solve them
    #[command(after_help = "The exit status is 1 if a problem is critical.")]
    Doctor(Detail),
    /// Show whether the cluster is in service, its leader, and the state of each node
    #[command(visible_alias = "status")]
    Cluster(Detail),
    /// List the nodes with their machines and load
    Nodes,
    /// List connected clients and the sessions of offline clients
    Clients(clients::Clients),
    /// Name the largest publishers and backlogs, and sum them for each role
    Traffic,
    /// List subscriptions
    Subs(routes::Subs),
    /// List the share groups with the number, size and age of their waiting jobs
    #[command(alias = "share-groups")]
    Shares(share_groups::Shares),
    /// List topic filters and the nodes with their subscribers
    Routes(routes::Routes),
    /// Show which subscribers would get a message, and why others would not
    #[command(after_help = "Nothing is published.")]
    Explain(explain::Explain),
    /// Follow events of clients on all nodes: connects, disconnects, subscriptions, lost messages
    Tail(tail::Tail),
    /// Follow the packets of a client or the messages of a topic, with the fate of each message
    #[command(
        after_help = "It needs a full token, and slows all nodes down until it ends.\n\nExamples:\n  \
        raftmq ctl trace --client sensor-17\n  \
        raftmq ctl trace --topic 'dev/+/climate' --seconds 30"
    )]
    Trace(tail::Trace),
    /// Watch the rates of all nodes; q or Ctrl-C ends it
    Top(top::Top),
    /// Print the messages that are published on any node
    #[command(
        after_help = "No publisher waits for this command. Under load it prints a sample, and says so.\n\
        'stream read' prints past messages. 'subscribe' changes the subscriptions of a client."
    )]
    Sub(sub::Sub),
    /// Publish a message
    Publish(publish::Publication),
    /// Publish a command, and print the reply of the device
    Request(publish::Request),
    /// Disconnect a client and keep its session
    #[command(
        after_help = "As after a lost connection, its will is published, and a session that is not persistent ends."
    )]
    Disconnect(kick::Disconnect),
    /// Disconnect a client and end its session
    #[command(
        after_help = "Its subscriptions and queued messages are lost. The client may connect again: see 'ban'."
    )]
    Kick(kick::Kick),
    /// Print the queued messages of a persistent session, the oldest first
    Queue(cleanup::Queue),
    /// Count and delete the messages of a queue, or retained or delayed messages
    #[command(subcommand)]
    Purge(cleanup::Purge),
    /// Subscribe a client to a topic filter, also while it is offline
    Subscribe {
        #[command(flatten)]
        subscription: cleanup::Subscription,
        /// Maximum QoS of the messages: 0, 1 or 2
        #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u8).range(0..=2))]
        qos: u8,
    },
    /// Remove a subscription of a client, also while it is offline
    Unsubscribe(cleanup::Subscription),
    /// Add, list, change and read streams: the history of topics on disk
    #[command(subcommand, alias = "streams")]
    Stream(Box<streams::StreamCommand>),
    /// Add, watch and change connectors: messages to PostgreSQL, Kafka, NATS and HTTP, and from Kafka and NATS
    #[command(subcommand, alias = "connectors")]
    Connector(Box<connectors::ConnectorCommand>),
    #[command(flatten)]
    Accounts(Box<accounts::AccountOrder>),
    /// Make accounts, streams and connectors equal to files
    #[command(
        after_help = "A second run changes nothing. Objects that the files do not name stay, unless their \
        section [owns] covers them.\n\nExamples:\n  \
        raftmq ctl definitions > plant.toml\n  \
        raftmq ctl apply plant.toml --dry-run\n  \
        raftmq ctl apply plant.toml --wait 2m"
    )]
    Apply(apply::Apply),
    /// Print roles, groups, streams and connectors as a file for 'apply', without secrets
    Definitions(apply::Definitions),
    /// List the bans
    Bans(plan::Listing),
    /// Refuse a client, a user, an IP address or a network on all nodes
    Ban(bans::Ban),
    /// Lift a ban
    Unban(bans::Target),
    /// List the plugins, and the nodes on which they are loaded
    Plugins,
    /// Load, unload or reload a plugin, or show its settings
    #[command(subcommand)]
    Plugin(plugins::PluginCommand),
    /// Show or change the log level of running nodes
    Log(log::Log),
    /// Write a backup of sessions, queues, retained and delayed messages, bans, accounts and streams
    Export(backup::Export),
    /// Add the content of a backup; existing sessions, messages and bans are kept
    Import(backup_import::Import),
    /// Move the clients of a node to the other nodes, for example before maintenance
    Drain(drain::Drain),
    /// Let a drained node take clients again
    Undrain(drain::Undrain),
    /// Even out the clients of the nodes, for example after a restart
    #[command(
        after_help = "Sessions are kept. The command waits for the end, but the nodes go on without it."
    )]
    Rebalance(rebalance::Rebalance),
    /// Check that another release can open the cluster's data, before an upgrade or a rollback
    CanRun(can_run::CanRun),
    /// Let a running node join the cluster, replace a lost node, or change the address of a node
    Join(membership::Join),
    /// Remove a node from the cluster for good
    #[command(
        after_help = "The node can return with an empty data directory only. For maintenance use 'drain'."
    )]
    Remove(membership::Remove),
}

pub async fn perform(server: &Server, command: Command) -> Result<(), Failure> {
    match command {
        Command::Doctor(detail) => doctor::doctor(server, detail).await,
        Command::Cluster(detail) => cluster::cluster(server, detail).await,
        Command::Nodes => nodes::nodes(server).await,
        Command::Clients(wish) => clients::list(server, wish).await,
        Command::Traffic => traffic::show(server).await,
        Command::Subs(wish) => routes::subscriptions(server, wish).await,
        Command::Shares(wish) => share_groups::list(server, wish).await,
        Command::Routes(wish) => routes::list(server, wish).await,
        Command::Explain(wish) => explain::explain(server, wish).await,
        Command::Tail(wish) => tail::tail(server, wish).await,
        Command::Trace(wish) => tail::trace(server, wish).await,
        Command::Top(wish) => top::watch(server, wish).await,
        Command::Sub(wish) => Box::pin(wish.run(server)).await,
        Command::Publish(publication) => publish::publish(server, publication).await,
        Command::Request(request) => publish::request(server, request).await,
        Command::Disconnect(wish) => kick::disconnect(server, wish).await,
        Command::Kick(wish) => kick::kick(server, wish).await,
        Command::Queue(wish) => cleanup::queue(server, wish).await,
        Command::Purge(stored) => cleanup::purge(server, &stored).await,
        Command::Subscribe { subscription, qos } => {
            cleanup::subscription(server, &subscription, Some(qos)).await
        }
        Command::Unsubscribe(wish) => cleanup::subscription(server, &wish, None).await,
        Command::Stream(command) => Box::pin(streams::perform(server, *command)).await,
        Command::Connector(command) => Box::pin(connectors::perform(server, *command)).await,
        Command::Accounts(order) => Box::pin(accounts::perform(server, *order)).await,
        Command::Apply(_) | Command::CanRun(_) => unreachable!("`run` does it without a server"),
        Command::Definitions(wish) => wish.run(server).await,
        Command::Bans(listing) => bans::list(server, listing).await,
        Command::Ban(ban) => bans::ban(server, &ban).await,
        Command::Unban(target) => bans::unban(server, &target).await,
        Command::Plugins => plugins::list(server).await,
        Command::Plugin(command) => plugins::order(server, &command).await,
        Command::Log(wish) => log::log(server, wish).await,
        Command::Export(wish) => backup::export(server, wish).await,
        Command::Import(wish) => {
            Box::pin(accounts::noting_first_user(
                server,
                backup_import::import(server, wish),
            ))
            .await
        }
        Command::Drain(wish) => drain::drain(server, wish).await,
        Command::Undrain(wish) => drain::undrain(server, wish).await,
        Command::Rebalance(wish) => rebalance::rebalance(server, wish).await,
        Command::Join(wish) => membership::join(server, wish).await,
        Command::Remove(wish) => membership::remove(server, wish).await,
    }
}
