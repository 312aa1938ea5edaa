//! Builds the sessions of a snapshot and their indexes. With a million sessions, nearly every search misses the
//! processor's cache several times. So the loader sorts once, and then appends.

use std::sync::Arc;

use super::deadlines::{Deadlines, Times};
use super::{Session, Sessions};
use crate::collections::Handle;

/// The caller uses the methods in the order in which they stand here.
#[derive(Default)]
pub(in crate::table) struct SessionLoader {
    /// Sessions that no index has yet.
    waiting: Vec<Arc<Session>>,
    /// The indexed sessions by client identifier, and how many of them the subscriptions have passed.
    ordered: Vec<Handle>,
    passed: usize,
}

impl SessionLoader {
    pub fn add(&mut self, session: Session) {
        self.waiting.push(Arc::new(session));
    }

    /// Moves the added sessions into `sessions`, which has no deadlines until [`SessionLoader::finish`].
    pub fn index(&mut self, sessions: &mut Sessions) {
        let mut waiting = std::mem::take(&mut self.waiting);
        // Only the snapshots of earlier releases are in another order.
        waiting.sort_by(|one, other| one.client_id.cmp(&other.client_id));
        sessions.is_loading = true;
        sessions.all.reserve(waiting.len());
        for session in waiting {
            sessions.insert_shared(session);
        }
        self.ordered = sessions.order.iter().copied().collect();
    }

    /// Like [`Sessions::get_mut`], but without a search while the calls follow the order of the identifiers.
    pub fn session<'s>(
        &mut self,
        sessions: &'s mut Sessions,
        client_id: &str,
    ) -> Option<&'s mut Session> {
        let id_of = |handle: &Handle| &*sessions.all[*handle].client_id;
        let rest = self.ordered[self.passed..].iter();
        self.passed += rest.take_while(|known| id_of(known) < client_id).count();
        match self.ordered.get(self.passed) {
            Some(handle) if id_of(handle) == client_id => Some(sessions.at_mut(*handle)),
            _ => sessions.get_mut(client_id),
        }
    }

    /// Indexes the deadlines.
    pub fn finish(self, sessions: &mut Sessions) {
        let with_times = |session: Handle| (session, Times::of(&sessions.all[session]));
        sessions.due = Deadlines::of_ordered(self.ordered.into_iter().map(with_times));
        sessions.is_loading = false;
    }
}
