//! Caches the routes of each topic until a change of the table may affect them, within a limit in bytes.

use super::{
    meter::{ALLOCATION_BYTES, Meter},
    wildcard_changes::WildcardChanges,
};
use raftmq_mqtt::budget::{Account, Holding};
use raftmq_store::table::{FilterId, Newest, SharedTable, Table};
use rustc_hash::FxHashMap;
use std::{
    any::{Any, TypeId},
    sync::Arc,
};

/// Maximum number of cached topics. A full cache is cleared.
const TOPICS_MAX: usize = 1 << 16;
/// The percentages of the account for the caches of all shards, and for those of all links. The history of clients
/// has the rest.
const SHARDS_PERCENT: u64 = 60;
const LINKS_PERCENT: u64 = 10;
/// The cache checks its limit, and reports to the account, whenever it has grown by this many bytes.
const STEP_BYTES: usize = 8 * 1024;
/// A cache may always hold this multiple of its largest list, which makes room for all lists of one route. Otherwise
/// each message to a very large audience would build them again.
const LISTS_OF_A_ROUTE: usize = 5;
/// The bytes of one entry in a hash map, which can be less than half full.
const SLOT_BYTES: usize = 80;

/// The owner of a cache, with the number of its kind on this node.
#[derive(Clone, Copy, Debug)]
pub enum CacheOwner {
    /// One of this many shards.
    Shard(usize),
    /// The stream from one of this many other nodes.
    Link(usize),
}

/// One thread's cache of resolved topics.
pub struct TopicCache<T> {
    table: Arc<SharedTable>,
    newest: Newest,
    topics: FxHashMap<Arc<str>, Cached<T>>,
    lists: SharedLists,
    version: u64,
    limit_bytes: usize,
    /// The reading of the meter above which the next step begins.
    next_step_bytes: usize,
    reported: Holding,
}

struct Cached<T> {
    value: Arc<T>,
    /// See [`WildcardChanges::spare`].
    checked: u64,
}

/// The lists that topics with the same [filters](super::filter_set::FilterSet) share.
#[derive(Default)]
pub struct SharedLists {
    by_filters: FxHashMap<(TypeId, Arc<[FilterId]>), SharedList>,
    wildcards: WildcardChanges,
    meter: Arc<Meter>,
    /// The part of the meter's bytes that the keys and entries of both maps take.
    entry_bytes: usize,
}

struct SharedList {
    list: Arc<dyn Any + Send + Sync>,
    /// A topic that all its filters match. They all have wildcards, so the list is valid while this topic is spared.
    topic: Arc<str>,
    checked: u64,
}

impl SharedLists {
    /// The list for the filters `key` of `topic`. Calls `build` if there is no valid one, or no key.
    pub fn get_or_build<L: Any + Send + Sync>(
        &mut self,
        key: Option<&[FilterId]>,
        topic: &Arc<str>,
        build: impl FnOnce(&Arc<Meter>, Option<Arc<[FilterId]>>) -> L,
    ) -> Arc<L> {
        let Some(filters) = key.map(Arc::<[FilterId]>::from) else {
            return Arc::new(build(&self.meter, None));
        };
        let key = (TypeId::of::<L>(), filters.clone());
        if let Some(known) = self.by_filters.get_mut(&key)
            && self.wildcards.spare(&known.topic, &mut known.checked)
            && let Ok(list) = known.list.clone().downcast()
        {
            return list;
        }
        let key_bytes = 2 * (SLOT_BYTES + ALLOCATION_BYTES) + size_of_val(&*filters);
        let list = Arc::new(build(&self.meter, Some(filters)));
        let shared = SharedList {
            list: list.clone(),
            topic: topic.clone(),
            checked: self.wildcards.count(),
        };
        self.add_entry(key_bytes + topic.len());
        if let Some(old) = self.by_filters.insert(key, shared) {
            self.remove_entry(key_bytes + old.topic.len());
        }
        list
    }

    fn add_entry(&mut self, bytes: usize) {
        self.entry_bytes += bytes;
        self.meter.add(bytes);
    }

