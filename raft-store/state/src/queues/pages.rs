//! Containers in pages that clones share until they change. A snapshot clones the state on Raft's thread, and so must
//! not touch each queue or message.

use std::ops::{Index, IndexMut};
use std::sync::Arc;

use rustc_hash::FxHashMap;
use slab::Slab;

use super::SessionId;

/// The mean number of sessions in a page. The first change of a page after a clone copies it.
const PAGE_SESSIONS: usize = 128;
/// The most values in a page of [`Slots`].
const PAGE_SLOTS: usize = 512;

/// A map that grows by splitting one page at a time (linear hashing), so that no insertion moves all values.
#[derive(Clone, Debug)]
pub(super) struct SessionMap<V> {
    /// At least one.
    pages: Vec<Arc<FxHashMap<SessionId, V>>>,
    len: usize,
}

impl<V> Default for SessionMap<V> {
    fn default() -> Self {
        Self {
            pages: vec![Arc::default()],
            len: 0,
        }
    }
}

/// The page of a session among `count` pages. The pages' own hash has another factor.
#[inline]
fn page_of(session: SessionId, count: usize) -> usize {
    let hash = (session.0.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 32) as usize;
    let mask = usize::MAX >> count.leading_zeros();
    match hash & mask {
        page if page < count => page,
        _ => hash & (mask >> 1),
    }
}

impl<V: Clone> SessionMap<V> {
    pub fn len(&self) -> usize {
        self.len
    }

    #[inline]
    pub fn get(&self, session: &SessionId) -> Option<&V> {
        self.pages[page_of(*session, self.pages.len())].get(session)
    }

    #[inline]
    pub fn get_mut(&mut self, session: &SessionId) -> Option<&mut V> {
        let page = page_of(*session, self.pages.len());
        Arc::make_mut(&mut self.pages[page]).get_mut(session)
    }

    pub fn get_or_insert_with(&mut self, session: SessionId, make: impl FnOnce() -> V) -> &mut V {
        if self.len > self.pages.len() * PAGE_SESSIONS {
            self.split();
        }
        let page = page_of(session, self.pages.len());
        let entry = Arc::make_mut(&mut self.pages[page]).entry(session);
        entry.or_insert_with(|| {
            self.len += 1;
            make()
        })
    }

    pub fn remove(&mut self, session: &SessionId) -> Option<V> {
        let page = page_of(*session, self.pages.len());
        let removed = Arc::make_mut(&mut self.pages[page]).remove(session)?;
        self.len -= 1;
        Some(removed)
    }

    /// Adds a page at the end. It takes about half the sessions of one earlier page.
    fn split(&mut self) {
        let new = self.pages.len();
        let old = Arc::make_mut(&mut self.pages[new - (1 << new.ilog2())]);
        let moves = |session: &SessionId| page_of(*session, new + 1) == new;
        let (moved, kept) = old.drain().partition(|(session, _)| moves(session));
        *old = kept;
        self.pages.push(Arc::new(moved));
    }

    /// The sessions of one page; `None` behind the last page. A session only ever moves to a new last page.
    pub fn page(&self, number: usize) -> Option<impl Iterator<Item = (&SessionId, &V)>> {
        self.pages.get(number).map(|page| page.iter())
    }

    pub fn iter(&self) -> impl ExactSizeIterator<Item = (&SessionId, &V)> {
        Counted {
            items: self.pages.iter().flat_map(|page| page.iter()),
            left: self.len,
        }
    }

    pub fn values_mut(&mut self) -> impl Iterator<Item = &mut V> {
        let pages = self.pages.iter_mut();
        pages.flat_map(|page| Arc::make_mut(page).values_mut())
    }
}

impl<V: Clone> FromIterator<(SessionId, V)> for SessionMap<V> {
    fn from_iter<I: IntoIterator<Item = (SessionId, V)>>(values: I) -> Self {
        let values = values.into_iter();
        let count = values.size_hint().0 / PAGE_SESSIONS + 1;
        let mut pages = vec![FxHashMap::default(); count];
        for (session, value) in values {
            pages[page_of(session, count)].insert(session, value);
        }
        Self {
            len: pages.iter().map(|page| page.len()).sum(),
            pages: pages.into_iter().map(Arc::new).collect(),
        }
    }
}

/// An iterator whose length is known.
struct Counted<I> {
    items: I,
    left: usize,
}

impl<I: Iterator> Iterator for Counted<I> {
    type Item = I::Item;

    #[inline]
    fn next(&mut self) -> Option<I::Item> {
        self.left = self.left.checked_sub(1)?;
        self.items.next()
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        (self.left, Some(self.left))
    }
}

impl<I: Iterator> ExactSizeIterator for Counted<I> {}

/// Values under keys that it chooses, like a [`Slab`].
#[derive(Clone, Debug)]
pub(super) struct Slots<V> {
    pages: Vec<Arc<Slab<V>>>,
    /// The pages that are not full. The last one gets the next value.
    with_room: Vec<usize>,
    len: usize,
}

impl<V> Default for Slots<V> {
    fn default() -> Self {
        Self {
            pages: Vec::new(),
            with_room: Vec::new(),
            len: 0,
        }
    }
}

impl<V: Clone> Slots<V> {
    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    pub fn capacity(&self) -> usize {
        self.pages.len() * PAGE_SLOTS
    }

