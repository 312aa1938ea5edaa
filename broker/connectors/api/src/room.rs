//! The memory that the connectors of one node share.

use raftmq_mqtt::budget::{Account, Budget, Holding, Part};
use std::sync::{
    Arc,
    atomic::{AtomicUsize, Ordering::Relaxed},
};

/// One half of the share is divided evenly, so a slow target delays no other connector. The runner lends the other half
/// in turns, for single messages that need more.
#[derive(Clone, Debug)]
pub struct Room {
    account: Arc<Account>,
    connectors: Arc<AtomicUsize>,
}

impl Default for Room {
    fn default() -> Room {
        Room::new(&Budget::default())
    }
}

impl Room {
    /// The room of a node with this budget.
    pub fn new(budget: &Budget) -> Room {
        Room {
            account: budget.of(Part::Connectors).clone(),
            connectors: Arc::default(),
        }
    }

    /// Sets the number of connectors that the node runs.
    pub fn divide_among(&self, connectors: usize) {
        self.connectors.store(connectors, Relaxed);
    }

    /// The number of connectors that the node runs; at least 1.
    pub fn connectors(&self) -> usize {
        self.connectors.load(Relaxed).max(1)
    }

    /// The size of each half.
    pub fn half_bytes(&self) -> usize {
        (self.account.share_bytes() / 2) as usize
    }

    /// The memory that one connector may take at present.
    pub fn own_bytes(&self) -> usize {
        self.half_bytes() / self.connectors()
    }

    /// The most bytes of the messages of one batch. The rest of the own memory is for the next batch, and for copies.
    pub fn batch_bytes(&self) -> usize {
        self.own_bytes() / 6
    }

    /// Counts `bytes` until it is dropped.
    pub fn hold(&self, bytes: usize) -> Holding {
        let mut holding = self.account.holding();
        holding.set(bytes as u64);
        holding
    }
}
