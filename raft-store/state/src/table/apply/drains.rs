//! Commands for drains: `SetDrain`, by an operator or by the leader, and `EnterStandby`.
//!
//! Two invariants hold after each command. A node is drained automatically only while a majority takes clients, and no
//! operator keeps it in service. A node is on standby only while some node takes clients, because drained nodes must
//! otherwise run connectors and publish.

use raftmq_proto::v1;

use super::super::{Drain, NodeId, Outcome, Refusal, Table, TableEvent};
use super::Run;

impl Table {
    /// Whether the invariants of this module hold.
    pub(super) fn are_drains_sound(&self) -> bool {
        self.nodes().all(|(id, node)| {
            node.drain.is_none_or(|drain| {
                (!drain.is_automatic || self.may_drain_automatically(id))
                    && (!drain.is_standby || self.has_taker_beside(id))
            })
        })
    }

    fn may_drain_automatically(&self, node: NodeId) -> bool {
        !self.is_kept_in_service(node) && self.view().can_spare(node.0)
    }

    fn has_taker_beside(&self, node: NodeId) -> bool {
        !self.view().takers_beside(node.0).is_empty()
    }

    fn is_kept_in_service(&self, node: NodeId) -> bool {
        self.nodes
            .get(&node)
            .is_some_and(|node| node.is_kept_in_service)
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
        if op.drain.is_some() && running.is_none() && !self.table.has_taker_beside(node) {
            return Outcome::Refused(Refusal::NoOtherNode);
        }
        let drain = op.drain.map(|order| Drain {
            clients_per_second: order.clients_per_second,
            is_automatic: false,
            ..running.unwrap_or(self.new_drain(order))
        });
        self.put_drain(node, drain);
        if self.table.rules().remembers_undrains()
            && let Some(known) = self.table.nodes.get_mut(&node)
        {
            known.is_kept_in_service = drain.is_none();
        }
        self.recall_needed_nodes();
        Outcome::DrainSet
    }

    pub(super) fn set_automatic_drain(&mut self, op: &v1::SetDrain) -> Outcome {
        let node = NodeId(op.node_id);
        match (self.table.drain_of(node), op.drain) {
            (None, Some(order)) if self.table.may_drain_automatically(node) => {
                let drain = Drain {
                    is_automatic: true,
                    ..self.new_drain(order)
                };
                self.put_drain(node, Some(drain));
            }
            (None, Some(_)) => return Outcome::Refused(Refusal::NoOtherNode),
            (Some(running), None) if running.is_automatic => self.put_drain(node, None),
            (None, None) if self.table.is_kept_in_service(node) => {
                let known = self.table.nodes.entry(node);
                known.and_modify(|known| known.is_kept_in_service = false);
            }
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
            && self.table.rules().has_standby()
        {
            debug_assert!(self.table.connected_on(node).next().is_none());
            drain.is_standby = self.table.has_taker_beside(node);
            self.put_drain(node, Some(drain));
        }
    }

    /// Restores the invariants after a node has stopped taking clients.
    pub(super) fn recall_needed_nodes(&mut self) {
        for node in Vec::from_iter(self.table.nodes.keys().copied()) {
            let drain = self.table.drain_of(node);
            let kept = drain
                .filter(|drain| !drain.is_automatic || self.table.may_drain_automatically(node));
            let kept = kept.map(|drain| Drain {
                is_standby: drain.is_standby && self.table.has_taker_beside(node),
                ..drain
            });
            self.put_drain(node, kept);
        }
    }

    fn new_drain(&self, order: v1::Drain) -> Drain {
        let has_index = self.table.rules().has_standby();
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
