//! `raftmq ctl`: the HTTP API of any node, for people at a terminal.
//!
//! Text output summarizes a response; `--json` prints the server's own JSON. Warnings, such as nodes that do not
//! answer, go to standard error.
//!
//! - `commands`: their list. `arguments`, `plan`: the common options. `choice`: the node to ask. `request`, `encoding`: one request and its response.
//! - `output`: the terminal. `service`: whether the cluster serves. `confirmation`: confirmation before changes.
//! - `accounts/`: users, groups, roles, tokens and their import, with their arguments.
//! - `streams/`: the commands for streams, with their arguments. `event_source`: server-sent events.
//! - `connectors/`: the same for connectors. `text_file`: the encodings of the files that commands read.
//! - `apply/`: accounts, streams and connectors from files, and back. `habits`: filters of other brokers.
//! - Each other file has one command, or two related ones, with their arguments.

mod accounts;
mod apply;
mod arguments;
mod backup;
mod backup_import;
mod bans;
mod can_run;
mod choice;
mod cleanup;
mod client_history;
mod clients;
mod cluster;
mod commands;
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
mod rebalance;
mod request;
mod routes;
mod service;
mod share_groups;
mod streams;
mod sub;
mod tail;
mod text_file;
mod top;
mod traffic;

pub use apply::CheckConnector;
pub use arguments::{Arguments, Environment, Mistake, without_the_word_node};
pub use backup::CheckBackup;
pub use commands::Command;
pub use connectors::with_settings;
pub use failure::Failure;
pub use plan::{Format, Plan};
pub(crate) use request::{error_of, typed};

use plan::{Detail, Extent, Parameters};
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
        if let Command::CanRun(can_run) = &plan.command {
            return can_run.run(plan.clients, plan.format).await;
        }
        let server = Server::choose(plan.clients, plan.format).await?;
        service::warn_of_outage(&server, &plan.command).await?;
        commands::perform(&server, plan.command).await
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
