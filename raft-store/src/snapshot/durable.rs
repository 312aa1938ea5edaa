//! The last index that a durable snapshot covers.
//!
//! openraft 0.9 purges the log as soon as it has handed a received snapshot to the state machine, which needs a while to
//! install it. The log's writer waits for this index: without it a process that ends in between would leave neither
//! the entries nor the snapshot.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// One more than the last index that a snapshot on the disk contains; 0: there is none. Clones share it.
#[derive(Clone, Debug, Default)]
pub(crate) struct DurableSnapshot {
    next_index: Arc<AtomicU64>,
    bytes: Arc<AtomicU64>,
}

impl DurableSnapshot {
    /// Records that a snapshot up to `index` is durable.
    pub(crate) fn reaches(&self, index: Option<u64>) {
        let next = index.map_or(0, |index| index + 1);
        self.next_index.fetch_max(next, Ordering::Release);
    }

    pub(crate) fn set_bytes(&self, bytes: u64) {
        self.bytes.store(bytes, Ordering::Relaxed);
    }

    /// The length of the snapshot's file.
    pub(crate) fn bytes(&self) -> u64 {
        self.bytes.load(Ordering::Relaxed)
    }

    /// Whether the entry is in a snapshot on the disk.
    pub(crate) fn contains(&self, index: u64) -> bool {
        index < self.next_index.load(Ordering::Acquire)
    }
}
