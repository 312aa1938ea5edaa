//! The direction in which a sorted list is read.

use std::cmp::Ordering;
use std::ops::Bound;

/// Which end of a sorted list comes first.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Direction {
    /// The smallest value.
    #[default]
    Ascending,
    /// The largest value.
    Descending,
}

impl Direction {
    /// The order of two values whose natural order is `ordering`.
    pub fn of(self, ordering: Ordering) -> Ordering {
        match self {
            Self::Ascending => ordering,
            Self::Descending => ordering.reverse(),
        }
    }

    /// Reads ascending items in this direction.
    pub fn walk<I: DoubleEndedIterator>(self, mut items: I) -> impl Iterator<Item = I::Item> {
        std::iter::from_fn(move || match self {
            Self::Ascending => items.next(),
            Self::Descending => items.next_back(),
        })
    }

    /// The range of the keys that a reader in this direction meets from `start` on.
    pub(super) fn range<T>(self, start: Bound<T>) -> (Bound<T>, Bound<T>) {
        match self {
            Self::Ascending => (start, Bound::Unbounded),
            Self::Descending => (Bound::Unbounded, start),
        }
    }

    /// Whether `key` is in the [range](Self::range) of `start`.
    pub(super) fn reaches(self, start: Bound<&str>, key: &str) -> bool {
        match start {
            Bound::Unbounded => true,
            Bound::Included(first) => self.of(key.cmp(first)).is_ge(),
            Bound::Excluded(last) => self.of(key.cmp(last)).is_gt(),
        }
    }
}

/// A key that sorts in a direction. Both sides of a comparison have the same direction.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Directed<K>(pub Direction, pub K);

impl<K: Ord> Ord for Directed<K> {
    fn cmp(&self, other: &Self) -> Ordering {
        self.0.of(self.1.cmp(&other.1))
    }
}

impl<K: Ord> PartialOrd for Directed<K> {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}
