//! Reads the subscribers of a crowded topic without the offline ones, which can be a million.
//!
//! A subscriber is *present* if it is connected, or if its client identifier has a given prefix. The others are *absent*.

use super::broadcasts::{has_qos, matching};
use super::clients::Ordinary;
use super::subscribers::Entry;
use super::{NodeId, Subscriber, Table};

/// The subscriptions outside share groups that a look-up concerns.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Selection {
    /// The subscriptions that no replicated queue serves with QoS 1 or 2.
    Direct,
    /// All subscriptions.
    All,
}

impl Selection {
    pub(super) fn of(self, entry: Entry<'_>) -> impl Iterator<Item = (NodeId, Ordinary<'_>)> {
        match self {
            Selection::Direct => entry.lists(0, 1),
            Selection::All => entry.lists(0, 2),
        }
    }
}

/// Numbers of subscriptions.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ListCounts {
    direct: usize,
    all: usize,
}

impl ListCounts {
    /// The number in these lists.
    pub fn of(self, lists: Selection) -> usize {
        match lists {
            Selection::Direct => self.direct,
            Selection::All => self.all,
        }
    }
}

impl Table {
    /// Whether a topic has so many subscribers that its routes should not name them all. Each
    /// [broadcast](Table::is_broadcast) has such a topic. Visits no subscriber.
    pub fn is_crowded(&self, topic: &str) -> bool {
        let least = self.broadcast_sizes.subscriptions_min;
        let is_possible = self.queues_formed.is_some()
            && self.has_persistent_sessions()
            && self.subscribers.subscriptions() >= least;
        let mut count = 0;
        if is_possible {
            self.for_each_routed(topic, |entry| count += entry.counts().0);
        }
        is_possible && count >= least
    }

    /// Visits the nodes that have subscribers of a topic, each with the number for one filter.
    pub fn for_each_subscribed_node(
        &self,
        topic: &str,
        lists: Selection,
        mut visit: impl FnMut(NodeId, usize),
    ) {
        self.for_each_routed(topic, |entry| {
            let nodes = lists.of(entry).filter(|(_, clients)| !clients.is_empty());
            nodes.for_each(|(node, clients)| visit(node, clients.len()));
        });
    }

    /// Visits the subscribers of a crowded topic on one node or all, whether they are up or not. If a client has a
    /// direct and a queued subscription, it visits both, so the caller can tell that the queue gets the message. With
    /// [`Selection::Direct`] it can visit that queued one more than once.
    ///
    /// If many subscribers are absent, it visits only the present ones, and returns the number of the others. Otherwise
    /// it visits all, and returns `None`. Either way the work grows with the connections, not with the sessions.
    pub fn for_each_in_crowd(
        &self,
        topic: &str,
        (lists, node): (Selection, Option<NodeId>),
        kept_prefix: &str,
        mut visit: impl FnMut(Subscriber<'_>),
    ) -> Option<ListCounts> {
        let entries = self.entries_of(topic);
        let is_meant = |other: NodeId| node.is_none_or(|node| node == other);
        let count = |lists: Selection| {
            let all = entries.iter().flat_map(|entry| lists.of(*entry));
            let meant = all.filter(|(node, _)| is_meant(*node));
            meant.map(|(_, clients)| clients.len()).sum::<usize>()
        };
        let mut absent = ListCounts {
            direct: count(Selection::Direct),
            all: count(lists),
        };
        let nodes = || self.nodes.keys().copied().filter(|node| is_meant(*node));
        let connections = nodes().map(|node| self.sessions.connections.count_on(node));
        if absent.all.saturating_sub(connections.sum()) < self.broadcast_sizes.absent_min() {
            self.read_lists(&entries, lists, is_meant, visit);
            return None;
        }
        let kept = self
            .sessions_from(Some(kept_prefix))
            .take_while(|session| session.client_id.starts_with(kept_prefix))
            .filter(|session| is_meant(session.node) && !session.connected);
        for session in nodes().flat_map(|node| self.connected_on(node)).chain(kept) {
            let subscriptions = || matching(session, &entries);
            let direct = subscriptions().filter(|one| !(session.is_persistent && has_qos(one)));
            let direct = direct.count();
            let listed = match lists {
                Selection::Direct => direct,
                Selection::All => subscriptions().count(),
            };
            if listed > 0 {
                absent.direct = absent.direct.saturating_sub(direct);
                absent.all = absent.all.saturating_sub(listed);
                subscriptions().for_each(&mut visit);
            }
        }
        Some(absent)
    }

    fn read_lists(
        &self,
        entries: &[Entry<'_>],
        lists: Selection,
        is_meant: impl Fn(NodeId) -> bool,
        mut visit: impl FnMut(Subscriber<'_>),
    ) {
        let may_overlap = lists == Selection::Direct && entries.len() > 1;
        for entry in entries {
            for (_, clients) in lists.of(*entry).filter(|(node, _)| is_meant(*node)) {
                clients.for_each(|client_id, granted| {
                    let listed = Subscriber {
                        client_id,
                        filter: entry.filter,
                        options: granted.options,
                        subscription_id: granted.id,
                    };
                    visit(listed);
                    let session =
                        (may_overlap && !has_qos(&listed)).then(|| self.session(client_id));
                    if let Some(session) = session.flatten().filter(|it| it.is_persistent) {
                        matching(session, entries)
                            .filter(has_qos)
                            .for_each(&mut visit);
                    }
                });
            }
        }
    }
}
