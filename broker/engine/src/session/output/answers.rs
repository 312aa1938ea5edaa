//! Connections that have only acknowledgements to write.
//!
//! An acknowledgement costs a write, as a delivery does. So while more input is ready, a shard delivers first, and several
//! acknowledgements for a publisher share a write. A shard without input answers at once.

use crate::session::entries::SessionKey;
use std::time::{Duration, Instant};

/// When acknowledgements have waited this long, the end of any turn writes them. A chosen bound on the added latency.
const WAIT_MAX: Duration = Duration::from_micros(500);
/// A connection with more unwritten bytes does not wait. An acknowledgement has 4, so the fourth ends the wait: four
/// already share a write, and their publisher may have a full window.
pub(super) const WAITING_BYTES_MAX: usize = 15;

#[derive(Default)]
pub(crate) struct Answers {
    waiting: Vec<SessionKey>,
    /// The time of the turn that added the first one.
    since: Option<Instant>,
}

impl Answers {
    pub fn add(&mut self, key: SessionKey) {
        self.waiting.push(key);
    }

    pub fn is_empty(&self) -> bool {
        self.waiting.is_empty()
    }

    pub fn keys(&self) -> impl Iterator<Item = SessionKey> {
        self.waiting.iter().copied()
    }

    /// Call it at the end of a turn with input, which began at `turn`.
    pub fn are_overdue(&mut self, turn: Instant, now: Instant) -> bool {
        now.duration_since(*self.since.get_or_insert(turn)) >= WAIT_MAX
    }

    /// Removes a connection, which the caller must write.
    pub fn pop(&mut self) -> Option<SessionKey> {
        self.since = None;
        self.waiting.pop()
    }
}
