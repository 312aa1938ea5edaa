//! The routing index: topic filters with their subscribers, grouped by node.

use std::sync::Arc;

use raftmq_mqtt::topic::FilterTree;
use rustc_hash::FxHashMap;

use super::clients::{Clients, Ordinary};
use super::share_groups::{Group, Groups, Member};
use super::sorted::Sorted;
use super::{Direction, NodeId, bytes, limits::Limits};

/// Bits of the subscription options, MQTT 5 §3.8.3.1.
const QOS_BITS: u8 = 0b11;

/// The options and identifier of a subscription.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Granted {
    pub options: u8,
    pub id: u32,
}

/// One subscription, as input for the routing index.
#[derive(Clone, Copy)]
pub(super) struct Route<'a> {
    pub client_id: &'a Arc<str>,
    pub node: NodeId,
    /// The kind of the session. It is fixed from `FormQueues` on, which adds all subscriptions again.
    pub is_persistent: bool,
    pub filter: &'a str,
    /// The session's own copy of the filter, if it has one, for reuse.
    pub text: Option<&'a Arc<str>>,
    pub share: Option<&'a str>,
    pub granted: Granted,
    /// Whether this is a `$limit` subscription.
    pub is_limited: bool,
}

impl Route<'_> {
    /// Whether messages with QoS 1 and 2 go into a replicated queue.
    fn is_queued(self) -> bool {
        self.is_persistent && self.granted.options & QOS_BITS > 0
    }
}

/// The subscribers of one filter on one node.
#[derive(Clone)]
struct OnNode {
    node: NodeId,
    /// The ordinary subscribers: the direct ones, then the [queued](Route::is_queued) ones.
    lists: [Clients; 2],
    /// Members of share groups on this node.
    shared: u32,
}

impl OnNode {
    fn list(&mut self, is_queued: bool) -> &mut Clients {
        &mut self.lists[usize::from(is_queued)]
    }

    fn ordinary_count(&self) -> usize {
        self.lists.iter().map(Clients::len).sum()
    }

    fn is_over(&self) -> bool {
        self.ordinary_count() == 0 && self.shared == 0
    }
}

/// The subscribers of one filter.
///
/// Most filters have a single, ordinary subscriber. It is stored inline in the tree, without an allocation.
#[derive(Clone)]
enum FilterSubscribers {
    /// The filter is being added or removed.
    Nobody,
    One {
        client_id: Arc<str>,
        /// Nodes have numbers up to 65,535.
        node: u16,
        options: u8,
        id: u32,
        is_queued: bool,
    },
    Several(Box<Several>),
}

#[derive(Clone, Default)]
struct Several {
    nodes: Vec<OnNode>,
    groups: Groups,
}

impl FilterSubscribers {
    /// Adds or replaces a subscription. Returns whether it is the first on its node.
    fn add(&mut self, route: Route<'_>, existed: bool) -> bool {
        let is_first = matches!(self, FilterSubscribers::Nobody);
        let is_replaced = matches!(self, FilterSubscribers::One { client_id, node, .. }
            if *client_id == *route.client_id && u64::from(*node) == route.node.0);
        if (is_first || is_replaced)
            && let Some(one) = FilterSubscribers::one(route)
        {
            *self = one;
            return is_first;
        }
        let mut several = std::mem::replace(self, FilterSubscribers::Nobody).into_several();
        let is_first = several.add(route, existed);
        *self = FilterSubscribers::Several(several);
        is_first
    }

    /// The memory of the filter, without that of each subscriber.
    fn bytes(&self, filter: &str) -> u64 {
        match self {
            FilterSubscribers::Nobody => 0,
            FilterSubscribers::One { .. } => bytes::of_filter(filter),
            FilterSubscribers::Several(several) => {
                bytes::of_filter(filter) + bytes::LIST_BYTES * (1 + several.nodes.len() as u64)
            }
        }
    }

    /// The inline form; `None` if the subscription needs `Several`.
    fn one(route: Route<'_>) -> Option<FilterSubscribers> {
        let is_ordinary = route.share.is_none();
        let node = u16::try_from(route.node.0).ok().filter(|_| is_ordinary);
        node.map(|node| FilterSubscribers::One {
            client_id: route.client_id.clone(),
            node,
            options: route.granted.options,
            id: route.granted.id,
            is_queued: route.is_queued(),
        })
    }

    fn into_several(self) -> Box<Several> {
        match self {
            FilterSubscribers::Nobody => Box::default(),
            FilterSubscribers::Several(several) => several,
            FilterSubscribers::One {
                client_id,
                node,
                options,
                id,
                is_queued,
            } => {
                let mut several = Box::<Several>::default();
                let on = several.on(NodeId(node.into()));
                (on.list(is_queued)).insert(&client_id, Granted { options, id });
                several
            }
        }
    }

    /// Removes an existing subscription. Returns whether it was the last on its node.
    fn remove(&mut self, route: Route<'_>) -> bool {
        let FilterSubscribers::Several(several) = self else {
            *self = FilterSubscribers::Nobody;
            return true;
        };
        let was_last = several.remove(route);
        if several.nodes.is_empty() {
            *self = FilterSubscribers::Nobody;
        } else if let Some(one) = several.only() {
            *self = one;
        }
        was_last
    }
}

