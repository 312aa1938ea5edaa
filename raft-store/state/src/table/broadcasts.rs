//! Reads the subscribers of a topic that has very many with a queue, in slices.
//!
//! A subscription is *queued* if its session is persistent and its QoS is 1 or 2. All others outside share groups are
//! *direct*.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::collections::binary_heap::PeekMut;
use std::ops::Bound;
use std::sync::Arc;

use super::clients::Ordinary;
use super::subscribers::Entry;
use super::{Direction, NodeId, Selection, Session, Subscriber, Table};

/// All nodes can have such a slice in flight, whereas only the leader distributes a broadcast.
const SLICE_ON_NODE_MAX: usize = 256;

/// The sizes of broadcasts. They decide the targets in the outbox, so they must be equal on all nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BroadcastSizes {
    /// A QoS 1 or 2 message is a broadcast if its topic has this many queued subscriptions.
    pub subscriptions_min: usize,
    /// The subscribers in one slice.
    pub slice: usize,
}

impl BroadcastSizes {
    /// A route names the offline subscribers unless its subscribers exceed the connections by this number.
    pub(super) fn absent_min(self) -> usize {
        self.subscriptions_min / 2
    }
}

impl Default for BroadcastSizes {
    /// Among a million, finding a receiver and enqueuing for it miss the processor's caches, and take up to 3 µs each. A
    /// round trip can meet several slices.
    fn default() -> Self {
        BroadcastSizes {
            subscriptions_min: 8_192,
            slice: 1_024,
        }
    }
}

impl Table {
    /// Replaces the default sizes. Simulations use small ones.
    pub fn set_broadcast_sizes(&mut self, sizes: BroadcastSizes) {
        self.broadcast_sizes = sizes;
    }

    /// Whether a QoS 1 or 2 message on this topic is a broadcast. Visits no subscriber.
    pub fn is_broadcast(&self, topic: &str) -> bool {
        let least = self.broadcast_sizes.subscriptions_min;
        let is_possible = self.rules().has_broadcasts()
            && self.queues_formed.is_some()
            && self.has_persistent_sessions()
            && self.subscribers.subscriptions() >= least;
        let mut count = 0;
        if is_possible {
            self.for_each_routed(topic, |entry| count += entry.queued_count());
        }
        is_possible && count >= least
    }

    /// Visits all subscriptions of one client that match a topic, outside share groups.
    pub fn for_each_subscription_to(
        &self,
        topic: &str,
        client_id: &str,
        visit: impl FnMut(Subscriber<'_>),
    ) {
        if let Some(session) = self.session(client_id) {
            matching(session, &self.entries_of(topic)).for_each(visit);
        }
    }

    /// Finds the next clients after `after` with a queued subscription to a topic, by ascending identifier, and visits
    /// all their matching subscriptions. Returns the last of these clients, or `None` if no further one follows.
    pub fn broadcast_slice(
        &self,
        topic: &str,
        after: &str,
        visit: impl FnMut(Subscriber<'_>),
    ) -> Option<Arc<str>> {
        let entries = self.entries_of(topic);
        let lists = entries.iter().flat_map(|entry| entry.queued());
        let bounds = (after, self.broadcast_sizes.slice);
        self.slice_of(&entries, lists, bounds, |_| true, visit)
    }

    /// Like [`Table::broadcast_slice`], for all clients at once.
    pub fn for_each_queued_subscriber(&self, topic: &str, visit: impl FnMut(Subscriber<'_>)) {
        let entries = self.entries_of(topic);
        let lists = entries.iter().flat_map(|entry| entry.queued());
        self.slice_of(&entries, lists, ("", usize::MAX), |_| true, visit);
    }

    /// Like [`Table::broadcast_slice`], for the clients in the `lists` of one node. Visits only those that are meant.
    pub fn slice_on_node(
        &self,
        topic: &str,
        (lists, node): (Selection, NodeId),
        after: &str,
        is_meant: impl Fn(&str) -> bool,
        visit: impl FnMut(Subscriber<'_>),
    ) -> Option<Arc<str>> {
        let entries = self.entries_of(topic);
        let lists = entries.iter().flat_map(|entry| lists.of(*entry));
        let lists = lists.filter(|(other, _)| *other == node);
        let bounds = (after, self.broadcast_sizes.slice.min(SLICE_ON_NODE_MAX));
        self.slice_of(&entries, lists, bounds, is_meant, visit)
    }

    fn slice_of<'a>(
        &'a self,
        entries: &[Entry<'a>],
        lists: impl Iterator<Item = (NodeId, Ordinary<'a>)>,
        (after, count_max): (&str, usize),
        is_meant: impl Fn(&str) -> bool,
        mut visit: impl FnMut(Subscriber<'_>),
    ) -> Option<Arc<str>> {
        let behind =
            lists.map(|(_, list)| list.behind(Direction::Ascending, Bound::Excluded(after)));
        let mut lists: Vec<_> = behind.collect();
        let firsts = lists.iter_mut().enumerate();
        let firsts = firsts.filter_map(|(list, rest)| Some(Reverse((rest.next()?, list))));
        let mut heads: BinaryHeap<_> = firsts.collect();
        let (mut last, mut count) = (None::<&Arc<str>>, 0);
        while let Some(mut head) = heads.peek_mut() {
            let Reverse((client_id, list)) = *head;
            if last != Some(client_id) {
                if count >= count_max.max(1) {
                    return last.cloned();
                }
                (last, count) = (Some(client_id), count + 1);
                if is_meant(client_id)
                    && let Some(session) = self.session(client_id)
                {
                    matching(session, entries).for_each(&mut visit);
                }
            }
            match lists[list].next() {
                Some(next) => *head = Reverse((next, list)),
                None => _ = PeekMut::pop(head),
            }
        }
        None
    }

    pub(super) fn entries_of(&self, topic: &str) -> Vec<Entry<'_>> {
        let mut entries = Vec::new();
        self.for_each_routed(topic, |entry| entries.push(entry));
        entries
    }
}

pub(super) fn has_qos(subscriber: &Subscriber<'_>) -> bool {
    subscriber.options & super::targets::QOS_BITS > 0
}

/// The subscriptions of a session to these filters, outside share groups.
pub(super) fn matching<'a>(
    session: &'a Session,
    entries: &[Entry<'_>],
) -> impl Iterator<Item = Subscriber<'a>> {
    entries.iter().filter_map(move |entry| {
        let subscription = &session.subscriptions[session.find(entry.filter, None).ok()?];
        Some(Subscriber {
            client_id: &session.client_id,
            filter: &subscription.filter,
            options: subscription.options,
            subscription_id: subscription.id,
        })
    })
}
