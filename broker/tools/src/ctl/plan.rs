//! The parts that all commands of `raftmq ctl` share: the plan of a run, and common arguments.

use super::{Command, Failure, request::Server};
use raftmq_api::client::Client;
use serde_json::Value;
use std::time::Duration;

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

/// The number of pages of a list to fetch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Extent {
    /// One response, with as many rows as the server returns at once.
    OnePage,
    /// All pages.
    All,
}

/// The parameters of a query string, in order.
pub type Parameters = Vec<(&'static str, String)>;

pub fn shown(value: Option<impl ToString>) -> Option<String> {
    value.map(|value| value.to_string())
}

/// The parameters that have a value.
pub fn parameters<const N: usize>(parameters: [(&'static str, Option<String>); N]) -> Parameters {
    let given = parameters.into_iter();
    given
        .filter_map(|(name, value)| Some((name, value?)))
        .collect()
}

/// How much text a command prints.
#[derive(Clone, Copy, Debug, PartialEq, clap::Args)]
pub struct Detail {
    /// Print the figures behind the conclusions, too
    #[arg(short, long)]
    pub verbose: bool,
}

/// The length of a list.
#[derive(Debug, PartialEq, clap::Args)]
pub struct Listing {
    /// Print at most this many rows
    #[arg(long, value_name = "ROWS", conflicts_with = "all")]
    limit: Option<u32>,
    /// Print all rows, not only the first page
    #[arg(long)]
    all: bool,
}

impl Listing {
    /// Fetches the rows that meet the conditions.
    pub(super) async fn rows(
        &self,
        server: &Server,
        path: &str,
        mut conditions: Parameters,
    ) -> Result<Vec<Value>, Failure> {
        conditions.extend(self.limit.map(|limit| ("_limit", limit.to_string())));
        let extent = match self.all {
            true => Extent::All,
            false => Extent::OnePage,
        };
        server.rows(path, &conditions, extent).await
    }
}

/// Parses a node id. Also accepts `node 3` and a node name such as `3@host:5363`.
pub fn node(text: &str) -> Result<u64, String> {
    let typed = text.trim().to_ascii_lowercase();
    let number = typed.trim_prefix("node").trim();
    let number = number.split_once('@').map_or(number, |(number, _)| number);
    match number.parse() {
        Ok(number) if number > 0 => Ok(number),
        _ => Err("nodes are named by number; 'raftmq ctl nodes' lists them".to_owned()),
    }
}

/// Maximum length of a temporary ban.
const SECONDS_MAX: u64 = 100 * 366 * 86_400;

/// Parses the length of a ban or of another temporary change.
pub fn length(text: &str) -> Result<Duration, String> {
    let time = raftmq_config::measures::duration(text)?;
    match (1..=SECONDS_MAX).contains(&time.as_secs()) {
        true => Ok(Duration::from_secs(time.as_secs())),
        false => Err("the time must be between 1 second and 100 years".to_owned()),
    }
}

impl Detail {
    /// With `--verbose`, all fields of the answer, behind an empty line.
    pub(super) fn figures(self, answer: &Value) -> String {
        match self.verbose {
            true => format!("\n{}", super::output::generic::render(answer)),
            false => String::new(),
        }
    }
}
