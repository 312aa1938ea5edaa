//! The topics whose messages keep failing, so that a forbidden topic does not slow down the others.

use super::{mirror::fingerprint, pending::Pending};
use std::{
    collections::HashMap,
    time::{Duration, Instant},
};

/// With this many topics, the memory begins anew.
const TOPICS_MAX: usize = 16_384;
/// Probes pass over a topic after this many of its messages have failed in a row.
const FAILING_MESSAGES: u32 = 8;
/// A topic counts as forbidden after this many dead letters in a row.
const FORBIDDING_LETTERS: u32 = 3;
/// After a forbidden topic has ended a connection, its messages fail for this time without being sent. That
/// is a guess, so it applies only where dead letters keep the messages.
const BLOCKED_FOR: Duration = Duration::from_secs(60);

/// The history of one topic since the target has last accepted one of its messages.
#[derive(Default)]
struct Record {
    /// The number of that message.
    accepted: u64,
    failures: u32,
    letters: u32,
    /// When a message last ended a connection, and the size of the smallest such message.
    closed: Option<(Instant, usize)>,
}

/// A failed attempt, which may turn out to have ended the connection.
#[derive(Clone, Copy)]
pub(super) struct Failure {
    pub at: Instant,
    topic: u64,
    bytes: usize,
    is_of_round: bool,
}

impl Failure {
    pub fn of(message: &Pending, at: Instant) -> Failure {
        Failure {
            at,
            topic: fingerprint(message.topic()),
            bytes: message.bytes,
            is_of_round: message.occasion.is_some(),
        }
    }
}

/// By the hash of the topic.
#[derive(Default)]
pub(super) struct RefusedTopics(HashMap<u64, Record>);

impl RefusedTopics {
    fn known(&self, message: &Pending) -> Option<&Record> {
        if self.0.is_empty() {
            return None;
        }
        self.0.get(&fingerprint(message.topic()))
    }

    fn record(&mut self, message: &Pending) -> &mut Record {
        if self.0.len() >= TOPICS_MAX {
            self.0.clear();
        }
        self.0.entry(fingerprint(message.topic())).or_default()
    }

    pub fn accepted(&mut self, message: &Pending) {
        if let Some(known) = self.known(message) {
            let accepted = known.accepted.max(message.number);
            *self.record(message) = Record {
                accepted,
                ..Record::default()
            };
        }
    }

    /// Call it at the first failure of a message.
    pub fn failed(&mut self, message: &Pending) {
        let record = self.record(message);
        record.failures = record.failures.saturating_add(1);
    }

    /// A round begins with the oldest letters, which prove nothing about later messages.
    pub fn closed_at(&mut self, failure: Failure) {
        if failure.is_of_round {
            return;
        }
        let closed = &mut self.0.entry(failure.topic).or_default().closed;
        let smallest = closed.map_or(failure.bytes, |(_, bytes)| bytes.min(failure.bytes));
        *closed = Some((failure.at, smallest));
    }

    /// The message has become a dead letter, or is one and has failed again. The latter has the number 0.
    pub fn skipped(&mut self, message: &Pending) {
        let record = self.record(message);
        record.letters = record
            .letters
            .saturating_add((message.number >= record.accepted).into());
    }

    pub fn is_failing(&self, message: &Pending) -> bool {
        self.known(message)
            .is_some_and(|record| record.failures >= FAILING_MESSAGES)
    }

    pub fn is_forbidden(&self, message: &Pending) -> bool {
        self.known(message)
            .is_some_and(|record| record.letters >= FORBIDDING_LETTERS)
    }

    /// Whether the message would probably end the connection. The size may be the cause, so a smaller one is sent.
    pub fn is_blocked(&self, message: &Pending, now: Instant) -> bool {
        let closed = self.known(message).and_then(|record| record.closed);
        closed.is_some_and(|(at, bytes)| now - at < BLOCKED_FOR && message.bytes >= bytes)
            && self.is_forbidden(message)
    }
}
