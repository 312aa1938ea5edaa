//! Saves the round trip with which followers learn of a commit. openraft announces one only after a follower's reply.
//!
//! With up to three voters, a follower's copy completes a majority if the leader has flushed the entry. The request then
//! announces the commit of its own entries. Such an *early commit* holds only once the follower has flushed that request.
//! The follower [knows it](crate::raft::follower) by a commit that equals the end of its request, so it must never be
//! repeated in a later request before the reply.

use crate::types::{LogId, RaftMetrics, Vote};

/// Whether `entry`, which the leader has flushed, is committed as soon as `follower` has it on disk. `leader` is the state
/// of the sender of `vote`.
pub(super) fn commits_with(leader: &RaftMetrics, vote: Vote, follower: u64, entry: LogId) -> bool {
    // openraft reports an entry together with the members at that time.
    let is_reported = leader.vote == vote && leader.last_log_index >= Some(entry.index);
    let members = &leader.membership_config;
    let are_its_members = members
        .log_id()
        .is_some_and(|since| since.index < entry.index);
    let is_majority = matches!(&members.membership().get_joint_config()[..], [voters]
        if voters.len() <= 3 && voters.contains(&leader.id) && voters.contains(&follower));
    // A majority commits only entries of the current term (Raft §5.4.2).
    entry.leader_id == vote.leader_id && is_reported && are_its_members && is_majority
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::{Membership, StoredMembership, log_id};

    /// Node 1 leads in term 5. Its log ends at 20, and has these sets of voters since 10. Node 9 is a learner.
    fn leader(voters: &[&[u64]]) -> RaftMetrics {
        let sets = voters
            .iter()
            .map(|set| set.iter().copied().collect())
            .collect();
        let nodes: std::collections::BTreeMap<_, _> =
            (1..=9).map(|id| (id, Default::default())).collect();
        let members = Membership::new(sets, nodes).expect("all voters");
        let members = StoredMembership::new(Some(entry(4, 10)), members);
        RaftMetrics {
            vote: Vote::new_committed(5, 1),
            last_log_index: Some(20),
            membership_config: members.into(),
            ..RaftMetrics::new_initial(1)
        }
    }

    fn entry(term: u64, index: u64) -> LogId {
        log_id(term, 1, index)
    }

    #[test]
    fn a_follower_commits_only_if_it_and_the_leader_are_a_majority() {
        let commits = |voters, follower| {
            commits_with(
                &leader(voters),
                Vote::new_committed(5, 1),
                follower,
                entry(5, 20),
            )
        };
        assert!(commits(&[&[1, 2, 3]], 2) && commits(&[&[1, 2]], 2));
        assert!(!commits(&[&[1, 2, 3]], 9), "a learner");
        assert!(!commits(&[&[1, 2, 3, 4]], 2), "four voters");
        assert!(!commits(&[&[2, 3, 4]], 2), "the leader is leaving");
        assert!(!commits(&[&[1, 2, 3], &[1, 3, 4]], 2), "a joint membership");
    }

    #[test]
    fn a_follower_commits_only_entries_of_this_term_and_of_the_reported_members() {
        let leader = leader(&[&[1, 2, 3]]);
        let commits = |term, entry| commits_with(&leader, Vote::new_committed(term, 1), 2, entry);
        assert!(commits(5, entry(5, 11)));
        assert!(!commits(5, entry(4, 11)), "an earlier term");
        assert!(!commits(5, entry(5, 21)), "not reported yet");
        assert!(
            !commits(6, entry(6, 20)),
            "the report is from an earlier term"
        );
        assert!(!commits(5, entry(5, 9)), "earlier members");
    }
}
