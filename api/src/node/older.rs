//! Reads the state of nodes before version 0.5.0, which send only a sentence. These texts are frozen with those versions.

use raftmq_proto::versions::REMEDY;
use raftmq_store::health::{NodeHealth, NodeState};

/// The first phrase that a sentence contains decides.
const PHRASES: [(&str, NodeState); 16] = [
    ("draining: ", NodeState::Drained),
    ("The node is draining.", NodeState::Stopping),
    ("is shutting down", NodeState::Stopping),
    ("is about to go on without this node", NodeState::Stopping),
    ("removed: this node is not part", NodeState::Removed),
    ("is a copy, or has lost entries", NodeState::Restored),
    ("copy of the queues is behind", NodeState::Behind),
    ("is copying the streams", NodeState::Behind),
    ("the queues commit nothing", NodeState::Stalled),
    ("which does not reach this node", NodeState::Isolated),
    ("no contact with a majority", NodeState::NoQuorum),
    ("have lost acknowledged data", NodeState::Failed),
    ("has formed a cluster of its own", NodeState::Failed),
    (REMEDY, NodeState::Incompatible),
    ("raftmq ctl join", NodeState::NotJoined),
    ("has not joined its cluster yet", NodeState::NotJoined),
];

/// Reads the reason why a node is not ready: the problem, and after its first period the advice.
pub fn health(not_ready: &str) -> NodeHealth {
    if not_ready.is_empty() {
        return NodeHealth::serving();
    }
    let known = PHRASES
        .iter()
        .find(|(phrase, _)| not_ready.contains(phrase));
    let state = known.map_or(NodeState::Starting, |(_, state)| *state);
    let sentence = not_ready.trim_end_matches('.');
    match sentence.split_once(". ") {
        Some((problem, advice)) => NodeHealth::new(state, problem).advising(advice),
        None => NodeHealth::new(state, sentence),
    }
}

/// Reads the error that stands for a node's answer.
pub fn silence(error: &str) -> NodeState {
    match health(error).state {
        state @ (NodeState::NotJoined | NodeState::Incompatible) => state,
        _ if error.starts_with("not asked") => NodeState::Unknown,
        _ => NodeState::Unreachable,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sentence_gives_state_problem_and_advice() {
        let problem = "the cluster has a leader, which does not reach this node at 10.0.0.1:7";
        let advice = "Wait for DNS. Or: raftmq ctl join 4 d:7";
        let expected = NodeHealth::new(NodeState::Isolated, problem).advising(advice);
        assert_eq!(health(&format!("{problem}. {advice}.")), expected);
    }

    #[test]
    fn only_a_serving_or_drained_node_is_current() {
        assert!(health("").state.is_current());
        assert!(health("draining: an operator wants it").state.is_current());
        assert!(!health("The node is draining.").state.is_current());
        assert!(!health("anything else").state.is_current());
    }
}
