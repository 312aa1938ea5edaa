use super::NodeState::{Behind, Drained, Isolated, Serving, Stalled, Unreachable};
use super::*;

/// Node 1 leads.
fn view(states: &[NodeState]) -> ClusterView {
    let node = |state: &NodeState| NodeView {
        state: *state,
        answers: *state != Unreachable,
    };
    ClusterView {
        nodes: (1..).zip(states.iter().map(node)).collect(),
        voters: (1..).take(states.len()).collect(),
        joint_voters: Vec::new(),
        leader: Some(1),
    }
}

#[test]
fn service_needs_a_current_majority_and_a_node_that_takes_clients() {
    let table: [(&[NodeState], _, &[u64]); 12] = [
        (&[Serving, Stalled, Unreachable], None, &[]),
        (
            &[Stalled, Stalled, Behind],
            Some(Outage::TooFewCurrent),
            &[],
        ),
        (&[Serving], None, &[]),
        (&[Serving, Serving, Serving], None, &[1, 2, 3]),
        (&[Serving, Serving, Drained], None, &[1, 2, 3]),
        (&[Serving, Drained, Drained], None, &[2, 3]),
        (&[Serving, Serving, Behind], None, &[3]),
        (&[Serving, Unreachable, Drained], None, &[2]),
        (
            &[Drained, Drained, Unreachable],
            Some(Outage::AllDrained),
            &[],
        ),
        (
            &[Serving, Behind, Unreachable],
            Some(Outage::TooFewCurrent),
            &[],
        ),
        (
            &[Unreachable, Serving, Unreachable],
            Some(Outage::TooFewRunning),
            &[],
        ),
        (
            &[Serving, Drained, Drained, Drained, Behind],
            None,
            &[2, 3, 4, 5],
        ),
    ];
    for (states, outage, spare) in table {
        let view = view(states);
        assert_eq!(view.outage(), outage, "{states:?}");
        let found = view.voters.iter().copied().filter(|id| view.can_spare(*id));
        assert_eq!(Vec::from_iter(found), spare, "{states:?}");
        assert_eq!(
            view.survives_a_failure(),
            spare.len() == states.len(),
            "{states:?}"
        );
    }
}

#[test]
fn the_failures_survived_leave_a_majority_and_a_node_that_takes_clients() {
    for (states, failures) in [
        ([Serving, Serving, Serving, Drained, Drained], 2),
        ([Serving, Serving, Drained, Drained, Drained], 1),
        ([Serving, Serving, Serving, Serving, Behind], 1),
    ] {
        assert_eq!(view(&states).failures_survived(), failures, "{states:?}");
    }
    let four = view(&[Serving, Serving, Drained, Drained]);
    assert_eq!(four.clone().with_members(&[1, 2, 3]).failures_survived(), 1);
    assert_eq!(four.with_members(&[2, 3, 4]).failures_survived(), 0);
}

#[test]
fn a_node_that_is_cut_off_from_the_leader_alone_sees_the_service_of_the_others() {
    assert!(view(&[Unreachable, Serving, Isolated]).serves());
    assert!(!view(&[Unreachable, Isolated, Isolated]).serves());
}

#[test]
fn each_set_of_voters_needs_its_majority() {
    let mut changing = view(&[Serving, Serving, Serving, Behind]);
    changing.voters = vec![1, 2, 3];
    assert_eq!(changing.why_needed(2), None);
    changing.joint_voters = vec![vec![1, 2, 4]];
    let expected = "no majority would remain: node 4 is behind";
    assert_eq!(changing.why_needed(2).as_deref(), Some(expected));
}

#[test]
fn each_state_has_its_own_word_and_a_newer_one_is_unknown() {
    for state in NodeState::ALL {
        assert_eq!(NodeState::from_word(state.word()), state);
    }
    assert_eq!(NodeState::from_word("hibernating"), NodeState::Unknown);
}

#[test]
fn a_locked_node_counts_for_the_quorum_also_for_a_peer_that_reads_only_the_word() {
    let health = NodeHealth::new(NodeState::Locked, "it has no rules").advising("Write them");
    let report = health.report(1);
    for state in [health.state, NodeState::from_word(&report.state)] {
        assert!(state.is_current() && !state.takes_clients());
    }
    assert_eq!(report.state, "drained");
    assert_eq!(NodeHealth::from_report(report), health);
}
