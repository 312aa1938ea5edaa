//! The state of any group as one type.
//!
//! openraft's handle names the type of its state machine. With one for each group, all code that serves both groups
//! would be generic, and openraft would be compiled twice.

use std::io;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use futures::future::BoxFuture;

use crate::storage::snapshot;
use crate::types::SnapshotMeta;
use crate::types::replicated::Replicated;
use crate::types::snapshot_file::SnapshotFile;

/// Writes a frozen state as a snapshot into a directory. Blocks.
pub(super) type WriteFrozen =
    Box<dyn FnOnce(&Path, &SnapshotMeta) -> io::Result<SnapshotFile> + Send + Sync>;

/// Replaces the state with that of a snapshot. The argument is `is_start` of [`Replicated::replace`].
pub(super) type Replace = Box<dyn FnOnce(bool) + Send>;

/// [`Replicated`] without its associated types. That trait describes the methods.
pub(super) trait AnyState: Send + Sync {
    fn name(&self) -> &'static str;

    fn apply(&self, index: u64, command: Bytes) -> io::Result<()>;

    fn applied_up_to(&self, index: u64);

    fn pause(&self) -> Option<BoxFuture<'_, ()>>;

    fn flush(&self) -> BoxFuture<'_, io::Result<()>>;

    fn freeze(&self) -> WriteFrozen;

    /// Decodes a snapshot file, and leaves the state as it is. Blocks.
    fn read(self: Arc<Self>, path: &Path) -> io::Result<(SnapshotMeta, Replace)>;
}

impl<M: Replicated> AnyState for M {
    fn name(&self) -> &'static str {
        M::NAME
    }

    fn apply(&self, index: u64, command: Bytes) -> io::Result<()> {
        Replicated::apply(self, index, command)
    }

    fn applied_up_to(&self, index: u64) {
        Replicated::applied_up_to(self, index);
    }

    fn pause(&self) -> Option<BoxFuture<'_, ()>> {
        Replicated::pause(self)
    }

    fn flush(&self) -> BoxFuture<'_, io::Result<()>> {
        Replicated::flush(self)
    }

    fn freeze(&self) -> WriteFrozen {
        let frozen = Replicated::freeze(self);
        Box::new(move |dir, meta| snapshot::write::<M>(dir, meta, &frozen))
    }

    fn read(self: Arc<Self>, path: &Path) -> io::Result<(SnapshotMeta, Replace)> {
        let (meta, restored) = snapshot::read::<M>(path).map_err(io::Error::other)?;
        let replace = move |is_start| self.replace(restored, is_start);
        Ok((meta, Box::new(replace)))
    }
}
