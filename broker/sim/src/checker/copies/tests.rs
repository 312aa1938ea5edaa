//! Each rule, on a small history of the queues. A node's Raft id is its number.

use super::*;
use crate::history::{Item, tag_of};

const GROUP: u32 = 1;

fn id(term: u64, index: u64) -> EntryId {
    EntryId {
        term,
        leader: term,
        index,
    }
}

fn entry(id: EntryId) -> Change {
    Change::Entry {
        id,
        checksum: 0,
        command: Bytes::new(),
    }
}

struct Nodes {
    copies: Copies,
    batches: usize,
}

impl Nodes {
    /// Five nodes, of which 1 to 3 vote. These have applied their first entry.
    fn new() -> Nodes {
        let mut nodes = Nodes {
            copies: Copies::default(),
            batches: 0,
        };
        for node in 1..=5 {
            nodes.recover(node, &[], None).expect("an empty log");
        }
        nodes.members(id(1, 0), &[&[1, 2, 3]]);
        nodes.flush(&[1, 2, 3], id(1, 0));
        for node in 1..=3 {
            nodes.apply(node, id(1, 0)).expect("three copies");
        }
        nodes
    }

    fn judge(&mut self, node: usize, fact: Fact) -> Result<(), Breach> {
        self.copies.judge(node, fact).map_err(|(_, breach)| breach)
    }

    fn step(&mut self, node: usize, event: Event) -> Result<(), Breach> {
        self.judge(node, Fact::Step(GROUP, event))
    }

    fn apply(&mut self, node: usize, id: EntryId) -> Result<(), Breach> {
        self.step(node, Event::Applies(id))
    }

    fn write(&mut self, node: usize, change: Change) -> Result<(), Breach> {
        self.batches += 1;
        let place = Place {
            segment: 1,
            offset: self.batches,
        };
        self.judge(node, Fact::Batch(place, vec![(GROUP, change)]))
    }

    fn flush(&mut self, nodes: &[usize], id: EntryId) {
        for node in nodes {
            self.write(*node, entry(id)).expect("a legal append");
        }
    }

    fn members(&mut self, entry: EntryId, sets: &[&[u64]]) {
        let voters = sets.iter().map(|set| set.iter().copied().collect());
        let voters = voters.collect();
        let event = Event::Members { entry, voters };
        self.step(1, event).expect("no rule");
    }

    fn recover(
        &mut self,
        node: usize,
        entries: &[EntryId],
        committed: Option<EntryId>,
    ) -> Result<(), Breach> {
        let recovered = Recovered {
            raft_id: node as u64,
            entries: entries.to_vec(),
            committed,
            ..Recovered::default()
        };
        self.step(node, Event::Recovered(recovered))
    }

    fn lacks_quorum(&mut self, node: usize, id: EntryId) -> bool {
        matches!(self.apply(node, id), Err(Breach::NoQuorum(..)))
    }
}

#[test]
fn a_node_applies_only_its_own_flushed_copy_or_snapshot() {
    let mut nodes = Nodes::new();
    let next = id(1, 1);
    nodes.flush(&[1, 2], next);
    assert_eq!(nodes.apply(3, next), Err(Breach::AppliesUnflushed(next)));
    let early = nodes.judge(3, Fact::Snapshot(GROUP, next));
    assert_eq!(early, Err(Breach::UncommittedSnapshot(next)));
    assert_eq!(nodes.apply(2, next), Ok(()));
    assert_eq!(nodes.judge(3, Fact::Snapshot(GROUP, next)), Ok(()));
    assert_eq!(nodes.apply(3, next), Ok(()));
}

#[test]
fn learners_other_entries_and_truncated_copies_make_no_majority() {
    let mut nodes = Nodes::new();
    nodes.flush(&[1, 2, 4, 5], id(2, 1));
    nodes.flush(&[3], id(1, 1));
    assert_eq!(nodes.write(2, Change::Truncated(1)), Ok(()));
    assert!(nodes.lacks_quorum(1, id(2, 1)));
    nodes.flush(&[3], id(2, 1));
    assert_eq!(nodes.apply(1, id(2, 1)), Ok(()));
}

#[test]
fn a_joint_membership_needs_a_majority_of_each_set_from_its_own_entry_on() {
    let mut nodes = Nodes::new();
    nodes.members(id(1, 1), &[&[1, 2, 3], &[1, 4, 5]]);
    nodes.flush(&[1, 2], id(1, 1));
    assert!(nodes.lacks_quorum(1, id(1, 1)));
    nodes.flush(&[4], id(1, 1));
    assert_eq!(nodes.apply(1, id(1, 1)), Ok(()));
}

#[test]
fn a_later_membership_governs_only_if_it_follows_the_entry_in_a_log() {
    let mut nodes = Nodes::new();
    nodes.flush(&[1, 4], id(1, 1));
    nodes.members(id(2, 2), &[&[1, 4]]);
    assert!(nodes.lacks_quorum(1, id(1, 1)), "node 2 lacks the entry");
    nodes.members(id(1, 2), &[&[1, 4]]);
    assert_eq!(nodes.apply(1, id(1, 1)), Ok(()));
}