    #[inline]
    pub fn insert(&mut self, value: V) -> usize {
        let number = self.with_room.last().copied().unwrap_or(self.pages.len());
        if number == self.pages.len() {
            self.pages.push(Arc::default());
            self.with_room.push(number);
        }
        let page = Arc::make_mut(&mut self.pages[number]);
        let key = page.insert(value);
        if page.len() == PAGE_SLOTS {
            self.with_room.pop();
        }
        self.len += 1;
        number * PAGE_SLOTS + key
    }

    pub fn get_mut(&mut self, key: usize) -> Option<&mut V> {
        Arc::make_mut(self.pages.get_mut(key / PAGE_SLOTS)?).get_mut(key % PAGE_SLOTS)
    }

    /// Removes a value that exists.
    #[inline]
    pub fn remove(&mut self, key: usize) -> V {
        let page = Arc::make_mut(&mut self.pages[key / PAGE_SLOTS]);
        if page.len() == PAGE_SLOTS {
            self.with_room.push(key / PAGE_SLOTS);
        }
        self.len -= 1;
        page.remove(key % PAGE_SLOTS)
    }
}

impl<V> Index<usize> for Slots<V> {
    type Output = V;

    #[inline]
    fn index(&self, key: usize) -> &V {
        &self.pages[key / PAGE_SLOTS][key % PAGE_SLOTS]
    }
}

impl<V: Clone> IndexMut<usize> for Slots<V> {
    #[inline]
    fn index_mut(&mut self, key: usize) -> &mut V {
        &mut Arc::make_mut(&mut self.pages[key / PAGE_SLOTS])[key % PAGE_SLOTS]
    }
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, BTreeSet};

    use super::*;

    const COUNT: u64 = 20_000;

    /// Ids as the table makes them: a log index, and a small position in the entry.
    fn id(number: u64) -> SessionId {
        SessionId(((number / 3) << 12) | (number % 3))
    }

    #[test]
    fn a_map_has_the_values_of_its_model_and_a_clone_keeps_its_own() {
        let (mut map, mut model) = (SessionMap::default(), BTreeMap::new());
        let mut clones = Vec::new();
        for number in 0..COUNT {
            *map.get_or_insert_with(id(number), || 0) += number;
            model.insert(id(number), number);
            if number % 3 == 0 {
                assert_eq!(map.remove(&id(number / 2)), model.remove(&id(number / 2)));
            }
            if number % 3_001 == 0 {
                clones.push((map.clone(), model.clone()));
            }
        }
        clones.push((model.clone().into_iter().collect(), model.clone()));
        clones.push((map, model));
        for (map, model) in clones {
            assert_eq!(map.iter().len(), model.len());
            assert!(BTreeMap::from_iter(map.iter()).into_iter().eq(&model));
            assert!((0..COUNT).all(|number| map.get(&id(number)) == model.get(&id(number))));
            assert!(map.pages.iter().all(|page| page.len() < 3 * PAGE_SESSIONS));
        }
    }

    #[test]
    fn a_walk_through_the_pages_sees_every_session_while_the_map_grows() {
        let mut map: SessionMap<()> = (0..COUNT).map(|number| (id(number), ())).collect();
        let (mut seen, mut more) = (BTreeSet::<SessionId>::new(), COUNT..);
        for number in 0.. {
            match map.page(number) {
                Some(page) => seen.extend(page.map(|(session, ())| session)),
                None => break,
            }
            for number in more.by_ref().take(PAGE_SESSIONS / 2) {
                map.get_or_insert_with(id(number), || ());
            }
        }
        assert!((0..COUNT).all(|number| seen.contains(&id(number))));
    }

    #[test]
    fn a_clone_copies_no_value_and_a_change_copies_one_page() {
        let value = Arc::new(());
        let values = (0..COUNT).map(|number| (id(number), value.clone()));
        let (mut map, mut slots) = (SessionMap::from_iter(values), Slots::default());
        (0..COUNT).for_each(|_| _ = slots.insert(value.clone()));
        let before = Arc::strong_count(&value);
        let _clones = (map.clone(), slots.clone());
        assert_eq!(Arc::strong_count(&value), before);
        assert!(map.get_mut(&id(7)).is_some() && slots.get_mut(7).is_some());
        assert!(Arc::strong_count(&value) < before + 3 * PAGE_SESSIONS + PAGE_SLOTS);
    }

    #[test]
    fn free_slots_are_used_again_and_a_clone_keeps_its_values() {
        let mut slots = Slots::default();
        let mut keys = Vec::from_iter((0..COUNT).map(|number| slots.insert(number)));
        let (clone, first_keys) = (slots.clone(), keys.clone());
        for stride in [1, 7, 1_000] {
            let numbers = (0..COUNT).step_by(stride);
            for number in numbers.clone() {
                assert_eq!(slots.remove(keys[number as usize]), number);
            }
            assert_eq!(slots.is_empty(), stride == 1);
            numbers.for_each(|number| keys[number as usize] = slots.insert(number));
        }
        assert_eq!(slots.capacity(), clone.capacity());
        assert!(keys.iter().map(|key| slots[*key]).eq(0..COUNT));
        assert!(first_keys.iter().map(|key| clone[*key]).eq(0..COUNT));
    }
}
