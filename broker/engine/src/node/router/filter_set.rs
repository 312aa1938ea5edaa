//! The filters that match a topic. Topics with the same filters have the same subscribers, so their routes can share
//! one list.

use raftmq_store::table::{FilterId, Table};

/// A list for fewer subscriptions is cheaper to build again than to share.
const SHARED_SUBSCRIPTIONS_MIN: usize = 8;

/// The filters behind one list of a route.
#[derive(Debug, Default)]
pub struct FilterSet {
    ids: Vec<FilterId>,
    subscriptions: usize,
    has_exact: bool,
}

impl FilterSet {
    /// The filters of `topic` that have ordinary subscriptions, and those that have share groups.
    pub fn of(table: &Table, topic: &str) -> (FilterSet, FilterSet) {
        let (mut ordinary, mut shared) = (FilterSet::default(), FilterSet::default());
        table.for_each_filter(topic, |filter| {
            for (set, count) in [
                (&mut ordinary, filter.ordinary),
                (&mut shared, filter.shared),
            ] {
                if count > 0 {
                    set.ids.push(filter.id);
                    set.subscriptions += count;
                    set.has_exact |= filter.is_exact;
                }
            }
        });
        (ordinary, shared)
    }

    /// The number of matching filters.
    pub fn count(&self) -> usize {
        self.ids.len()
    }

    /// Whether no filter matches.
    pub fn is_empty(&self) -> bool {
        self.ids.is_empty()
    }

    /// The key under which topics share the list. `None`: the list is short, or no other topic can have these filters.
    pub fn key(&self) -> Option<&[FilterId]> {
        let is_shared = !self.has_exact && self.subscriptions >= SHARED_SUBSCRIPTIONS_MIN;
        is_shared.then_some(&self.ids)
    }
}
