//! The handle in which openraft passes a snapshot on. `storage::snapshot` opens, reads and writes the file.

use std::fs::File;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

/// The only descriptor that this process keeps for a snapshot.
#[derive(Debug)]
pub(crate) struct Descriptor(pub(crate) File);

impl Drop for Descriptor {
    fn drop(&mut self) {
        raftmq_platform::disposal::free_if_removed(&self.0);
    }
}

/// A snapshot on disk. The open descriptor keeps it readable when a newer one replaces it.
#[derive(Clone, Debug)]
pub(crate) struct SnapshotFile {
    pub(crate) path: PathBuf,
    pub(crate) file: Arc<Descriptor>,
    pub(crate) length_bytes: u64,
    /// Clones share it.
    pub(crate) is_damaged: Arc<AtomicBool>,
}
