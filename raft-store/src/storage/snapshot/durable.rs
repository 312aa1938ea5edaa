//! The last index that a durable snapshot covers.
//!
//! The log's writer checks each purge against it. Without the snapshot, a start would find neither the entries nor
//! their result.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;

use crate::types::snapshot_file::SnapshotFile;

/// One more than the last index that a snapshot on the disk contains; 0: there is none. Clones share it.
#[derive(Clone, Debug, Default)]
pub(crate) struct DurableSnapshot {
    next_index: Arc<AtomicU64>,
    file: Arc<Mutex<Option<SnapshotFile>>>,
}

impl DurableSnapshot {
    /// Records that a snapshot up to `index` is durable.
    pub(crate) fn reaches(&self, index: Option<u64>) {
        let next = index.map_or(0, |index| index + 1);
        self.next_index.fetch_max(next, Ordering::Release);
    }

    pub(crate) fn set_file(&self, file: &SnapshotFile) {
        *self.file.lock() = Some(file.clone());
    }

    /// The length of the snapshot's file.
    pub(crate) fn bytes(&self) -> u64 {
        self.file
            .lock()
            .as_ref()
            .map_or(0, |file| file.length_bytes)
    }

    /// See [`SnapshotFile::is_damaged`].
    pub(crate) fn is_damaged(&self) -> bool {
        self.file
            .lock()
            .as_ref()
            .is_some_and(SnapshotFile::is_damaged)
    }

    /// Whether the entry is in a snapshot on the disk.
    pub(crate) fn contains(&self, index: u64) -> bool {
        index < self.next_index.load(Ordering::Acquire)
    }
}
