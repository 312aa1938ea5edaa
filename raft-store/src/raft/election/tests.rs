//! The rules of a pre-vote round.

use super::*;
use crate::types::log_id;

const SOON: Duration = Duration::from_millis(30);

fn log(term: u64, index: u64) -> Option<LogId> {
    Some(log_id(term, 1, index))
}

/// A round of node 1; node 3 was the leader.
fn round(answers: &[(u64, Answer)]) -> Round {
    Round {
        own: 1,
        log_end: log(2, 10),
        voters: vec![BTreeSet::from([1, 2, 3])],
        leader: Some(3),
        answers: answers.iter().copied().collect(),
    }
}

#[test]
fn a_node_can_win_when_a_majority_would_grant_its_vote() {
    assert!(!round(&[]).can_win());
    assert!(!round(&[(2, Answer::Silent), (3, Answer::Ended)]).can_win());
    assert!(!round(&[(2, Answer::HearsLeader(SOON))]).can_win());
    assert!(!round(&[(2, Answer::Stands(SOON))]).can_win());
    let ends = [None, log(1, 20), log(2, 10), log(2, 11), log(3, 1)];
    let wins = ends.map(|end| round(&[(2, Answer::Listens(end))]).can_win());
    assert_eq!(wins, [true, true, true, false, false]);
    let mut changing = round(&[(2, Answer::Listens(None))]);
    changing.voters.push(BTreeSet::from([2, 4, 5]));
    assert!(!changing.can_win(), "in every set of voters");
    changing.voters = vec![BTreeSet::from([2])];
    assert!(!changing.can_win(), "it has no vote");
    changing.voters = Vec::new();
    assert!(!changing.can_win(), "there is no cluster yet");
}

#[test]
fn only_a_leader_whose_process_has_ended_is_not_waited_for() {
    assert!(!round(&[]).leader_has_ended());
    for answer in [Answer::Silent, Answer::Listens(None)] {
        assert!(!round(&[(3, answer)]).leader_has_ended(), "{answer:?}");
    }
    assert!(round(&[(3, Answer::Ended)]).leader_has_ended());
    let unknown = Round {
        leader: None,
        ..round(&[])
    };
    assert!(unknown.leader_has_ended());
}

#[test]
fn exactly_one_of_two_possible_candidates_stands_first() {
    let sees = |own, log_end, other, other_end| Round {
        own,
        log_end,
        ..round(&[(other, Answer::Listens(other_end)), (3, Answer::Ended)])
    };
    let ends = [None, log(1, 20), log(2, 10), log(2, 11)];
    for (one, other) in ends.iter().flat_map(|one| ends.map(|other| (*one, other))) {
        let firsts = [sees(1, one, 2, other), sees(2, other, 1, one)];
        let firsts = firsts.map(|round| round.is_first());
        let expected = [one > other, other >= one];
        assert_eq!(firsts, expected, "{one:?} {other:?}");
    }
}

#[test]
fn a_voter_that_heard_the_leader_a_moment_ago_is_asked_again_in_time() {
    assert_eq!(round(&[(2, Answer::HearsLeader(SOON))]).pause(), SOON);
    assert_eq!(round(&[(2, Answer::Silent)]).pause(), LOOK);
}

#[test]
fn the_search_keeps_the_first_time_that_only_others_heard_a_leader() {
    let search = Search::default();
    search.note(BTreeMap::from([(2, "b:1".into())]), false);
    assert!(search.get().passed_over_since.is_none());
    search.note(BTreeMap::new(), true);
    let since = search.get().passed_over_since;
    assert!(since.is_some());
    search.note(BTreeMap::new(), true);
    assert_eq!(search.get().passed_over_since, since);
    search.end();
    assert!(search.get().passed_over_since.is_none());
}

#[test]
fn a_candidacy_ends_when_the_node_votes_for_a_later_candidate() {
    let seen = LeaderSeen::default();
    let own = Vote::new(5, 1);
    seen.stands_now(own.leader_id);
    assert!(seen.stood_at(Vote::new(4, 3)).is_some(), "not saved yet");
    assert!(seen.stood_at(own).is_some());

    let later = Vote::new(6, 2);
    assert_eq!(seen.stood_at(later), None);
    seen.stands_now(own.leader_id);
    assert_eq!(seen.stood_at(later), None, "a late grant");

    let next = Vote::new(7, 1);
    seen.stands_now(next.leader_id);
    seen.stands_now(own.leader_id);
    assert!(seen.stood_at(next).is_some(), "a grant for the former one");
}
