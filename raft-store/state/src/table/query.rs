//! Reading the table: routing, listings, comparison.

use std::sync::Arc;

use raftmq_proto::v1::Message;

use super::share_groups::Member;
use super::subscribers::Entry;
use super::{DelayedMessage, Direction, NodeEntry, NodeId, Session, Subscription, Table};

/// An ordinary subscriber on the asking node.
#[derive(Clone, Copy, Debug)]
pub struct Subscriber<'a> {
    /// Client identifier.
    pub client_id: &'a Arc<str>,
    /// The filter that matched.
    pub filter: &'a Arc<str>,
    /// Subscription options, MQTT 5 §3.8.3.1.
    pub options: u8,
    /// Subscription identifier; 0: none.
    pub subscription_id: u32,
}

/// A member of a share group, on any node.
#[derive(Clone, Copy, Debug)]
pub struct ShareMember<'a> {
    /// Client identifier.
    pub client_id: &'a Arc<str>,
    /// The filter that matched.
    pub filter: &'a Arc<str>,
    /// Its node.
    pub node: NodeId,
    /// Whether it is connected.
    pub connected: bool,
    /// Subscription options.
    pub options: u8,
    /// Subscription identifier; 0: none.
    pub subscription_id: u32,
}

/// Identifies a topic filter of one table until the next change of its subscribers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct FilterId(usize);

/// A topic filter that matches a topic name.
#[derive(Clone, Copy, Debug)]
pub struct MatchingFilter {
    /// The filter.
    pub id: FilterId,
    /// Whether it has no wildcard, so that it matches no other name.
    pub is_exact: bool,
    /// The number of its ordinary subscriptions, on all nodes.
    pub ordinary: usize,
    /// The number of its shared subscriptions, on all nodes.
    pub shared: usize,
}

/// Receives the destinations of a topic.
pub trait Visitor {
    /// A subscriber on the asking node. Called once per matching subscription.
    fn local(&mut self, subscriber: Subscriber<'_>);
    /// Another node that is up and has subscribers. May be called more than once.
    fn remote(&mut self, node: NodeId);
    /// A share group with its members on nodes that are up, and its persistent members on the other nodes.
    fn group(&mut self, share: &str, members: &mut dyn Iterator<Item = ShareMember<'_>>);
}

impl Table {
    /// Passes the destinations of a topic name to `visitor`, as seen from node `me`.
    pub fn resolve(&self, topic: &str, me: NodeId, visitor: &mut impl Visitor) {
        self.for_each_routed(topic, |entry| self.resolve_entry(entry, me, visitor));
    }

    /// Visits the filters that match a topic name, without visiting their subscribers.
    pub fn for_each_filter(&self, topic: &str, mut visit: impl FnMut(MatchingFilter)) {
        self.for_each_routed(topic, |entry| {
            let (ordinary, shared) = entry.counts();
            visit(MatchingFilter {
                id: FilterId(entry.filter.as_ptr().addr()),
                is_exact: **entry.filter == *topic,
                ordinary,
                shared,
            });
        });
    }

    fn resolve_entry(&self, entry: Entry<'_>, me: NodeId, visitor: &mut impl Visitor) {
        for (node, clients) in entry.nodes() {
            if node == me {
                clients.for_each(|client_id, granted| {
                    visitor.local(Subscriber {
                        client_id,
                        filter: entry.filter,
                        options: granted.options,
                        subscription_id: granted.id,
                    });
                });
            } else if !clients.is_empty() && self.is_node_up(node) {
                visitor.remote(node);
            }
        }
        for group in entry.groups() {
            let members = group
                .members
                .iter()
                .filter(|m| m.node == me || self.can_receive(m));
            let mut members = members.map(|member| self.share_member(entry, member));
            visitor.group(&group.share, &mut members);
        }
    }

    /// The queue of a persistent session takes messages while its node is down.
    fn can_receive(&self, member: &Member) -> bool {
        let session = || self.sessions.get(&member.client_id);
        self.is_node_up(member.node) || session().is_some_and(|session| session.is_persistent)
    }

    fn share_member<'a>(&'a self, entry: Entry<'a>, member: &'a Member) -> ShareMember<'a> {
        let session = self.sessions.get(&member.client_id);
        ShareMember {
            client_id: &member.client_id,
            filter: entry.filter,
            node: member.node,
            // `NodeDown` publishes the first wills before it has ended all connections of the node.
            connected: session.is_some_and(|s| s.connected) && self.is_node_up(member.node),
            options: member.granted.options,
            subscription_id: member.granted.id,
        }
    }

