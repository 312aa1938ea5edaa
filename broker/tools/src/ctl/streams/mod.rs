//! `stream`: the commands for streams. Each file has the arguments of its commands, and runs them.

mod copying;
mod dead_letters;
mod definition;
mod groups;
pub(super) mod measures;
mod read;
mod readers;
mod status;

pub(super) use copying::with_copy_progress;

use super::{
    Failure,
    encoding::{query, segment},
    habits,
    request::Server,
};
use clap::{Args, Subcommand};
use raftmq_mqtt::{stream_filter::Start, topic};
use serde_json::Value;

const STREAMS: &str = "/streams";
/// Asks for an answer that includes every acknowledged change. It needs a leader.
pub(super) const FRESH: &str = "?_consistency=leader";

/// The commands for streams.
#[derive(Debug, PartialEq, Subcommand)]
pub enum StreamCommand {
    /// Add a stream. From now on it keeps every message that matches one of its filters
    #[command(
        alias = "create",
        after_help = "Every node keeps the whole stream on its disk.\n\nExamples:\n  \
        raftmq ctl stream add telemetry --topic 'sensors/#' --max-age 7d --max-bytes 50GiB\n  \
        raftmq ctl stream add orders --topic 'shop/+/order' --max-age none --when-full refuse"
    )]
    Add(definition::Add),
    /// List the streams with their size and age
    List,
    /// Show the limits, size, age and readers of a stream
    Show(One),
    /// Change the filters or limits of a stream. Lower limits drop the oldest messages
    #[command(
        alias = "set",
        after_help = "Example:\n  raftmq ctl stream change telemetry --max-age 36h --max-bytes 10GiB"
    )]
    Change(definition::Change),
    /// Delete all messages of a stream. The stream and its readers stay
    #[command(alias = "purge")]
    Empty(definition::Removal),
    /// Delete a stream with its messages and the positions of its readers
    #[command(alias = "remove")]
    Delete(definition::Removal),
    /// Give the present time to all messages whose time is in the future, after a wrong clock
    #[command(
        after_help = "It concerns all streams, also those of connectors, and loses no message. 'raftmq ctl doctor' tells whether it is needed."
    )]
    RepairTimes,
    /// List the persistent sessions and the groups that read a stream, with their lag
    Readers(One),
    /// Move a reader to another message, or add a group
    #[command(after_help = "Examples:\n  \
        raftmq ctl stream seek telemetry --group workers --to earliest\n  \
        raftmq ctl stream seek telemetry --client archiver --to -2h")]
    Seek(readers::Seek),
    /// Remove the position of a reader
    #[command(after_help = "Example:\n  raftmq ctl stream forget telemetry --group workers")]
    Forget(readers::Forget),
    /// Show or change the order, the deadline and the limit on deliveries of a consumer group
    #[command(after_help = "Examples:\n  \
        raftmq ctl stream group telemetry --group billing --order 2 --start earliest\n  \
        raftmq ctl stream group telemetry --group billing --deadline 5m")]
    Group(groups::Settings),
    /// List the latest jobs that the members of a group have answered with an error code
    Refused(dead_letters::Group),
    /// Limit how often a group gets one job, so that no job blocks it
    #[command(
        after_help = "Example:\n  raftmq ctl stream limit telemetry --group workers --max-deliveries 5"
    )]
    Limit(dead_letters::Limit),
    /// Print the dead letters of a group or a bridge, as JSON
    DeadLetters(dead_letters::Owner),
    /// Send the dead letters of a group or a bridge again
    Resend(dead_letters::Owner),
    /// Discard the dead letters of a group or a bridge
    Discard(dead_letters::Discard),
    /// Make the message at which a bridge stands a dead letter
    Skip(dead_letters::Skip),
    /// Print messages as JSON, one on each line
    #[command(
        after_help = "Warnings, such as of messages that the stream has dropped, go to standard error.\n\n\
        Examples:\n  \
        raftmq ctl stream read telemetry --from -2h --topic 'sensors/+/temperature'\n  \
        raftmq ctl stream read telemetry --from 1000 --limit 10\n  \
        raftmq ctl stream read telemetry --from latest --follow"
    )]
    Read(read::Read),
}

