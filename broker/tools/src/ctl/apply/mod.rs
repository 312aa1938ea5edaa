//! `apply` makes accounts, streams and connectors equal to files, and `definitions` prints them as such a file.
//!
//! | module | concern |
//! | --- | --- |
//! | `document` | TOML or JSON as a tree, with the lines of its keys |
//! | `wanted`, `fields` | the objects of all files; the fields of one, as the HTTP API takes them |
//! | `plan`, `losses` | the steps from the present objects to the wanted ones, as a pure function; what they destroy |
//! | `cluster`, `accounts` | reading the cluster, and making the steps. The node compares accounts: it has the hashes |
//! | `imports` | the steps for accounts as requests, so that no user gets a mix of old and new rights |
//! | `report` | the steps as text |
//! | `definitions` | the other direction |

mod accounts;
mod cluster;
mod consumer_groups;
mod definitions;
mod document;
mod fields;
mod imports;
mod losses;
mod plan;
mod report;
#[cfg(test)]
mod tests;
mod wanted;

pub use definitions::Definitions;

use super::{
    Failure, Format,
    output::{count, note, print, warn},
    request::Server,
};
use cluster::Setback;
use raftmq_api::client::Client;
use raftmq_config::measures;
use raftmq_connector_api::Definition;
use report::Report;
use std::{
    path::PathBuf,
    time::{Duration, Instant},
};
use wanted::{Passwords, Wanted};

/// Checks a connector as a node does, and returns it as the cluster would store it.
pub type CheckConnector = fn(Definition) -> Result<Definition, String>;

/// The pause between two attempts of `--wait`.
const PAUSE: Duration = Duration::from_millis(500);

/// The arguments of `apply`.
#[derive(Debug, PartialEq, clap::Args)]
pub struct Apply {
    /// Files in TOML or JSON, or folders of such files. They form one set. - is standard input
    #[arg(required = true, value_name = "FILE")]
    files: Vec<PathBuf>,
    /// Print the differences, and change nothing
    #[arg(long)]
    dry_run: bool,
    /// With --dry-run: exit with 3 if the cluster differs
    #[arg(long, requires = "dry_run")]
    check: bool,
    /// Check the files without a cluster, and without reading passwords
    #[arg(long, conflicts_with_all = ["dry_run", "wait"])]
    syntax_only: bool,
    /// Also make changes that lose sessions, messages, or the roles and groups of other accounts
    #[arg(long)]
    allow_loss: bool,
    /// Keep trying for this long while the cluster does not serve, such as 2m
    #[arg(long, value_name = "TIME", value_parser = measures::duration)]
    wait: Option<Duration>,
}

impl Apply {
    pub(super) async fn run(
        &self,
        clients: &[Client],
        format: Format,
        check: CheckConnector,
    ) -> Result<(), Failure> {
        let passwords = match self.syntax_only {
            true => Passwords::Unread,
            false => Passwords::Read,
        };
        let wanted = Wanted::read(&self.files, passwords, check).map_err(mistakes)?;
        if self.syntax_only {
            return print(match format {
                Format::Text => "The files are good.\n",
                Format::Json => "{\"good\":true}\n",
            });
        }
        let (mut report, began) = (Report::new(format), Instant::now());
        let mut last_reason = String::new();
        let ended = loop {
            match self.attempt(clients, &wanted, &mut report).await {
                Ok(()) => break Ok(()),
                Err(Setback::Passing(why)) if self.wait > Some(began.elapsed()) => {
                    let reason = why.to_string().lines().next().unwrap_or("").to_owned();
                    if reason != last_reason {
                        note(&format!("waiting: {reason}"));
                    }
                    last_reason = reason;
                    tokio::time::sleep(PAUSE).await;
                }
                Err(Setback::Passing(why) | Setback::Final(why)) => break Err(why),
            }
        };
        report.end(self, ended)
    }

    /// Reads the cluster anew, so it completes an earlier attempt.
    async fn attempt(
        &self,
        clients: &[Client],
        wanted: &Wanted,
        report: &mut Report,
    ) -> Result<(), Setback> {
        let server = Server::choose(clients.to_vec(), Format::Text).await;
        let server = server.map_err(Setback::Passing)?;
        let steps = cluster::plan(&server, wanted).await?;
        let of_accounts = plan::runs(&steps).find(|run| run[0].is_for_accounts());
        accounts::forecast(&server, wanted, of_accounts.unwrap_or_default(), report).await?;
        let losses = steps.iter().filter(|step| step.loss.is_some()).count();
        let is_refused = losses > 0 && !self.allow_loss;
        if !self.dry_run && !is_refused {
            return cluster::change(&server, wanted, &steps, self.allow_loss.into(), report).await;
        }
        steps.iter().try_for_each(|step| report.planned(step))?;
        let why = count(losses as u64, "change loses", "changes lose");
        match (self.dry_run, is_refused) {
            (true, true) => warn(&format!("{why} data, so a real run needs --allow-loss")),
            (true, false) => {}
            (false, _) => {
                let why = format!(
                    "{why} data, so the run has stopped. If that is meant, give --allow-loss"
                );
                return Err(Failure::Refused(why).into());
            }
        }
        Ok(())
    }
}

fn mistakes(all: Vec<String>) -> Failure {
    all.iter().for_each(|mistake| note(mistake));
    let problems = count(all.len() as u64, "problem", "problems");
    Failure::Refused(format!("{problems}; nothing was changed"))
}
