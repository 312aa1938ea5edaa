//! Monitors the free space of this node's disk. The node refuses requests that need more space before the Raft log runs
//! out of it.

use raftmq_platform::clock::until_tick;
pub use raftmq_store::free_bytes;
use std::{
    path::Path,
    sync::atomic::{AtomicBool, Ordering},
    time::Duration,
};
use tokio::sync::watch;

/// Free space required to accept new data. The Raft log has a separate reserve below this one.
pub const RESERVE_BYTES: u64 = 32 << 20;
const POLL: Duration = Duration::from_millis(200);

/// The result of the latest check of free space.
#[derive(Default)]
pub struct DiskWatch {
    is_disk_full: AtomicBool,
}

impl DiskWatch {
    /// Whether the disk is too full to accept new data.
    pub fn is_disk_full(&self) -> bool {
        self.is_disk_full.load(Ordering::Relaxed)
    }

    /// Polls the free space of `dir` until the node has stopped.
    pub async fn run(&self, dir: &Path, mut ended: watch::Receiver<bool>) {
        while !*ended.borrow_and_update() {
            self.look(free_bytes(dir));
            let _ = tokio::time::timeout(until_tick(POLL), ended.changed()).await;
        }
    }

    fn look(&self, free_bytes: u64) {
        let is_full = free_bytes < RESERVE_BYTES;
        match (self.is_disk_full.swap(is_full, Ordering::Relaxed), is_full) {
            (false, true) => tracing::error!(
                free_bytes,
                needed_bytes = RESERVE_BYTES,
                "the disk is nearly full: this node refuses new sessions, subscriptions and messages that it would have to store; free some space"
            ),
            (true, false) => tracing::info!(
                free_bytes,
                "the disk has space again: this node accepts everything"
            ),
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_disk_counts_as_full_until_space_is_freed() {
        let watch = DiskWatch::default();
        for (free, is_full) in [(33 << 20, false), (31 << 20, true), (33 << 20, false)] {
            watch.look(free);
            assert_eq!(watch.is_disk_full(), is_full, "{free}");
        }
    }
}
