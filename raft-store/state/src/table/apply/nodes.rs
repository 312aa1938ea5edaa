//! Commands for nodes: `NodeUp`, `NodeDown` and `ForgetNode`.
//!
//! `NodeDown` ends one slice of the node's connections, and each `Tick` another. Until its turn, a session is as it was
//! between the failure of its node and `NodeDown`. So no command needs a rule for that time.

use raftmq_proto::v1;

use super::super::{
    EndReason, Epoch, LostClient, NodeEntry, NodeId, Outcome, Refusal, Session, Table, TableEvent,
};
use super::{Run, expiry::steps_to_end};
use crate::Slice;

const WENT_DOWN: &str = "its node went down";

/// The end of a node's life, for its connections.
struct LifeEnd {
    node: NodeId,
    at_ms: u64,
    reason: &'static str,
    /// The node that reports the connections, if an event does.
    teller: Option<NodeId>,
    /// Whether this is the command that ends the life.
    is_first: bool,
}

fn lost_client(session: &Session) -> LostClient {
    let attributes = session.attributes();
    LostClient {
        client_id: session.client_id.clone(),
        epoch: session.epoch,
        username: attributes.username,
        peer_address: attributes.peer_address,
    }
}

impl Table {
    /// Ends the remaining connections of all nodes that are down, without a log entry.
    pub(in crate::table) fn end_all_lost_connections(&mut self) {
        let mut run = self.run(self.applied_index);
        run.end_lost_connections(u64::MAX, Slice::unlimited());
    }
}

