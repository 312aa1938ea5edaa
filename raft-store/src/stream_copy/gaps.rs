//! Finds out whether the other nodes have the messages that this node's disk had no space for.
//!
//! Only written segments count. A peer that has the messages in its log alone may leave a gap, too, and would then
//! count on this node.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures::future::join_all;

use super::copier::Copier;
use super::peers::{Peer, peers};

/// A peer that needs longer is asked again in the next round.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(1);

impl Copier {
    /// Asks the other voters about each gap that keeps this node from purging its log.
    pub(super) async fn secure_gaps(&self) {
        let files = &self.staging.files;
        let gaps = files.unsecured_gaps();
        if gaps.is_empty() {
            return;
        }
        let voters = self
            .queues
            .membership()
            .membership()
            .get_joint_config()
            .clone();
        let mut asked = peers(&self.table);
        for key in gaps.into_keys() {
            let ask = async |peer: &Peer| {
                let fetching = peer.fetch(&self.table, key, 0, 0);
                let reply = tokio::time::timeout(ANSWER_TIMEOUT, fetching).await;
                let reply = reply.ok()?.ok()?;
                // The record that drops the segment is committed, so this node needs no other answer.
                if reply.is_dropped {
                    files.secure(key, u64::MAX);
                }
                Some((peer.raft_id, reply.intact_bytes))
            };
            let answers = join_all(asked.iter().map(&ask)).await;
            let held: BTreeMap<u64, u64> = answers.into_iter().flatten().collect();
            files.secure(key, held_by_majority(&held, &voters));
            asked.retain(|peer| held.contains_key(&peer.raft_id));
        }
    }
}

/// The bytes that a majority of each set of voters has.
fn held_by_majority(held: &BTreeMap<u64, u64>, voters: &[BTreeSet<u64>]) -> u64 {
    let of_set = |set: &BTreeSet<u64>| {
        let mut bytes: Vec<u64> = set.iter().filter_map(|id| held.get(id)).copied().collect();
        bytes.sort_unstable();
        bytes.into_iter().nth_back(set.len() / 2).unwrap_or(0)
    };
    voters.iter().map(of_set).min().unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_gap_is_secured_as_far_as_a_majority_of_other_voters_has_written_it() {
        let secured = |held: &[(u64, u64)], voters: &[&[u64]]| {
            let sets = voters.iter().map(|set| set.iter().copied().collect());
            held_by_majority(&held.iter().copied().collect(), &Vec::from_iter(sets))
        };
        assert_eq!(secured(&[(1, 90), (2, 40)], &[&[1, 2, 3]]), 40);
        assert_eq!(secured(&[(1, 90)], &[&[1, 2, 3]]), 0, "node 2 is silent");
        assert_eq!(secured(&[(1, 90), (4, 90)], &[&[1, 2, 3]]), 0, "a learner");
        assert_eq!(secured(&[(1, 9), (2, 9)], &[&[1, 2, 3], &[1, 3]]), 0);
        assert_eq!(secured(&[], &[&[3]]), 0, "the only node");
    }
}
