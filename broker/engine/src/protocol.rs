//! The steps of the protocol between nodes that the way of a message asks for. Each is set for good.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

/// A copy of the table's protocol version that needs no lock.
#[derive(Default)]
pub(crate) struct Protocol {
    pub names_publishers: AtomicBool,
    pub names_holders: AtomicBool,
    pub uses_budgets: AtomicBool,
}

impl Protocol {
    /// Whether commands and records name the publisher's connection.
    #[inline]
    pub fn names_publishers(&self) -> bool {
        self.names_publishers.load(Relaxed)
    }

    /// Whether all nodes know [`Source::Holder`](raftmq_store::queues::Source::Holder).
    #[inline]
    pub fn names_holders(&self) -> bool {
        self.names_holders.load(Relaxed)
    }

    /// Whether the cluster uses the commands and records of `versions::WITH_BUDGETS`.
    #[inline]
    pub fn uses_budgets(&self) -> bool {
        self.uses_budgets.load(Relaxed)
    }
}
