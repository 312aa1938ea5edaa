//! Commands for drains: `SetDrain`, by an operator or by the leader, and `EnterStandby`.
//!
//! Two invariants hold after each command. A node is drained automatically only while a majority takes clients. A node
//! is on standby only while some node takes clients, because drained nodes must otherwise run connectors and publish.

use raftmq_proto::{v1, versions::WITH_STANDBY};

use super::super::{Drain, NodeId, Outcome, Refusal, Table, TableEvent};
use super::Run;

impl Table {
    /// Whether a majority of the nodes takes clients without this one.
    pub fn can_spare(&self, node: NodeId) -> bool {
        self.takers_beside(node) > self.nodes.len() / 2
    }

    fn takers_beside(&self, node: NodeId) -> usize {
        let others = self.nodes().filter(|(id, _)| *id != node);
        others.filter(|(_, other)| other.takes_clients()).count()
    }

    fn drain_of(&self, node: NodeId) -> Option<Drain> {
        self.nodes.get(&node)?.drain
    }
}

impl Run<'_> {
    /// Updating a running drain changes its rate but keeps its start time. An automatic drain becomes the operator's.
    pub(super) fn set_drain(&mut self, op: &v1::SetDrain) -> Outcome {
        let node = NodeId(op.node_id);
        if !self.table.nodes.contains_key(&node) {
            return Outcome::Refused(Refusal::UnknownNode);
        }
        let running = self.table.drain_of(node);
        if op.drain.is_some() && running.is_none() && self.table.takers_beside(node) == 0 {
            return Outcome::Refused(Refusal::NoOtherNode);
        }
        let drain = op.drain.map(|order| Drain {
            clients_per_second: order.clients_per_second,
            is_automatic: false,
            ..running.unwrap_or(self.new_drain(order))
        });
        self.put_drain(node, drain);
        self.recall_needed_nodes();
        Outcome::DrainSet
    }

    pub(super) fn set_automatic_drain(&mut self, op: &v1::SetDrain) -> Outcome {
        let node = NodeId(op.node_id);
        match (self.table.drain_of(node), op.drain) {
            (None, Some(order)) if self.table.can_spare(node) => {
                let drain = Drain {
                    is_automatic: true,
                    ..self.new_drain(order)
                };
                self.put_drain(node, Some(drain));
            }
            (None, Some(_)) => return Outcome::Refused(Refusal::NoOtherNode),
            (Some(running), None) if running.is_automatic => self.put_drain(node, None),
            _ => return Outcome::Refused(Refusal::StaleEpoch),
        }
        Outcome::DrainSet
    }

    /// A command from an earlier drain is refused, because the node may have accepted clients since.
    pub(super) fn enter_standby(&mut self, node: NodeId, op: &v1::EnterStandby) -> Outcome {
        let index = self.table.drain_of(node).map(|drain| drain.index);
        if index != Some(op.drain_index) || self.table.connected_on(node).next().is_some() {
            return Outcome::Refused(Refusal::StaleEpoch);
        }
        self.try_standby(node);
        Outcome::DrainSet
    }

    /// Puts a drained node on standby, unless the cluster needs it. The node must have no clients.
    pub(super) fn try_standby(&mut self, node: NodeId) {
        if let Some(mut drain) = self.table.drain_of(node)
            && self.table.protocol_in_use() >= WITH_STANDBY
        {
            drain.is_standby = self.table.takers_beside(node) > 0;
            self.put_drain(node, Some(drain));
        }
    }

    /// Restores the invariants after a node has stopped taking clients.
    pub(super) fn recall_needed_nodes(&mut self) {
        for node in Vec::from_iter(self.table.nodes.keys().copied()) {
            let drain = self.table.drain_of(node);
            let kept = drain.filter(|drain| !drain.is_automatic || self.table.can_spare(node));
            let kept = kept.map(|drain| Drain {
                is_standby: drain.is_standby && self.table.takers_beside(node) > 0,
                ..drain
            });
            self.put_drain(node, kept);
        }
    }

    fn new_drain(&self, order: v1::Drain) -> Drain {
        // Older members must arrive at the same table.
        let has_index = self.table.protocol_in_use() >= WITH_STANDBY;
        Drain {
            clients_per_second: order.clients_per_second,
            since_ms: order.since_ms,
            index: if has_index { self.index } else { 0 },
            ..Drain::default()
        }
    }

    fn put_drain(&mut self, node: NodeId, drain: Option<Drain>) {
        let Some(known) = self.table.nodes.get_mut(&node) else {
            return;
        };
        let was_standby = known.is_standby();
        known.drain = drain;
        if known.is_standby() != was_standby {
            self.applied.events.push(TableEvent::Standby {
                node,
                is_standby: !was_standby,
            });
        }
    }
}
