//! Batches commands into log entries.
//!
//! Each Raft entry costs a flush on every node, regardless of its size. So a node packs its queued commands into one
//! batch (`sender`), and resends it to the current leader until its own table has applied
//! it. The table detects duplicates by node, incarnation and sequence number. The leader merges queued batches into one
//! entry (`raft::merger`). The next batch grows while earlier ones are in flight (`raft::pipeline`). Only a busy node waits for more
//! (`linger`).
//!
//! Commands that are proposed together are encoded once, by their proposer, and answered together. A large command is
//! sent in parts (`parts`, `pace`), so that it does not delay small commands.
//!
//! A command's outcome is produced when the proposing node applies it (`InFlight`), and then waits at the `fence`.

mod encoding;
pub(crate) mod in_flight;
mod linger;
mod order;
mod pace;
mod parts;
mod queue;
pub(crate) mod sender;

use std::future::Future;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Instant;

use tokio::sync::oneshot;

pub(crate) use self::encoding::{BatchId, decode_entry};
pub use self::order::client_of;
use self::queue::Places;
pub(crate) use self::queue::{ProposalQueue, Taker};
use crate::error::ProposeError;
use crate::table::Outcome;

type Outcomes = Result<Vec<Outcome>, ProposeError>;

/// The reply channel for commands that were proposed together. Dropping it yields [`ProposeError::Stopped`].
#[derive(Debug)]
pub(crate) struct Answer {
    reply: oneshot::Sender<Outcomes>,
    /// Number of commands.
    count: usize,
    deadline: Instant,
    places: Places,
}

impl Answer {
    pub(crate) fn give(self, outcomes: Outcomes) {
        // Free the queue capacity first, so that the proposer can reuse it at once.
        drop(self.places);
        // The proposer may have dropped its future.
        let _ = self.reply.send(outcomes);
    }

    pub(crate) fn deadline(&self) -> Instant {
        self.deadline
    }

    pub(crate) fn count(&self) -> usize {
        self.count
    }
}

/// A pending proposal. Resolves when every node that is up has applied the command; runs on any executor. Dropping it
/// does not withdraw the command.
#[derive(Debug)]
#[must_use = "the command is proposed either way, but its outcome is only known from this future"]
pub struct Proposal {
    outcome: oneshot::Receiver<Outcomes>,
}

impl Future for Proposal {
    type Output = Result<Outcome, ProposeError>;

    fn poll(mut self: Pin<&mut Self>, task: &mut Context<'_>) -> Poll<Self::Output> {
        let outcomes = Pin::new(&mut self.outcome).poll(task);
        outcomes.map(|outcomes| {
            let mut outcomes = outcomes.unwrap_or(Err(ProposeError::Stopped))?;
            outcomes.pop().ok_or(ProposeError::Unknown)
        })
    }
}

/// Several pending proposals, each with its own outcome.
#[derive(Debug)]
#[must_use = "the commands are proposed either way, but their outcomes are only known from this"]
pub struct Proposals {
    groups: Vec<(usize, oneshot::Receiver<Outcomes>)>,
}

impl Proposals {
    /// The outcomes of all commands, in their order. Resolves when the last one is known.
    pub async fn outcomes(self) -> Vec<Result<Outcome, ProposeError>> {
        let mut all = Vec::new();
        for (count, outcomes) in self.groups {
            match outcomes.await.unwrap_or(Err(ProposeError::Stopped)) {
                Ok(outcomes) => all.extend(outcomes.into_iter().map(Ok)),
                Err(error) => all.extend(std::iter::repeat_n(Err(error), count)),
            }
        }
        all
    }
}

/// A proposal that was refused before it got into the queue.
pub(crate) fn refused(error: ProposeError) -> Proposal {
    Proposal {
        outcome: refusal(error),
    }
}

/// `count` proposals that were refused before they got into the queue.
pub(crate) fn all_refused(count: usize, error: ProposeError) -> Proposals {
    Proposals {
        groups: vec![(count, refusal(error))],
    }
}

fn refusal(error: ProposeError) -> oneshot::Receiver<Outcomes> {
    let (reply, outcomes) = oneshot::channel();
    let _ = reply.send(Err(error));
    outcomes
}
