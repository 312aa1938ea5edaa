//! The knowledge that a sink passes on to the next one, when the runner connects again.

use std::{
    collections::BTreeSet,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Instant,
};

/// Shared by the runner and all sinks of one run. A takeover, a change or a rewind begins a new one.
#[derive(Clone, Debug, Default)]
pub struct Carryover(Arc<Mutex<Carried>>);

/// The content of a [`Carryover`].
#[derive(Debug, Default)]
pub struct Carried {
    /// The sequence numbers that the target has stored from unfinished batches. A sink adds and skips them, and the runner
    /// removes them. A batch has more time as long as they grow.
    pub confirmed: BTreeSet<u64>,
    /// A sink raises it at least once a second while a quota of the target holds its batch back. That time does not count.
    pub quota_waits: u64,
    /// When a sink has last given up waiting for a destination that a message has named.
    pub gave_up_at: Option<Instant>,
}

impl Carryover {
    /// Locks the content. No other lock is taken meanwhile.
    pub fn lock(&self) -> MutexGuard<'_, Carried> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
