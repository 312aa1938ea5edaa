//! Tracks the holders of limited subscriptions (`$limit/<sessions>/<filter>`).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Client identifiers by topic filter. Derived from the subscriptions, so not stored in snapshots.
#[derive(Clone, Default)]
pub(super) struct Limits {
    holders: BTreeMap<Arc<str>, BTreeSet<Arc<str>>>,
    /// The number of holders of all filters.
    pub len: usize,
}

impl Limits {
    /// Whether fewer than `max` other clients have a limited subscription to `filter`.
    pub fn have_room(&self, filter: &str, client_id: &str, max: u32) -> bool {
        let Some(clients) = self.holders.get(filter) else {
            return max > 0;
        };
        let others = clients.len() - usize::from(clients.contains(client_id));
        others < max as usize
    }

    pub fn add(&mut self, filter: &Arc<str>, client_id: &Arc<str>) {
        let clients = self.holders.entry(filter.clone()).or_default();
        self.len += usize::from(clients.insert(client_id.clone()));
    }

    pub fn remove(&mut self, filter: &str, client_id: &str) {
        let Some(clients) = self.holders.get_mut(filter) else {
            return;
        };
        self.len -= usize::from(clients.remove(client_id));
        if clients.is_empty() {
            self.holders.remove(filter);
        }
    }
}
