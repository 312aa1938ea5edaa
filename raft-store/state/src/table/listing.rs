//! Paginated lists of subscriptions and routes.
//!
//! A list may have a million rows, and a reader of the table blocks its writer. So lists are read in pages of bounded
//! size. A cursor is a key, not an offset, so concurrent changes never cause other rows to be repeated or skipped.

use std::collections::BinaryHeap;
use std::ops::{Bound, ControlFlow};
use std::sync::Arc;

use super::direction::Directed;
use super::subscribers::Entry;
use super::{Direction, NodeId, Session, Subscription, Table};

/// Which subscriptions are listed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scope<'a> {
    /// All subscriptions.
    All,
    /// The subscriptions of one client.
    Client(&'a str),
    /// Subscriptions to exactly this topic filter, shared or not.
    Filter(&'a str),
    /// Subscriptions whose filter matches this topic name.
    Matching(&'a str),
    /// All subscriptions, but ordered by (filter, client identifier, share group). Only the filters can descend.
    AllByFilter,
}

/// A cursor into a list that is ordered by (client identifier, filter, share group).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Place {
    /// Client identifier.
    pub client_id: Arc<str>,
    /// Filter and share group of the last row; `None` if all of the client's subscriptions have been read.
    pub within: Option<(Arc<str>, Option<Arc<str>>)>,
}

/// A subscription with its session.
#[derive(Clone, Copy, Debug)]
pub struct Listed<'a> {
    /// The client's session.
    pub session: &'a Session,
    /// The subscription.
    pub subscription: &'a Subscription,
}

impl Listed<'_> {
    fn place(&self) -> Place {
        let subscription = self.subscription;
        Place {
            client_id: self.session.client_id.clone(),
            within: Some((subscription.filter.clone(), subscription.share().cloned())),
        }
    }
}

/// One page of a list.
#[derive(Debug, Default)]
pub struct Piece<'a> {
    /// The rows, in order. A short or empty page does not mean that the list has ended.
    pub rows: Vec<Listed<'a>>,
    /// The cursor for the next page; `None` at the end of the list.
    pub next: Option<Place>,
}

