//! The fence: a proposal is answered only when every node that is up has applied it, except for nodes on standby.
//!
//! A node counts as up if the local table says so after applying the proposal's entry. A node that starts later serves
//! only after applying its own `NodeUp`, which comes later in the log. A node that cannot apply entries loses its lease
//! before the leader declares it down. So every node that serves when the answer arrives has applied the entry: an
//! acknowledged subscription is in effect everywhere.
//!
//! A node on standby has no clients and routes nothing. It accepts clients only after applying the end of its drain,
//! which also comes later in the log.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::commands::batcher::Answer;
use crate::commands::progress::Progress;
use crate::error::ProposeError;
use crate::table::Outcome;

/// Answers that wait for the other nodes.
pub(crate) struct Fence {
    progress: Arc<Progress>,
    waiting: Mutex<Waiting>,
    /// Notified when `answers` stops being empty.
    filled: Notify,
}

#[derive(Default)]
struct Waiting {
    /// The other nodes that the table shows as up, and not on standby.
    routing: BTreeSet<u64>,
    /// For each node, the total time in which it has held up the oldest answer.
    waited: BTreeMap<u64, Duration>,
    /// The nodes that hold up the oldest answer now.
    late: Vec<u64>,
    /// When `waited` was last updated.
    counted_at: Option<Instant>,
    /// In the order of their log indexes.
    answers: VecDeque<(u64, Answer, Vec<Outcome>)>,
}

impl Waiting {
    /// Adds the time since the last call to each late node. Call it after the answers or the progress have changed.
    fn count_wait(&mut self, progress: &Progress, now: Instant) {
        let passed = now.saturating_duration_since(self.counted_at.replace(now).unwrap_or(now));
        for node in self.late.drain(..) {
            *self.waited.entry(node).or_default() += passed;
        }
        if let Some((index, ..)) = self.answers.front() {
            let is_late = |node: &&u64| progress.of(**node, false) < *index;
            self.late.extend(self.routing.iter().filter(is_late));
        }
    }
}

impl Fence {
    pub(crate) fn new(progress: Arc<Progress>) -> Self {
        Self {
            progress,
            waiting: Mutex::default(),
            filled: Notify::new(),
        }
    }

    /// Holds back the outcomes of commands that this node has applied at `index`.
    pub(crate) fn hold(&self, index: u64, answers: Vec<(Answer, Vec<Outcome>)>) {
        let answers = answers.into_iter();
        let answers = answers.map(|(answer, outcomes)| (index, answer, outcomes));
        let mut waiting = self.waiting.lock();
        if waiting.answers.is_empty() {
            self.filled.notify_one();
        }
        waiting.answers.extend(answers);
    }

    /// Waits until the fence holds an answer.
    pub(crate) async fn until_used(&self) {
        let is_empty = self.waiting.lock().answers.is_empty();
        if is_empty {
            self.filled.notified().await;
        }
    }

    /// The other nodes for which answers wait.
    pub(crate) fn routing(&self) -> BTreeSet<u64> {
        self.waiting.lock().routing.clone()
    }

    /// The total time for which a node has held up answers.
    pub(crate) fn waited_for(&self, node_id: u64) -> Duration {
        self.waiting
            .lock()
            .waited
            .get(&node_id)
            .copied()
            .unwrap_or_default()
    }

    pub(crate) fn set_routing(&self, routing: BTreeSet<u64>) {
        self.waiting.lock().routing = routing;
        self.advance();
    }

    /// Sends the answers whose entry every routing node has applied.
    pub(crate) fn advance(&self) {
        let mut passed = Vec::new();
        {
            let mut waiting = self.waiting.lock();
            if waiting.answers.is_empty() {
                return;
            }
            let floor = self.progress.floor(&waiting.routing);
            while waiting
                .answers
                .front()
                .is_some_and(|(index, ..)| *index <= floor)
            {
                passed.extend(waiting.answers.pop_front());
            }
            waiting.count_wait(&self.progress, Instant::now());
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
            waiting.count_wait(&self.progress, now);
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