/// Figure 8 of the Raft paper.
#[test]
fn a_majority_does_not_commit_while_a_log_without_the_entry_can_win() {
    let mut nodes = Nodes::new();
    nodes.flush(&[1, 2], id(1, 1));
    nodes.flush(&[3], id(3, 1));
    assert!(nodes.lacks_quorum(1, id(1, 1)));
    nodes.flush(&[1, 2], id(4, 2));
    assert_eq!(nodes.apply(1, id(1, 1)), Ok(()));
}

#[test]
fn all_nodes_apply_the_same_id_and_content_at_an_index() {
    let mut nodes = Nodes::new();
    let first = id(1, 1);
    nodes.flush(&[1, 2], first);
    assert_eq!(nodes.apply(1, first), Ok(()));
    nodes.flush(&[3], id(2, 1));
    let other_id = nodes.apply(3, id(2, 1));
    assert_eq!(other_id, Err(Breach::Diverges(id(2, 1), first)));
    let other_content = Change::Entry {
        id: first,
        checksum: 1,
        command: Bytes::new(),
    };
    assert_eq!(nodes.write(3, other_content), Ok(()));
    assert_eq!(nodes.apply(3, first), Err(Breach::Diverges(first, first)));
}

#[test]
fn a_committed_entry_stays_where_it_was_applied_and_on_a_quorum() {
    let mut nodes = Nodes::new();
    let next = id(1, 1);
    nodes.flush(&[1, 2, 3], next);
    assert_eq!(nodes.apply(1, next), Ok(()));
    let mut truncate = |node| nodes.write(node, Change::Truncated(1));
    assert_eq!(truncate(3), Ok(()));
    assert_eq!(truncate(2), Err(Breach::TruncatesQuorum(next)));
    assert_eq!(truncate(1), Err(Breach::TruncatesApplied(next)));
}

#[test]
fn a_follower_confirms_after_its_flush_and_a_leader_answers_after_its_apply() {
    let mut nodes = Nodes::new();
    let next = id(1, 1);
    nodes.flush(&[1], next);
    let early = nodes.step(2, Event::Confirms(next));
    assert_eq!(early, Err(Breach::ConfirmsUnflushed(next)));
    nodes.flush(&[2], next);
    assert_eq!(nodes.step(2, Event::Confirms(next)), Ok(()));
    assert_eq!(nodes.apply(2, next), Ok(()));
    let early = nodes.step(1, Event::Answers(next));
    assert_eq!(early, Err(Breach::AnswersUnapplied(next)));
    assert_eq!(nodes.apply(1, next), Ok(()));
    assert_eq!(nodes.step(1, Event::Answers(next)), Ok(()));
}

#[test]
fn a_lost_disk_counts_for_the_quorum_but_not_for_its_node() {
    let mut nodes = Nodes::new();
    let next = id(1, 1);
    nodes.flush(&[1, 2], next);
    nodes.copies.lose_disk(2);
    assert_eq!(nodes.recover(2, &[], None), Ok(()));
    assert_eq!(nodes.apply(1, next), Ok(()));
    assert_eq!(nodes.apply(2, next), Err(Breach::AppliesUnflushed(next)));
}

#[test]
fn a_restart_finds_each_flushed_entry_and_no_commit_beyond_them() {
    let mut nodes = Nodes::new();
    let log = [id(1, 0), id(1, 1)];
    nodes.flush(&[1], log[1]);
    assert_eq!(nodes.recover(1, &log, Some(log[1])), Ok(()));
    let lost = Breach::RecoversOtherLog {
        found: None,
        flushed: Some(log[1]),
    };
    assert_eq!(nodes.recover(1, &log[..1], None), Err(lost));
    let beyond = Err(Breach::CommitBeyondLog(id(1, 2)));
    assert_eq!(nodes.recover(1, &log, Some(id(1, 2))), beyond);
    assert_eq!(nodes.write(1, Change::Committed(id(1, 2))), beyond);
    assert_eq!(nodes.judge(1, Fact::Snapshot(GROUP, log[0])), Ok(()));
    let lost = nodes.recover(1, &log, None);
    assert!(matches!(lost, Err(Breach::RecoversOtherSnapshot { .. })));
}

#[test]
fn a_message_counts_only_once_its_entry_is_applied() {
    let mut nodes = Nodes::new();
    for node in [1, 2] {
        let change = Change::Entry {
            id: id(1, 1),
            checksum: 0,
            command: tag_of(3, 7).into(),
        };
        assert_eq!(nodes.write(node, change), Ok(()));
    }
    assert!(!nodes.copies.requests.has_message(Item::Message(3, 7)));
    assert_eq!(nodes.apply(1, id(1, 1)), Ok(()));
    assert!(nodes.copies.requests.has_message(Item::Message(3, 7)));
}

#[test]
fn a_run_with_few_judged_steps_fails() {
    assert_eq!(Nodes::new().copies.check_coverage(3).len(), 2);
}
