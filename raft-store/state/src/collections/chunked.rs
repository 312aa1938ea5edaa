//! A double-ended queue that is a `VecDeque` while it is short. A long one continues in chunks, which clones share.

use std::collections::VecDeque;
use std::ops::{Index, IndexMut, Range};
use std::sync::Arc;

/// The head and each chunk have at most `CHUNK_MAX` items, which bounds the items that a clone, a growth or a removal
/// of one item copies.
#[derive(Clone, Debug)]
pub(crate) struct Chunked<T, const CHUNK_MAX: usize = 16_384> {
    /// Empty only if there is no tail.
    head: VecDeque<T>,
    tail: Option<Box<Tail<T>>>,
}

/// At least one chunk, none of them empty.
#[derive(Clone, Debug)]
struct Tail<T> {
    chunks: Vec<Chunk<T>>,
}

#[derive(Clone, Debug)]
struct Chunk<T> {
    /// The number of items in this chunk and the earlier ones.
    end: usize,
    items: Arc<VecDeque<T>>,
}

impl<T> Chunk<T> {
    fn start(&self) -> usize {
        self.end - self.items.len()
    }
}

impl<T, const CHUNK_MAX: usize> Default for Chunked<T, CHUNK_MAX> {
    fn default() -> Self {
        Self::new()
    }
}

impl<T, const CHUNK_MAX: usize> Chunked<T, CHUNK_MAX> {
    pub const fn new() -> Self {
        Chunked {
            head: VecDeque::new(),
            tail: None,
        }
    }

    #[inline]
    fn chunks(&self) -> &[Chunk<T>] {
        self.tail.as_ref().map_or(&[], |tail| &tail.chunks)
    }

    #[inline]
    pub fn len(&self) -> usize {
        self.head.len() + self.chunks().last().map_or(0, |chunk| chunk.end)
    }

    #[inline]
    pub fn is_empty(&self) -> bool {
        self.head.is_empty()
    }

    #[inline]
    pub fn front(&self) -> Option<&T> {
        self.head.front()
    }

    #[inline]
    pub fn get(&self, at: usize) -> Option<&T> {
        match self.head.get(at) {
            None if self.tail.is_some() => self.get_in_tail(at - self.head.len()),
            found => found,
        }
    }

    #[cold]
    fn get_in_tail(&self, at: usize) -> Option<&T> {
        let chunks = self.chunks();
        let chunk = chunks.get(chunks.partition_point(|chunk| chunk.end <= at))?;
        chunk.items.get(at - chunk.start())
    }

    pub fn iter(&self) -> impl DoubleEndedIterator<Item = &T> {
        let tail = self.chunks().iter().flat_map(|chunk| chunk.items.iter());
        self.head.iter().chain(tail)
    }

    #[inline]
    pub fn range(
        &self,
        range: Range<usize>,
    ) -> impl DoubleEndedIterator<Item = &T> + ExactSizeIterator {
        Items { queue: self, range }
    }

    /// Like [`slice::partition_point`].
    pub fn partition_point(&self, is_before: impl Fn(&T) -> bool) -> usize {
        let in_head = self.head.partition_point(&is_before);
        if in_head < self.head.len() {
            return in_head;
        }
        let chunks = self.chunks();
        let passed = chunks.partition_point(|chunk| chunk.items.back().is_some_and(&is_before));
        match chunks.get(passed) {
            Some(chunk) => in_head + chunk.start() + chunk.items.partition_point(is_before),
            None => self.len(),
        }
    }

    /// The position of the item with this key, if the keys ascend.
    pub fn position_of(&self, key: u64, key_of: impl Fn(&T) -> u64) -> Option<usize> {
        let at = self.partition_point(|item| key_of(item) < key);
        (key_of(self.get(at)?) == key).then_some(at)
    }

    /// The allocation at the front. A chunk gives back its spare capacity itself.
    #[inline]
    pub fn head(&self) -> &VecDeque<T> {
        &self.head
    }

    pub fn shrink_head_to(&mut self, capacity: usize) {
        self.head.shrink_to(capacity);
    }
}

impl<T: Clone, const CHUNK_MAX: usize> Chunked<T, CHUNK_MAX> {
    #[inline]
    pub fn push_back(&mut self, item: T) {
        if self.tail.is_some() || self.head.len() >= CHUNK_MAX {
            return self.push_to_tail(item);
        }
        // A `VecDeque` begins with room for four, and a million queues may get one item each.
        if self.head.capacity() == 0 {
            self.head.reserve_exact(1);
        }
        self.head.push_back(item);
    }

