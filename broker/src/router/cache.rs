//! Caches the routes of each topic until a change of the table may affect them.

use raftmq_mqtt::topic;
use raftmq_store::table::{Newest, SharedTable, Table};
use rustc_hash::FxHashMap;
use std::sync::Arc;

/// Maximum number of cached topics. A full cache is cleared.
const TOPICS_MAX: usize = 1 << 16;
/// Above this number of changed wildcard filters, clearing the cache is cheaper than scanning it.
const WILDCARD_CHANGES_MAX: usize = 16;

/// One thread's cache of resolved topics.
pub struct TopicCache<T> {
    table: Arc<SharedTable>,
    newest: Newest,
    topics: FxHashMap<Box<str>, Arc<T>>,
    version: u64,
}

impl<T> TopicCache<T> {
    /// Creates an empty cache.
    pub fn new(table: Arc<SharedTable>) -> TopicCache<T> {
        TopicCache {
            newest: table.newest(),
            table,
            topics: FxHashMap::default(),
            version: 0,
        }
    }

    /// The log index that the cached routes reflect, as of the last [`TopicCache::get`] or [`TopicCache::refresh`].
    pub fn routed_at(&self) -> u64 {
        self.newest.index
    }

    /// Whether the table is unchanged since the last refresh. The result holds while the table's read lock is held.
    pub fn is_current(&self) -> bool {
        self.table.generation() == self.newest.generation
    }

    /// The cached value for `topic`, if it is still valid.
    pub fn get(&mut self, topic: &str) -> Option<&Arc<T>> {
        self.refresh();
        self.topics.get(topic)
    }

    /// A value from the cache stays valid while this number is the same as before its look-up.
    #[inline]
    pub fn version(&mut self) -> u64 {
        self.refresh();
        self.version
    }

    /// Resolves `topic` in the table and caches the result. The result matches [`TopicCache::routed_at`] exactly. A
    /// receiving node waits until it has applied that index; with a lower index it could miss the subscriber.
    pub fn resolve(&mut self, topic: &str, resolve: impl FnOnce(&Table) -> T) -> Arc<T> {
        let shared = self.table.clone();
        let table = shared.read();
        // The table cannot change while the read lock is held.
        self.refresh();
        let resolved = Arc::new(resolve(&table));
        if self.topics.len() >= TOPICS_MAX {
            self.forget_all();
        }
        self.topics.insert(topic.into(), resolved.clone());
        resolved
    }

    /// Clears the cache. For entries that have become stale without a change of the table.
    pub fn forget_all(&mut self) {
        self.version += 1;
        self.topics.clear();
    }

    /// Evicts the topics affected by changes of the table.
    #[inline]
    pub fn refresh(&mut self) {
        if !self.is_current() {
            self.evict_changed();
        }
    }

    fn evict_changed(&mut self) {
        self.version += 1;
        let topics = &mut self.topics;
        let mut wildcard_changes = 0;
        let newest = self.table.changes_since(self.newest.generation, |filter| {
            if topics.is_empty() {
                return;
            }
            if !filter.contains(['+', '#']) {
                topics.remove(filter);
                return;
            }
            wildcard_changes += 1;
            if wildcard_changes > WILDCARD_CHANGES_MAX {
                topics.clear();
            } else {
                topics.retain(|name, _| !topic::matches(filter, name));
            }
        });
        self.newest = newest.unwrap_or_else(|overflow| {
            self.topics.clear();
            overflow.newest
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use raftmq_proto::v1::Entry;

    #[test]
    fn routed_at_matches_the_result_if_the_table_changes_between_get_and_resolve() {
        const INDEX: u64 = 7;
        let shared = Arc::new(SharedTable::default());
        let mut cache = TopicCache::new(shared.clone());
        assert!(cache.get("topic").is_none());
        let mut later = Table::default();
        later.apply(INDEX, &Entry::default());
        shared.replace(later);
        let seen = cache.resolve("topic", Table::applied_index);
        assert_eq!((*seen, cache.routed_at()), (INDEX, INDEX));
        assert!(cache.get("topic").is_some(), "and it is remembered");
    }
}
