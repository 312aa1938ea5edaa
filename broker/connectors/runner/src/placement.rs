//! Decides which node should run which connector. Every node computes the same result from its copy of the table.

use std::collections::BTreeMap;

/// The number of connectors that each node runs, for the nodes that may get one.
pub(crate) struct Loads(BTreeMap<u64, usize>);

impl Loads {
    /// `owners` has one node for each running connector.
    pub fn new(
        nodes: impl IntoIterator<Item = u64>,
        owners: impl IntoIterator<Item = u64>,
    ) -> Loads {
        let mut loads: BTreeMap<_, _> = nodes.into_iter().map(|node| (node, 0)).collect();
        for owner in owners {
            loads.entry(owner).and_modify(|load| *load += 1);
        }
        Loads(loads)
    }

    pub fn includes(&self, node: u64) -> bool {
        self.0.contains_key(&node)
    }

    /// Gives one more connector to the node with the fewest. Returns how many nodes come before `me` for it.
    pub fn place(&mut self, me: u64) -> Option<u32> {
        let mut order: Vec<_> = self.0.iter().map(|(node, load)| (*load, *node)).collect();
        order.sort_unstable();
        self.0.entry(order.first()?.1).and_modify(|load| *load += 1);
        let rank = order.iter().position(|(_, node)| *node == me)?;
        u32::try_from(rank).ok()
    }

    /// Whether `me` should hand a connector over. Only one node at a time should, so that none overshoots.
    pub fn is_overloaded(&self, me: u64) -> bool {
        let fewest = self.0.values().min().copied().unwrap_or(0);
        let busiest = self.0.iter().max_by_key(|(_, load)| **load);
        busiest.is_some_and(|(node, load)| *node == me && *load > fewest + 1)
    }
}

/// A node that lacks segments of streams may be unable to read a connector's messages. It gets connectors only if all do.
pub(crate) fn complete_ones(mut nodes: Vec<u64>, incomplete: &[u64]) -> Vec<u64> {
    if nodes.iter().any(|node| !incomplete.contains(node)) {
        nodes.retain(|node| !incomplete.contains(node));
    }
    nodes
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_that_lacks_segments_gets_connectors_only_if_all_do() {
        assert_eq!(complete_ones(vec![1, 2, 3], &[2]), [1, 3]);
        assert_eq!(complete_ones(vec![1, 2], &[1, 2]), [1, 2]);
    }

    #[test]
    fn free_connectors_go_to_the_nodes_with_the_fewest() {
        let ranks = |me| {
            let mut loads = Loads::new([1, 2, 3], [1, 1, 2, 9]);
            [loads.place(me), loads.place(me), loads.place(me)]
        };
        assert_eq!(ranks(1), [Some(2), Some(2), Some(1)]);
        assert_eq!(ranks(2), [Some(1), Some(0), Some(2)]);
        assert_eq!(ranks(3), [Some(0), Some(1), Some(0)]);
        assert_eq!(ranks(9), [None; 3]);
    }

    #[test]
    fn only_one_node_with_two_more_than_another_is_overloaded() {
        let overloaded = |owners: &[u64]| {
            let loads = Loads::new([1, 2, 3], owners.iter().copied());
            [1, 2, 3].map(|node| loads.is_overloaded(node))
        };
        assert_eq!(overloaded(&[1, 2]), [false; 3]);
        assert_eq!(overloaded(&[1, 1, 2, 2]), [false, true, false]);
    }
}
