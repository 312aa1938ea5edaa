//! Reads the subscribers of a topic that has very many with a queue: those in slices, and the others without them.
//!
//! A subscription is *queued* if its session is persistent and its QoS is 1 or 2. All others outside share groups are
//! *direct*.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::collections::binary_heap::PeekMut;
use std::ops::Bound;
use std::sync::Arc;

use raftmq_proto::versions::WITH_SLICES;

use super::subscribers::Entry;
use super::{Direction, NodeId, Session, Subscriber, Table, Visitor};

/// Reading this many connections takes well below a millisecond.
const CONNECTIONS_CHEAP: usize = 1_024;

/// The sizes of broadcasts. They decide the targets in the outbox, so they must be equal on all nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BroadcastSizes {
    /// A QoS 1 or 2 message is a broadcast if its topic has this many queued subscriptions.
    pub subscriptions_min: usize,
    /// The subscribers in one slice.
    pub slice: usize,
}

impl Default for BroadcastSizes {
    /// A receiver costs about a microsecond to find, and less to enqueue. So each step takes a few milliseconds.
    fn default() -> Self {
        BroadcastSizes {
            subscriptions_min: 8_192,
            slice: 4_096,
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
        let is_possible = self.protocol_in_use >= WITH_SLICES
            && self.queues_formed.is_some()
            && self.has_persistent_sessions()
            && self.subscribers.subscriptions() >= least;
        let mut count = 0;
        if is_possible {
            self.for_each_routed(topic, |entry| count += entry.queued_count());
        }
        is_possible && count >= least
    }

    /// Visits the direct subscriptions of a topic with their nodes, whether these are up or not. If such a client also
    /// has a queued one, it visits that too, maybe more than once. The caller can so tell that the queue gets the
    /// message.
    pub fn for_each_direct_subscriber(
        &self,
        topic: &str,
        mut visit: impl FnMut(NodeId, Subscriber<'_>),
    ) {
        let entries = self.entries_of(topic);
        for entry in &entries {
            for (node, clients) in entry.direct() {
                clients.for_each(|client_id, granted| {
                    let direct = Subscriber {
                        client_id,
                        filter: entry.filter,
                        options: granted.options,
                        subscription_id: granted.id,
                    };
                    visit(node, direct);
                    let may_overlap = entries.len() > 1 && !has_qos(&direct);
                    let session = may_overlap.then(|| self.session(client_id)).flatten();
                    if let Some(session) = session.filter(|session| session.is_persistent) {
                        let queued = matching(session, &entries).filter(has_qos);
                        queued.for_each(|queued| visit(node, queued));
                    }
                });
            }
        }
    }

    /// Like [`Table::resolve`] without share groups, and without the queued subscriptions of offline sessions, unless
    /// the client identifier begins with `kept_prefix`. Returns the number of subscriptions that it has left out on
    /// `me`. `None`: it has visited nothing, because it would read more connections than `resolve` reads subscribers.
    pub fn resolve_present(
        &self,
        topic: &str,
        me: NodeId,
        kept_prefix: &str,
        visitor: &mut impl Visitor,
    ) -> Option<usize> {
        let entries = self.entries_of(topic);
        let queued = entries.iter().flat_map(|entry| entry.queued());
        let own = queued.filter(|(node, _)| *node == me);
        let mut absent: usize = own.map(|(_, clients)| clients.len()).sum();
        if self.sessions.connections.count_on(me) > absent + CONNECTIONS_CHEAP {
            return None;
        }
        for entry in &entries {
            for (node, clients) in entry.nodes() {
                if node != me && !clients.is_empty() && self.is_node_up(node) {
                    visitor.remote(node);
                }
            }
            for (_, clients) in entry.direct().filter(|(node, _)| *node == me) {
                clients.for_each(|client_id, granted| {
                    visitor.local(Subscriber {
                        client_id,
                        filter: entry.filter,
                        options: granted.options,
                        subscription_id: granted.id,
                    });
                });
            }
        }
        let kept = self
            .sessions_from(Some(kept_prefix))
            .take_while(|session| session.client_id.starts_with(kept_prefix))
            .filter(|session| session.node == me && !session.connected);
        let present = self.connected_on(me).chain(kept);
        for session in present.filter(|session| session.is_persistent) {
            for queued in matching(session, &entries).filter(has_qos) {
                absent = absent.saturating_sub(1);
                visitor.local(queued);
            }
        }
        Some(absent)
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
        mut visit: impl FnMut(Subscriber<'_>),
    ) -> Option<Arc<str>> {
        let entries = self.entries_of(topic);
        let lists = entries.iter().flat_map(|entry| entry.queued());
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
                if count >= self.broadcast_sizes.slice.max(1) {
                    return last.cloned();
                }
                (last, count) = (Some(client_id), count + 1);
                if let Some(session) = self.session(client_id) {
                    matching(session, &entries).for_each(&mut visit);
                }
            }
            match lists[list].next() {
                Some(next) => *head = Reverse((next, list)),
                None => _ = PeekMut::pop(head),
            }
        }
        None
    }

    fn entries_of(&self, topic: &str) -> Vec<Entry<'_>> {
        let mut entries = Vec::new();
        self.for_each_routed(topic, |entry| entries.push(entry));
        entries
    }
}

fn has_qos(subscriber: &Subscriber<'_>) -> bool {
    subscriber.options & super::targets::QOS_BITS > 0
}

/// The subscriptions of a session to these filters, outside share groups.
fn matching<'a>(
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
