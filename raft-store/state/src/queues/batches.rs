//! Decides which batches count: those of one life of a node in the order of their numbers, each once.
//!
//! A node repeats a batch until it has applied it. So the log can have a batch twice, or behind a batch of a later life.

use std::collections::BTreeMap;

/// The name of a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BatchId {
    /// The proposing node.
    pub node: u64,
    /// Greater for each later life of that node.
    pub life: u64,
    /// Consecutive within a life, from 1.
    pub number: u64,
}

/// The last batch that counted, for each node. Part of the replicated state.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Batches {
    last: BTreeMap<u64, BatchId>,
}

impl Batches {
    /// Registers a batch of the log. Returns whether its records are to be applied.
    pub fn admit(&mut self, id: BatchId) -> bool {
        let is_next = match self.last.get(&id.node) {
            Some(last) if id.life < last.life => false,
            Some(last) if id.life == last.life => id.number == last.number + 1,
            _ => id.number == 1,
        };
        if is_next {
            self.last.insert(id.node, id);
        }
        is_next
    }

    /// The last batch of each node, by ascending node id.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = BatchId> {
        self.last.values().copied()
    }
}

impl FromIterator<BatchId> for Batches {
    fn from_iter<I: IntoIterator<Item = BatchId>>(last: I) -> Self {
        let last = last.into_iter().map(|id| (id.node, id)).collect();
        Self { last }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn batches_count_once_in_order_and_not_behind_a_later_life() {
        let mut batches = Batches::default();
        for (node, life, number, counts) in [
            (1, 5, 2, false),
            (1, 5, 1, true),
            (1, 5, 1, false),
            (1, 5, 3, false),
            (1, 5, 2, true),
            (2, 3, 1, true),
            (1, 9, 3, false),
            (1, 9, 1, true),
            (1, 5, 3, false),
            (1, 5, 1, false),
        ] {
            let id = BatchId { node, life, number };
            assert_eq!(batches.admit(id), counts, "{id:?}");
        }
    }
}
