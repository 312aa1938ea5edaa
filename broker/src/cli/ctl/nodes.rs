//! The arguments of commands for one node: `drain`, `undrain`, `join` and `remove`.

use std::ffi::OsString;

use clap::Args;

use super::{ConsentArgs, given, text};
use raftmq_tools::ctl::{Command, DrainWish, MemberWish};

/// The commands whose first argument is a node.
const OF_A_NODE: [&str; 4] = ["drain", "undrain", "join", "remove"];

/// Drops the word `node`, because people type `remove node 3` for `remove 3`.
pub(in crate::cli) fn without_the_word_node(mut arguments: Vec<OsString>) -> Vec<OsString> {
    let found = arguments.windows(3).position(|words| {
        let is_command = OF_A_NODE.iter().any(|command| words[0] == *command);
        is_command
            && words[1].eq_ignore_ascii_case("node")
            && words[2].to_str().is_some_and(|word| node(word).is_ok())
    });
    if let Some(at) = found {
        arguments.remove(at + 1);
    }
    arguments
}

/// Parses a node id. Also accepts `node 3` and a node name such as `3@host:5363`.
pub(super) fn node(text: &str) -> Result<u64, String> {
    let typed = text.trim().to_ascii_lowercase();
    let number = typed.strip_prefix("node").unwrap_or(&typed).trim();
    let number = number.split_once('@').map_or(number, |(number, _)| number);
    match number.parse() {
        Ok(number) if number > 0 => Ok(number),
        _ => Err("nodes are named by number; 'raftmq ctl nodes' lists them".to_owned()),
    }
}

/// `HOST:PORT`; port 5363 if none is given.
fn address(text: &str) -> Result<String, String> {
    let text = text.trim();
    Ok(match text.contains(':') {
        true => text.to_owned(),
        false => format!("{text}:5363"),
    })
}

#[derive(Args)]
pub(super) struct DrainArgs {
    /// Number of the node
    #[arg(value_parser = node)]
    node: u64,
    /// Clients to disconnect per second. 0: connected clients stay, and the node takes no new ones [default: 100]
    #[arg(long, value_name = "CLIENTS", value_parser = clap::value_parser!(u32).range(0..=100_000))]
    clients_per_second: Option<u32>,
    /// Print only what would happen
    #[arg(long)]
    dry_run: bool,
    /// Print only the progress of the drain
    #[arg(long, conflicts_with_all = ["dry_run", "clients_per_second"])]
    status: bool,
    #[command(flatten)]
    consent: ConsentArgs,
}

impl DrainArgs {
    pub(super) fn command(self) -> Command {
        Command::Drain {
            node: self.node,
            parameters: given([("clients_per_second", text(self.clients_per_second))]),
            wish: match (self.status, self.dry_run) {
                (true, _) => DrainWish::Progress,
                (false, true) => DrainWish::Forecast,
                (false, false) => DrainWish::Order(self.consent.consent()),
            },
        }
    }
}

#[derive(Args)]
pub(super) struct UndrainArgs {
    /// Number of the node
    #[arg(value_parser = node)]
    node: u64,
}

impl UndrainArgs {
    pub(super) fn command(self) -> Command {
        Command::Undrain { node: self.node }
    }
}

#[derive(Args)]
struct ChangeArgs {
    /// Print only what would happen
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    consent: ConsentArgs,
}

impl ChangeArgs {
    fn wish(self) -> MemberWish {
        match self.dry_run {
            true => MemberWish::Forecast,
            false => MemberWish::Change(self.consent.consent()),
        }
    }
}

#[derive(Args)]
pub(super) struct JoinArgs {
    /// Number of the node
    #[arg(value_parser = node)]
    node: u64,
    /// Address at which the other nodes reach it, port 5363 by default
    #[arg(value_name = "HOST:PORT", value_parser = address)]
    address: String,
    #[command(flatten)]
    change: ChangeArgs,
}

impl JoinArgs {
    pub(super) fn command(self) -> Command {
        Command::Join {
            node: self.node,
            address: self.address,
            wish: self.change.wish(),
        }
    }
}

#[derive(Args)]
pub(super) struct RemoveArgs {
    /// Number of the node
    #[arg(value_parser = node)]
    node: u64,
    #[command(flatten)]
    change: ChangeArgs,
}

impl RemoveArgs {
    pub(super) fn command(self) -> Command {
        Command::Remove {
            node: self.node,
            wish: self.change.wish(),
        }
    }
}
