//! Chooses the candidate of an election, from the members' answers to the table's leader.

use std::collections::{BTreeMap, BTreeSet};

use raftmq_proto::v1::ProbeReply;

use crate::raft::leader::LeaderLink;
use crate::types::wire::{ToRaft, ToWire};
use crate::types::{LogId, Vote};

/// This node's answer to a probe. The vote is read first, so the log is at least as recent.
pub(crate) fn describe(link: &LeaderLink) -> ProbeReply {
    let has_begun = |term| link.log_end().is_some_and(|end| end.leader_id.term == term);
    ProbeReply {
        may_append: link
            .leadership()
            .is_some_and(|own| !link.merger.is_drained() || !has_begun(own.term)),
        vote: Some(link.vote().to_wire()),
        last_log_id: link.log_end().map(ToWire::to_wire),
        is_voter: link.is_voter(link.local.raft_id),
        votes_from: link.local.votes_from(link.group).map(ToWire::to_wire),
        voters: link.membership().membership().to_wire().configs,
    }
}

/// The answers of one round of probes by Raft id, with this node's own.
pub(crate) struct Candidates(pub(crate) BTreeMap<u64, ProbeReply>);

impl Candidates {
    /// Whether a majority of every voter set has no later log than the node `own`.
    pub(super) fn can_win(&self, own: u64, voters: &[BTreeSet<u64>]) -> bool {
        let grants_to = |voter: &ProbeReply, own: &ProbeReply| {
            log_end(voter).max(voter.votes_from.map(ToRaft::to_raft)) <= log_end(own)
        };
        let own = self.0.get(&own);
        let Some(own) = own.filter(|own| own.is_voter && grants_to(own, own)) else {
            return false;
        };
        let grants = |id: &&u64| self.0.get(*id).is_some_and(|other| grants_to(other, own));
        voters
            .iter()
            .all(|set| set.iter().filter(grants).count() > set.len() / 2)
    }

    /// The answer with the latest log.
    pub(crate) fn latest(&self) -> Option<(u64, &ProbeReply)> {
        let latest = self.0.iter().max_by_key(|(_, reply)| log_end(reply));
        latest.map(|(id, reply)| (*id, reply))
    }

    /// Whether too few voters of the latest log have answered for any election.
    pub(crate) fn lack_majority(&self) -> bool {
        let mut sets = self
            .latest()
            .into_iter()
            .flat_map(|(_, reply)| &reply.voters);
        sets.any(|set| {
            let present = set.raft_ids.iter().filter(|id| self.0.contains_key(id));
            2 * present.count() <= set.raft_ids.len()
        })
    }

    /// Whether a leader could outgrow the log of a candidate before the votes are cast.
    pub(super) fn may_change(&self) -> bool {
        self.leader().is_some_and(|id| self.0[&id].may_append)
    }

    /// The answering node that has won the latest election.
    pub(super) fn leader(&self) -> Option<u64> {
        let latest = self.0.values().map(|reply| vote(reply).leader_id).max()?;
        let winner = vote(self.0.get(&latest.node_id)?);
        (winner.committed && winner.leader_id == latest).then_some(latest.node_id)
    }

    /// The voter with the latest log, apart from `own` and the leader.
    pub(super) fn best_other(&self, own: u64) -> Option<u64> {
        let leader = self.leader();
        let others = self
            .0
            .iter()
            .filter(|(id, reply)| reply.is_voter && **id != own && Some(**id) != leader);
        others
            .max_by_key(|(_, reply)| log_end(reply))
            .map(|(id, _)| *id)
    }
}

pub(crate) fn log_end(reply: &ProbeReply) -> Option<LogId> {
    reply.last_log_id.map(ToRaft::to_raft)
}

pub(crate) fn vote(reply: &ProbeReply) -> Vote {
    reply.vote.unwrap_or_default().to_raft()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::log_id;

    /// Followers of node 3, each with its last index.
    fn answers(logs: &[(u64, u64)]) -> Candidates {
        let reply = |index| ProbeReply {
            vote: Some(Vote::new_committed(4, 3).to_wire()),
            last_log_id: Some(log_id(4, 3, index).to_wire()),
            is_voter: true,
            ..ProbeReply::default()
        };
        Candidates(
            logs.iter()
                .map(|(id, index)| (*id, reply(*index)))
                .collect(),
        )
    }

    #[test]
    fn a_node_can_win_with_a_majority_that_has_no_later_log() {
        let voters = [BTreeSet::from([1, 2, 3])];
        assert!(!answers(&[(1, 9)]).can_win(1, &voters));
        assert!(!answers(&[(1, 8), (2, 9)]).can_win(1, &voters));
        let mut candidates = answers(&[(1, 8), (2, 8), (3, 9)]);
        assert!(candidates.can_win(1, &voters));
        candidates.0.entry(2).or_default().votes_from = candidates.0[&3].last_log_id;
        assert!(!candidates.can_win(1, &voters), "node 2 doubts its log");
    }

    #[test]
    fn a_leader_counts_while_it_answers_and_no_node_has_a_later_vote() {
        let mut candidates = answers(&[(1, 7), (2, 8)]);
        assert_eq!(
            (candidates.leader(), candidates.best_other(1)),
            (None, Some(2))
        );
        candidates = answers(&[(1, 7), (2, 8), (3, 9)]);
        assert_eq!(
            (candidates.leader(), candidates.best_other(1)),
            (Some(3), Some(2))
        );
        candidates.0.entry(1).or_default().vote = Some(Vote::new(5, 1).to_wire());
        assert_eq!(
            (candidates.leader(), candidates.best_other(1)),
            (None, Some(3))
        );
    }
}
