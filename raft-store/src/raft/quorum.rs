//! Tracks when a quorum last acknowledged this node as the leader, and which contact its leases are based on.
//!
//! openraft's own figure is only as recent as its last report, and its clock stops while the machine sleeps. So
//! this module records when each acknowledged request was *sent*. The voter refuses other candidates for at least
//! [`Timing::refusal`](crate::Timing) after that time, so no other leader can be elected until then.
//!
//! This node is one of those voters. It extends no lease while it handles a vote request, which includes a disk write,
//! or after it has voted for another node: see [`QuorumContact::close`].

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use parking_lot::Mutex;

use crate::clock::Moment;

/// Latest acknowledgement of each voter, by Raft id, with the term that it acknowledged.
#[derive(Debug, Default)]
pub(crate) struct QuorumContact {
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    acks: BTreeMap<u64, (u64, Moment)>,
    /// The latest quorum contact that a lease is based on, in any term.
    relied_on: Option<Moment>,
    /// When this node last sent a request that gets no reply.
    last_notice: Option<Moment>,
    /// The terms of the vote requests in progress.
    judging: Vec<u64>,
    /// The latest term in which this node voted for another node.
    voted_in: u64,
}

impl State {
    /// When this node, leader in `term`, sent the requests with which it last reached a majority of
    /// every set of voters. `None`: not yet in this term.
    fn last(&self, own: u64, term: u64, configs: &[BTreeSet<u64>], now: Moment) -> Option<Moment> {
        let sent = |voter: &u64| match self.acks.get(voter) {
            _ if *voter == own => Some(now),
            Some((acked_term, sent)) if *acked_term == term => Some(*sent),
            _ => None,
        };
        configs
            .iter()
            .map(|voters| majority(voters.iter().map(sent).collect()))
            .min()
            .flatten()
    }
}

impl QuorumContact {
    pub(crate) fn acknowledged(&self, voter: u64, term: u64, sent: Moment) {
        let acks = &mut self.state.lock().acks;
        let latest = acks.entry(voter).or_insert((term, sent));
        *latest = (*latest).max((term, sent));
    }

    /// When this node, leader in `term`, was last in contact with a quorum.
    pub(crate) fn last(
        &self,
        own: u64,
        term: u64,
        configs: &[BTreeSet<u64>],
        now: Moment,
    ) -> Option<Moment> {
        self.state.lock().last(own, term, configs, now)
    }

    /// Like [`QuorumContact::last`], for the latest term in which a peer acknowledged this node.
    pub(crate) fn last_as_leader(
        &self,
        own: u64,
        configs: &[BTreeSet<u64>],
        now: Moment,
    ) -> Option<Moment> {
        let state = self.state.lock();
        let term = state.acks.values().map(|(term, _)| *term).max()?;
        state.last(own, term, configs, now)
    }

    /// Like [`QuorumContact::last`], for granting a lease. The result does not advance while this node may vote, or has
    /// voted, for another node in `term` or later.
    pub(crate) fn rely(
        &self,
        own: u64,
        term: u64,
        configs: &[BTreeSet<u64>],
        now: Moment,
    ) -> Option<Moment> {
        let mut state = self.state.lock();
        let last = state.last(own, term, configs, now)?;
        let is_closed = state.voted_in >= term || state.judging.iter().any(|of| *of >= term);
        if is_closed {
            return state.relied_on.map(|relied_on| relied_on.min(last));
        }
        state.relied_on = state.relied_on.max(Some(last));
        Some(last)
    }

    /// The latest quorum contact that this node based a lease on, in any term.
    pub(crate) fn relied_on(&self) -> Option<Moment> {
        self.state.lock().relied_on
    }

    /// Marks a vote request for `term` as in progress. Until the guard is dropped, no lease of that term or an earlier
    /// one is extended.
    pub(crate) fn close(self: &Arc<Self>, term: u64) -> Closed {
        self.state.lock().judging.push(term);
        Closed {
            contact: Arc::clone(self),
            term,
        }
    }

    /// Records a request that gets no reply. It extends no lease, but its receiver refuses candidates all the same.
    pub(crate) fn note_notice(&self) {
        self.state.lock().last_notice = Some(Moment::now());
    }

    pub(crate) fn last_notice(&self) -> Option<Moment> {
        self.state.lock().last_notice
    }

    /// When that peer last acknowledged this node as leader.
    pub(crate) fn last_of(&self, voter: u64) -> Option<Moment> {
        self.state.lock().acks.get(&voter).map(|(_, sent)| *sent)
    }
}

/// See [`QuorumContact::close`].
#[derive(Debug)]
pub(crate) struct Closed {
    contact: Arc<QuorumContact>,
    term: u64,
}

