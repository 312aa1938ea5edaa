use super::{NodeId, Table};

/// Sizes of the table's collections, for one node and for the cluster.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    /// Sessions of the node.
    pub sessions: usize,
    /// Subscriptions of the node's sessions, shared ones included.
    pub subscriptions: usize,
    /// Shared subscriptions of the node's sessions.
    pub shared_subscriptions: usize,
    /// Distinct topic filters in the cluster.
    pub topics: usize,
    /// (topic filter, node) pairs in the cluster, counting only nodes that are up.
    pub routes: usize,
    /// Retained messages in the cluster.
    pub retained: usize,
    /// Delayed messages in the cluster.
    pub delayed: usize,
}

/// What a paginated list can know without reading its rows.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Lists {
    /// Sessions of all nodes.
    pub sessions: usize,
    /// See [`Counts::routes`].
    pub routes: usize,
    /// Bans.
    pub bans: usize,
    /// No entry after this index has changed the topics of the retained messages, or when they expire.
    pub retained_changed_at: u64,
    /// No entry after this index has changed the delayed messages that wait.
    pub delayed_changed_at: u64,
}

impl Table {
    /// The sizes and last changes of the lists.
    pub fn lists(&self) -> Lists {
        Lists {
            sessions: self.sessions.len(),
            routes: self.route_count(),
            bans: self.bans.len(),
            retained_changed_at: self.retained.changed_at.unwrap_or(self.applied_index),
            delayed_changed_at: self.delayed.changed_at.unwrap_or(self.applied_index),
        }
    }

    fn route_count(&self) -> usize {
        let up = self.nodes.iter().filter(|(_, entry)| entry.is_up);
        up.map(|(id, _)| self.subscribers.numbers(*id).routes).sum()
    }

    /// The counts for `node` and for the cluster.
    pub fn counts(&self, node: NodeId) -> Counts {
        let own = self.subscribers.numbers(node);
        Counts {
            sessions: self.sessions_on(node),
            subscriptions: own.subscriptions,
            shared_subscriptions: own.shared,
            topics: self.subscribers.filters(),
            routes: self.route_count(),
            retained: self.retained.len(),
            delayed: self.delayed.len(),
        }
    }

    /// Sessions of all nodes.
    pub fn session_count(&self) -> usize {
        self.sessions.len()
    }
}
