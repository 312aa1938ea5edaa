//! The state of one node.

use std::fmt;

use raftmq_proto::v1::HealthReport;

/// The state of a node. The node reports it, unless it cannot be asked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NodeState {
    /// Takes clients.
    Serving,
    /// Takes no new clients only because of a drain. A drained node with a fault has the state of that fault.
    Drained,
    /// Takes no new clients, because it cannot protect them: its access rules or its logins are missing. It has all data.
    Locked,
    /// Waits for its listeners, for a leader, or for the entries that it has missed.
    Starting,
    /// Its copy of the queues or of the streams is not current.
    Behind,
    /// Its writes to the queues are not committed.
    Stalled,
    /// Has no contact with a majority.
    NoQuorum,
    /// The cluster has a leader, which does not reach this node.
    Isolated,
    /// Has started from a copy of its data, and waits for the nodes that may have newer data.
    Restored,
    /// Runs, but its data directory is not that of a member.
    NotJoined,
    /// Has no protocol version in common with other nodes.
    Incompatible,
    /// Shuts down, or is about to be removed.
    Stopping,
    /// The cluster has removed it.
    Removed,
    /// Its storage has failed, or its data contradicts the cluster's.
    Failed,
    /// Does not answer.
    Unreachable,
    /// Was not asked, or has a state that this version does not know.
    Unknown,
}

impl NodeState {
    /// Every state.
    pub const ALL: [Self; 16] = [
        Self::Serving,
        Self::Drained,
        Self::Locked,
        Self::Starting,
        Self::Behind,
        Self::Stalled,
        Self::NoQuorum,
        Self::Isolated,
        Self::Restored,
        Self::NotJoined,
        Self::Incompatible,
        Self::Stopping,
        Self::Removed,
        Self::Failed,
        Self::Unreachable,
        Self::Unknown,
    ];

    /// The stable name in the API and between nodes.
    pub fn word(self) -> &'static str {
        match self {
            Self::Serving => "serving",
            Self::Drained => "drained",
            Self::Locked => "locked",
            Self::Starting => "starting",
            Self::Behind => "behind",
            Self::Stalled => "stalled",
            Self::NoQuorum => "no_quorum",
            Self::Isolated => "isolated",
            Self::Restored => "restored",
            Self::NotJoined => "not_joined",
            Self::Incompatible => "incompatible",
            Self::Stopping => "stopping",
            Self::Removed => "removed",
            Self::Failed => "failed",
            Self::Unreachable => "unreachable",
            Self::Unknown => "unknown",
        }
    }

    /// The inverse of [`NodeState::word`].
    pub fn from_word(word: &str) -> Self {
        let known = Self::ALL.into_iter().find(|state| state.word() == word);
        known.unwrap_or(Self::Unknown)
    }

    /// Whether the node accepts a new client.
    pub fn takes_clients(self) -> bool {
        self == Self::Serving
    }

    /// Whether the node takes no clients, although nobody has ordered that.
    pub fn is_fault(self) -> bool {
        !matches!(self, Self::Serving | Self::Drained)
    }

    /// Whether the node has all data, so that a quorum can rely on it at once.
    pub fn is_current(self) -> bool {
        matches!(self, Self::Serving | Self::Drained | Self::Locked)
    }
}

/// A node's state, with its explanation for people. Code acts only on the state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeHealth {
    /// The state.
    pub state: NodeState,
    /// Why the node takes no clients, without a final period. Empty if it serves.
    pub problem: String,
    /// A remedy that only the node knows and that holds on every platform, without a final period.
    pub advice: Option<String>,
}

impl NodeHealth {
    /// A node that takes clients.
    pub fn serving() -> Self {
        Self::new(NodeState::Serving, "")
    }

    /// A state without advice.
    pub fn new(state: NodeState, problem: impl Into<String>) -> Self {
        Self {
            state,
            problem: problem.into(),
            advice: None,
        }
    }

    /// The form for other nodes. The state began at `since_ms`.
    pub fn report(&self, since_ms: u64) -> HealthReport {
        let is_locked = self.state == NodeState::Locked;
        // A node of protocol 18 would not count a state that it does not know for the quorum.
        let state = if is_locked {
            NodeState::Drained
        } else {
            self.state
        };
        HealthReport {
            state: state.word().to_owned(),
            problem: self.problem.clone(),
            advice: self.advice.clone(),
            since_ms,
            is_locked,
        }
    }

    /// The inverse of [`NodeHealth::report`].
    pub fn from_report(report: HealthReport) -> Self {
        let state = if report.is_locked {
            NodeState::Locked
        } else {
            NodeState::from_word(&report.state)
        };
        Self {
            state,
            problem: report.problem,
            advice: report.advice,
        }
    }

    /// Adds a sentence to the advice.
    #[must_use]
    pub fn advising(mut self, advice: impl Into<String>) -> Self {
        self.advice = Some(match self.advice {
            Some(earlier) => format!("{earlier}. {}", advice.into()),
            None => advice.into(),
        });
        self
    }
}

impl fmt::Display for NodeHealth {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.advice {
            Some(advice) => write!(f, "{}. {advice}", self.problem),
            None => f.write_str(&self.problem),
        }
    }
}