/// One stream.
#[derive(Debug, PartialEq, Args)]
pub struct One {
    /// Name of the stream
    name: String,
}

pub(super) async fn perform(server: &Server, command: StreamCommand) -> Result<(), Failure> {
    match command {
        StreamCommand::Add(add) => add.run(server).await,
        StreamCommand::List => status::list(server).await,
        StreamCommand::Show(one) => status::show(server, &one.name).await,
        StreamCommand::Change(change) => change.run(server).await,
        StreamCommand::Empty(removal) => removal.empty(server).await,
        StreamCommand::Delete(removal) => removal.delete(server).await,
        StreamCommand::RepairTimes => definition::repair_times(server).await,
        StreamCommand::Readers(one) => readers::list(server, &one.name).await,
        StreamCommand::Seek(seek) => seek.run(server).await,
        StreamCommand::Forget(forget) => forget.run(server).await,
        StreamCommand::Group(settings) => settings.run(server).await,
        StreamCommand::Refused(group) => groups::print_refused(server, group).await,
        StreamCommand::Limit(limit) => limit.run(server).await,
        StreamCommand::DeadLetters(group) => group.print(server).await,
        StreamCommand::Skip(skip) => skip.run(server).await,
        StreamCommand::Resend(group) => group.resend(server).await,
        StreamCommand::Discard(discard) => discard.run(server).await,
        StreamCommand::Read(read) => read.run(server).await,
    }
}

fn path(name: &str) -> String {
    format!("{STREAMS}/{}", segment(name))
}

/// The request for the unread messages that these changes of a stream would drop. `None`: they leave its limits alone.
pub(super) fn forecast_path(name: &str, changes: &Value) -> Option<String> {
    let mut limits = Vec::new();
    for field in ["max_bytes", "max_age_seconds", "when_full"] {
        match &changes[field] {
            Value::Null => {}
            Value::String(word) => limits.push((field, word.clone())),
            number => limits.push((field, number.to_string())),
        }
    }
    if limits.is_empty() {
        return None;
    }
    let parameters = query(limits.iter().map(|(field, text)| (*field, text.as_str())));
    Some(format!("{}/forecast{parameters}", path(name)))
}

pub(super) fn filter(text: &str) -> Result<String, String> {
    topic::validate_filter(text).map_err(|error| error.to_string())?;
    habits::warn_of(text, habits::Use::Selection);
    Ok(text.to_owned())
}

/// Checks a place in a stream. The node resolves it, by its own clock.
pub(super) fn place(text: &str) -> Result<String, String> {
    if Start::parse(text).is_ok() {
        return Ok(text.to_owned());
    }
    let guesses = [
        format!("-{text}"),
        format!("{text}Z"),
        format!("{text}T00:00:00Z"),
    ];
    Err(match guesses.iter().find(|guess| Start::parse(guess).is_ok()) {
        Some(ago) if ago.starts_with('-') => format!("a time in the past has a minus sign: {ago}"),
        Some(time) => format!("a date needs a time and a zone, such as {time} for UTC"),
        None => "write earliest, latest, a sequence number, a time such as 2026-12-24T18:00:00Z, or a time ago such \
                 as -90m, -2h or -7d"
            .to_owned(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_place_that_is_almost_right_is_refused_with_its_correction() {
        for good in ["earliest", "17", "-2h", "2026-12-24T18:00:00+01:00"] {
            assert_eq!(place(good).as_deref(), Ok(good));
        }
        for (wrong, hint) in [
            ("2h", "minus sign: -2h"),
            ("2026-12-24", "2026-12-24T00:00:00Z"),
            ("2026-12-24T18:00:00", "2026-12-24T18:00:00Z"),
            ("yesterday", "write earliest"),
        ] {
            let why = place(wrong).expect_err(wrong);
            assert!(why.contains(hint), "{wrong}: {why}");
        }
    }
}