impl Closed {
    /// Makes the block permanent, because this node has voted for the candidate, or may have.
    pub(crate) fn make_permanent(self) {
        let mut state = self.contact.state.lock();
        state.voted_in = state.voted_in.max(self.term);
    }
}

impl Drop for Closed {
    fn drop(&mut self) {
        let judging = &mut self.contact.state.lock().judging;
        if let Some(position) = judging.iter().position(|term| *term == self.term) {
            judging.swap_remove(position);
        }
    }
}

/// The latest moment that a majority has reached.
fn majority(mut sent: Vec<Option<Moment>>) -> Option<Moment> {
    sent.sort_unstable_by(|a, b| b.cmp(a));
    sent.get(sent.len() / 2).copied().flatten()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(nanos: u64) -> Moment {
        Moment::from_nanos(nanos)
    }

    #[test]
    fn the_second_latest_acknowledgement_of_three_voters_counts() {
        let contact = QuorumContact::default();
        let voters = [BTreeSet::from([1, 2, 3])];
        assert_eq!(contact.last(1, 4, &voters, at(90)), None);
        contact.acknowledged(2, 4, at(50));
        contact.acknowledged(3, 4, at(60));
        assert_eq!(contact.last(1, 4, &voters, at(90)), Some(at(60)));
        contact.acknowledged(2, 4, at(70));
        assert_eq!(contact.last(1, 4, &voters, at(90)), Some(at(70)));
    }

    #[test]
    fn an_acknowledgement_of_another_term_does_not_count() {
        let contact = QuorumContact::default();
        contact.acknowledged(2, 4, at(50));
        let voters = [BTreeSet::from([1, 2, 3])];
        assert_eq!(contact.last(1, 5, &voters, at(90)), None);
    }

    #[test]
    fn a_former_leader_knows_the_contact_of_its_last_term() {
        let contact = QuorumContact::default();
        let voters = [BTreeSet::from([1, 2, 3])];
        assert_eq!(contact.last_as_leader(1, &voters, at(90)), None);
        contact.acknowledged(2, 2, at(30));
        contact.acknowledged(3, 4, at(50));
        assert_eq!(contact.last_as_leader(1, &voters, at(90)), Some(at(50)));
    }

    #[test]
    fn a_late_answer_does_not_move_the_moment_back() {
        let contact = QuorumContact::default();
        contact.acknowledged(2, 4, at(50));
        contact.acknowledged(2, 4, at(40));
        assert_eq!(contact.last_of(2), Some(at(50)));
    }

    #[test]
    fn every_set_of_a_joint_membership_has_to_be_reached() {
        let contact = QuorumContact::default();
        let voters = [BTreeSet::from([1, 2, 3]), BTreeSet::from([3, 4, 5])];
        contact.acknowledged(2, 4, at(50));
        assert_eq!(contact.last(1, 4, &voters, at(90)), None);
        contact.acknowledged(4, 4, at(30));
        contact.acknowledged(5, 4, at(20));
        assert_eq!(contact.last(1, 4, &voters, at(90)), Some(at(20)));
    }

    #[test]
    fn a_single_voter_is_its_own_quorum() {
        let contact = QuorumContact::default();
        assert_eq!(
            contact.last(1, 4, &[BTreeSet::from([1])], at(90)),
            Some(at(90))
        );
    }

    /// Leases rely on this: the next leader accounts only for leases that were granted before it got its votes.
    #[test]
    fn a_leader_extends_no_lease_while_it_handles_a_vote_request() {
        let contact = Arc::new(QuorumContact::default());
        let voters = [BTreeSet::from([1, 2, 3])];
        contact.acknowledged(2, 4, at(50));
        assert_eq!(contact.rely(1, 4, &voters, at(90)), Some(at(50)));
        let refused = contact.close(5);
        // The disk is slow, and heartbeats are answered meanwhile.
        contact.acknowledged(2, 4, at(70));
        assert_eq!(contact.rely(1, 4, &voters, at(90)), Some(at(50)));
        assert_eq!(contact.relied_on(), Some(at(50)));
        drop(refused);
        assert_eq!(contact.rely(1, 4, &voters, at(90)), Some(at(70)));
        contact.close(5).make_permanent();
        contact.acknowledged(2, 4, at(80));
        assert_eq!(contact.rely(1, 4, &voters, at(90)), Some(at(70)));
        contact.acknowledged(2, 6, at(85));
        let later = contact.rely(1, 6, &voters, at(90));
        assert_eq!(later, Some(at(85)), "it leads once more");
    }

    #[test]
    fn no_first_lease_is_granted_during_a_vote_request() {
        let contact = Arc::new(QuorumContact::default());
        let voters = [BTreeSet::from([1, 2, 3])];
        contact.acknowledged(2, 4, at(50));
        let _judging = [contact.close(4), contact.close(3)];
        assert_eq!(contact.rely(1, 4, &voters, at(90)), None);
    }
}
