use super::{NodeId, Table};

/// Sizes of the table's collections, for one node and for the cluster.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    /// The sessions that the node [counts](Table::counting_node).
    pub sessions: usize,
    /// Subscriptions of these sessions, shared ones included.
    pub subscriptions: usize,
    /// Shared subscriptions of these sessions.
    pub shared_subscriptions: usize,
    /// Distinct topic filters in the cluster.
    pub topics: usize,
    /// (topic filter, node) pairs in the cluster.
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
    /// Subscriptions of all nodes, shared ones included.
    pub subscriptions: usize,
    /// Shared subscriptions of all nodes.
    pub shared_subscriptions: usize,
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
        let all = self.counts_on(|_| true);
        Lists {
            sessions: all.sessions,
            subscriptions: all.subscriptions,
            shared_subscriptions: all.shared_subscriptions,
            routes: all.routes,
            bans: self.bans.len(),
            retained_changed_at: self.retained.changed_at.unwrap_or(self.applied_index),
            delayed_changed_at: self.delayed.changed_at.unwrap_or(self.applied_index),
        }
    }

    /// The node whose gauges count the sessions of `owner`. While `owner` is down or removed, that is the lowest node
    /// that is up. So the gauges of the running nodes add up to the whole cluster.
    pub fn counting_node(&self, owner: NodeId) -> NodeId {
        if self.is_node_up(owner) {
            return owner;
        }
        let lowest_up = self.nodes().find(|(_, entry)| entry.is_up);
        lowest_up.map_or(owner, |(node, _)| node)
    }

    /// The counts for `node` and for the cluster.
    pub fn counts(&self, node: NodeId) -> Counts {
        self.counts_on(|owner| self.counting_node(owner) == node)
    }

    /// The counts for the sessions whose owner is selected, and for the cluster.
    pub fn counts_on(&self, is_selected: impl Fn(NodeId) -> bool) -> Counts {
        let selected = self
            .sessions
            .on_nodes()
            .filter(|(owner, _)| is_selected(*owner));
        let mut counts = Counts {
            sessions: selected.map(|(_, count)| count).sum(),
            topics: self.subscribers.filters(),
            retained: self.retained.len(),
            delayed: self.delayed.len(),
            ..Counts::default()
        };
        for (owner, numbers) in self.subscribers.numbers() {
            counts.routes += numbers.routes;
            if is_selected(owner) {
                counts.subscriptions += numbers.subscriptions;
                counts.shared_subscriptions += numbers.shared;
            }
        }
        counts
    }

    /// Sessions of all nodes.
    pub fn session_count(&self) -> usize {
        self.sessions.len()
    }
}