impl Table {
    /// At most `count` subscriptions following `after`. Examines at most `count` sessions or, for the scopes that name
    /// a topic, `count` subscribers for each matching filter and node.
    pub fn subscriptions_listed<'a>(
        &'a self,
        scope: Scope<'_>,
        direction: Direction,
        after: Option<&Place>,
        count: usize,
    ) -> Piece<'a> {
        match scope {
            Scope::All => self.listed_of_all(direction, after, count),
            Scope::AllByFilter => self.listed_by_filter(direction, after, count),
            Scope::Client(client_id) => self.listed_of_client(client_id, direction, after, count),
            Scope::Filter(filter) => {
                let mut first = First::new(count, direction, after);
                let entry = self.subscribers.entry(filter);
                entry.into_iter().for_each(|entry| first.offer_all(entry));
                first.piece(self)
            }
            Scope::Matching(topic) => {
                let mut first = First::new(count, direction, after);
                self.subscribers
                    .for_each_match(topic, |entry| first.offer_all(entry));
                first.piece(self)
            }
        }
    }

    /// The number of rows on all pages of a list. Examines no subscription.
    pub fn subscriptions_counted(&self, scope: Scope<'_>) -> usize {
        let of_entry = |entry: Entry<'_>| {
            let (ordinary, shared) = entry.counts();
            ordinary + shared
        };
        match scope {
            Scope::All | Scope::AllByFilter => self.subscribers.subscriptions(),
            Scope::Client(client_id) => self
                .session(client_id)
                .map_or(0, Session::subscription_count),
            Scope::Filter(filter) => self.subscribers.entry(filter).map_or(0, of_entry),
            Scope::Matching(topic) => {
                let mut count = 0;
                (self.subscribers).for_each_match(topic, |entry| count += of_entry(entry));
                count
            }
        }
    }

    fn listed_by_filter<'a>(
        &'a self,
        direction: Direction,
        after: Option<&Place>,
        count: usize,
    ) -> Piece<'a> {
        let within = after.and_then(|after| after.within.as_ref());
        let from = within.map(|(filter, _)| &**filter);
        let mut piece = Piece::default();
        for entry in self.subscribers.entries_from(direction, from) {
            let after = after.filter(|_| from == Some(&**entry.filter));
            let mut first = First::new(count - piece.rows.len(), Direction::Ascending, after);
            first.offer_all(entry);
            piece.rows.extend(first.piece(self).rows);
            if piece.rows.len() >= count {
                piece.next = piece.rows.last().map(Listed::place);
                break;
            }
        }
        piece
    }

    fn listed_of_client<'a>(
        &'a self,
        client_id: &str,
        direction: Direction,
        after: Option<&Place>,
        count: usize,
    ) -> Piece<'a> {
        let mut piece = Piece::default();
        let after =
            after.filter(|after| direction.reaches(Bound::Included(client_id), &after.client_id));
        let begun = after.is_none_or(|after| *after.client_id == *client_id);
        let within = after.and_then(|after| after.within.as_ref());
        if begun && (after.is_none() || within.is_some()) {
            self.list_session(client_id, direction, within, count, &mut piece);
        }
        piece
    }

    fn listed_of_all<'a>(
        &'a self,
        direction: Direction,
        after: Option<&Place>,
        count: usize,
    ) -> Piece<'a> {
        let mut piece = Piece::default();
        // The cursor's client may have more subscriptions.
        if let Some(Place {
            client_id,
            within: Some(within),
        }) = after
        {
            self.list_session(client_id, direction, Some(within), count, &mut piece);
        }
        let sessions = self
            .sessions
            .behind(direction, after.map(|after| &*after.client_id));
        for (looked_at, session) in sessions.enumerate() {
            if piece.next.is_some() {
                break;
            }
            self.list_session(&session.client_id, direction, None, count, &mut piece);
            if piece.next.is_none() && looked_at + 1 >= count {
                piece.next = Some(Place {
                    client_id: session.client_id.clone(),
                    within: None,
                });
            }
        }
        piece
    }

    /// Appends one session's subscriptions until the page is full.
    fn list_session<'a>(
        &'a self,
        client_id: &str,
        direction: Direction,
        within: Option<&(Arc<str>, Option<Arc<str>>)>,
        count: usize,
        piece: &mut Piece<'a>,
    ) {
        let Some(session) = self.session(client_id) else {
            return;
        };
        let after = within.map(|(filter, share)| (&**filter, share.as_deref()));
        for subscription in self.subscriptions_behind(client_id, direction, after) {
            if piece.rows.len() >= count {
                piece.next = piece.rows.last().map(Listed::place);
                return;
            }
            piece.rows.push(Listed {
                session,
                subscription,
            });
        }
    }

    /// The filters through which a topic name reaches ordinary subscribers, and these subscriptions of the first
    /// `count` clients. Examines at most `count` subscribers for each filter and node.
    pub fn first_subscribers(
        &self,
        topic: &str,
        count: usize,
    ) -> (Vec<&Arc<str>>, Vec<Listed<'_>>) {
        let (mut filters, mut keys) = (Vec::new(), Vec::<Key<'_>>::new());
        self.for_each_routed(topic, |entry| {
            filters.extend((entry.counts().0 > 0).then_some(entry.filter));
            for (_, clients) in entry.nodes() {
                let first = clients.behind(Direction::Ascending, Bound::Unbounded);
                keys.extend(first.take(count).map(|id| (id, entry.filter, None)));
            }
        });
        keys.sort_by(|one, other| one.0.cmp(other.0));
        let clients = keys.chunk_by(|one, other| one.0 == other.0).take(count);
        let rows = clients.flatten().filter_map(|key| self.listed(*key));
        (filters, rows.collect())
    }

    /// Whether an ordinary subscriber of a topic name gets QoS 1 and 2 from a replicated queue. Examines none of them.
    pub fn has_queued_subscribers(&self, topic: &str) -> bool {
        let mut has_any = false;
        self.for_each_routed(topic, |entry| has_any |= entry.queued_count() > 0);
        has_any
    }

    fn listed(&self, (client_id, filter, share): Key<'_>) -> Option<Listed<'_>> {
        let session = self.session(client_id)?;
        let at = session.find(filter, share.map(|share| &**share)).ok()?;
        Some(Listed {
            session,
            subscription: &session.subscriptions[at],
        })
    }

    /// The first `count` routes following `after` whose filter matches `topic`, ordered by (filter, node).
    pub fn routes_matching(
        &self,
        topic: &str,
        direction: Direction,
        after: Option<(&str, NodeId)>,
        count: usize,
    ) -> Vec<(Arc<str>, NodeId)> {
        let mut first = BinaryHeap::new();
        self.for_each_route_matching(topic, |filter, node| {
            if after.is_none_or(|after| direction.of((&**filter, node).cmp(&after)).is_gt()) {
                first.push(Directed(direction, (filter.clone(), node)));
            }
            if first.len() > count {
                first.pop();
            }
        });
        first
            .into_sorted_vec()
            .into_iter()
            .map(|route| route.1)
            .collect()
    }
}

/// Client identifier, filter, share group.
type Key<'a> = (&'a Arc<str>, &'a Arc<str>, Option<&'a Arc<str>>);

