//! The order to drain this node, and how far the node is with it.

use parking_lot::Mutex;
use raftmq_proto::v1::RebalanceOrder;
use raftmq_store::{
    Store,
    table::{Drain, NodeId},
};
use std::sync::{
    Arc,
    atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed},
};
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
    pub(crate) disconnected: AtomicU64,
    /// The index of the last drain for which this node has asked for standby.
    pub(crate) finished: Mutex<Option<u64>>,
    /// Round-robin counter for the Server Reference.
    turn: AtomicUsize,
    /// This node's part of a rebalance.
    pub rebalance: super::draining::Rebalance,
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
            rebalance: super::draining::Rebalance::default(),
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

    pub(crate) fn set_step(&self, step: Step) {
        *self.step.lock() = step;
    }

    /// The Server Reference of another node, chosen round-robin (MQTT 5 §4.13). `None` if no node that accepts clients
    /// has one.
    pub fn next_server(&self, store: &Store, own: NodeId) -> Option<String> {
        self.next_server_among(store, |id| id != own)
    }

    pub(crate) fn next_server_among(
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

/// The order that this node executes, and its progress.
#[derive(Default)]
pub struct Rebalance {
    pub(crate) order: watch::Sender<Option<Arc<RebalanceOrder>>>,
    pub(crate) pending: AtomicU64,
}

impl Rebalance {
    /// Replaces the present order.
    pub fn start(&self, order: RebalanceOrder) {
        self.pending.store(order.clients, Relaxed);
        self.order
            .send_replace((order.clients > 0).then(|| Arc::new(order)));
    }

    /// The clients that are still to be disconnected, or `None` without an order.
    pub fn pending(&self) -> Option<u64> {
        self.order
            .borrow()
            .is_some()
            .then(|| self.pending.load(Relaxed))
    }

    /// Whether load balancers should send new clients to other nodes.
    pub fn steers(&self) -> bool {
        self.order
            .borrow()
            .as_ref()
            .is_some_and(|order| order.steer_seconds > 0)
    }

    /// Removes the order, unless a newer one has replaced it.
    pub(crate) fn finish(&self, order: &Arc<RebalanceOrder>) {
        self.order.send_if_modified(|present| {
            present
                .take_if(|present| Arc::ptr_eq(present, order))
                .is_some()
        });
    }
}
