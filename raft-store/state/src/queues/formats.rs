//! The formats of the snapshot. A node reads all of them, and writes 10 or 11.
//!
//! Nodes compare a hash of the snapshot, which covers the number of its format. So a node must choose between the two as
//! 0.6.0 does, while a cluster can have members of that release.

use super::{Growth, Queue, Queues};

/// The version of the records and of the snapshot.
pub const QUEUES_FORMAT: u16 = 11;
/// The format without spills, fingerprints and [`Growth::CoversWindow`]. It implies [`Queues::is_live_first`], which later
/// formats state in an item.
pub(super) const WITHOUT_FINGERPRINTS: u16 = 10;

/// A format only adds items and values to the one before, so one reader serves all.
pub(super) fn is_known(format: u16) -> bool {
    (1..=QUEUES_FORMAT).contains(&format)
}

impl Queues {
    /// The format of this state's snapshot.
    pub(super) fn format(&self) -> u16 {
        let needs_latest = |(_, queue): (_, &Queue)| {
            queue.limits().growth == Growth::CoversWindow
                || queue.held.unreleased.values().any(Option::is_some)
        };
        if !self.is_live_first() || self.spills.is_used() || self.iter().any(needs_latest) {
            QUEUES_FORMAT
        } else {
            WITHOUT_FINGERPRINTS
        }
    }
}
