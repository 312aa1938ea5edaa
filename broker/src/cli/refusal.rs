//! Command-line errors and their exit statuses.

use std::process::ExitCode;

use crate::node::StartError;
use raftmq_config::Problems;
use raftmq_tools::ctl;

/// The exit status of wrong usage and of a wrong configuration.
const WRONG: u8 = 2;

/// The reason why a command line is not executed.
#[derive(Debug, thiserror::Error)]
pub enum Refusal {
    /// An error from clap, such as an unknown flag; also `--help` and `--version`.
    #[error(transparent)]
    CommandLine(#[from] clap::Error),
    /// A usage error that clap does not detect.
    #[error("{0}")]
    Usage(String),
    /// The configuration is invalid.
    #[error("{0}")]
    Configuration(#[from] Problems),
    /// Mistakes that would keep the node from starting.
    #[error("{0}")]
    Start(StartError),
}

impl Refusal {
    /// Prints the message and returns the exit status, 0 or 2. `--help` and `--version` go to standard output, errors
    /// to standard error.
    pub fn report(&self) -> ExitCode {
        match self {
            Self::CommandLine(error) => {
                // If the stream is closed, there is nowhere to report the error.
                let _ = error.print();
                ExitCode::from(u8::try_from(error.exit_code()).unwrap_or(WRONG))
            }
            Self::Usage(message) => {
                eprintln!("raftmq: {message}\nTry 'raftmq --help'.");
                ExitCode::from(WRONG)
            }
            Self::Configuration(_) | Self::Start(_) => {
                eprintln!("raftmq: {self}");
                ExitCode::from(WRONG)
            }
        }
    }
}

impl From<ctl::Mistake> for Refusal {
    fn from(mistake: ctl::Mistake) -> Refusal {
        match mistake {
            ctl::Mistake::Usage(why) => Refusal::Usage(why),
            ctl::Mistake::Configuration(problems) => problems.into(),
        }
    }
}