    #[cold]
    fn push_to_tail(&mut self, item: T) {
        let empty = || Box::new(Tail { chunks: Vec::new() });
        let chunks = &mut self.tail.get_or_insert_with(empty).chunks;
        let end = chunks.last().map_or(0, |chunk| chunk.end) + 1;
        match chunks.last_mut() {
            Some(chunk) if chunk.items.len() < CHUNK_MAX => {
                Arc::make_mut(&mut chunk.items).push_back(item);
                chunk.end = end;
            }
            _ => {
                let items = Arc::new(VecDeque::from([item]));
                chunks.push(Chunk { end, items });
            }
        }
    }

    pub fn remove(&mut self, at: usize) -> Option<T> {
        let mut removed = None;
        self.drain(at..at + 1, |item| removed = Some(item));
        removed
    }

    /// Passes the items of a range to `take`, in order.
    #[inline]
    pub fn drain(&mut self, range: Range<usize>, mut take: impl FnMut(T)) {
        self.edit(range, |items, part, _| {
            items.drain(part).for_each(&mut take)
        });
    }

    /// Removes the items at these ascending positions in one pass, and returns them in no particular order.
    pub fn extract(&mut self, positions: &[usize]) -> Vec<T> {
        debug_assert!(positions.is_sorted_by(|earlier, later| earlier < later));
        let (Some(&first), Some(&last)) = (positions.first(), positions.last()) else {
            return Vec::new();
        };
        let mut removed = Vec::with_capacity(positions.len());
        let mut leaving = positions.iter().copied().peekable();
        self.edit(first..last + 1, |items, part, start| {
            let (mut kept, end) = (part.start, part.end);
            for at in part {
                if leaving.next_if_eq(&(start + at)).is_none() {
                    items.swap(kept, at);
                    kept += 1;
                }
            }
            removed.extend(items.drain(kept..end));
        });
        removed
    }

    /// Consumes the queue in order.
    pub fn into_items(self) -> impl Iterator<Item = T> {
        let chunks = self.tail.map(|tail| tail.chunks).unwrap_or_default();
        let tail = chunks.into_iter().map(|chunk| chunk.items);
        (self.head.into_iter()).chain(tail.flat_map(Arc::unwrap_or_clone))
    }

    /// Lets `remove` take items out of each allocation that has a part of `range`. It gets that part, and the position
    /// that the allocation's first item had in the queue.
    #[inline]
    fn edit(
        &mut self,
        range: Range<usize>,
        mut remove: impl FnMut(&mut VecDeque<T>, Range<usize>, usize),
    ) {
        let head_len = self.head.len();
        if range.start < head_len {
            remove(&mut self.head, range.start..range.end.min(head_len), 0);
        }
        if self.tail.is_some() && (range.end > head_len || self.head.is_empty()) {
            self.edit_tail(range, head_len, remove);
        }
    }

    /// The tail began at position `start`.
    #[cold]
    fn edit_tail(
        &mut self,
        range: Range<usize>,
        mut start: usize,
        mut remove: impl FnMut(&mut VecDeque<T>, Range<usize>, usize),
    ) {
        let Some(mut tail) = self.tail.take() else {
            return;
        };
        let mut len = 0;
        tail.chunks.retain_mut(|chunk| {
            let end = start + chunk.items.len();
            let (from, to) = (range.start.max(start), range.end.min(end));
            if from < to {
                let items = Arc::make_mut(&mut chunk.items);
                remove(items, from - start..to - start, start);
                if items.capacity() > 4 * items.len() {
                    items.shrink_to(2 * items.len());
                }
            }
            start = end;
            if self.head.is_empty() {
                self.head = Arc::unwrap_or_clone(std::mem::take(&mut chunk.items));
            }
            len += chunk.items.len();
            chunk.end = len;
            !chunk.items.is_empty()
        });
        self.tail = (len > 0).then_some(tail);
    }

    #[cold]
    fn mut_in_tail(&mut self, at: usize) -> Option<&mut T> {
        let chunks = &mut self.tail.as_mut()?.chunks;
        let number = chunks.partition_point(|chunk| chunk.end <= at);
        let chunk = chunks.get_mut(number)?;
        let start = chunk.start();
        Arc::make_mut(&mut chunk.items).get_mut(at - start)
    }
}

