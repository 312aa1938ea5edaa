//! Keeps the [`Status`] of one connector on this node, and logs its changes.

use crate::status::{Counts, LastError, State, Status};
use parking_lot::Mutex;
use raftmq_telemetry::{clock::wall_clock_ms, log_limit::LogLimits};
use std::time::Instant;

/// The kinds of log lines. Each has its own limit, so that bad messages hide no outage.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Line {
    Failure(u8),
    Recovery,
    DeadLetter,
    Missed,
    Position,
}

/// Outlives the runs of a connector, so that its counters only grow.
pub(crate) struct Report {
    name: String,
    status: Mutex<Status>,
    lines: LogLimits<Line>,
}

impl Report {
    pub fn new(id: u64, name: &str) -> Report {
        Report {
            name: name.to_owned(),
            status: Mutex::new(Status {
                id,
                name: name.to_owned(),
                ..Status::default()
            }),
            lines: LogLimits::default(),
        }
    }

    pub fn status(&self) -> Status {
        self.status.lock().clone()
    }

    pub fn state(&self) -> Option<State> {
        self.status.lock().state
    }

    pub fn count(&self, add: impl FnOnce(&mut Counts)) {
        add(&mut self.status.lock().counts);
    }

    pub fn set_waiting(&self, waiting: Option<u64>) {
        self.status.lock().waiting = waiting;
    }

    pub fn started(&self) {
        self.enter(Some(State::Starting));
        self.count(|counts| counts.starts += 1);
        tracing::info!(connector = self.name, "this node runs the connector");
    }

    pub fn stopped(&self) {
        self.enter(None);
        self.set_waiting(None);
        tracing::info!(
            connector = self.name,
            "this node no longer runs the connector"
        );
    }

    /// The target has answered, or is connected while no message waits.
    pub fn works(&self) {
        let had_failed = !matches!(
            self.enter(Some(State::Running)),
            Some(State::Starting | State::Running)
        );
        if had_failed && self.lines.admit(Line::Recovery, Instant::now()).is_some() {
            tracing::info!(connector = self.name, "the connector works again");
        }
    }

    pub fn sent(&self, messages: u64, bytes: u64) {
        let mut status = self.status.lock();
        status.last_sent_ms = wall_clock_ms();
        status.counts.sent += messages;
        status.counts.sent_bytes += bytes;
        status.counts.batches += 1;
    }

    pub fn failed(&self, state: State, text: String) {
        self.enter(Some(state));
        self.count(|counts| counts.errors += 1);
        self.error(
            Line::Failure(state as u8),
            "the connector cannot go on, and keeps trying",
            text,
        );
    }

    pub fn throttled(&self, text: String) {
        self.failed(State::Retrying, text);
        self.status.lock().is_throttled = true;
    }

    pub fn dead_letter(&self, reason: &str) {
        self.count(|counts| counts.dead_letters += 1);
        let text = format!("a message became a dead letter: {reason}");
        self.error(
            Line::DeadLetter,
            "the connector has stored a dead letter",
            text,
        );
    }

    pub fn missed(&self, messages: u64, text: String) {
        self.count(|counts| counts.missed += messages);
        self.error(Line::Missed, "the connector has lost messages", text);
    }

    /// The position in the target contradicts that of the cluster.
    pub fn doubts_position(&self, text: String) {
        self.error(Line::Position, "the target and the cluster differ", text);
    }

    /// Returns the state before.
    fn enter(&self, state: Option<State>) -> Option<State> {
        let mut status = self.status.lock();
        status.is_throttled = false;
        if status.state != state {
            status.since_ms = wall_clock_ms();
        }
        std::mem::replace(&mut status.state, state)
    }

    fn error(&self, line: Line, summary: &str, text: String) {
        if let Some(left_out) = self.lines.admit(line, Instant::now()) {
            let left_out = Some(left_out).filter(|count| *count > 0);
            tracing::warn!(connector = self.name, error = text, left_out, "{summary}");
        }
        let at_ms = wall_clock_ms();
        self.status.lock().last_error = Some(LastError { text, at_ms });
    }
}