impl Several {
    /// The entry for `node`, created if missing.
    fn on(&mut self, node: NodeId) -> &mut OnNode {
        let known = self.nodes.iter().position(|on| on.node == node);
        let at = known.unwrap_or_else(|| {
            self.nodes.reserve_exact(1);
            self.nodes.push(OnNode {
                node,
                lists: Default::default(),
                shared: 0,
            });
            self.nodes.len() - 1
        });
        &mut self.nodes[at]
    }

    fn add(&mut self, route: Route<'_>, existed: bool) -> bool {
        let on = self.on(route.node);
        let is_first = on.is_over();
        match route.share {
            None => {
                if existed {
                    on.list(!route.is_queued()).remove(route.client_id);
                }
                (on.list(route.is_queued())).insert(route.client_id, route.granted);
            }
            Some(share) => {
                on.shared += u32::from(!existed);
                let member = Member {
                    client_id: route.client_id.clone(),
                    node: route.node,
                    granted: route.granted,
                };
                self.groups.join(share, member);
            }
        }
        is_first
    }

    fn remove(&mut self, route: Route<'_>) -> bool {
        let on = self.on(route.node);
        match route.share {
            None => {
                if !on.list(route.is_queued()).remove(route.client_id) {
                    on.list(!route.is_queued()).remove(route.client_id);
                }
            }
            Some(share) => {
                on.shared -= 1;
                self.groups.leave(share, route.client_id);
            }
        }
        let nodes = self.nodes.len();
        self.nodes.retain(|on| !on.is_over());
        self.nodes.len() < nodes
    }

    /// The inline form, if only one ordinary subscription is left.
    fn only(&self) -> Option<FilterSubscribers> {
        let [on] = &self.nodes[..] else { return None };
        if on.shared > 0 || on.ordinary_count() != 1 {
            return None;
        }
        let [direct, queued] = on.lists.each_ref().map(Clients::first);
        let (client_id, granted) = direct.or(queued)?;
        Some(FilterSubscribers::One {
            client_id: client_id.clone(),
            node: u16::try_from(on.node.0).ok()?,
            options: granted.options,
            id: granted.id,
            is_queued: queued.is_some(),
        })
    }
}

/// A topic filter with its subscribers.
#[derive(Clone, Copy)]
pub(super) struct Entry<'a> {
    pub filter: &'a Arc<str>,
    subscribers: &'a FilterSubscribers,
}

impl<'a> Entry<'a> {
    /// The nodes that have subscribers, each with its ordinary subscribers.
    pub fn nodes(self) -> impl Iterator<Item = (NodeId, Ordinary<'a>)> {
        self.lists(0, 2)
    }

    /// Like [`Entry::nodes`], with only the subscriptions of persistent sessions that have QoS 1 or 2.
    pub fn queued(self) -> impl Iterator<Item = (NodeId, Ordinary<'a>)> {
        self.lists(1, 2)
    }

    /// The number of [`Entry::queued`] subscribers. Equal on all nodes from `FormQueues` on.
    pub fn queued_count(self) -> usize {
        match self.subscribers {
            FilterSubscribers::Nobody => 0,
            FilterSubscribers::One { is_queued, .. } => usize::from(*is_queued),
            FilterSubscribers::Several(several) => {
                several.nodes.iter().map(|on| on.lists[1].len()).sum()
            }
        }
    }

    /// The subscribers in a range of [`OnNode::lists`].
    pub fn lists(self, start: usize, end: usize) -> impl Iterator<Item = (NodeId, Ordinary<'a>)> {
        let (one, several) = match self.subscribers {
            FilterSubscribers::Nobody => (None, &[][..]),
            FilterSubscribers::One {
                client_id,
                node,
                options,
                id,
                is_queued,
            } => {
                let (options, id) = (*options, *id);
                let one = Ordinary::One(client_id, Granted { options, id });
                let is_meant = (start..end).contains(&usize::from(*is_queued));
                (is_meant.then_some((NodeId((*node).into()), one)), &[][..])
            }
            FilterSubscribers::Several(several) => (None, &several.nodes[..]),
        };
        let several = several
            .iter()
            .map(move |on| (on.node, Ordinary::Lists(&on.lists[start..end])));
        one.into_iter().chain(several)
    }

    pub fn groups(self) -> impl Iterator<Item = &'a Group> {
        self.all_groups().into_iter().flat_map(Groups::iter)
    }

    pub fn group(self, share: &str) -> Option<&'a Group> {
        self.all_groups()?.get(share)
    }

    fn all_groups(self) -> Option<&'a Groups> {
        match self.subscribers {
            FilterSubscribers::Several(several) => Some(&several.groups),
            _ => None,
        }
    }

    /// The numbers of ordinary and of shared subscriptions.
    pub fn counts(self) -> (usize, usize) {
        let FilterSubscribers::Several(several) = self.subscribers else {
            return (1, 0);
        };
        several.nodes.iter().fold((0, 0), |(ordinary, shared), on| {
            (ordinary + on.ordinary_count(), shared + on.shared as usize)
        })
    }
}