    fn remove_entry(&mut self, bytes: usize) {
        self.entry_bytes -= bytes;
        self.meter.subtract(bytes);
    }
}

impl<T> TopicCache<T> {
    /// Creates an empty cache with its owner's part of `account`.
    pub fn new(
        table: Arc<SharedTable>,
        account: &Arc<Account>,
        owner: CacheOwner,
    ) -> TopicCache<T> {
        let (percent, owners) = match owner {
            CacheOwner::Shard(shards) => (SHARDS_PERCENT, shards),
            CacheOwner::Link(peers) => (LINKS_PERCENT, peers),
        };
        let limit_bytes = account.limit_bytes() / 100 * percent / owners.max(1) as u64;
        TopicCache {
            newest: table.newest(),
            table,
            topics: FxHashMap::default(),
            lists: SharedLists::default(),
            version: 0,
            limit_bytes: usize::try_from(limit_bytes).unwrap_or(usize::MAX),
            next_step_bytes: 0,
            reported: account.holding(),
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
        // Routes also grow after they were cached.
        self.keep_limit();
        let cached = self.topics.get_mut(topic)?;
        let is_valid = self.lists.wildcards.spare(topic, &mut cached.checked);
        is_valid.then_some(&cached.value)
    }

    /// A value from the cache stays valid while this number is the same as before its look-up.
    #[inline]
    pub fn version(&mut self) -> u64 {
        self.refresh();
        self.version
    }

    /// Resolves `topic` in the table and caches the result. The result matches [`TopicCache::routed_at`] exactly. A
    /// receiving node waits until it has applied that index; with a lower index it could miss the subscriber.
    pub fn resolve(
        &mut self,
        topic: &str,
        resolve: impl FnOnce(&Table, &Arc<str>, &mut SharedLists) -> T,
    ) -> Arc<T> {
        self.keep_limit();
        if self.topics.len() >= TOPICS_MAX {
            self.forget_all();
        }
        let (shared, topic) = (self.table.clone(), Arc::from(topic));
        let table = shared.read();
        // The table cannot change while the read lock is held.
        self.refresh();
        let value = Arc::new(resolve(&table, &topic, &mut self.lists));
        drop(table);
        let cached = Cached {
            value: value.clone(),
            checked: self.lists.wildcards.count(),
        };
        let bytes = Self::entry_bytes(&topic);
        if self.topics.insert(topic, cached).is_none() {
            self.lists.add_entry(bytes);
        }
        value
    }

    /// Clears the cache. For entries that have become stale without a change of the table.
    pub fn forget_all(&mut self) {
        self.version += 1;
        self.topics = FxHashMap::default();
        self.lists.by_filters = FxHashMap::default();
        self.lists.remove_entry(self.lists.entry_bytes);
        self.lists.meter.forget_largest();
        self.report();
    }

    /// Takes note of the changes of the table.
    #[inline]
    pub fn refresh(&mut self) {
        if !self.is_current() {
            self.evict_changed();
        }
    }

    fn entry_bytes(topic: &str) -> usize {
        SLOT_BYTES + 3 * ALLOCATION_BYTES + topic.len() + size_of::<T>()
    }

    #[inline]
    fn keep_limit(&mut self) {
        if self.lists.meter.bytes() > self.next_step_bytes {
            self.step();
        }
    }

    #[cold]
    fn step(&mut self) {
        let meter = &self.lists.meter;
        if meter.bytes() > self.limit_bytes.max(meter.largest() * LISTS_OF_A_ROUTE) {
            self.reported.account().count_limited();
            self.forget_all();
        }
        self.report();
    }

    fn report(&mut self) {
        let bytes = self.lists.meter.bytes();
        self.reported.set(bytes as u64);
        self.next_step_bytes = bytes + STEP_BYTES;
    }

    fn evict_changed(&mut self) {
        self.version += 1;
        let (topics, lists) = (&mut self.topics, &mut self.lists);
        let newest = self.table.changes_since(self.newest.generation, |filter| {
            if lists.entry_bytes == 0 {
                return;
            }
            if filter.contains(['+', '#']) {
                lists.wildcards.push(filter);
            } else if topics.remove(filter).is_some() {
                lists.remove_entry(Self::entry_bytes(filter));
            }
        });
        self.newest = newest.unwrap_or_else(|overflow| {
            self.forget_all();
            overflow.newest
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use raftmq_proto::v1::Entry;

    const SHARE_BYTES: u64 = 1_000_000;

    fn cache<T>() -> (TopicCache<T>, Arc<SharedTable>, Arc<Account>) {
        let (table, account) = (
            Arc::<SharedTable>::default(),
            Arc::new(Account::new(SHARE_BYTES)),
        );
        let cache = TopicCache::new(table.clone(), &account, CacheOwner::Shard(1));
        (cache, table, account)
    }

    #[test]
    fn routed_at_matches_the_result_if_the_table_changes_between_get_and_resolve() {
        const INDEX: u64 = 7;
        let (mut cache, shared, _) = cache();
        assert!(cache.get("topic").is_none());
        let mut later = Table::default();
        later.apply(INDEX, &Entry::default());
        shared.replace(later);
        let seen = cache.resolve("topic", |table, _, _| table.applied_index());
        assert_eq!((*seen, cache.routed_at()), (INDEX, INDEX));
        assert!(cache.get("topic").is_some(), "and it is remembered");
    }

    #[test]
    fn long_topics_and_long_lists_stay_within_the_share() {
        for (topic_bytes, list_bytes) in [(10_000, 0), (10, 20_000)] {
            let (mut cache, _, account) = cache();
            for number in 0..1_000 {
                let topic = format!("{number:topic_bytes$}");
                cache.resolve(&topic, |_, _, lists| lists.meter.charge(list_bytes));
                assert!(!account.is_nearly_full());
                assert!(cache.topics.len() * (topic_bytes + list_bytes) < SHARE_BYTES as usize);
            }
            assert!(account.limited() > 0 && account.used_bytes() > 0);
            cache.forget_all();
            assert_eq!(account.used_bytes(), 0);
        }
    }

    #[test]
    fn a_list_that_is_computed_later_counts_and_one_huge_list_stays() {
        let (mut cache, _, _) = cache();
        let route = cache.resolve("t", |_, _, lists| lists.meter.charge(0));
        let huge = route.another(SHARE_BYTES as usize);
        assert!(cache.get("t").is_some());
        let more: Vec<_> = (0..100).map(|_| route.another(50_000)).collect();
        assert!(cache.get("t").is_none());
        drop((huge, more));
    }

    #[test]
    fn a_wildcard_change_outdates_the_matching_topics_without_a_scan() {
        let (mut cache, table, _) = cache();
        for topic in ["a/1", "b/1", "c/1"] {
            cache.resolve(topic, |_, _, _| ());
        }
        table.announce(&["a/+".into()]);
        assert!(cache.get("b/1").is_some());
        assert_eq!(cache.topics.len(), 3);
        for _ in 0..200 {
            assert!(cache.get("a/1").is_none() && cache.get("b/1").is_some());
            table.announce(&["x/#".into()]);
        }
        assert!(cache.get("c/1").is_none(), "it has missed too many changes");
        table.announce(&[format!("{}/#", "x".repeat(2_000)).into()]);
        assert!(cache.get("b/1").is_none());
    }

    #[test]
    fn topics_share_a_list_until_one_of_its_filters_changes() {
        let (mut cache, table, _) = cache();
        let mut builds = 0_u32;
        let mut list_of = |topic: &str| {
            let route = cache.resolve(topic, |_, topic, lists| {
                lists.get_or_build(Some(&[]), topic, |_, _| {
                    builds += 1;
                    builds
                })
            });
            **route
        };
        assert_eq!(list_of("a/1"), 1);
        table.announce(&["a/1".into(), "b/#".into()]);
        assert_eq!(list_of("a/2"), 1);
        table.announce(&["a/#".into()]);
        assert_eq!(list_of("a/3"), 2);
    }
}
