//! Skips a periodic scan of all sessions while it could find nothing new.
//!
//! The result of a scan depends on the table, the queues and the time. So it holds until either log has a new entry, or
//! until the first deadline that the scan has seen. After that, the scan reads only the pages of queues that have changed,
//! or whose own deadline has come. So its cost follows the traffic, and not the number of sessions.

use crate::node::engine::Engine;
use std::ops::Range;

/// The applied indexes of both logs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Revision {
    pub(crate) table: u64,
    pub(crate) queues: u64,
}

impl Revision {
    /// Call it before locking the states for a scan. They are then at least as new, so the scan misses no change.
    pub fn of(engine: &Engine) -> Revision {
        let queues = engine.store.queues().applied_index();
        let table = engine.store.table().read().applied_index();
        Revision { table, queues }
    }
}

/// The conditions under which the result of a scan holds. The default never lasts.
#[derive(Default)]
pub(crate) struct Validity<R = Revision> {
    revision: R,
    valid_ms: Range<u64>,
}

/// The same for one page of queues, by its [version](raftmq_store::queues::Queues::page_version).
#[derive(Default)]
pub(crate) struct PageValidity(pub Validity<Option<u64>>);

impl PageValidity {
    pub fn lasts(&self, version: Option<u64>, now_ms: u64) -> bool {
        version.is_some() && self.0.lasts(version, now_ms)
    }
}

impl<R: PartialEq> Validity<R> {
    /// For a scan that begins now. A change during the scan causes another one.
    pub fn after_scan_of(revision: R, now_ms: u64) -> Self {
        Validity {
            revision,
            valid_ms: now_ms..u64::MAX,
        }
    }

    /// Notes that a scan at `deadline_ms` or later may have another result.
    pub fn end_by(&mut self, deadline_ms: u64) {
        self.valid_ms.end = self.valid_ms.end.min(deadline_ms);
    }

    pub fn deadline_ms(&self) -> u64 {
        self.valid_ms.end
    }

    pub fn lasts(&self, revision: R, now_ms: u64) -> bool {
        self.revision == revision && self.valid_ms.contains(&now_ms)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_validity_ends_with_an_entry_in_either_log_the_first_deadline_or_a_clock_that_is_set_back()
     {
        let same = Revision::default();
        assert!(!Validity::<Revision>::default().lasts(same, 0));
        let mut validity = Validity::after_scan_of(same, 10);
        validity.end_by(20);
        validity.end_by(30);
        assert_eq!(
            [9, 10, 19, 20].map(|ms| validity.lasts(same, ms)),
            [false, true, true, false]
        );
        assert!(!validity.lasts(Revision { table: 1, ..same }, 10));
        assert!(!validity.lasts(Revision { queues: 1, ..same }, 10));
    }
}
