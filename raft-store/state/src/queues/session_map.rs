//! The queues by session. They lie in pages, without an allocation for each.

use super::{Queue, SessionId};
use crate::collections::PagedMap;

/// A clone shares each page until it changes.
#[derive(Clone, Debug, Default)]
pub(super) struct SessionMap(PagedMap<(SessionId, Queue)>);

impl SessionMap {
    #[inline]
    pub fn len(&self) -> usize {
        self.0.len()
    }

    #[inline]
    pub fn get(&self, session: &SessionId) -> Option<&Queue> {
        self.0.get(session).map(|(_, queue)| queue)
    }

    #[inline]
    pub fn get_mut(&mut self, session: &SessionId) -> Option<&mut Queue> {
        let handle = self.0.find(session)?;
        Some(&mut self.0[handle].1)
    }

    pub fn get_or_insert_with(
        &mut self,
        session: SessionId,
        make: impl FnOnce() -> Queue,
    ) -> &mut Queue {
        let known = self.0.find(&session);
        let handle = known.unwrap_or_else(|| self.0.insert((session, make())));
        &mut self.0[handle].1
    }

    pub fn remove(&mut self, session: &SessionId) -> Option<Queue> {
        let handle = self.0.find(session)?;
        Some(self.0.remove(handle).1)
    }

    /// The queues of one page; `None` behind the last page. A queue never changes its page.
    pub fn page(&self, number: usize) -> Option<impl Iterator<Item = (SessionId, &Queue)>> {
        let page = self.0.values().page(number)?;
        Some(page.map(|(session, queue)| (*session, queue)))
    }

    pub fn iter(&self) -> impl ExactSizeIterator<Item = (SessionId, &Queue)> {
        let all = self.0.values().iter();
        all.map(|(session, queue)| (*session, queue))
    }

    pub fn values_mut(&mut self) -> impl Iterator<Item = &mut Queue> {
        self.0.values_mut().map(|(_, queue)| queue)
    }
}