/// Collects the first `count` keys of several sorted lists.
struct First<'a, 'p> {
    keys: BinaryHeap<Directed<Key<'a>>>,
    direction: Direction,
    count: usize,
    after: Option<&'p Place>,
}

impl<'a, 'p> First<'a, 'p> {
    fn new(count: usize, direction: Direction, after: Option<&'p Place>) -> Self {
        First {
            keys: BinaryHeap::new(),
            direction,
            count: count.max(1),
            after,
        }
    }

    /// Keeps `key` if it is among the first. `Break` means that no later key of its list can be.
    fn offer(&mut self, key: Key<'a>) -> ControlFlow<()> {
        let key = Directed(self.direction, key);
        if self.keys.len() >= self.count {
            if self.keys.peek().is_some_and(|last| *last <= key) {
                return ControlFlow::Break(());
            }
            self.keys.pop();
        }
        self.keys.push(key);
        ControlFlow::Continue(())
    }

    /// The first bound on client identifiers for the subscribers of a filter that follow the cursor.
    fn from(&self, filter: &str, share: Option<&str>) -> Bound<&'p str> {
        let Some(after) = self.after else {
            return Bound::Unbounded;
        };
        let is_behind = after.within.as_ref().is_some_and(|(last, last_share)| {
            let order = (filter, share).cmp(&(&**last, last_share.as_deref()));
            self.direction.of(order).is_gt()
        });
        match is_behind {
            true => Bound::Included(&*after.client_id),
            false => Bound::Excluded(&*after.client_id),
        }
    }

    fn offer_all(&mut self, entry: Entry<'a>) {
        let from = self.from(entry.filter, None);
        for (_, clients) in entry.nodes() {
            let _ = clients
                .behind(self.direction, from)
                .try_for_each(|client_id| self.offer((client_id, entry.filter, None)));
        }
        for group in entry.groups() {
            let share = Some(&group.share);
            let from = self.from(entry.filter, share.map(|share| &**share));
            let _ = group
                .behind(self.direction, from)
                .try_for_each(|client_id| self.offer((client_id, entry.filter, share)));
        }
    }

    fn piece(self, table: &'a Table) -> Piece<'a> {
        let is_full = self.keys.len() >= self.count;
        let rows: Vec<_> = self
            .keys
            .into_sorted_vec()
            .into_iter()
            .filter_map(|key| table.listed(key.1))
            .collect();
        let next = rows.last().filter(|_| is_full).map(Listed::place);
        Piece { rows, next }
    }
}
