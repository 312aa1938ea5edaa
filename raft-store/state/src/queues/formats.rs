//! The formats of the snapshot. A node reads all of them, and writes 10, 11 or 12.
//!
//! Nodes compare a hash of the snapshot, which covers the number of its format. So a node must choose between 10 and 11 as
//! 0.6.0 does, while a cluster can have members of that release.

use super::{Growth, Queue, Queues};

/// The version of the records and of the snapshot.
pub const QUEUES_FORMAT: u16 = 12;
/// The format without the spills of protocol version 19.
pub(super) const WITH_OWN_SPILLS: u16 = 11;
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
                || queue.fingerprints().any(|(_, it)| it.is_some())
        };
        if self.spill_limits().is_some() || self.key_count() > 0 {
            QUEUES_FORMAT
        } else if !self.is_live_first()
            || self.own_spills.is_used()
            || self.iter().any(needs_latest)
        {
            WITH_OWN_SPILLS
        } else {
            WITHOUT_FINGERPRINTS
        }
    }
}