impl Run<'_> {
    pub(super) fn use_protocol(&mut self, epoch: Epoch, op: &v1::UseProtocol) -> Outcome {
        self.table.protocol_in_use = self.table.protocol_in_use.max(op.version);
        self.follow_presence_filters(epoch);
        self.follow_rules_of_accounts(epoch);
        Outcome::ProtocolInUse
    }

    pub(super) fn node_up(&mut self, op: &v1::NodeUp) -> Outcome {
        let node = NodeId(op.node_id);
        if self.table.removed.contains(&op.raft_id) {
            return Outcome::Refused(Refusal::StaleIncarnation);
        }
        let mut end = LifeEnd {
            node,
            at_ms: op.now_ms,
            reason: "its node was started anew",
            // The restarted node reports the lost connections: after a power cut, others may be up only in the table.
            teller: Some(node),
            is_first: true,
        };
        if let Some(known) = self.table.nodes.get_mut(&node) {
            if op.incarnation <= known.incarnation {
                return Outcome::Refused(Refusal::StaleIncarnation);
            }
            if !std::mem::take(&mut known.is_up) {
                (end.at_ms, end.reason, end.is_first) = (known.since_ms, WENT_DOWN, false);
            }
        } else if op.incarnation == 0 {
            return Outcome::Refused(Refusal::StaleIncarnation);
        }
        self.is_restart = true;
        // In one piece, because the connections of the new life could not be told from those of the old one.
        self.end_connections(&end, &mut Slice::unlimited());
        self.is_restart = false;
        self.table.stopped.remove(&node);
        self.replace_directory(node, op.raft_id);
        self.table.inherit_plugin_loads(node);
        let known = self.table.nodes.get(&node);
        let entry = NodeEntry {
            raft_id: op.raft_id,
            drain: known.and_then(|known| known.drain),
            is_kept_in_service: known.is_some_and(|known| known.is_kept_in_service),
            server_reference: op.server_reference.as_str().into(),
            incarnation: op.incarnation,
            is_up: true,
            name: op.name.as_str().into(),
            rpc_address: op.rpc_address.as_str().into(),
            version: op.version.as_str().into(),
            since_ms: op.now_ms,
            last_seq: 0,
        };
        self.table.nodes.insert(node, entry);
        // A new life has no clients, so a drained node need not be waited for at all.
        self.try_standby(node);
        self.reassign_delayed();
        self.applied.changed.everything = true;
        self.applied.events.push(TableEvent::NodeUp { node });
        Outcome::NodeUp
    }

    pub(super) fn node_down(&mut self, proposer: NodeId, op: &v1::NodeDown) -> Outcome {
        let node = NodeId(op.node_id);
        let Some(known) = self.table.nodes.get_mut(&node) else {
            return Outcome::Refused(Refusal::NodeNotUp);
        };
        if known.incarnation != op.incarnation {
            return Outcome::Refused(Refusal::StaleIncarnation);
        }
        if !known.is_up {
            return Outcome::NodeDown;
        }
        known.is_up = false;
        known.since_ms = op.now_ms;
        if proposer == node {
            self.table.stopped.insert(node);
        }
        let end = LifeEnd {
            node,
            at_ms: op.now_ms,
            reason: WENT_DOWN,
            // A node that proposes its own `NodeDown` reports its closed connections itself.
            teller: self.lowest_up().filter(|_| proposer != node),
            is_first: true,
        };
        // Without a node that is up, no `Tick` follows, and no client waits.
        let mut slice = (self.lowest_up()).map_or_else(Slice::unlimited, |_| self.slice());
        self.end_connections(&end, &mut slice);
        self.recall_needed_nodes();
        self.reassign_delayed();
        self.applied.changed.everything = true;
        self.applied.events.push(TableEvent::NodeDown { node });
        Outcome::NodeDown
    }

    /// The node with the lowest id that is up. It does work that must happen once in the cluster.
    pub(super) fn lowest_up(&self) -> Option<NodeId> {
        let mut nodes = self.table.nodes.iter();
        nodes.find(|(_, node)| node.is_up).map(|(id, _)| *id)
    }

    /// Ends a slice of the connections that are left on the nodes that went down up to `now_ms`.
    pub(super) fn end_lost_connections(&mut self, now_ms: u64, mut slice: Slice) {
        for (node, at_ms) in Vec::from_iter(self.table.lost_nodes()) {
            if at_ms <= now_ms && slice.has_room() {
                self.end_more_connections(node, at_ms, &mut slice);
            }
        }
    }

    fn end_more_connections(&mut self, node: NodeId, at_ms: u64, slice: &mut Slice) {
        let end = LifeEnd {
            node,
            at_ms,
            reason: WENT_DOWN,
            teller: self.lowest_up(),
            is_first: false,
        };
        self.end_connections(&end, slice);
    }

    /// Ends the oldest connections of a life that is over.
    fn end_connections(&mut self, end: &LifeEnd, slice: &mut Slice) {
        let (node, reason) = (end.node, end.reason);
        self.table.parts.drop_of(node);
        let connected = self.table.connected_on(node);
        let mut sessions: Vec<_> = connected
            .take_while(|session| slice.admit(steps_to_end(session)))
            .collect();
        sessions.sort_unstable_by(|one, other| one.client_id.cmp(&other.client_id));
        if let Some(by) = end.teller {
            // The event also stands without clients, because the number of events decides who gets a will.
            let clients = match self.table.stopped.contains(&node) {
                true => Vec::new(),
                false => sessions.iter().copied().map(lost_client).collect(),
            };
            let total = self.table.sessions.connections.count_on(node);
            self.applied.events.push(TableEvent::ConnectionsLost {
                by,
                node,
                reason,
                clients,
                total: end.is_first.then_some(total),
            });
        }
        let client_ids: Vec<_> = sessions.iter().map(|it| it.client_id.clone()).collect();
        for client_id in client_ids {
            self.go_offline(&client_id, end.at_ms, reason, EndReason::NodeDown);
        }
        self.table.outbox.note_lost_connections();
    }

    /// If the node has a new data directory, marks the previous one as removed so that it cannot rejoin.
    pub(super) fn replace_directory(&mut self, node: NodeId, raft_id: u64) {
        let known = self.table.nodes.get(&node).map_or(0, |node| node.raft_id);
        if known != 0 && known != raft_id {
            self.table.removed.insert(known);
        }
    }

    pub(super) fn forget_node(&mut self, op: &v1::ForgetNode) -> Outcome {
        let node = NodeId(op.node_id);
        match self.table.nodes.get(&node) {
            None => return Outcome::Refused(Refusal::UnknownNode),
            Some(known) if known.is_up || known.incarnation != op.incarnation => {
                return Outcome::Refused(Refusal::StaleIncarnation);
            }
            Some(known) if known.raft_id != 0 => {
                self.table.removed.insert(known.raft_id);
            }
            Some(_) => {}
        }
        let lost = self.table.lost_nodes().find(|(lost, _)| *lost == node);
        if let Some((_, at_ms)) = lost {
            self.end_more_connections(node, at_ms, &mut Slice::unlimited());
        }
        self.table.stopped.remove(&node);
        self.table.fingerprints.remove(&NodeId(op.node_id));
        self.table.plugin_loads.forget(node);
        std::sync::Arc::make_mut(&mut self.table.node_settings).remove(&node);
        self.table.nodes.remove(&node);
        self.applied.changed.everything = true;
        Outcome::NodeForgotten
    }
}
