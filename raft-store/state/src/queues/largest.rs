//! The queues that may drop messages, the largest first. A million of them are read in batches from a dense list.

use std::collections::BinaryHeap;

use rustc_hash::FxHashSet;

use super::session_map::{SessionMap, Size};
use super::{Queue, SessionId};

/// Yields the same order as a heap of all queues that may drop. Only the queues that it has yielded may change meanwhile.
pub(super) struct Largest {
    batch: usize,
    heap: BinaryHeap<Size>,
    /// The queues below this size are not read yet. `None`: all are.
    unread_below: Option<Size>,
    popped: FxHashSet<SessionId>,
}

impl Largest {
    pub fn new(batch: usize) -> Largest {
        Largest {
            batch,
            heap: BinaryHeap::new(),
            unread_below: Some((u64::MAX, SessionId(u64::MAX))),
            popped: FxHashSet::default(),
        }
    }

    /// Returns the largest queue, and the bytes of the next one.
    pub fn pop(
        &mut self,
        sessions: &SessionMap,
        may_drop: impl Fn(&Queue) -> bool,
    ) -> Option<(Size, u64)> {
        self.fill(sessions, &may_drop);
        let largest = self.heap.pop()?;
        self.popped.insert(largest.1);
        self.fill(sessions, &may_drop);
        Some((largest, self.heap.peek().map_or(0, |(bytes, _)| *bytes)))
    }

    /// Takes a queue back, with its new size.
    pub fn push(&mut self, size: Size) {
        self.heap.push(size);
    }

    /// Reads the next batch if an unread queue can be larger than all in the heap.
    fn fill(&mut self, sessions: &SessionMap, may_drop: impl Fn(&Queue) -> bool) {
        let is_needed = |bound: &Size| self.heap.peek().is_none_or(|top| top < bound);
        let Some(bound) = self.unread_below.filter(is_needed) else {
            return;
        };
        let (mut kept, mut least) = (Vec::new(), None);
        sessions.for_each_size(|size, handle| {
            if Some(size) > least
                && size < bound
                && !self.popped.contains(&size.1)
                && may_drop(sessions.at(handle))
            {
                kept.push(size);
                if kept.len() == 2 * self.batch {
                    least = Some(
                        *kept
                            .select_nth_unstable_by(self.batch - 1, |a, b| b.cmp(a))
                            .1,
                    );
                    kept.truncate(self.batch);
                }
            }
        });
        self.unread_below = least;
        self.heap.extend(kept);
    }
}
