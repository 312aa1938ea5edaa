//! Draining: moves a node's clients to other nodes at the request of an operator, or of the leader if the node limps.
//!
//! The drain order is stored in the replicated table, so every node knows it and it survives a restart. While it is
//! active, the node accepts no new clients, transfers leadership if it can, and disconnects its clients at the ordered
//! rate. The node stays a full member: it votes, holds its lease, serves the remaining clients, and keeps its replica of
//! the queues.
//!
//! - This file: the order, its progress, and the nodes to which clients are redirected.
//! - [`run`]: the task that executes the order.
//! - [`standby`]: its last step, after which the other nodes do not wait for this one.
//! - [`rebalance`]: a drain of only some clients.

mod rebalance;
mod run;
mod standby;

pub use run::run;

use parking_lot::Mutex;
use raftmq_store::{
    Store,
    table::{Drain, NodeId},
};
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed};
use tokio::sync::watch;

/// The current phase of a drain.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Step {
    /// The node is not draining.
    #[default]
    Serving,
    /// The node is transferring leadership.
    HandingOver,
    /// The node disconnects its clients, a few at a time.
    Disconnecting,
    /// Connected clients stay; only new ones are redirected.
    Holding,
    /// The drain is blocked for this reason.
    Waiting(&'static str),
    /// No client is left.
    Drained,
}

/// The drain of this node.
pub struct Draining {
    order: watch::Receiver<Option<Drain>>,
    step: Mutex<Step>,
    disconnected: AtomicU64,
    /// The index of the last drain for which this node has asked for standby.
    finished: Mutex<Option<u64>>,
    /// Round-robin counter for the Server Reference.
    turn: AtomicUsize,
    /// This node's part of a rebalance.
    pub rebalance: rebalance::Rebalance,
}

impl Draining {
    /// Follows the order in the table of `store`.
    pub fn new(store: &Store) -> Draining {
        Draining {
            order: store.own_drain(),
            step: Mutex::default(),
            finished: Mutex::default(),
            disconnected: AtomicU64::new(0),
            turn: AtomicUsize::new(0),
            rebalance: rebalance::Rebalance::default(),
        }
    }

    /// The active drain order, or `None` if the node accepts clients.
    pub fn order(&self) -> Option<Drain> {
        *self.order.borrow()
    }

    /// Whether the other nodes may have stopped waiting for this one. Its table can then lack changes that have returned,
    /// even while it holds its lease.
    pub fn may_be_standby(&self) -> bool {
        self.order()
            .is_some_and(|drain| drain.is_standby || *self.finished.lock() == Some(drain.index))
    }

    /// The current phase.
    pub fn step(&self) -> Step {
        *self.step.lock()
    }

    /// The number of clients disconnected under this order since the process started.
    pub fn disconnected(&self) -> u64 {
        self.disconnected.load(Relaxed)
    }

    fn set_step(&self, step: Step) {
        *self.step.lock() = step;
    }

    /// The Server Reference of another node, chosen round-robin (MQTT 5 §4.13). `None` if no node that accepts clients
    /// has one.
    pub fn next_server(&self, store: &Store, own: NodeId) -> Option<String> {
        self.next_server_among(store, |id| id != own)
    }

    fn next_server_among(
        &self,
        store: &Store,
        is_wanted: impl Fn(NodeId) -> bool,
    ) -> Option<String> {
        let table = store.table().read();
        let others: Vec<_> = table
            .nodes()
            .filter(|(id, node)| is_wanted(*id) && node.takes_clients())
            .filter(|(_, node)| !node.server_reference.is_empty())
            .map(|(_, node)| &node.server_reference)
            .collect();
        let turn = self.turn.fetch_add(1, Relaxed);
        let named = others.get(turn.checked_rem(others.len())?)?;
        Some(named.to_string())
    }
}
