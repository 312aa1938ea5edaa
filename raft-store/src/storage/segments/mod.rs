//! Append-only logs on disk, in files of a bounded size: the log of the Raft groups. The journal of version 0.1.0
//! has the same format, and is only read.
//!
//! Pending records are written as one batch, with one checksum and one flush. Batches are numbered consecutively, also
//! across files, so a missing batch is detected. A process can die during a write: an incomplete batch at the very end
//! was never acknowledged, and [`recover`] skips it. Any other damage or gap is an error.
//!
//! The log's owner removes files that it no longer needs, oldest first. The contents of a batch are opaque to this
//! module.

mod active;
mod batch;
mod blocks;
#[cfg(test)]
pub(crate) mod fail_point;
mod files;
mod header;
#[cfg(test)]
pub(crate) mod power_cut;
mod recovery;
#[cfg(test)]
mod tests;
mod writing;

pub use active::Growth;
pub(crate) use blocks::read_blocks;
pub(crate) use files::{open_synced, open_uncached, sync, sync_dir, write_at};
pub use header::{Format, Owner, numbers, path_of};
pub(crate) use recovery::scan;
pub use recovery::{Found, Recovered, SegmentError, recover};
pub use writing::{Place, SEGMENT_BYTES, SegmentLog};
