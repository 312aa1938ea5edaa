//! A sorted list that allocates only the bytes of its items, and stays cheap to change when it is long.

use std::cmp::Ordering;
use std::ops::{Index, IndexMut};

use super::Direction;

/// The most items in one allocation. An insertion or removal moves at most this many.
const CHUNK_MAX: usize = 256;

/// Items in the order that the comparison of `Sorted::find` defines.
#[derive(Clone, Debug)]
pub struct Sorted<T>(Form<T>);

#[derive(Clone, Debug)]
enum Form<T> {
    Short(Box<[T]>),
    Long(Box<Long<T>>),
}

/// At least two chunks, none of them empty.
#[derive(Clone, Debug)]
struct Long<T> {
    chunks: Vec<Box<[T]>>,
    len: usize,
}

/// A position in a [`Sorted`]. An insertion or removal invalidates it.
#[derive(Clone, Copy, Debug, Default)]
pub struct Position {
    chunk: usize,
    at: usize,
}

impl<T> Default for Sorted<T> {
    fn default() -> Self {
        Sorted(Form::Short(Box::default()))
    }
}

impl<T> Sorted<T> {
    /// A list of items that are in order already.
    pub(super) fn of_ordered(items: Vec<T>) -> Self
    where
        T: Copy,
    {
        let len = items.len();
        if len <= CHUNK_MAX {
            return Sorted(Form::Short(items.into()));
        }
        let chunks = items.chunks(CHUNK_MAX).map(Box::from).collect();
        Sorted(Form::Long(Box::new(Long { chunks, len })))
    }

    /// The number of items.
    pub fn len(&self) -> usize {
        match &self.0 {
            Form::Short(items) => items.len(),
            Form::Long(long) => long.len,
        }
    }

    /// Whether there is no item.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// The items in their order.
    pub fn iter(&self) -> <&Self as IntoIterator>::IntoIter {
        self.chunks().iter().flatten()
    }

    /// The items in a direction, from the first one that `is_reached` on.
    pub(super) fn iter_from<F: Fn(&T) -> bool>(
        &self,
        direction: Direction,
        is_reached: F,
    ) -> impl Iterator<Item = &T> + use<'_, T, F> {
        self.iter_at(direction, self.start(direction, is_reached))
    }

    /// The gap between the items that a reader in this direction has passed and those that it reaches.
    pub(super) fn start(&self, direction: Direction, is_reached: impl Fn(&T) -> bool) -> Position {
        let order = |item: &T| match is_reached(item) {
            true => direction.of(Ordering::Greater),
            false => direction.of(Ordering::Less),
        };
        let (Ok(from) | Err(from)) = self.find(order);
        from
    }

    /// The items in a direction, from a [`Sorted::start`] on.
    pub(super) fn iter_at(&self, direction: Direction, from: Position) -> impl Iterator<Item = &T> {
        let chunks = self.chunks();
        let (lower, upper) = chunks[from.chunk].split_at(from.at);
        let (first, whole, last) = match direction {
            Direction::Ascending => (upper, &chunks[from.chunk + 1..], &[][..]),
            Direction::Descending => (&[][..], &chunks[..from.chunk], lower),
        };
        direction.walk(first.iter().chain(whole.iter().flatten()).chain(last))
    }

    /// The item that has `rank` items before it. Takes one step for each chunk.
    pub(super) fn nth(&self, mut rank: usize) -> Option<&T> {
        self.chunks().iter().find_map(|items| {
            let found = items.get(rank);
            rank = rank.saturating_sub(items.len());
            found
        })
    }

    /// Like [`slice::binary_search_by`].
    #[inline]
    pub(super) fn find(&self, order: impl Fn(&T) -> Ordering) -> Result<Position, Position> {
        let (chunk, items) = match &self.0 {
            Form::Short(items) => (0, items),
            Form::Long(long) => {
                // Snapshots and deadlines arrive in order, and then need no search.
                let chunk = long.chunks.len() - 1;
                let at = long.chunks[chunk].len();
                if order(&long.chunks[chunk][at - 1]).is_lt() {
                    return Err(Position { chunk, at });
                }
                let chunk = long.chunks[1..].partition_point(|items| order(&items[0]).is_le());
                (chunk, &long.chunks[chunk])
            }
        };
        let position = |at| Position { chunk, at };
        items
            .binary_search_by(order)
            .map(position)
            .map_err(position)
    }

    /// Inserts an item where [`Sorted::find`] has missed it, and returns its position.
    #[inline]
    pub(super) fn insert(&mut self, mut position: Position, item: T) -> Position {
        if self.chunks()[position.chunk].len() >= CHUNK_MAX {
            position = self.split(position);
        }
        if let Form::Long(long) = &mut self.0 {
            long.len += 1;
        }
        self.resize(position, |items| {
            items.reserve_exact(1);
            items.insert(position.at, item);
        });
        position
    }

    /// Halves the chunk of `position`, and returns the same position afterwards.
    #[cold]
    fn split(&mut self, position: Position) -> Position {
        // Both halves move. The allocator would leave a block that shrinks by half as large as it was.
        let mut items = std::mem::take(self.chunk_mut(position)).into_vec();
        let upper: Box<[T]> = items.drain(CHUNK_MAX / 2..).collect();
        let mut lower = Vec::with_capacity(items.len());
        lower.append(&mut items);
        *self.chunk_mut(position) = lower.into_boxed_slice();
        match &mut self.0 {
            Form::Long(long) => long.chunks.insert(position.chunk + 1, upper),
            Form::Short(lower) => {
                let len = lower.len() + upper.len();
                let chunks = vec![std::mem::take(lower), upper];
                self.0 = Form::Long(Box::new(Long { chunks, len }));
            }
        }
        let chunk = position.chunk + 1;
        let upper = position.at.checked_sub(CHUNK_MAX / 2);
        upper.map_or(position, |at| Position { chunk, at })
    }

    /// Removes an item, and frees the memory that the list no longer needs.
    pub(super) fn remove(&mut self, position: Position) -> T {
        let item = self.resize(position, |items| items.remove(position.at));
        if let Form::Long(long) = &mut self.0 {
            long.len -= 1;
            if long.chunks[position.chunk].is_empty() {
                long.chunks.remove(position.chunk);
            }
            if let [only] = &mut long.chunks[..] {
                self.0 = Form::Short(std::mem::take(only));
            }
        }
        item
    }

    /// Changes the length of a chunk. The allocator moves it only when it leaves its size class.
    #[inline]
    fn resize<R>(&mut self, position: Position, change: impl FnOnce(&mut Vec<T>) -> R) -> R {
        let chunk = self.chunk_mut(position);
        let mut items = std::mem::take(chunk).into_vec();
        let result = change(&mut items);
        *chunk = items.into_boxed_slice();
        result
    }

    fn chunks(&self) -> &[Box<[T]>] {
        match &self.0 {
            Form::Short(items) => std::slice::from_ref(items),
            Form::Long(long) => &long.chunks,
        }
    }

    fn chunk_mut(&mut self, position: Position) -> &mut Box<[T]> {
        match &mut self.0 {
            Form::Short(items) => items,
            Form::Long(long) => &mut long.chunks[position.chunk],
        }
    }
}

