//! A hash map whose values lie in [`Paged`], so that a bucket takes only a handle.

use std::borrow::Borrow;
use std::hash::{BuildHasher, Hash};
use std::ops::{Index, IndexMut};
use std::sync::Arc;

use hashbrown::HashTable;
use rustc_hash::FxBuildHasher;

use super::{Handle, Paged};

/// The hash tables of a large map. Each grows and shrinks alone, with 4,000 handles at a million values.
const SHARDS: usize = 256;
/// A map has a single hash table until it reaches this length.
const SHARDED_LEN: usize = 2_048;
/// A hash table with no more capacity than this never shrinks.
const CAPACITY_KEPT: usize = 16;

/// A value that contains its key. The key must not change while the value is in a map.
pub(crate) trait Keyed: Clone {
    type Key: Hash + Eq + ?Sized;

    fn key(&self) -> &Self::Key;
}

impl<K: Clone + Hash + Eq, V: Clone> Keyed for (K, V) {
    type Key = K;

    #[inline]
    fn key(&self) -> &K {
        &self.0
    }
}

/// A clone shares each page and each hash table until it changes.
#[derive(Clone, Debug)]
pub(crate) struct PagedMap<T> {
    values: Paged<T>,
    /// One, or [`SHARDS`].
    shards: Vec<Arc<HashTable<Handle>>>,
}

impl<T> Default for PagedMap<T> {
    fn default() -> Self {
        PagedMap {
            values: Paged::default(),
            shards: vec![Arc::default()],
        }
    }
}

#[inline]
fn hash_of<Q: Hash + ?Sized>(key: &Q) -> u64 {
    FxBuildHasher.hash_one(key)
}

impl<T: Keyed> PagedMap<T> {
    #[inline]
    pub fn len(&self) -> usize {
        self.values.len()
    }

    pub fn values(&self) -> &Paged<T> {
        &self.values
    }

    /// A hash table uses the lowest and the highest bits itself.
    #[inline]
    fn shard_of(&self, hash: u64) -> usize {
        (hash >> 40) as usize & (self.shards.len() - 1)
    }

    #[inline]
    pub fn find<Q: Hash + Eq + ?Sized>(&self, key: &Q) -> Option<Handle>
    where
        T::Key: Borrow<Q>,
    {
        let hash = hash_of(key);
        let has_key = |handle: &Handle| Borrow::<Q>::borrow(self.values[*handle].key()) == key;
        self.shards[self.shard_of(hash)]
            .find(hash, has_key)
            .copied()
    }

    #[inline]
    pub fn get<Q: Hash + Eq + ?Sized>(&self, key: &Q) -> Option<&T>
    where
        T::Key: Borrow<Q>,
    {
        self.values.get(self.find(key)?)
    }

    /// Makes room for `count` values in a map that is empty, so that hardly any is hashed twice.
    pub fn reserve(&mut self, count: usize) {
        if self.len() == 0 && count > SHARDED_LEN {
            let shard = |_| Arc::new(HashTable::with_capacity(count / SHARDS));
            self.shards = (0..SHARDS).map(shard).collect();
        }
    }

    /// Adds a value whose key is not in the map.
    pub fn insert(&mut self, value: T) -> Handle {
        if self.len() == SHARDED_LEN && self.shards.len() == 1 {
            let single = std::mem::replace(&mut self.shards, vec![Arc::default(); SHARDS]);
            single[0].iter().for_each(|handle| self.link(*handle));
        }
        let handle = self.values.insert(value);
        self.link(handle);
        handle
    }

    fn link(&mut self, handle: Handle) {
        let rehash = |handle: &Handle| hash_of(self.values[*handle].key());
        let hash = rehash(&handle);
        let shard = self.shard_of(hash);
        Arc::make_mut(&mut self.shards[shard]).insert_unique(hash, handle, rehash);
    }

    /// Removes a value that exists.
    pub fn remove(&mut self, handle: Handle) -> T {
        let rehash = |handle: &Handle| hash_of(self.values[*handle].key());
        let hash = rehash(&handle);
        let shard = self.shard_of(hash);
        let shard = Arc::make_mut(&mut self.shards[shard]);
        if let Ok(entry) = shard.find_entry(hash, |known| *known == handle) {
            entry.remove();
        }
        if shard.capacity() > CAPACITY_KEPT.max(8 * shard.len()) {
            shard.shrink_to(2 * shard.len(), rehash);
        }
        self.values.remove(handle)
    }
}

impl<T> Index<Handle> for PagedMap<T> {
    type Output = T;

    #[inline]
    fn index(&self, handle: Handle) -> &T {
        &self.values[handle]
    }
}

impl<T: Clone> IndexMut<Handle> for PagedMap<T> {
    #[inline]
    fn index_mut(&mut self, handle: Handle) -> &mut T {
        &mut self.values[handle]
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    const COUNT: u64 = 50_000;

    /// Ids as the table makes them: a log index, and a small position in the entry.
    fn id(number: u64) -> u64 {
        ((number / 3) << 12) | (number % 3)
    }

    #[test]
    fn a_map_has_the_values_of_its_model_and_a_clone_keeps_its_own() {
        let (mut map, mut model) = (PagedMap::<(u64, u64)>::default(), BTreeMap::new());
        let mut clones = Vec::new();
        for number in 0..COUNT {
            let handle = map.insert((id(number), 0));
            map[handle].1 += number;
            model.insert(id(number), number);
            if number % 3 == 0 {
                let key = id(number / 2);
                let removed = map.find(&key).map(|handle| map.remove(handle));
                assert_eq!(removed, model.remove_entry(&key));
            }
            if number.is_power_of_two() && number > 1_000 {
                clones.push((map.clone(), model.clone()));
            }
        }
        clones.push((map, model));
        for (map, model) in clones {
            assert_eq!(map.len(), model.len());
            assert_eq!(BTreeMap::from_iter(map.values().iter().copied()), model);
            for key in (0..COUNT).map(id) {
                assert_eq!(map.get(&key).map(|(_, value)| value), model.get(&key));
            }
        }
    }

    #[test]
    fn each_hash_table_has_a_small_part_of_the_values_and_shrinks_with_it() {
        for stride in [1, 3] {
            let mut map = PagedMap::default();
            let keys = (0..COUNT).map(|number| id(number * stride));
            let handles = Vec::from_iter(keys.map(|key| map.insert((key, ()))));
            let most = 2 * COUNT as usize / SHARDS;
            assert!(map.shards.iter().all(|shard| shard.len() < most));
            for handle in handles {
                map.remove(handle);
            }
            assert!(map.shards.iter().all(|it| it.capacity() <= CAPACITY_KEPT));
        }
    }
}
