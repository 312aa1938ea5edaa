//! Values under handles, in small pages that clones share until they change.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::ops::{Index, IndexMut};
use std::sync::Arc;

use super::unshared;

/// The bits of a handle that hold the position within its page.
const POSITION_BITS: u32 = 6;
/// The counters of an `Arc`, which share the allocation of a page.
const HEADER_BYTES: usize = 2 * size_of::<usize>();

/// Names a value until it is removed. It differs between nodes, so no result may depend on it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Handle(u32);

impl Handle {
    /// A small number, for a list beside the values.
    #[inline]
    pub fn index(self) -> usize {
        self.0 as usize
    }

    #[inline]
    pub fn from_index(index: usize) -> Handle {
        Handle(index as u32)
    }

    #[inline]
    pub fn page(self) -> usize {
        (self.0 >> POSITION_BITS) as usize
    }

    #[inline]
    fn position(self) -> usize {
        (self.0 % (1 << POSITION_BITS)) as usize
    }
}

/// A clone takes one step for each page, and the first change of a page after it copies that page.
#[derive(Clone, Debug)]
pub(crate) struct Paged<T> {
    pages: Vec<Page<T>>,
    /// The pages that are not full. The lowest gets the next value, so that the others can become empty.
    with_room: BinaryHeap<Reverse<u32>>,
    /// The page that became empty last. It keeps its memory, for a value that comes and goes.
    spare: usize,
    len: usize,
}

#[derive(Clone, Debug)]
struct Page<T> {
    /// Of length 0 while the page has no memory.
    values: Arc<[Option<T>]>,
    /// One bit for each position that has a value.
    taken: u64,
}

impl<T: Clone> Page<T> {
    #[inline(always)]
    fn values_mut(&mut self) -> &mut [Option<T>] {
        unshared(&mut self.values, |values| values.into())
    }
}

impl<T> Default for Paged<T> {
    fn default() -> Self {
        Paged {
            pages: Vec::new(),
            with_room: BinaryHeap::new(),
            spare: 0,
            len: 0,
        }
    }
}

impl<T> Paged<T> {
    /// From 31 to 63 values. They fill a block whose size is a power of two, which the allocator does not round up.
    const PAGE_LEN: usize = {
        let bytes = size_of::<Option<T>>();
        ((1 << (bytes << POSITION_BITS).ilog2()) - HEADER_BYTES) / bytes
    };
    const FULL: u64 = (1 << Self::PAGE_LEN) - 1;

    #[inline]
    pub fn len(&self) -> usize {
        self.len
    }

    #[inline]
    pub fn get(&self, handle: Handle) -> Option<&T> {
        let page = self.pages.get(handle.page())?;
        page.values.get(handle.position())?.as_ref()
    }

    /// The values of one page, which can be empty; `None` behind the last page.
    pub fn page(&self, number: usize) -> Option<impl Iterator<Item = &T>> {
        Some(self.pages.get(number)?.values.iter().flatten())
    }

    /// All values, in an order that differs between nodes.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = &T> {
        let pages = self.pages.iter();
        Counted {
            items: pages.flat_map(|page| page.values.iter().flatten()),
            left: self.len,
        }
    }
}

impl<T: Clone> Paged<T> {
    #[inline]
    pub fn insert(&mut self, value: T) -> Handle {
        let number = match self.with_room.peek() {
            Some(Reverse(number)) => *number,
            None => self.add_page(),
        };
        let page = &mut self.pages[number as usize];
        if page.values.is_empty() {
            page.values = std::iter::repeat_n(None, Self::PAGE_LEN).collect();
        }
        let position = page.taken.trailing_ones();
        page.values_mut()[position as usize] = Some(value);
        page.taken |= 1 << position;
        if page.taken == Self::FULL {
            self.with_room.pop();
        }
        self.len += 1;
        Handle((number << POSITION_BITS) | position)
    }

    #[cold]
    fn add_page(&mut self) -> u32 {
        let number = self.pages.len() as u32;
        self.pages.push(Page {
            values: Arc::default(),
            taken: 0,
        });
        self.with_room.push(Reverse(number));
        number
    }

