//! Errors of `ctl` commands. Each message names the cause and, where there is one, the remedy.

use super::output::printable;
use raftmq_api::client::ClientError;
use std::io;

/// The reason why a command failed.
#[derive(Debug, thiserror::Error)]
pub enum Failure {
    /// The server did not answer.
    #[error("{}", unanswered(.0))]
    Client(#[from] ClientError),
    /// The server refused the request with this message.
    #[error("{0}")]
    Refused(String),
    /// The server's response cannot be parsed.
    #[error("the server's answer cannot be read: {0}")]
    Unreadable(String),
    /// The doctor has critical findings.
    #[error("{0}")]
    Critical(String),
    /// `apply --check` has found differences.
    #[error("the cluster differs from the files")]
    Differs,
    /// A check has run, and its answer is no.
    #[error("{0}")]
    Unfit(String),
    /// The nodes of a release cannot work beside those of the cluster, so it cannot be rolled out node by node.
    #[error("{0}")]
    NeedsFullStop(String),
    /// The user was asked and did not agree.
    #[error("nothing was changed")]
    Declined,
    /// I/O on standard input, standard output or the terminal failed.
    #[error("{0}")]
    Terminal(#[from] io::Error),
}

impl Failure {
    /// The exit status of the program.
    pub fn status(&self) -> u8 {
        match self {
            Failure::Differs | Failure::Unfit(_) => 3,
            Failure::NeedsFullStop(_) => 4,
            _ => 1,
        }
    }

    /// Escapes the message, because it may contain names that users chose.
    pub(super) fn refused(message: &str) -> Self {
        Self::Refused(printable(message))
    }
}

fn unanswered(error: &ClientError) -> String {
    match error {
        ClientError::NotConnected { .. } => {
            format!("{error}.\nIs the node running? --url or RAFTMQ_URL names another one.")
        }
        error => error.to_string(),
    }
}
