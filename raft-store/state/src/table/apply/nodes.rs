//! Commands for nodes: `NodeUp`, `NodeDown`, `SetDrain` and `ForgetNode`.

use std::sync::Arc;

use raftmq_proto::v1;

use super::super::{Drain, EndReason, LostClient, NodeEntry, NodeId, Outcome, Refusal, TableEvent};
use super::Run;

impl Run<'_> {
    pub(super) fn node_up(&mut self, op: &v1::NodeUp) -> Outcome {
        let node = NodeId(op.node_id);
        if self.table.removed.contains(&op.raft_id) {
            return Outcome::Refused(Refusal::StaleIncarnation);
        }
        if let Some(known) = self.table.nodes.get_mut(&node) {
            if op.incarnation <= known.incarnation {
                return Outcome::Refused(Refusal::StaleIncarnation);
            }
            known.is_up = false;
        } else if op.incarnation == 0 {
            return Outcome::Refused(Refusal::StaleIncarnation);
        }
        self.is_restart = true;
        // The restarted node reports the lost connections: after a power cut, others may be up only in the table.
        self.end_life(node, op.now_ms, "its node was started anew", Some(node));
        self.is_restart = false;
        self.replace_directory(node, op.raft_id);
        let known = self.table.nodes.get(&node);
        let entry = NodeEntry {
            raft_id: op.raft_id,
            drain: known.and_then(|known| known.drain),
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
        // A node that proposes its own `NodeDown` reports its closed connections itself.
        let teller = self.lowest_up().filter(|_| proposer != node);
        self.end_life(node, op.now_ms, "its node went down", teller);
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

    /// Ends the connections of a life that is over. `teller` reports them; `None` if the node itself does.
    fn end_life(
        &mut self,
        node: NodeId,
        now_ms: u64,
        reason: &'static str,
        teller: Option<NodeId>,
    ) {
        self.table.parts.drop_of(node);
        let connected = self.table.sessions.connected_on(node);
        if let Some(by) = teller {
            let lost = |client_id| self.lost_client(client_id);
            let clients = connected.iter().filter_map(lost).collect();
            self.applied.events.push(TableEvent::ConnectionsLost {
                by,
                node,
                reason,
                clients,
            });
        }
        for client_id in connected {
            self.go_offline(&client_id, now_ms, reason, EndReason::NodeDown);
        }
    }

    fn lost_client(&self, client_id: &Arc<str>) -> Option<LostClient> {
        let session = self.table.sessions.get(client_id)?;
        let attributes = session.attributes();
        Some(LostClient {
            client_id: client_id.clone(),
            epoch: session.epoch,
            username: attributes.username,
            peer_address: attributes.peer_address,
        })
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
        self.table.nodes.remove(&node);
        self.applied.changed.everything = true;
        Outcome::NodeForgotten
    }

    /// Updating a running drain changes its rate but keeps its start time.
    pub(super) fn set_drain(&mut self, op: &v1::SetDrain) -> Outcome {
        let node = NodeId(op.node_id);
        let mut others = self.table.nodes.iter().filter(|(id, _)| **id != node);
        let somebody_is_left = others.any(|(_, other)| other.takes_clients());
        let Some(known) = self.table.nodes.get_mut(&node) else {
            return Outcome::Refused(Refusal::UnknownNode);
        };
        if op.drain.is_some() && known.drain.is_none() && !somebody_is_left {
            return Outcome::Refused(Refusal::NoOtherNode);
        }
        let begun_ms = known.drain.map(|drain| drain.since_ms);
        known.drain = op.drain.map(|drain| Drain {
            clients_per_second: drain.clients_per_second,
            since_ms: begun_ms.unwrap_or(drain.since_ms),
        });
        Outcome::DrainSet
    }
}
