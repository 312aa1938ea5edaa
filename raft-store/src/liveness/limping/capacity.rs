//! Tells whether the other nodes have room for the clients of one node.

use std::collections::BTreeMap;

use parking_lot::Mutex;
use raftmq_proto::v1::Capacity;

/// A node counts as full with room for only this part of its connections, because a load balancer needs seconds to learn it.
const SPARE_PARTS: u64 = 100;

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

    /// The capacity of a whole node, which its report has under no listener's name.
    fn of_node(&self, node: u64) -> Option<Capacity> {
        let mut report = self.of(node).into_iter();
        report.find(|capacity| capacity.listener.is_empty())
    }

    /// Whether `node` is full, and one of `takers` is not.
    pub(crate) fn is_fuller(&self, node: u64, takers: impl FnOnce() -> Vec<u64>) -> bool {
        let has_room = |capacity: &Capacity| capacity.free > capacity.open / SPARE_PARTS;
        let is_full = |own: Capacity| own.open > 0 && !has_room(&own);
        if !self.of_node(node).is_some_and(is_full) {
            return false;
        }
        let mut offers = takers().into_iter().filter_map(|taker| self.of_node(taker));
        offers.any(|offer| has_room(&offer))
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
