//! The record of published and received messages. A payload is `BATCH:NUMBER:`, followed by padding.

use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use tokio::time::Instant;

/// The messages of one step `publish`.
#[derive(Default)]
pub(super) struct Batch {
    /// When each message was first sent, by its number.
    pub sent_at: Vec<Instant>,
    pub refused: usize,
    pub has_steady_rate: bool,
}

pub(super) fn payload(batch: &str, number: usize, bytes: usize) -> String {
    format!("{:.<bytes$}", format!("{batch}:{number}:"))
}

#[derive(Clone)]
pub(super) struct Arrival {
    pub batch: String,
    pub number: usize,
    pub at: Instant,
}

/// The observations of one receiver, over all its connections.
#[derive(Default)]
pub(super) struct Received {
    pub arrivals: Vec<Arrival>,
    pub unacknowledged_max: usize,
    /// The unacknowledged messages at the latest SUBACK.
    pub ahead_of_suback: usize,
    /// From the step `pace`. It replaces the option `seconds`.
    pub job_time: Option<Duration>,
}

/// A receiver's task writes here, and the checks read.
#[derive(Clone, Default)]
pub(super) struct Inbox(Arc<Mutex<Received>>);

impl Inbox {
    pub fn lock(&self) -> MutexGuard<'_, Received> {
        self.0.lock().expect("no panic under the lock")
    }

    pub fn record(&self, payload: &str) {
        let mut parts = payload.split(':');
        let batch = parts.next().expect("a batch").into();
        let number = parts.next().and_then(|number| number.parse().ok());
        self.lock().arrivals.push(Arrival {
            batch,
            number: number.expect("a numbered payload"),
            at: Instant::now(),
        });
    }
}
