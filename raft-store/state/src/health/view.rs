//! Whether the cluster serves, and whether it would without one of its nodes.

use std::collections::BTreeMap;

use super::NodeState;
use crate::table::Table;

/// One node in a [`ClusterView`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NodeView {
    /// The state.
    pub state: NodeState,
    /// Whether the node has answered the observer.
    pub answers: bool,
}

/// Why a cluster does not serve. The most basic cause comes first.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outage {
    /// No majority of the voters answers.
    TooFewRunning,
    /// A majority answers, but is not current.
    TooFewCurrent,
    /// The nodes elect a leader.
    NoLeader,
    /// The cluster has a quorum, but each current node is drained or locked.
    AllDrained,
}

/// The nodes of a cluster, as one observer sees them at one moment.
///
/// The cluster serves if a majority of the voters is current, a node leads, and a node takes clients.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClusterView {
    /// The nodes by identifier.
    pub nodes: BTreeMap<u64, NodeView>,
    /// The voting members.
    pub voters: Vec<u64>,
    /// Further sets of voters that need a majority. They differ from `voters` only while the members change.
    pub joint_voters: Vec<Vec<u64>>,
    /// The leader of the latest term.
    pub leader: Option<u64>,
}

impl ClusterView {
    /// The state of a node.
    pub fn state(&self, id: u64) -> NodeState {
        let node = self.nodes.get(&id);
        node.map_or(NodeState::Unknown, |node| node.state)
    }

    /// The nodes in a state, in ascending order.
    pub fn in_state(&self, state: NodeState) -> Vec<u64> {
        let ids = self.nodes.keys().copied();
        ids.filter(|id| self.state(*id) == state).collect()
    }

    /// The size of a majority.
    pub fn needed(&self) -> usize {
        self.voters.len() / 2 + 1
    }

    /// The number of voters that answer.
    pub fn running(&self) -> usize {
        let voters = self.voters.iter().filter_map(|id| self.nodes.get(id));
        voters.filter(|node| node.answers).count()
    }

    /// The number of voters that are current.
    pub fn current(&self) -> usize {
        let states = self.voters.iter().map(|id| self.state(*id));
        states.filter(|state| state.is_current()).count()
    }

    /// Why clients cannot connect and publish; `None` if they can.
    pub fn outage(&self) -> Option<Outage> {
        let has_taker = !self.in_state(NodeState::Serving).is_empty();
        // A serving node has a lease, and commits. So its leader works even if the observer is cut off from it, and a
        // node whose own writes stall still stores those of the others.
        let confirms = |id| match self.state(id) {
            NodeState::Unreachable => has_taker && self.leader == Some(id),
            NodeState::Stalled => has_taker,
            state => state.is_current(),
        };
        if self.running() < self.needed() {
            Some(Outage::TooFewRunning)
        } else if !self.is_majority(confirms) {
            Some(Outage::TooFewCurrent)
        } else if self.leader.is_none() {
            Some(Outage::NoLeader)
        } else {
            (!has_taker).then_some(Outage::AllDrained)
        }
    }

    /// Whether clients can connect and publish.
    pub fn serves(&self) -> bool {
        self.outage().is_none()
    }

    /// Whether the cluster can commit, even if no node takes clients.
    pub fn has_quorum(&self) -> bool {
        matches!(self.outage(), None | Some(Outage::AllDrained))
    }

    /// Why the cluster would not serve without this node, after an election; `None` if it would.
    pub fn outage_without(&self, spared: u64) -> Option<Outage> {
        let answers = |id| self.nodes.get(&id).is_some_and(|node| node.answers);
        if !self.is_majority(|id| id != spared && answers(id)) {
            Some(Outage::TooFewRunning)
        } else if !self.is_majority(|id| id != spared && self.state(id).is_current()) {
            Some(Outage::TooFewCurrent)
        } else {
            let takers = self.takers_beside(spared);
            takers.is_empty().then_some(Outage::AllDrained)
        }
    }

    /// Whether the cluster would serve without this node.
    pub fn can_spare(&self, id: u64) -> bool {
        self.outage_without(id).is_none()
    }

    /// Whether the cluster would serve after the failure of any one node.
    pub fn survives_a_failure(&self) -> bool {
        self.failures_survived() > 0
    }

    /// The number of nodes that may fail, whichever they are, while the cluster serves on.
    pub fn failures_survived(&self) -> usize {
        let spare_voters = |set: &Vec<u64>| {
            let current = set.iter().filter(|id| self.state(**id).is_current());
            current.count().saturating_sub(set.len() / 2 + 1)
        };
        let spare_takers = self.in_state(NodeState::Serving).len().saturating_sub(1);
        let sets = std::iter::once(&self.voters).chain(&self.joint_voters);
        sets.map(spare_voters).fold(spare_takers, usize::min)
    }

    /// The view after a change that leaves these members.
    #[must_use]
    pub fn with_members(mut self, members: &[u64]) -> Self {
        self.nodes.retain(|id, _| members.contains(id));
        self.voters = members.to_vec();
        self.joint_voters.clear();
        self
    }

    /// The other nodes that take clients.
    pub fn takers_beside(&self, id: u64) -> Vec<u64> {
        let mut takers = self.in_state(NodeState::Serving);
        takers.retain(|taker| *taker != id);
        takers
    }

    /// Why the cluster cannot spare this node, for people: "no majority would remain: node 3 is behind".
    pub fn why_needed(&self, id: u64) -> Option<String> {
        let consequence = match self.outage_without(id)? {
            Outage::AllDrained => "no node would take clients",
            _ => "no majority would remain",
        };
        let others = self.nodes.iter().filter(|(other, _)| **other != id);
        let causes = Vec::from_iter(others.filter_map(|(other, node)| {
            let state = match node.state {
                NodeState::Serving => return None,
                NodeState::Unreachable => "down",
                NodeState::Drained | NodeState::Locked | NodeState::Behind => node.state.word(),
                _ => "not ready",
            };
            Some(format!("node {other} is {state}"))
        }));
        Some(match causes.is_empty() {
            true => consequence.to_owned(),
            false => format!("{consequence}: {}", causes.join(", ")),
        })
    }

    fn is_majority(&self, counts: impl Fn(u64) -> bool) -> bool {
        let mut sets = std::iter::once(&self.voters).chain(&self.joint_voters);
        sets.all(|set| set.iter().filter(|id| counts(**id)).count() > set.len() / 2)
    }
}

impl Table {
    /// The view that the table alone gives, and which is therefore equal on all nodes.
    ///
    /// The table knows no leader. Nor does it know whether a drained node is current, so no quorum relies on one.
    pub fn view(&self) -> ClusterView {
        let nodes = BTreeMap::from_iter(self.nodes().map(|(id, node)| {
            let answers = node.is_up;
            let state = match answers {
                true if node.takes_clients() => NodeState::Serving,
                true => NodeState::Unknown,
                false => NodeState::Unreachable,
            };
            (id.0, NodeView { state, answers })
        }));
        ClusterView {
            voters: nodes.keys().copied().collect(),
            joint_voters: Vec::new(),
            leader: None,
            nodes,
        }
    }
}