impl<T, const CHUNK_MAX: usize> Index<usize> for Chunked<T, CHUNK_MAX> {
    type Output = T;

    #[inline]
    fn index(&self, at: usize) -> &T {
        self.get(at).expect("a position within the queue")
    }
}

impl<T: Clone, const CHUNK_MAX: usize> IndexMut<usize> for Chunked<T, CHUNK_MAX> {
    #[inline]
    fn index_mut(&mut self, at: usize) -> &mut T {
        match at.checked_sub(self.head.len()) {
            None => &mut self.head[at],
            Some(at) => self.mut_in_tail(at).expect("a position within the queue"),
        }
    }
}

/// The items of a range. Skipping takes constant time.
struct Items<'q, T, const CHUNK_MAX: usize> {
    queue: &'q Chunked<T, CHUNK_MAX>,
    range: Range<usize>,
}

impl<'q, T, const CHUNK_MAX: usize> Iterator for Items<'q, T, CHUNK_MAX> {
    type Item = &'q T;

    #[inline]
    fn next(&mut self) -> Option<&'q T> {
        self.queue.get(self.range.next()?)
    }

    fn nth(&mut self, skipped: usize) -> Option<&'q T> {
        self.queue.get(self.range.nth(skipped)?)
    }

    fn last(mut self) -> Option<&'q T> {
        self.next_back()
    }

    fn count(self) -> usize {
        self.range.len()
    }

    #[inline]
    fn size_hint(&self) -> (usize, Option<usize>) {
        self.range.size_hint()
    }
}

impl<T, const CHUNK_MAX: usize> DoubleEndedIterator for Items<'_, T, CHUNK_MAX> {
    #[inline]
    fn next_back(&mut self) -> Option<Self::Item> {
        self.queue.get(self.range.next_back()?)
    }
}

impl<T, const CHUNK_MAX: usize> ExactSizeIterator for Items<'_, T, CHUNK_MAX> {}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    type Queue = Chunked<(u64, u8), 4>;

    fn assert_equal(queue: &Queue, model: &[(u64, u8)]) {
        assert_eq!((queue.len(), queue.front()), (model.len(), model.first()));
        assert_eq!(queue.is_empty(), model.is_empty());
        assert!(queue.iter().eq(model) && queue.range(0..model.len()).eq(model));
        assert_eq!(queue.get(model.len()), None);
        for key in 0..model.last().map_or(0, |last| last.0) + 2 {
            let found = model.binary_search_by_key(&key, |item| item.0);
            let (Ok(at) | Err(at)) = found;
            assert_eq!(queue.partition_point(|item| item.0 < key), at);
            assert_eq!(queue.position_of(key, |item| item.0), found.ok());
        }
        assert!(queue.head.len() <= 4 && queue.chunks().iter().all(|it| it.items.len() <= 4));
    }

    proptest! {
        #[test]
        fn a_queue_has_the_items_of_its_model_and_a_clone_keeps_its_own(
            steps in prop::collection::vec((0..6_u8, 0..30_usize, 0..12_usize), 0..30),
        ) {
            let (mut queue, mut model, mut keys) = (Queue::new(), Vec::<(u64, u8)>::new(), 0_u64..);
            for (kind, at, count) in steps {
                let before = (queue.clone(), model.clone());
                let at = at % model.len().max(1);
                let range = at..model.len().min(at + count);
                match kind {
                    0 => {
                        let mut taken = Vec::new();
                        queue.drain(range.clone(), |item| taken.push(item));
                        assert!(model.drain(range).eq(taken));
                    }
                    1 => {
                        let positions = Vec::from_iter(range.filter(|at| at % 3 != 1));
                        let mut taken = queue.extract(&positions);
                        taken.sort_unstable();
                        for at in positions.iter().rev() {
                            assert_eq!(taken.pop(), Some(model.remove(*at)));
                        }
                        assert!(taken.is_empty());
                    }
                    2 if !model.is_empty() => assert_eq!(queue.remove(at), Some(model.remove(at))),
                    3 if !model.is_empty() => (queue[at].1, model[at].1) = (kind, kind),
                    _ => {
                        for key in keys.by_ref().take(count) {
                            queue.push_back((key, 0));
                            model.push((key, 0));
                        }
                    }
                }
                assert_equal(&queue, &model);
                assert_equal(&before.0, &before.1);
            }
            assert!(queue.into_items().eq(model));
        }
    }
}
