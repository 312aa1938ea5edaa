//! Tells whether the other nodes have room for the clients of one node.

use std::collections::BTreeMap;

use parking_lot::Mutex;
use raftmq_proto::v1::Capacity;

/// The latest report of each node, this one included.
#[derive(Default)]
pub(crate) struct Capacities(Mutex<BTreeMap<u64, Vec<Capacity>>>);

impl Capacities {
    pub(crate) fn set(&self, node: u64, report: Vec<Capacity>) {
        self.0.lock().insert(node, report);
    }

    pub(super) fn of(&self, node: u64) -> Vec<Capacity> {
        self.0.lock().get(&node).cloned().unwrap_or_default()
    }

    /// Whether the connections of `node` fit on `takers`, each on a listener of the same name. `false` if `node` has not
    /// reported them.
    pub(super) fn fit(&self, node: u64, takers: &[u64]) -> bool {
        let offers = Vec::from_iter(takers.iter().flat_map(|taker| self.of(*taker)));
        let fits = |need: &Capacity| {
            let offers = offers
                .iter()
                .filter(|offer| offer.listener == need.listener);
            offers.map(|offer| offer.free).fold(0, u64::saturating_add) >= need.open
        };
        let needs = self.of(node);
        !needs.is_empty() && needs.iter().all(fits)
    }
}
