//! The options that all commands have, and the nodes that they name.

use super::{Command, Format, Plan, output::warn, plan::node};
use crate::{health::Question, own_node};
use clap::Args;
use raftmq_api::client::{Address, Client, ClientError};
use raftmq_config::Sources;
use std::{ffi::OsString, path::PathBuf};

/// The variables of the process.
pub type Environment = Vec<(OsString, OsString)>;

const DEFAULT_URL: &str = "http://127.0.0.1:6060";
/// Environment variables that can replace flags. They are not node settings.
const URL_VARIABLE: &str = raftmq_config::CTL_VARIABLES[0];
const TOKEN_VARIABLE: &str = raftmq_config::CTL_VARIABLES[1];
const CA_VARIABLE: &str = raftmq_config::CTL_VARIABLES[2];

/// Help heading of the options that all `ctl` commands share.
const COMMON: &str = "Options of all 'raftmq ctl' commands";

#[expect(missing_docs, reason = "a comment would become the help text")]
#[derive(Args)]
#[command(
    after_help = "Any node answers for the whole cluster.\n\nExamples:\n  \
    raftmq ctl doctor\n  \
    raftmq ctl clients --like sensor\n  \
    raftmq ctl --url http://node2:6060 nodes"
)]
pub struct Arguments {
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
    command: Command,
}

/// Why the arguments name no node.
#[derive(Debug, thiserror::Error)]
pub enum Mistake {
    /// An address, a token or a certificate cannot be used.
    #[error("{0}")]
    Usage(String),
    /// The file of `-f` has mistakes.
    #[error("{0}")]
    Configuration(#[from] raftmq_config::Problems),
}

impl Arguments {
    /// Builds the plan. Flags override the environment, where an empty variable counts as unset.
    ///
    /// # Errors
    ///
    /// An address, a token or a file that cannot be used.
    pub fn plan(self, environment: &Environment) -> Result<Plan, Mistake> {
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
        let wrong = |error: ClientError| Mistake::Usage(error.to_string());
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
                let own_node::OwnNode { http, problems, .. } = own_node::find(Sources {
                    file: self.configuration,
                    environment: environment.clone(),
                    ..Sources::default()
                })?;
                if problems.is_some() {
                    warn("the node's settings cannot be read. 'raftmq check' says why");
                }
                let own_token = http.bearer_token.as_ref().map(|token| token.expose());
                Question::new(&http)
                    .client(token.as_deref().or(own_token))
                    .map(|own| vec![own])
            }
            false => urls.map(client).collect(),
        };
        Ok(Plan {
            clients: clients.map_err(wrong)?,
            format: match self.json {
                true => Format::Json,
                false => Format::Text,
            },
            command: self.command,
        })
    }
}

/// The commands whose first argument is a node.
const OF_A_NODE: [&str; 4] = ["drain", "undrain", "join", "remove"];

/// Drops the word `node`, because people type `remove node 3` for `remove 3`.
pub fn without_the_word_node(mut arguments: Vec<OsString>) -> Vec<OsString> {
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