impl<T> Index<Position> for Sorted<T> {
    type Output = T;

    fn index(&self, position: Position) -> &T {
        &self.chunks()[position.chunk][position.at]
    }
}

impl<T> IndexMut<Position> for Sorted<T> {
    fn index_mut(&mut self, position: Position) -> &mut T {
        &mut self.chunk_mut(position)[position.at]
    }
}

impl<'a, T> IntoIterator for &'a Sorted<T> {
    type Item = &'a T;
    type IntoIter = std::iter::Flatten<std::slice::Iter<'a, Box<[T]>>>;

    fn into_iter(self) -> Self::IntoIter {
        self.iter()
    }
}

/// The chunks depend on the order of the changes, so only the items count.
impl<T: PartialEq> PartialEq for Sorted<T> {
    fn eq(&self, other: &Self) -> bool {
        self.iter().eq(other)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::assert_matches;
    use std::collections::BTreeSet;

    #[test]
    fn a_list_has_the_items_of_a_set_in_small_chunks_while_it_grows_and_shrinks() {
        const COUNT: usize = 3_001;
        let (mut list, mut set) = (Sorted::<usize>::default(), BTreeSet::new());
        assert_eq!(size_of_val(&list), size_of::<Box<[usize]>>());
        // The count is prime, so each stride visits every number once. The first visit adds it, the next removes it.
        for stride in [1_237, 733, 1, COUNT - 1] {
            for number in (0..COUNT).map(|step| step * stride % COUNT) {
                match list.find(|known| known.cmp(&number)) {
                    Ok(at) => assert!(list.remove(at) == number && set.remove(&number)),
                    Err(at) => {
                        let at = list.insert(at, number);
                        assert!(list[at] == number && set.insert(number));
                    }
                }
                assert_eq!(list.len(), set.len());
                assert!(list.chunks().iter().all(|items| items.len() <= CHUNK_MAX));
                if number % 50 == 0 {
                    assert!(list.iter().eq(&set));
                    assert_eq!(list.nth(number), set.iter().nth(number));
                    assert!(
                        list.iter_from(Direction::Ascending, |n| *n >= number)
                            .eq(set.range(number..))
                    );
                    let down = list.iter_from(Direction::Descending, |n| *n < number);
                    assert!(down.eq(set.range(..number).rev()));
                }
            }
        }
        assert_matches!(list.0, Form::Short(items) if items.is_empty());
    }
}