/// The counters of one node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct NodeNumbers {
    pub subscriptions: usize,
    pub shared: usize,
    pub routes: usize,
}

#[derive(Clone, Default)]
pub(super) struct Subscribers {
    tree: FilterTree<Arc<str>, FilterSubscribers>,
    numbers: FxHashMap<NodeId, NodeNumbers>,
    pub limits: Limits,
    /// The filters that have a share group.
    pub shared: Sorted<Arc<str>>,
    bytes: u64,
}

impl Subscribers {
    /// Adds or replaces a subscription, and returns the text of its filter as it is kept. `None`: the filter is not valid.
    /// [MQTT-3.8.4-3]
    pub fn add(&mut self, route: Route<'_>, existed: bool) -> Option<Arc<str>> {
        let text = || {
            let known = route.text.cloned();
            known.unwrap_or_else(|| route.filter.into())
        };
        let make = || (text(), FilterSubscribers::Nobody);
        let place = self.tree.get_or_insert_with(route.filter, make);
        let (filter, subscribers) = place.ok()?;
        let numbers = self.numbers.entry(route.node).or_default();
        if !existed {
            self.bytes += bytes::of_subscriber(route.filter, route.share);
            numbers.subscriptions += 1;
            numbers.shared += usize::from(route.share.is_some());
        }
        self.bytes -= subscribers.bytes(route.filter);
        numbers.routes += usize::from(subscribers.add(route, existed));
        self.bytes += subscribers.bytes(route.filter);
        if route.share.is_some()
            && let Err(at) = self.shared.find(|known| known.cmp(filter))
        {
            self.shared.insert(at, filter.clone());
        }
        if route.is_limited {
            self.limits.add(filter, route.client_id);
        } else if existed && route.share.is_none() {
            self.limits.remove(filter, route.client_id);
        }
        Some(filter.clone())
    }

    /// Removes a subscription that exists.
    /// [MQTT-3.10.4-1], [MQTT-3.10.4-2], [MQTT-3.10.4-3]
    pub fn remove(&mut self, route: Route<'_>) {
        let Some(subscribers) = self.tree.get_mut(route.filter) else {
            return;
        };
        let numbers = self.numbers.entry(route.node).or_default();
        self.bytes -= bytes::of_subscriber(route.filter, route.share);
        numbers.subscriptions -= 1;
        numbers.shared -= usize::from(route.share.is_some());
        self.bytes -= subscribers.bytes(route.filter);
        numbers.routes -= usize::from(subscribers.remove(route));
        self.bytes += subscribers.bytes(route.filter);
        if matches!(subscribers, FilterSubscribers::Nobody) {
            self.tree.remove(route.filter);
        }
        let has_no_group = |entry: Entry<'_>| entry.groups().next().is_none();
        if route.share.is_some()
            && self.entry(route.filter).is_none_or(has_no_group)
            && let Ok(at) = self.shared.find(|known| (**known).cmp(route.filter))
        {
            self.shared.remove(at);
        }
        if route.is_limited {
            self.limits.remove(route.filter, route.client_id);
        }
    }

    /// Moves a subscription that exists to another node.
    pub fn move_to(&mut self, route: Route<'_>, node: NodeId) {
        self.remove(route);
        self.add(Route { node, ..route }, false);
    }

    /// See [`super::Table::bytes`].
    pub fn bytes(&self) -> u64 {
        self.bytes + self.limits.len as u64 * bytes::LIMITED_BYTES
    }

    pub fn for_each_match<'a>(&'a self, topic: &str, mut visit: impl FnMut(Entry<'a>)) {
        let visit = |filter, subscribers| {
            visit(Entry {
                filter,
                subscribers,
            })
        };
        self.tree.for_each_match(topic, visit);
    }

    pub fn entry(&self, filter: &str) -> Option<Entry<'_>> {
        let (filter, subscribers) = self.tree.get(filter)?;
        Some(Entry {
            filter,
            subscribers,
        })
    }

    /// Filters in a direction, from `from` on; `None`: all.
    pub fn entries_from<'a>(
        &'a self,
        direction: Direction,
        from: Option<&str>,
    ) -> impl Iterator<Item = Entry<'a>> + use<'a> {
        let entries: Box<dyn Iterator<Item = _>> = match direction {
            Direction::Ascending => Box::new(self.tree.range_from(from.unwrap_or_default())),
            Direction::Descending => Box::new(self.tree.range_down_from(from)),
        };
        entries.map(|(filter, subscribers)| Entry {
            filter,
            subscribers,
        })
    }

    pub fn filters(&self) -> usize {
        self.tree.len()
    }

    /// The number of subscriptions on all nodes.
    pub fn subscriptions(&self) -> usize {
        self.numbers
            .values()
            .map(|numbers| numbers.subscriptions)
            .sum()
    }

    /// The numbers of each node, also of nodes that were removed.
    pub fn numbers(&self) -> impl Iterator<Item = (NodeId, NodeNumbers)> {
        self.numbers.iter().map(|(node, numbers)| (*node, *numbers))
    }
}
