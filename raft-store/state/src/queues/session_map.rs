//! The queues by session. They lie in pages, without an allocation for each.

use rustc_hash::FxHashSet;

use super::{DropPolicy, Queue, SessionId};
use crate::collections::{Handle, PagedMap};

/// The bytes of a queue that may drop messages. The session decides between equal ones.
pub(super) type Size = (u64, SessionId);

const NO_SIZE: Size = (0, SessionId(0));
/// The sizes in a block of 4 KiB. Allocating the whole list at once would take 100 ms for a million queues.
const BLOCK_LEN: usize = 256;

type Block = Box<[Size; BLOCK_LEN]>;

/// A clone shares each page until it changes.
#[derive(Debug)]
pub(super) struct SessionMap {
    queues: PagedMap<(SessionId, Queue)>,
    /// By handle, in the blocks whose queues have had a message. Reading the queues themselves takes 45 ms for a million.
    /// `None` in a clone, which is seldom searched and must be quick.
    sizes: Option<Vec<Option<Block>>>,
    /// The queue that was lent last. Only its entry in `sizes` can be outdated. The next record often names it again.
    lent: Option<(SessionId, Handle)>,
    versions: PageVersions,
    /// See [`SessionMap::take_changed`]. `None` until its first call, and in a clone.
    changed: Option<FxHashSet<SessionId>>,
}

/// Numbers the changes of the pages, so that a scan can pass those that it knows.
#[derive(Debug, Default)]
struct PageVersions {
    /// The last version of any page.
    latest: u64,
    /// The version of a page that has not changed in this map.
    first: u64,
    by_page: Vec<u64>,
}

impl PageVersions {
    #[inline(always)]
    fn raise(&mut self, page: usize) {
        self.latest += 1;
        if page >= self.by_page.len() {
            self.by_page.resize(page + 1, self.first);
        }
        self.by_page[page] = self.latest;
    }
}

impl Default for SessionMap {
    fn default() -> SessionMap {
        SessionMap {
            queues: PagedMap::default(),
            sizes: Some(Vec::new()),
            lent: None,
            versions: PageVersions::default(),
            changed: None,
        }
    }
}

impl Clone for SessionMap {
    fn clone(&self) -> SessionMap {
        SessionMap {
            queues: self.queues.clone(),
            sizes: None,
            lent: None,
            versions: PageVersions::default(),
            changed: None,
        }
    }
}

fn size_of_queue((session, queue): &(SessionId, Queue)) -> Size {
    match queue.limits().policy == DropPolicy::Refuse || queue.bytes() == 0 {
        true => NO_SIZE,
        false => (queue.bytes(), *session),
    }
}

#[cold]
fn add_block(sizes: &mut Vec<Option<Block>>, number: usize) -> &mut Block {
    sizes.resize(sizes.len().max(number + 1), None);
    sizes[number].insert(Box::new([NO_SIZE; BLOCK_LEN]))
}

impl SessionMap {
    #[inline]
    pub fn len(&self) -> usize {
        self.queues.len()
    }

    #[inline(always)]
    pub fn find(&self, session: &SessionId) -> Option<Handle> {
        match self.lent {
            Some((lent, handle)) if lent == *session => Some(handle),
            _ => self.queues.find(session),
        }
    }

    #[inline]
    pub fn get(&self, session: &SessionId) -> Option<&Queue> {
        self.find(session).map(|handle| self.at(handle))
    }

    #[inline(always)]
    pub fn get_mut(&mut self, session: &SessionId) -> Option<&mut Queue> {
        self.find(session).map(|handle| self.lend(handle))
    }

    pub fn get_or_insert_with(
        &mut self,
        session: SessionId,
        make: impl FnOnce() -> Queue,
    ) -> &mut Queue {
        let known = self.find(&session);
        let handle = known.unwrap_or_else(|| self.queues.insert((session, make())));
        self.lend(handle)
    }

    #[inline]
    pub fn lend(&mut self, handle: Handle) -> &mut Queue {
        if let Some((session, previous)) = self.lent.filter(|(_, lent)| *lent != handle) {
            self.note_changed(session);
            self.note(previous, size_of_queue(&self.queues[previous]));
        }
        let (session, queue) = &mut self.queues[handle];
        self.lent = Some((*session, handle));
        queue
    }

    #[inline(always)]
    fn note(&mut self, handle: Handle, size: Size) {
        self.versions.raise(handle.page());
        let Some(sizes) = &mut self.sizes else {
            return;
        };
        let (number, place) = (handle.index() / BLOCK_LEN, handle.index() % BLOCK_LEN);
        if let Some(Some(block)) = sizes.get_mut(number) {
            block[place] = size;
        } else if size != NO_SIZE {
            add_block(sizes, number)[place] = size;
        }
    }

    #[inline(always)]
    fn note_changed(&mut self, session: SessionId) {
        if let Some(changed) = &mut self.changed {
            changed.insert(session);
        }
    }

    /// The sessions whose queues may have changed or ended since the last call, in any order.
    pub fn take_changed(&mut self) -> Vec<SessionId> {
        let changed = self.changed.replace(FxHashSet::default());
        let lent = self.lent.map(|(session, _)| session);
        changed.into_iter().flatten().chain(lent).collect()
    }

    pub fn changed_count(&self) -> usize {
        self.changed.as_ref().map_or(0, FxHashSet::len)
    }

    pub fn stop_noting_changes(&mut self) {
        self.changed = None;
    }

