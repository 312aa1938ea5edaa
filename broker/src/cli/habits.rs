//! Command lines that people type from habit, and the tip that leads to the right one.

use std::ffi::OsString;

use clap::CommandFactory;
use clap::error::{ContextKind, ContextValue, ErrorKind};

use super::CommandLine;

/// Adds a tip to an error of clap, if the wrong word is a known habit.
pub(super) fn with_tip(mut error: clap::Error, arguments: &[OsString]) -> clap::Error {
    let word = match error.kind() {
        ErrorKind::InvalidSubcommand => error.get(ContextKind::InvalidSubcommand),
        ErrorKind::UnknownArgument => error.get(ContextKind::InvalidArg),
        _ => None,
    };
    let command = arguments.get(1).and_then(|command| command.to_str());
    let tip = word.and_then(|word| tip(command.unwrap_or_default(), &word.to_string()));
    if let Some(tip) = tip {
        error.remove(ContextKind::SuggestedSubcommand);
        error.remove(ContextKind::SuggestedArg);
        error.insert(
            ContextKind::Suggested,
            ContextValue::StyledStrs(vec![tip.into()]),
        );
    }
    error
}

fn tip(command: &str, word: &str) -> Option<String> {
    let all = CommandLine::command();
    let ctl = all.find_subcommand("ctl")?;
    let is_first = command == word;
    let runs = command == "run" || command.starts_with('-');
    let reads_file = runs || ["check", "config", "health", "dev"].contains(&command);
    let tip = match word {
        _ if is_first && ctl.find_subcommand(word).is_some() => {
            return Some(format!("write 'raftmq ctl {word}'"));
        }
        "start" | "foreground" | "console" if is_first => "write 'raftmq run'",
        "ping" if is_first => "write 'raftmq health'",
        "-p" | "--port" if runs => "write '--mqtt-addr 0.0.0.0:PORT'",
        "-v" | "--verbose" if runs => "write '--log-filter debug'",
        "-d" | "--daemon" if runs => {
            "a node stays in the foreground; systemd or a container runs it as a service"
        }
        "subscriptions" if command == "ctl" => "write 'raftmq ctl subs'",
        "backup" | "dump" if command == "ctl" || is_first => "write 'raftmq ctl export FILE'",
        "restore" if command == "ctl" || is_first => "write 'raftmq ctl import FILE'",
        "topics" if command == "ctl" => "write 'raftmq ctl routes'",
        "banned" if command == "ctl" => "write 'raftmq ctl bans'",
        "broker" if command == "ctl" => "write 'raftmq ctl nodes'",
        _ if word.starts_with('-') => return None,
        _ if reads_file || (is_first && word.contains('.')) => "a configuration file follows '-f'",
        _ => return None,
    };
    Some(tip.to_owned())
}