    /// The member, unless it cannot receive.
    pub(super) fn able_member<'a>(
        &'a self,
        entry: Entry<'a>,
        member: &'a Member,
    ) -> Option<ShareMember<'a>> {
        #[cfg(test)]
        super::tests::MEMBERS_VISITED.set(super::tests::MEMBERS_VISITED.get() + 1);
        (self.can_receive(member)).then(|| self.share_member(entry, member))
    }

    /// Members of the share groups of a topic name, with their group, whether their nodes are up or
    /// not.
    pub fn for_each_share_member(
        &self,
        topic: &str,
        mut visit: impl FnMut(&Arc<str>, ShareMember<'_>),
    ) {
        self.for_each_routed(topic, |entry| {
            for group in entry.groups() {
                for member in &group.members {
                    visit(&group.share, self.share_member(entry, member));
                }
            }
        });
    }

    /// How many members of a share group can be chosen: connected ones on nodes that are up.
    pub fn share_candidates(&self, filter: &str, share: &str) -> usize {
        self.share_members(filter, share)
            .filter(|member| member.connected)
            .count()
    }

    /// The members of one share group, in order of client identifier.
    pub fn share_members<'a>(
        &'a self,
        filter: &str,
        share: &str,
    ) -> impl Iterator<Item = ShareMember<'a>> + use<'a> {
        let entry = self.subscribers.entry(filter);
        let found = entry.and_then(|entry| Some((entry, entry.group(share)?)));
        found.into_iter().flat_map(move |(entry, group)| {
            let members = group.members.iter();
            members.map(move |member| self.share_member(entry, member))
        })
    }

    /// The subscribers of a topic name outside share groups, on these nodes, whether they are up or not.
    pub fn for_each_subscriber(
        &self,
        topic: &str,
        is_meant: impl Fn(NodeId) -> bool,
        mut visit: impl FnMut(Subscriber<'_>),
    ) {
        self.for_each_routed(topic, |entry| {
            for (_, clients) in entry.nodes().filter(|(node, _)| is_meant(*node)) {
                clients.for_each(|client_id, granted| {
                    visit(Subscriber {
                        client_id,
                        filter: entry.filter,
                        options: granted.options,
                        subscription_id: granted.id,
                    });
                });
            }
        });
    }

    /// Whether the node's current life is up.
    pub fn is_node_up(&self, node: NodeId) -> bool {
        self.nodes.get(&node).is_some_and(|entry| entry.is_up)
    }

    /// Whether exactly this life of the node is up.
    pub fn is_up(&self, node: NodeId, incarnation: super::Incarnation) -> bool {
        self.nodes
            .get(&node)
            .is_some_and(|entry| entry.is_up && entry.incarnation == incarnation.0)
    }

    /// All nodes that the table knows.
    pub fn nodes(&self) -> impl Iterator<Item = (NodeId, &NodeEntry)> {
        self.nodes.iter().map(|(id, entry)| (*id, entry))
    }

    /// One session.
    pub fn session(&self, client_id: &str) -> Option<&Session> {
        self.sessions.get(client_id)
    }

    /// The sessions following `after`, ordered by client identifier.
    pub fn sessions_from<'a>(
        &'a self,
        after: Option<&'a str>,
    ) -> impl Iterator<Item = &'a Session> {
        self.sessions.behind(Direction::Ascending, after)
    }

    /// Like [`Table::sessions_from`], in either direction.
    pub fn sessions_behind<'a>(
        &'a self,
        direction: Direction,
        after: Option<&'a str>,
    ) -> impl Iterator<Item = &'a Session> {
        self.sessions.behind(direction, after)
    }

    /// A client's subscriptions in order of (filter, share group).
    pub fn subscriptions_of(&self, client_id: &str) -> impl Iterator<Item = &Subscription> {
        self.sessions
            .get(client_id)
            .into_iter()
            .flat_map(|session| &session.subscriptions)
    }

    /// A client's subscriptions following `after`, ordered by (filter, share group).
    pub fn subscriptions_behind(
        &self,
        client_id: &str,
        direction: Direction,
        after: Option<(&str, Option<&str>)>,
    ) -> impl Iterator<Item = &Subscription> {
        let session = self.sessions.get(client_id);
        let is_reached = move |known: &Subscription| {
            let share = known.share().map(|share| &**share);
            after.is_none_or(|after| direction.of((&*known.filter, share).cmp(&after)).is_gt())
        };
        session
            .into_iter()
            .flat_map(move |session| session.subscriptions.iter_from(direction, is_reached))
    }

    /// The routes following `after`, ordered by (filter, node): one for each filter and node that has a subscriber.
    /// A persistent session keeps its routes while its node is down or removed, because its queue still takes messages.
    pub fn routes_from<'a>(
        &'a self,
        direction: Direction,
        after: Option<(&'a str, NodeId)>,
    ) -> impl Iterator<Item = (&'a Arc<str>, NodeId)> {
        let entries = (self.subscribers).entries_from(direction, after.map(|(filter, _)| filter));
        entries.flat_map(move |entry| Self::routes_of(entry, direction, after))
    }

    /// The routes of one filter that follow `after`.
    fn routes_of<'a>(
        entry: Entry<'a>,
        direction: Direction,
        after: Option<(&'a str, NodeId)>,
    ) -> impl Iterator<Item = (&'a Arc<str>, NodeId)> {
        let nodes = direction.walk(Self::nodes_of(entry).into_iter());
        let routes = nodes.map(move |node| (entry.filter, node));
        routes.filter(move |(filter, node)| {
            after.is_none_or(|after| direction.of((&***filter, *node).cmp(&after)).is_gt())
        })
    }

    /// Routes whose filter matches a topic name, in no particular order.
    pub fn for_each_route_matching(&self, topic: &str, mut visit: impl FnMut(&Arc<str>, NodeId)) {
        self.for_each_routed(topic, |entry| {
            for node in Self::nodes_of(entry) {
                visit(entry.filter, node);
            }
        });
    }

    fn nodes_of(entry: Entry<'_>) -> Vec<NodeId> {
        let mut nodes: Vec<_> = entry.nodes().map(|(node, _)| node).collect();
        nodes.sort_unstable();
        nodes
    }

    /// The retained message of a topic.
    pub fn retained(&self, topic: &str) -> Option<&Arc<Message>> {
        self.retained.get(topic)
    }

    /// The retained messages following `after` that match `filter`, in topic order, and the cursor for the next call
    /// (`None` at the end). Examines at most `steps` messages.
    pub fn retained_found(
        &self,
        filter: &str,
        after: Option<&str>,
        steps: usize,
    ) -> (Vec<&Arc<Message>>, Option<&Arc<str>>) {
        self.retained
            .found(Direction::Ascending, filter, after, steps)
    }

    /// Like [`Table::retained_found`], in either direction.
    pub fn retained_behind(
        &self,
        direction: Direction,
        filter: &str,
        after: Option<&str>,
        steps: usize,
    ) -> (Vec<&Arc<Message>>, Option<&Arc<str>>) {
        self.retained.found(direction, filter, after, steps)
    }

    /// Delayed messages that a node is to publish now, in their order.
    pub fn delayed_due_for(&self, node: NodeId) -> impl Iterator<Item = &Arc<DelayedMessage>> {
        self.delayed.due_for(node)
    }

    /// The delayed messages following `after` that are not due yet, ordered by (time, id).
    pub fn delayed_waiting(
        &self,
        after: Option<(u64, u64)>,
    ) -> impl Iterator<Item = &Arc<DelayedMessage>> {
        self.delayed.waiting_behind(after)
    }

    /// Whether a delayed message is still in the table, that is, its publication is not confirmed.
    pub fn is_delayed(&self, id: u64) -> bool {
        self.delayed.get(id).is_some()
    }

    /// When the next `Tick` has work, Unix milliseconds.
    pub fn next_due_ms(&self) -> Option<u64> {
        [
            self.lost_nodes().map(|(_, since_ms)| since_ms).min(),
            self.sessions.first_due_ms(self.session_clock.lag_ms()),
            self.retained.first_due_ms(),
            self.bans.first_due_ms(),
            self.suspensions.first_due().map(|(due_ms, _)| *due_ms),
            self.accounts.first_old_password().map(|(at_ms, _)| at_ms),
            self.delayed.first_due_ms(),
            self.presence_due().map(|_| 0),
        ]
        .into_iter()
        .flatten()
        .min()
    }
}