    /// Removes a value that exists.
    #[inline]
    pub fn remove(&mut self, handle: Handle) -> T {
        let page = &mut self.pages[handle.page()];
        let value = page.values_mut()[handle.position()].take();
        if page.taken == Self::FULL {
            self.with_room.push(Reverse(handle.page() as u32));
        }
        page.taken &= !(1 << handle.position());
        if page.taken == 0 && self.spare != handle.page() {
            let previous = &mut self.pages[std::mem::replace(&mut self.spare, handle.page())];
            if previous.taken == 0 {
                previous.values = Arc::default();
            }
        }
        self.len -= 1;
        value.expect("a handle names a value")
    }
}

impl<T> Index<Handle> for Paged<T> {
    type Output = T;

    #[inline]
    fn index(&self, handle: Handle) -> &T {
        self.get(handle).expect("a handle names a value")
    }
}

impl<T: Clone> IndexMut<Handle> for Paged<T> {
    #[inline]
    fn index_mut(&mut self, handle: Handle) -> &mut T {
        let value = self.pages[handle.page()].values_mut()[handle.position()].as_mut();
        value.expect("a handle names a value")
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

#[cfg(test)]
mod tests {
    use super::*;

    const COUNT: usize = 20_000;

    fn pages_with_memory<T>(paged: &Paged<T>) -> usize {
        let pages = paged.pages.iter();
        pages.filter(|page| !page.values.is_empty()).count()
    }

    #[test]
    fn free_positions_are_used_again_and_a_clone_keeps_its_values() {
        let mut paged = Paged::default();
        let mut handles = Vec::from_iter((0..COUNT).map(|number| paged.insert(number)));
        let (clone, first_handles) = (paged.clone(), handles.clone());
        for stride in [1, 7, 1_000] {
            let numbers = (0..COUNT).step_by(stride);
            for number in numbers.clone() {
                assert_eq!(paged.remove(handles[number]), number);
                assert_eq!(paged.get(handles[number]), None);
            }
            assert_eq!(paged.iter().count(), COUNT - numbers.len());
            for number in numbers.rev() {
                handles[number] = paged.insert(number);
            }
        }
        assert_eq!(paged.pages.len(), clone.pages.len());
        assert!(handles.iter().map(|it| paged[*it]).eq(0..COUNT));
        assert!(first_handles.iter().map(|it| clone[*it]).eq(0..COUNT));
    }

    #[test]
    fn empty_pages_are_freed_while_a_value_remains() {
        let mut paged = Paged::default();
        let handles = Vec::from_iter((0..COUNT).map(|number| paged.insert(number)));
        for handle in &handles[..COUNT - 1] {
            paged.remove(*handle);
        }
        assert_eq!(pages_with_memory(&paged), 2);
    }

    #[test]
    fn a_walk_through_the_pages_sees_every_value_that_stays() {
        let (mut paged, mut seen) = (Paged::default(), Vec::<usize>::new());
        let handles = Vec::from_iter((0..COUNT).map(|number| paged.insert(number)));
        let mut leaving = handles.iter().step_by(2);
        for number in 0.. {
            match paged.page(number) {
                Some(page) => seen.extend(page.filter(|value| **value % 2 == 1)),
                None => break,
            }
            for handle in leaving.by_ref().take(100) {
                paged.remove(*handle);
                paged.insert(0);
            }
        }
        assert!(seen.into_iter().eq((1..COUNT).step_by(2)));
    }

    #[test]
    fn a_clone_copies_no_value_and_a_change_copies_one_page() {
        let (value, mut paged) = (Arc::new(()), Paged::default());
        let handles = Vec::from_iter((0..COUNT).map(|_| paged.insert(value.clone())));
        let _clone = paged.clone();
        assert_eq!(Arc::strong_count(&value), 1 + COUNT);
        paged[handles[COUNT / 2]] = value.clone();
        assert!(Arc::strong_count(&value) <= 1 + COUNT + (1 << POSITION_BITS));
    }
}
