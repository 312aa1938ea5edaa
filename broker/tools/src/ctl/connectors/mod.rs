//! `connector`: the commands for connectors. Each file has the arguments of its commands, and runs them.

mod control;
mod dead_letters;
mod definition;
mod help;
mod settings;
mod status;
mod trial;

pub use help::with_settings;

pub(super) use settings::mapping;

use super::{Failure, encoding::segment, request::Server};
use clap::{Args, Subcommand};

const CONNECTORS: &str = "/connectors";

/// The commands for connectors.
#[derive(Debug, PartialEq, Subcommand)]
pub enum ConnectorCommand {
    /// Test a target, and add a connector for it
    #[command(
        alias = "create",
        after_help = "Examples:\n  \
        raftmq ctl connector add readings --topic 'sensors/#' --to postgres://user@db/plant --table readings\n  \
        raftmq ctl connector add readings --topic 'sensors/#' --to postgres://user@db/plant --table readings \\\n    \
        --mapping readings.json --dry-run sensors/7/air '{\"celsius\": 21.5}'\n  \
        raftmq ctl connector add hook --topic 'alarms/#' --to https://example.org/alarms \\\n    \
        --secret-file token=/etc/raftmq/hook-token"
    )]
    Add(definition::Add),
    /// List the connectors with their state, lag and last error
    List,
    /// Show the state and the definition of a connector
    Show(One),
    /// Test and make a change of a connector. Its position and its unsent messages stay
    #[command(
        alias = "change",
        after_help = "Secrets stay, unless the server or the TLS settings change.\n\nExamples:\n  \
        raftmq ctl connector set readings --mapping readings.json\n  \
        raftmq ctl connector set readings --max-bytes 20GiB"
    )]
    Set(definition::Set),
    /// Remove a connector with its unsent messages and dead letters
    #[command(alias = "delete")]
    Remove(control::Removal),
    /// Stop sending. New messages wait in the stream
    Pause(One),
    /// Let a paused connector go on
    Resume(One),
    /// Send the messages again from a time on
    #[command(
        after_help = "The target also gets those messages that it has already.\n\nExamples:\n  \
        raftmq ctl connector rewind readings --to -2h\n  \
        raftmq ctl connector rewind readings --to 2026-12-24T18:00:00Z"
    )]
    Rewind(control::Rewind),
    /// Test the connection of a connector, and show its output for a sample message
    #[command(after_help = "Nothing is written.\n\nExample:\n  \
        raftmq ctl connector test readings sensors/7/air '{\"celsius\": 21.5}'")]
    Test(trial::Test),
    /// Print the messages that the target has refused, with its reasons
    DeadLetters(dead_letters::Read),
    /// Send dead letters again: all, or those with the given numbers
    #[command(
        after_help = "With numbers, the other dead letters before them move to the end, and get new numbers."
    )]
    Resend(dead_letters::Chosen),
    /// Delete dead letters: all, or those with the given numbers
    Discard(dead_letters::Discard),
}

/// One connector.
#[derive(Debug, PartialEq, Args)]
pub struct One {
    /// Name of the connector
    name: String,
}

pub(super) async fn perform(server: &Server, command: ConnectorCommand) -> Result<(), Failure> {
    match command {
        ConnectorCommand::Add(add) => add.run(server).await,
        ConnectorCommand::List => status::list(server).await,
        ConnectorCommand::Show(one) => status::show(server, &one.name).await,
        ConnectorCommand::Set(set) => set.run(server).await,
        ConnectorCommand::Remove(removal) => removal.remove(server).await,
        ConnectorCommand::Pause(one) => control::pause(server, &one.name).await,
        ConnectorCommand::Resume(one) => control::resume(server, &one.name).await,
        ConnectorCommand::Rewind(rewind) => rewind.run(server).await,
        ConnectorCommand::Test(test) => test.run(server).await,
        ConnectorCommand::DeadLetters(read) => read.run(server).await,
        ConnectorCommand::Resend(chosen) => chosen.resend(server).await,
        ConnectorCommand::Discard(discard) => discard.run(server).await,
    }
}

fn path(name: &str) -> String {
    format!("{CONNECTORS}/{}", segment(name))
}
