//! Measures how long a Raft has taken no request. openraft takes none while it waits for the disk, but its metrics
//! can still be read.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;

use crate::clock::Moment;
use crate::types::Raft;

pub(crate) struct Silence {
    raft: Raft,
    /// When the request was sent that Raft has not taken yet.
    asked_at: Arc<Mutex<Option<Moment>>>,
}

impl Silence {
    pub(crate) fn of(raft: Raft) -> Self {
        let asked_at = Arc::default();
        Self { raft, asked_at }
    }

    /// The time since the earliest call after which Raft has taken no request. Does not wait.
    pub(crate) fn measure(&self) -> Duration {
        let now = Moment::now();
        let mut asked_at = self.asked_at.lock();
        if let Some(at) = *asked_at {
            return now.since(at);
        }
        *asked_at = Some(now);
        let taken = Arc::clone(&self.asked_at);
        self.raft.external_request(move |_| *taken.lock() = None);
        Duration::ZERO
    }
}
