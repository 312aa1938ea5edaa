//! The fence: a proposal is answered only when every node that is up has applied it.
//!
//! A node counts as up if the local table says so after applying the proposal's entry. A node that starts later serves
//! only after applying its own `NodeUp`, which comes later in the log. A node that cannot apply entries loses its lease
//! before the leader declares it down. So every node that serves when the answer arrives has applied the entry: an
//! acknowledged subscription is in effect everywhere.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Instant;

use parking_lot::Mutex;

use crate::commands::batcher::Answer;
use crate::commands::progress::Progress;
use crate::error::ProposeError;
use crate::table::Outcome;

/// Answers that wait for the other nodes.
pub(crate) struct Fence {
    progress: Arc<Progress>,
    waiting: Mutex<Waiting>,
}

#[derive(Default)]
struct Waiting {
    /// The other nodes that the table shows as up.
    up: BTreeSet<u64>,
    /// In the order of their log indexes.
    answers: VecDeque<(u64, Answer, Vec<Outcome>)>,
}

impl Fence {
    pub(crate) fn new(progress: Arc<Progress>) -> Self {
        Self {
            progress,
            waiting: Mutex::default(),
        }
    }

    /// Holds back the outcomes of commands that this node has applied at `index`.
    pub(crate) fn hold(&self, index: u64, answers: Vec<(Answer, Vec<Outcome>)>) {
        let answers = answers.into_iter();
        let answers = answers.map(|(answer, outcomes)| (index, answer, outcomes));
        self.waiting.lock().answers.extend(answers);
    }

    /// Replaces the set of other nodes that are up.
    pub(crate) fn set_up(&self, up: BTreeSet<u64>) {
        self.waiting.lock().up = up;
        self.advance();
    }

    /// Sends the answers whose entry every node that is up has applied.
    pub(crate) fn advance(&self) {
        let mut passed = Vec::new();
        {
            let mut waiting = self.waiting.lock();
            if waiting.answers.is_empty() {
                return;
            }
            let floor = self.progress.floor(&waiting.up);
            while waiting
                .answers
                .front()
                .is_some_and(|(index, ..)| *index <= floor)
            {
                passed.extend(waiting.answers.pop_front());
            }
        }
        for (_, answer, outcomes) in passed {
            answer.give(Ok(outcomes));
        }
    }

    /// Fails the answers whose deadline has passed.
    pub(crate) fn expire(&self, now: Instant) {
        let late: VecDeque<_> = {
            let mut waiting = self.waiting.lock();
            let (late, rest) = waiting
                .answers
                .drain(..)
                .partition(|(_, answer, _)| answer.deadline() <= now);
            waiting.answers = rest;
            late
        };
        for (_, answer, _) in late {
            answer.give(Err(ProposeError::TimedOut));
        }
    }

    /// Fails all waiting answers.
    pub(crate) fn fail(&self, error: &ProposeError) {
        let answers = std::mem::take(&mut self.waiting.lock().answers);
        for (_, answer, _) in answers {
            answer.give(Err(error.clone()));
        }
    }
}
