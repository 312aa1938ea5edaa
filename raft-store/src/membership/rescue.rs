//! Gives the queues the table's voters back, if an unfinished change has left them without a majority.
//!
//! The voters of the queues change first. If a node dies at that moment of a removal from three nodes to two, the table
//! keeps two of three voters, but the queues have one of two. Raft cannot change the voters then. But that one voter has
//! every committed entry, because each commit has needed it.
//!
//! So the table's leader acts as a leader of the queues for one entry, under an id that no member has:
//!
//! 1. It sends a heartbeat of a new term to at least half of each set of voters. These meet every majority, so no
//!    earlier leader can commit any more, and the latest of their logs has every committed entry. That leader cannot
//!    turn to other voters either, because `queues` begins each change with a joint membership.
//! 2. It appends the table's voters to that log. They differ from each present set by at most one node, so old and new
//!    majorities overlap, and cannot elect two leaders (Raft thesis §4.1).
//!
//! A normal election follows, and its winner commits the entry.

use std::collections::{BTreeMap, BTreeSet};

use futures::future::join_all;
use openraft::{EntryPayload, LogIdOptionExt};
use raftmq_proto::v1::{self as proto, ProbeReply};

use super::Members;
use crate::queue_log::candidates::{Candidates, describe, log_end, vote};
use crate::types::wire::ToWire;
use crate::types::{AppendRequest, LogEntry, LogId, Membership, Vote};

impl Members {
    /// Does nothing unless the rescue is needed and safe. `reconcile` repeats it while the group has no quorum.
    pub(super) async fn rescue_queues(&self) {
        let table = self.membership();
        let [voters] = &table.get_joint_config()[..] else {
            return;
        };
        let mut found = self.probe_queues(&table).await;
        if !found.lack_majority() {
            return;
        }
        let terms = found.0.values().map(|reply| vote(reply).leader_id.term);
        let ballot = Vote::new_committed(terms.max().unwrap_or(0) + 1, !self.local.raft_id);
        found.0.retain(|id, reply| is_witness(*id, reply, voters));
        if heir(&found, voters).is_none() {
            return;
        }
        let heartbeat = |id: &u64| self.append_to_queues(&table, *id, ballot, None, Vec::new());
        join_all(found.0.keys().map(heartbeat)).await;
        let mut fenced = self.probe_queues(&table).await;
        fenced
            .0
            .retain(|id, reply| is_witness(*id, reply, voters) && vote(reply) == ballot);
        let Some((id, end)) = heir(&fenced, voters) else {
            return;
        };
        tracing::warn!(
            "an unfinished change of the members has left the queues without a majority; they get the voters of the cluster state back"
        );
        let entry = LogEntry {
            log_id: LogId::new(ballot.leader_id, end.next_index()),
            payload: EntryPayload::Membership(table.clone()),
        };
        self.append_to_queues(&table, id, ballot, end, vec![entry])
            .await;
    }

    async fn probe_queues(&self, members: &Membership) -> Candidates {
        let (link, own) = (&self.queues.leader, self.local.raft_id);
        let limit = self.hand_over.timing.quick_answer();
        let others = members.nodes().filter(|(id, _)| **id != own);
        let asked = others.map(|(id, member)| self.leader.probe(link.group, *id, member, limit));
        let mut answers: BTreeMap<_, _> = join_all(asked).await.into_iter().flatten().collect();
        answers.insert(own, describe(link));
        Candidates(answers)
    }

    /// The next probe shows the result.
    async fn append_to_queues(
        &self,
        members: &Membership,
        to: u64,
        vote: Vote,
        prev_log_id: Option<LogId>,
        entries: Vec<LogEntry>,
    ) {
        let (link, limit) = (&self.queues.leader, self.hand_over.timing.answer());
        if to == self.local.raft_id {
            let request = AppendRequest {
                vote,
                prev_log_id,
                entries,
                leader_commit: None,
            };
            let _ = link.raft.append_entries(request).await;
            // Raft answers before it updates the metrics, which a probe reads.
            let _ = link.raft.with_raft_state(|_| ()).await;
        } else if let Some(Ok((mut client, header))) =
            members.get_node(&to).map(|member| link.client(to, member))
        {
            let request = proto::AppendRequest {
                header: Some(header),
                vote: Some(vote.to_wire()),
                previous: prev_log_id.map(ToWire::to_wire),
                entries: entries.into_iter().map(ToWire::to_wire).collect(),
                ..proto::AppendRequest::default()
            };
            let _ = tokio::time::timeout(limit, client.append(request)).await;
        }
    }
}

/// Whether a member votes in the table, and is sure to have all entries that it has confirmed.
fn is_witness(id: u64, reply: &ProbeReply, voters: &BTreeSet<u64>) -> bool {
    voters.contains(&id) && reply.votes_from.is_none()
}

/// The member whose log may get the `voters`, with the end of that log.
fn heir(witnesses: &Candidates, voters: &BTreeSet<u64>) -> Option<(u64, Option<LogId>)> {
    let (id, latest) = witnesses.latest()?;
    let allows = |set: &BTreeSet<u64>| {
        let present = set.iter().filter(|id| witnesses.0.contains_key(id));
        2 * present.count() >= set.len() && set.symmetric_difference(voters).count() <= 1
    };
    let mut sets = latest.voters.iter();
    let is_safe = sets.all(|set| allows(&set.raft_ids.iter().copied().collect()));
    let can_elect = 2 * witnesses.0.len() > voters.len();
    (is_safe && can_elect && !latest.voters.is_empty()).then(|| (id, log_end(latest)))
}

#[cfg(test)]
mod tests {
    use raftmq_proto::v1::RaftVoterSet;

    use super::*;
    use crate::types::log_id;

    /// The heir among `witnesses`, of which the first has the latest log. The table has the voters 1 to `size`.
    fn heir_of(size: u64, sets: &[&[u64]], witnesses: &[u64]) -> Option<u64> {
        let set = |ids: &&[u64]| RaftVoterSet {
            raft_ids: ids.to_vec(),
        };
        let reply = |index| ProbeReply {
            last_log_id: Some(log_id(1, 1, index).to_wire()),
            voters: sets.iter().map(set).collect(),
            ..ProbeReply::default()
        };
        let replies = witnesses.iter().copied().zip((0..10).rev().map(reply));
        heir(&Candidates(replies.collect()), &(1..=size).collect()).map(|(id, _)| id)
    }

    #[test]
    fn half_of_each_set_and_a_majority_of_the_table_are_needed() {
        assert_eq!(heir_of(3, &[&[1, 2]], &[2, 3]), Some(2));
        assert_eq!(heir_of(3, &[&[1, 2, 3], &[1, 2]], &[3, 2]), Some(3));
        assert_eq!(heir_of(3, &[&[1, 2, 3, 4]], &[2, 3]), Some(2));
        assert_eq!(heir_of(5, &[&[1, 2, 3, 4]], &[3, 4, 5]), Some(3));
        assert_eq!(
            heir_of(3, &[&[1, 2]], &[2]),
            None,
            "no majority of the table"
        );
        assert_eq!(
            heir_of(3, &[&[1, 2, 4]], &[2, 3]),
            None,
            "nodes 1 and 4 can commit"
        );
        assert_eq!(heir_of(4, &[&[1, 2]], &[2, 3, 4]), None, "two nodes differ");
        assert_eq!(
            heir_of(3, &[], &[2, 3]),
            None,
            "the node does not name its voters"
        );
    }
}
