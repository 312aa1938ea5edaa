//! `raftmq ctl`: the HTTP API of any node, for people at a terminal.
//!
//! Text output summarizes a response; `--json` prints the server's own JSON. Warnings, such as nodes that do not
//! answer, go to standard error.
//!
//! - `plan`: the commands. `choice`: the node to ask. `request`, `encoding`: one request and its response.
//! - `output`: the terminal. `service`: whether the cluster serves. `confirmation`: confirmation before changes.
//! - `accounts/`: users, groups, roles, tokens and their import, with their arguments.
//! - `streams/`: the commands for streams, with their arguments. `event_source`: server-sent events.
//! - `connectors/`: the same for connectors. `text_file`: the encodings of the files that commands read.
//! - `apply/`: accounts, streams and connectors from files, and back. `habits`: filters of other brokers.
//! - Each other file has one command, or two related ones.

mod accounts;
mod apply;
mod backup;
mod bans;
mod choice;
mod cleanup;
mod clients;
mod cluster;
mod confirmation;
mod connectors;
mod doctor;
mod drain;
mod encoding;
mod event_source;
mod explain;
mod failure;
mod habits;
mod kick;
mod log;
mod membership;
mod missing_nodes;
mod nodes;
pub mod output;
mod plan;
mod plugins;
mod publish;
mod request;
mod routes;
mod service;
mod streams;
mod sub;
mod tail;
mod text_file;
mod top;

pub use accounts::AccountOrder;
pub use apply::{Apply, CheckConnector, Definitions};
pub use connectors::ConnectorCommand;
pub use failure::Failure;
pub use plan::{
    Ban, Banned, Command, Consent, Detail, DrainWish, Extent, Format, Frames, LogAction,
    MemberWish, Parameters, Plan, PluginAction, PluginOrder, Publication, Stored, Watch,
};
pub use streams::StreamCommand;
pub use sub::Sub;

use request::Server;
use std::io;

/// Runs a command and prints the result.
///
/// # Errors
/// [`Failure`].
pub fn run(plan: Plan, check: CheckConnector) -> Result<(), Failure> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    let ended = runtime.block_on(async {
        // It can wait for a cluster that does not answer yet.
        if let Command::Apply(apply) = &plan.command {
            return Box::pin(apply.run(&plan.clients, plan.format, check)).await;
        }
        let server = Server::choose(plan.clients, plan.format).await?;
        service::warn_of_outage(&server, &plan.command).await?;
        perform(&server, plan.command).await
    });
    // A thread may be blocked on keyboard input forever.
    runtime.shutdown_background();
    ended.or_else(unless_reader_left)
}

/// A broken pipe (`raftmq ctl clients | head`) is not a failure.
fn unless_reader_left(failure: Failure) -> Result<(), Failure> {
    match failure {
        Failure::Terminal(error) if error.kind() == io::ErrorKind::BrokenPipe => Ok(()),
        other => Err(other),
    }
}

async fn perform(server: &Server, command: Command) -> Result<(), Failure> {
    match command {
        Command::Accounts(order) => Box::pin(accounts::perform(server, *order)).await,
        Command::Stream(command) => Box::pin(streams::perform(server, *command)).await,
        Command::Connector(command) => Box::pin(connectors::perform(server, *command)).await,
        Command::Apply(_) => unreachable!("`run` does it without a server"),
        Command::Definitions(wish) => wish.run(server).await,
        Command::Export(file, extent) => backup::export(server, &file, extent).await,
        Command::Import(file, expiry) => backup::import(server, &file, expiry).await,
        Command::Nodes => nodes::nodes(server).await,
        Command::Cluster(detail) => cluster::cluster(server, detail).await,
        Command::Doctor(detail) => doctor::doctor(server, detail).await,
        Command::Plugins => plugins::list(server).await,
        Command::Plugin(order) => plugins::order(server, &order).await,
        Command::Log(node, action) => log::log(server, node, &action).await,
        Command::Clients(parameters, extent) => clients::list(server, &parameters, extent).await,
        Command::Kick { client_id, consent } => kick::kick(server, &client_id, consent).await,
        Command::Queue(parameters) => cleanup::queue(server, &parameters).await,
        Command::Purge(stored, wish) => cleanup::purge(server, &stored, wish).await,
        Command::Subscription {
            client_id,
            filter,
            qos,
        } => cleanup::subscription(server, &client_id, &filter, qos).await,
        Command::Bans(parameters, extent) => bans::list(server, &parameters, extent).await,
        Command::Ban(ban, consent) => bans::ban(server, &ban, consent).await,
        Command::Unban(banned) => bans::unban(server, &banned).await,
        Command::Subscriptions(parameters, extent) => {
            routes::subscriptions(server, &parameters, extent).await
        }
        Command::Routes {
            topic,
            limit,
            extent,
        } => routes::list(server, topic.as_deref(), limit, extent).await,
        Command::Explain(parameters, detail) => explain::explain(server, &parameters, detail).await,
        Command::Drain {
            node,
            parameters,
            wish,
        } => drain::drain(server, node, &parameters, wish).await,
        Command::Undrain { node } => drain::undrain(server, node).await,
        Command::Join {
            node,
            address,
            wish,
        } => membership::join(server, node, &address, wish).await,
        Command::Remove { node, wish } => membership::remove(server, node, wish).await,
        Command::Publish(publication) => publish::publish(server, publication).await,
        Command::Sub(wish) => Box::pin(wish.run(server)).await,
        Command::Tail(parameters) => tail::follow(server, "/tail", &parameters).await,
        Command::Trace(parameters) => tail::follow(server, "/trace", &parameters).await,
        Command::Top(watch) => top::watch(server, watch).await,
    }
}