    /// Visits the queues that have messages, and do not refuse. The newest tend to come first.
    pub fn for_each_size(&self, mut visit: impl FnMut(Size, Handle)) {
        let mut visit = |size: Size, handle| {
            if size.0 > 0 {
                visit(size, handle);
            }
        };
        let Some(sizes) = &self.sizes else {
            let all = self.queues.values().iter();
            let all = all.filter_map(|entry| Some((entry, self.queues.find(&entry.0)?)));
            return all.for_each(|(entry, handle)| visit(size_of_queue(entry), handle));
        };
        let lent = self.lent.map(|(_, handle)| handle);
        for (number, block) in sizes.iter().enumerate().rev() {
            let Some(block) = block else { continue };
            for (place, size) in block.iter().enumerate().rev() {
                let handle = Handle::from_index(number * BLOCK_LEN + place);
                if lent != Some(handle) {
                    visit(*size, handle);
                }
            }
        }
        if let Some(lent) = lent {
            visit(size_of_queue(&self.queues[lent]), lent);
        }
    }

    #[inline]
    pub fn at(&self, handle: Handle) -> &Queue {
        &self.queues[handle].1
    }

    pub fn remove(&mut self, session: &SessionId) -> Option<Queue> {
        let handle = self.queues.find(session)?;
        self.lent.take_if(|(_, lent)| *lent == handle);
        self.note(handle, NO_SIZE);
        self.note_changed(*session);
        Some(self.queues.remove(handle).1)
    }

    /// The queues of one page; `None` behind the last page. A queue never changes its page.
    pub fn page(&self, number: usize) -> Option<impl Iterator<Item = (SessionId, &Queue)>> {
        let page = self.queues.values().page(number)?;
        Some(page.map(|(session, queue)| (*session, queue)))
    }

    /// `None` for the page of the lent queue, whose changes are not counted yet.
    pub fn page_version(&self, number: usize) -> Option<u64> {
        let is_lent = self.lent.is_some_and(|(_, lent)| lent.page() == number);
        let version = self.versions.by_page.get(number);
        (!is_lent).then(|| version.copied().unwrap_or(self.versions.first))
    }

    pub fn succeed(&mut self, earlier: &SessionMap) {
        let first = earlier.versions.latest + 1;
        self.versions = PageVersions {
            latest: first,
            first,
            by_page: Vec::new(),
        };
    }

    pub fn iter(&self) -> impl ExactSizeIterator<Item = (SessionId, &Queue)> {
        let all = self.queues.values().iter();
        all.map(|(session, queue)| (*session, queue))
    }

    pub fn change_all(&mut self, mut change: impl FnMut(&mut Queue)) {
        for session in Vec::from_iter(self.iter().map(|(session, _)| session)) {
            self.get_mut(&session).into_iter().for_each(&mut change);
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::super::largest::Largest;
    use super::*;

    fn set(map: &mut SessionMap, session: SessionId, bytes: u64) {
        let queue = map.get_or_insert_with(session, || Queue::unclaimed("a"));
        queue.pretend_bytes(bytes);
    }

    #[test]
    fn only_a_change_or_another_state_gives_a_page_a_new_version() {
        let mut map = SessionMap::default();
        (1..200).for_each(|session| set(&mut map, SessionId(session), 0));
        let versions = |map: &SessionMap| [0, 1].map(|page| map.page_version(page));
        let [first, second] = versions(&map);
        set(&mut map, SessionId(1), 5);
        assert_eq!(versions(&map), [None, second]);
        set(&mut map, SessionId(199), 5);
        let [changed, same] = versions(&map);
        assert!(changed > first && same == second);
        map.remove(&SessionId(2));
        assert!(map.page_version(0) > changed);
        let mut restored = map.clone();
        restored.succeed(&map);
        assert!(restored.page_version(1) > map.page_version(0));
    }

    proptest! {
        /// Each popped queue is halved, as a queue that drops.
        #[test]
        fn batches_of_the_list_have_the_order_of_all_queues(
            changes in prop::collection::vec((1..40_u64, 0..12_u64), 0..150),
            batch in 1..5_usize,
            is_clone: bool,
        ) {
            let mut map = SessionMap::default();
            // The other queues then lie in two blocks.
            (100..280).for_each(|session| set(&mut map, SessionId(session), 0));
            for (session, bytes) in changes {
                match bytes {
                    10 => _ = map.remove(&SessionId(session)),
                    11 => if let Some(queue) = map.get_mut(&SessionId(session)) {
                        queue.limits.policy = DropPolicy::Refuse;
                    },
                    _ => set(&mut map, SessionId(session), bytes),
                }
            }
            if is_clone {
                map = map.clone();
            }
            let may_drop = |queue: &Queue| queue.bytes() != 7;
            let all = map.iter().filter(|(_, queue)| {
                queue.bytes() > 0 && queue.limits().policy != DropPolicy::Refuse && may_drop(queue)
            });
            let all = all.map(|(session, queue)| (queue.bytes(), session));
            let mut expected = std::collections::BinaryHeap::from_iter(all);
            let mut largest = Largest::new(batch);
            while let Some((bytes, session)) = expected.pop() {
                let next_bytes = expected.peek().map_or(0, |next| next.0);
                prop_assert_eq!(largest.pop(&map, may_drop), Some(((bytes, session), next_bytes)));
                if bytes > 2 {
                    set(&mut map, session, bytes / 2);
                    expected.push((bytes / 2, session));
                    largest.push((bytes / 2, session));
                }
            }
            prop_assert_eq!(largest.pop(&map, may_drop), None);
        }
    }
}
