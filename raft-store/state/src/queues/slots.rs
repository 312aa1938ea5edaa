//! A slab that fills its free slots in ascending order, round and round.
//!
//! An ordinary slab reuses the slot that was freed last. Sessions acknowledge in any order, so consecutive messages would
//! soon be scattered, and each would cost cache misses that the processor cannot predict.

use std::ops::{Index, IndexMut};

const WORD_BITS: usize = u64::BITS as usize;
/// The slab grows rather than search while it has less than one free slot for this many used ones.
const USED_PER_FREE_MAX: usize = 4;

/// The place of a value. It differs between nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct Slot(u32);

#[derive(Clone, Debug)]
pub(super) struct Slots<T> {
    values: Vec<Option<T>>,
    /// One bit for each slot, set while it is free.
    free: Vec<u64>,
    /// The word of `free` at which the search continues.
    word: usize,
    used: usize,
}

impl<T> Default for Slots<T> {
    fn default() -> Self {
        Self {
            values: Vec::new(),
            free: Vec::new(),
            word: 0,
            used: 0,
        }
    }
}

impl<T> Slots<T> {
    #[inline]
    pub fn insert(&mut self, value: T) -> Slot {
        if self.free.get(self.word).is_none_or(|bits| *bits == 0) {
            self.find_free_word();
        }
        let bits = &mut self.free[self.word];
        let at = self.word * WORD_BITS + bits.trailing_zeros() as usize;
        *bits &= *bits - 1;
        self.values[at] = Some(value);
        self.used += 1;
        Slot(at as u32)
    }

    fn find_free_word(&mut self) {
        let words = self.free.len();
        let is_worth_a_search = (self.values.len() - self.used) * USED_PER_FREE_MAX > self.used;
        let round = (self.word..words).chain(0..self.word);
        let mut round = round.take_while(|_| is_worth_a_search);
        self.word = round.find(|word| self.free[*word] != 0).unwrap_or(words);
        if self.word == words {
            self.free.push(u64::MAX);
            self.values.resize_with((words + 1) * WORD_BITS, || None);
        }
    }

    #[inline]
    pub fn remove(&mut self, Slot(at): Slot) {
        let at = at as usize;
        if self.values[at].take().is_some() {
            self.free[at / WORD_BITS] |= 1 << (at % WORD_BITS);
            self.used -= 1;
        }
    }

    pub fn get_mut(&mut self, Slot(at): Slot) -> Option<&mut T> {
        self.values.get_mut(at as usize)?.as_mut()
    }

    pub fn is_empty(&self) -> bool {
        self.used == 0
    }

    /// The number of slots, used or free.
    pub fn capacity(&self) -> usize {
        self.values.len()
    }
}

impl<T> Index<Slot> for Slots<T> {
    type Output = T;

    #[inline]
    fn index(&self, Slot(at): Slot) -> &T {
        let value = self.values[at as usize].as_ref();
        value.unwrap_or_else(|| unreachable!("a slot is used after its removal"))
    }
}

impl<T> IndexMut<Slot> for Slots<T> {
    #[inline]
    fn index_mut(&mut self, slot: Slot) -> &mut T {
        let value = self.get_mut(slot);
        value.unwrap_or_else(|| unreachable!("a slot is used after its removal"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn slots_that_were_freed_in_any_order_are_filled_in_ascending_order() {
        let mut slots = Slots::default();
        let first: Vec<_> = (0..640).map(|n| slots.insert(n)).collect();
        (0..640).for_each(|n| slots.remove(first[n * 77 % 640]));
        let second: Vec<_> = (0..640).map(|n| slots.insert(n).0).collect();
        let steps_back = second.windows(2).filter(|pair| pair[1] != pair[0] + 1);
        assert!(steps_back.count() <= 2, "{second:?}");
    }

    #[test]
    fn values_that_stay_are_passed_over_and_bound_the_size() {
        let (mut slots, mut kept) = (Slots::default(), Vec::new());
        for round in 0..2_000 {
            let mut added: Vec<_> = (0..100).map(|_| slots.insert(round)).collect();
            kept.push(added.swap_remove(round % 100));
            added.into_iter().for_each(|slot| slots.remove(slot));
            let most = kept.len() + 100;
            assert!(slots.capacity() <= most + most / USED_PER_FREE_MAX + WORD_BITS);
        }
        assert!(kept.into_iter().map(|slot| slots[slot]).eq(0..2_000));
    }
}
