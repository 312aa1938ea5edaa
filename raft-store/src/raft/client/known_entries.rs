//! Saves the round trips with which a new leader finds the end of a follower's log.
//!
//! openraft searches by bisection, and sends entries in each step. Between distant nodes that takes seconds, and
//! nothing commits meanwhile. So the client asks once for the follower's last entry, and answers the steps below it
//! itself. It does so only for committed entries, so no commit ever rests on such an answer.

use crate::types::LogId;

/// A search among fewer entries ends with its next step, so a question would save nothing.
const SEARCH_ENTRIES_MIN: u64 = 32;

/// The committed entries that a follower has, by its own word.
#[derive(Debug, Default)]
pub(super) struct KnownEntries {
    has_asked: bool,
    upto_index: Option<u64>,
}

impl KnownEntries {
    /// Whether to ask the follower now, which has confirmed the entries up to `matched`.
    pub(super) fn should_ask(&self, matched: Option<LogId>, commit: Option<LogId>) -> bool {
        let both = matched.zip(commit).filter(|_| !self.has_asked);
        both.is_some_and(|(matched, commit)| matched.index + SEARCH_ENTRIES_MIN < commit.index)
    }

    /// Takes the `last` entry of the follower, or `None` if it did not answer.
    pub(super) fn note(&mut self, last: Option<LogId>, commit: Option<LogId>) {
        self.has_asked = true;
        // Two logs with entries of the same leader are equal up to the earlier of them (Raft §5.3).
        self.upto_index = last
            .zip(commit)
            .filter(|(last, commit)| last.leader_id == commit.leader_id)
            .map(|(last, commit)| last.index.min(commit.index));
    }

    /// The follower has refused a request, so it may have lost entries.
    pub(super) fn forget(&mut self) {
        self.upto_index = None;
    }

    /// Whether the follower has this entry of the leader's log.
    pub(super) fn contains(&self, entry: LogId) -> bool {
        Some(entry.index) <= self.upto_index
    }
}

#[cfg(test)]
mod tests {
    use openraft::CommittedLeaderId;

    use super::*;

    fn id(term: u64, index: u64) -> LogId {
        LogId::new(CommittedLeaderId::new(term, 1), index)
    }

    #[test]
    fn only_committed_entries_count_and_only_in_a_log_of_the_same_leader() {
        for (last, count) in [
            (Some(id(2, 90)), 90),
            (Some(id(2, 110)), 100),
            (Some(id(1, 90)), 0),
            (Some(id(3, 90)), 0),
            (None, 0),
        ] {
            let mut known = KnownEntries::default();
            known.note(last, Some(id(2, 100)));
            let held = (1..200).filter(|index| known.contains(id(2, *index)));
            assert_eq!(held.count(), count, "{last:?}");
            known.forget();
            assert!(!known.contains(id(2, 1)));
        }
    }

    #[test]
    fn a_follower_is_asked_once_and_only_in_a_long_search() {
        let (mut known, commit) = (KnownEntries::default(), Some(id(2, 1000)));
        assert!(!known.should_ask(None, commit), "it may be dead");
        assert!(!known.should_ask(Some(id(2, 990)), commit));
        assert!(known.should_ask(Some(id(2, 500)), commit));
        known.note(None, commit);
        assert!(!known.should_ask(Some(id(2, 750)), commit));
    }
}
