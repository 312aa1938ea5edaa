//! The connected sessions of each node. Derived from the sessions, so not stored in snapshots.
//!
//! Most devices of a fleet are offline. With this index, the end of a node and a ban do not visit them.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use super::{Epoch, NodeId, Session, Table};

/// The traits of a connection that the index follows.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct ConnectionKey {
    node: NodeId,
    epoch: Epoch,
    has_will: bool,
}

#[derive(Clone, Default)]
pub(super) struct Connections {
    /// Has no empty map.
    by_node: BTreeMap<NodeId, BTreeMap<Epoch, Arc<str>>>,
    /// The number of connections with a will.
    wills: BTreeMap<NodeId, usize>,
}

impl Session {
    /// Its key in [`Connections`]; `None` while it is offline.
    pub(super) fn connection(&self) -> Option<ConnectionKey> {
        self.connected.then_some(ConnectionKey {
            node: self.node,
            epoch: self.epoch,
            has_will: self.will.is_some(),
        })
    }
}

impl Connections {
    /// Follows a change of [`Session::connection`].
    pub fn replace(
        &mut self,
        before: Option<ConnectionKey>,
        after: Option<ConnectionKey>,
        client_id: &Arc<str>,
    ) {
        if let Some(ConnectionKey {
            node,
            epoch,
            has_will,
        }) = before
            && let Some(clients) = self.by_node.get_mut(&node)
        {
            clients.remove(&epoch);
            *self.wills.entry(node).or_default() -= usize::from(has_will);
            if clients.is_empty() {
                self.by_node.remove(&node);
            }
        }
        if let Some(ConnectionKey {
            node,
            epoch,
            has_will,
        }) = after
        {
            let clients = self.by_node.entry(node).or_default();
            clients.insert(epoch, client_id.clone());
            *self.wills.entry(node).or_default() += usize::from(has_will);
        }
    }

    /// The first `count` connections of all nodes within these epochs, the oldest first.
    pub fn oldest_in(&self, epochs: &Range<Epoch>, count: usize) -> Vec<(Epoch, Arc<str>)> {
        let of_nodes = self
            .by_node
            .values()
            .flat_map(|clients| clients.range(epochs.clone()).take(count));
        let mut oldest: Vec<_> = of_nodes
            .map(|(epoch, client_id)| (*epoch, client_id.clone()))
            .collect();
        oldest.sort_unstable();
        oldest.truncate(count);
        oldest
    }

    pub fn count_on(&self, node: NodeId) -> usize {
        self.by_node.get(&node).map_or(0, BTreeMap::len)
    }
}

impl Table {
    /// Whether a connection of this node has a will.
    pub fn has_wills_on(&self, node: NodeId) -> bool {
        let wills = &self.sessions.connections.wills;
        wills.get(&node).is_some_and(|count| *count > 0)
    }

    /// Whether the connection of this claim has not ended.
    pub fn has_connection(&self, epoch: Epoch) -> bool {
        let mut nodes = self.sessions.connections.by_node.values();
        nodes.any(|clients| clients.contains_key(&epoch))
    }

    /// The identifiers of the connected clients of the selected nodes; `None` if there are more than `count_max`.
    pub fn connected_ids(
        &self,
        is_selected: impl Fn(NodeId) -> bool,
        count_max: usize,
    ) -> Option<Vec<Arc<str>>> {
        let nodes = self.sessions.connections.by_node.iter();
        let selected = nodes
            .filter(|(node, _)| is_selected(**node))
            .map(|(_, clients)| clients);
        let count: usize = selected.clone().map(BTreeMap::len).sum();
        (count <= count_max).then(|| selected.flat_map(BTreeMap::values).cloned().collect())
    }

    /// The connected sessions of a node, the oldest claim first.
    pub(super) fn connected_on(&self, node: NodeId) -> impl Iterator<Item = &Session> {
        let clients = self.sessions.connections.by_node.get(&node);
        let client_ids = clients.into_iter().flat_map(BTreeMap::values);
        client_ids.filter_map(|client_id| self.sessions.get(client_id))
    }

    /// All connected sessions, by node and claim.
    pub(super) fn connected(&self) -> impl Iterator<Item = &Session> {
        let nodes = self.sessions.connections.by_node.keys();
        nodes.flat_map(|node| self.connected_on(*node))
    }

    /// The nodes that are down and still have connections, each with the time of its end in Unix milliseconds.
    pub(super) fn lost_nodes(&self) -> impl Iterator<Item = (NodeId, u64)> {
        let nodes = self.sessions.connections.by_node.keys();
        nodes.filter_map(|node| {
            let entry = self.nodes.get(node).filter(|entry| !entry.is_up)?;
            Some((*node, entry.since_ms))
        })
    }
}
