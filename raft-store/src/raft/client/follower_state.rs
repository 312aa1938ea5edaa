//! The knowledge of one follower that its clients share.
//!
//! openraft uses one client for entries and another for heartbeats, and new ones in each term. Often one of them learns a
//! fact that the other needs. An idle follower whose disk went back in time, for example, has confirmed its entries to
//! the first client, and shows their loss to the second.

use super::send_order::SendOrder;
use crate::types::{LeaderId, LogId};

#[derive(Debug, Default)]
pub(super) struct FollowerState {
    /// The last entry that the follower has confirmed, and to which leader. Another leader may replace it.
    confirmed: Option<(LeaderId, LogId)>,
    /// The follower has lost a confirmed entry, and has not been told yet.
    pub(super) has_lost_entries: bool,
    /// Counts failed requests. A stream that was opened before the last one is probably dead, too.
    pub(super) failures: u64,
    pub(super) order: SendOrder,
}

impl FollowerState {
    pub(super) fn note_success(&mut self, leader: LeaderId, last: Option<LogId>) {
        self.confirmed = self.confirmed.max(last.map(|last| (leader, last)));
    }

    /// Notes that the follower lacks `missing`. Returns whether it had confirmed that entry.
    pub(super) fn note_conflict(&mut self, leader: LeaderId, missing: LogId) -> bool {
        let is_lost = self
            .confirmed
            .is_some_and(|(to, last)| to == leader && missing <= last);
        if is_lost {
            self.confirmed = None;
            self.has_lost_entries = true;
        }
        is_lost
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::log_id;

    #[test]
    fn only_an_entry_that_was_confirmed_to_this_leader_counts_as_lost() {
        let leader = |term| LeaderId { term, node_id: 1 };
        let mut state = FollowerState::default();
        state.note_success(leader(5), Some(log_id(5, 1, 20)));
        state.note_success(leader(5), Some(log_id(5, 1, 10)));
        assert!(!state.note_conflict(leader(5), log_id(5, 1, 21)));
        assert!(!state.note_conflict(leader(7), log_id(5, 1, 20)));
        assert!(!state.has_lost_entries);
        assert!(state.note_conflict(leader(5), log_id(5, 1, 20)));
        assert!(state.has_lost_entries);
        assert!(
            !state.note_conflict(leader(5), log_id(5, 1, 9)),
            "the search"
        );
    }
}
