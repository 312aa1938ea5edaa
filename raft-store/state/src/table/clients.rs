//! The ordinary subscribers of one topic filter on one node.

use std::ops::Bound;
use std::sync::Arc;

use super::Direction;
use super::sorted::Sorted;
use super::subscribers::Granted;

/// In order of client identifier.
#[derive(Clone, Default)]
pub(super) struct Clients(Sorted<(Arc<str>, Granted)>);

impl Clients {
    /// Adds or replaces a subscriber.
    pub fn insert(&mut self, client_id: &Arc<str>, granted: Granted) {
        match self.0.find(|(known, _)| known.cmp(client_id)) {
            Ok(at) => self.0[at].1 = granted,
            Err(at) => _ = self.0.insert(at, (client_id.clone(), granted)),
        }
    }

    /// Returns whether the client was a subscriber.
    pub fn remove(&mut self, client_id: &str) -> bool {
        let found = self.0.find(|(known, _)| (**known).cmp(client_id));
        found.map(|at| self.0.remove(at)).is_ok()
    }

    pub fn len(&self) -> usize {
        self.0.len()
    }

    pub fn first(&self) -> Option<&(Arc<str>, Granted)> {
        self.0.iter().next()
    }

    /// Client identifiers in a direction. Only the search for the first one reads `from`.
    fn behind<'a>(
        &'a self,
        direction: Direction,
        from: Bound<&str>,
    ) -> impl Iterator<Item = &'a Arc<str>> + use<'a> {
        let start = (self.0).start(direction, |(known, _)| direction.reaches(from, known));
        let clients = self.0.iter_at(direction, start);
        clients.map(|(client_id, _)| client_id)
    }
}

/// Ordinary subscribers of one filter on one node.
#[derive(Clone, Copy)]
pub(super) enum Ordinary<'a> {
    One(&'a Arc<str>, Granted),
    /// One or two lists, without a common client.
    Lists(&'a [Clients]),
}

impl<'a> Ordinary<'a> {
    pub fn is_empty(self) -> bool {
        match self {
            Ordinary::One(..) => false,
            Ordinary::Lists(lists) => lists.iter().all(|clients| clients.0.is_empty()),
        }
    }

    pub fn len(self) -> usize {
        match self {
            Ordinary::One(..) => 1,
            Ordinary::Lists(lists) => lists.iter().map(Clients::len).sum(),
        }
    }

    pub fn for_each(self, mut visit: impl FnMut(&'a Arc<str>, Granted)) {
        match self {
            Ordinary::One(client_id, granted) => visit(client_id, granted),
            Ordinary::Lists(lists) => {
                let all = lists.iter().flat_map(|clients| &clients.0);
                all.for_each(|(client_id, granted)| visit(client_id, *granted));
            }
        }
    }

    /// Client identifiers in a direction.
    pub fn behind(
        self,
        direction: Direction,
        from: Bound<&str>,
    ) -> Box<dyn Iterator<Item = &'a Arc<str>> + 'a> {
        let lists = match self {
            Ordinary::One(client_id, _) => {
                let is_reached = direction.reaches(from, client_id);
                return Box::new(is_reached.then_some(client_id).into_iter());
            }
            Ordinary::Lists(lists) => lists.iter(),
        };
        let mut lists = Vec::from_iter(lists.map(|it| it.behind(direction, from).peekable()));
        Box::new(std::iter::from_fn(move || {
            let heads = lists.iter_mut();
            let heads = heads.filter_map(|list| Some((*list.peek()?, list)));
            let (_, first) = heads.min_by(|one, other| direction.of(one.0.cmp(other.0)))?;
            first.next()
        }))
    }
}
