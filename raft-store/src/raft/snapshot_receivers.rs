//! The followers that receive a snapshot. They confirm no entry meanwhile, but will need the log behind it. openraft's
//! metrics do not show a transfer.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::time::Duration;

use parking_lot::Mutex;

use crate::clock::Moment;

/// The precision of [`SnapshotReceivers::last_of`].
const NOTE_INTERVAL: Duration = Duration::from_millis(500);

#[derive(Default)]
pub(crate) struct SnapshotReceivers(Mutex<BTreeMap<u64, Moment>>);

impl SnapshotReceivers {
    /// Counts the follower as a receiver until the future is dropped.
    pub(super) async fn track(&self, raft_id: u64) -> Infallible {
        loop {
            self.0.lock().insert(raft_id, Moment::now());
            tokio::time::sleep(NOTE_INTERVAL).await;
        }
    }

    /// When a transfer to this follower was last under way.
    pub(crate) fn last_of(&self, raft_id: u64) -> Option<Moment> {
        self.0.lock().get(&raft_id).copied()
    }
}
