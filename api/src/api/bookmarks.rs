//! Remembers where pages of lists with `offset` ended, so that the next page need not read the rows before it again.
//!
//! A bookmark holds only while its list is unchanged, so a page is the same with and without one.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::{Mutex, PoisonError};

use crate::node::Direction;

/// The most bookmarks of one kind of list. Each has a topic filter and a key, so at most 128 KiB.
const BOOKMARKS_MAX: usize = 16;

/// The bookmarks of one kind of list, the newest last. `K` is the key of a row.
pub(crate) struct Bookmarks<K>(Mutex<VecDeque<Bookmark<K>>>);

impl<K> Default for Bookmarks<K> {
    fn default() -> Self {
        Self(Mutex::default())
    }
}

/// One state of one list.
#[derive(Clone, PartialEq)]
pub(crate) struct List {
    pub(crate) filter: String,
    pub(crate) direction: Direction,
    /// The log index of the last change, read before the first row.
    pub(crate) changed_at: u64,
}

/// A position in a list.
#[derive(Clone)]
pub(crate) struct Bookmark<K> {
    list: List,
    /// The number of rows up to the position.
    pub(crate) offset: u64,
    /// The key of the last of them.
    pub(crate) after: Option<K>,
    /// The number of all rows, if they have been counted.
    pub(crate) total: Option<u64>,
    /// The Unix milliseconds in which none of the rows that were read expires.
    pub(crate) valid_ms: Range<u64>,
}

impl<K: Clone> Bookmarks<K> {
    /// The last known position at or before `offset`, or else the beginning of the list.
    pub(crate) fn find(&self, list: List, offset: u64, now_ms: u64) -> Bookmark<K> {
        let all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let holds = |mark: &&Bookmark<K>| mark.list == list && mark.valid_ms.contains(&now_ms);
        let counted = all.iter().filter(holds).find(|mark| mark.total.is_some());
        let before = all
            .iter()
            .filter(holds)
            .filter(|mark| mark.offset <= offset);
        let before = before.max_by_key(|mark| mark.offset);
        let ends = before
            .into_iter()
            .chain(counted)
            .map(|mark| mark.valid_ms.end);
        Bookmark {
            offset: before.map_or(0, |mark| mark.offset),
            after: before.and_then(|mark| mark.after.clone()),
            total: counted.and_then(|mark| mark.total),
            valid_ms: now_ms..ends.min().unwrap_or(u64::MAX),
            list: list.clone(),
        }
    }

    /// Keeps a position, in place of the oldest.
    pub(crate) fn keep(&self, mark: Bookmark<K>) {
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if all.len() == BOOKMARKS_MAX {
            all.pop_front();
        }
        all.push_back(mark);
    }
}

#[cfg(test)]
mod tests {
    use crate::api::bookmarks::*;

    fn list(filter: &str, changed_at: u64) -> List {
        List {
            filter: filter.into(),
            direction: Direction::Ascending,
            changed_at,
        }
    }

    #[test]
    fn a_bookmark_holds_until_its_list_changes_or_a_row_expires() {
        let bookmarks = Bookmarks::default();
        let mut mark = bookmarks.find(list("#", 7), 0, 100);
        (mark.offset, mark.after, mark.total) = (10, Some("j"), Some(26));
        mark.valid_ms.end = 200;
        bookmarks.keep(mark);
        for (list, offset, now_ms, expected) in [
            (list("#", 7), 10, 199, (10, Some("j"), Some(26), 200)),
            (list("#", 7), 15, 100, (10, Some("j"), Some(26), 200)),
            (list("#", 7), 9, 100, (0, None, Some(26), 200)),
            (list("#", 7), 10, 200, (0, None, None, u64::MAX)),
            (list("#", 8), 10, 100, (0, None, None, u64::MAX)),
            (list("a/#", 7), 10, 100, (0, None, None, u64::MAX)),
        ] {
            let found = bookmarks.find(list, offset, now_ms);
            assert_eq!(
                (found.offset, found.after, found.total, found.valid_ms.end),
                expected
            );
        }
    }
}
