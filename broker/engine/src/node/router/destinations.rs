//! Reading the table for one topic: this node's subscribers, its shards, the other nodes.

use super::{
    addressees::Recipient,
    merging::{merge_overlapping, own_messages},
    pending::{PendingSubscription, Unconfirmed},
};
use crate::node::ids::{ShardId, shard_of};
use raftmq_mqtt::{codec::SubscriptionIdentifier, share::candidates};
use raftmq_net::connect_request::RESERVED_PREFIX;
use raftmq_store::table::{self, ListCounts, NodeId, Selection, ShareMember, Table, Visitor};
use rustc_hash::FxHashMap;
use std::sync::Arc;

/// A set of shards of this node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ShardSet(Vec<ShardId>);

impl ShardSet {
    fn add(&mut self, shard: ShardId) {
        if !self.0.contains(&shard) {
            self.0.push(shard);
        }
    }

    /// The shards.
    pub fn iter(&self) -> impl Iterator<Item = ShardId> + '_ {
        self.0.iter().copied()
    }

    /// Whether the set is empty.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

/// The subscribers that a look-up finds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reach {
    /// All of them.
    All,
    /// For a [crowded](Table::is_crowded) topic: those in these lists, maybe without the offline ones. Bridges can keep
    /// a QoS 0 message, so they stay.
    Crowd(Selection),
}

/// A subscriber of the asking shard, its overlapping subscriptions merged into one delivery with
/// the highest QoS [MQTT-3.3.4-2] and all subscription identifiers [MQTT-3.3.4-3].
#[derive(Clone, Debug)]
pub struct LocalSubscriber {
    /// Client identifier.
    pub client_id: Arc<str>,
    /// Subscription options (MQTT 5 §3.8.3.1) of the merged delivery.
    pub options: u8,
    /// All subscription identifiers.
    pub subscription_ids: Vec<SubscriptionIdentifier>,
    /// Whether this delivery applies only to the client's own messages. Needed when only some of its subscriptions have
    /// No Local.
    pub only_own: bool,
}

/// One member of a share group.
#[derive(Clone, Debug)]
pub struct GroupMember {
    /// Client identifier.
    pub client_id: Arc<str>,
    /// Whether the member's node is down. Only a persistent session outlives that.
    pub is_stranded: bool,
    /// The member's session.
    pub recipient: Recipient,
    /// The member's node.
    pub node: NodeId,
    /// Subscription options.
    pub options: u8,
    /// Subscription identifier, or 0 if there is none.
    pub subscription_id: u32,
}

/// A share group with a matching filter: one of its members gets the publication.
#[derive(Debug, Default)]
pub struct ShareGroup {
    /// Share name.
    pub share: Box<str>,
    /// Share name, a slash, the filter.
    pub name: Box<str>,
    /// The members to choose from: those that are connected, or all if none is.
    pub members: Vec<GroupMember>,
    /// The table does not have the group yet.
    pub is_pending: bool,
}

/// The destinations of a publication on one topic, as one shard sees them.
#[derive(Debug, Default)]
pub struct Destinations {
    /// Subscribers of the asking shard.
    pub own: Vec<LocalSubscriber>,
    /// Other shards of this node with subscribers.
    pub shards: ShardSet,
    /// Other nodes with subscribers.
    pub nodes: Vec<NodeId>,
    /// Matching share groups.
    pub groups: Vec<ShareGroup>,
    /// Whether the only subscribers are persistent sessions of nodes that are down.
    pub has_only_stranded: bool,
    /// The offline subscriptions of this node, if [`Reach::Crowd`] has left them out.
    pub absent: Option<ListCounts>,
}

/// Whether a share group's member, given by its client identifier and the filter, may get the publication.
pub type AdmitsMember<'a> = &'a dyn Fn(&str, &str) -> bool;

/// Reads the table on behalf of one shard, or of none.
#[derive(Clone, Copy, Debug)]
pub struct Resolver {
    /// This node.
    pub node: NodeId,
    /// Number of shards of this node.
    pub shards: usize,
}

impl Resolver {
    /// The destinations of `topic` for `shard`, without share groups. `pending` has the matching subscriptions that may
    /// not be in the table yet.
    pub fn subscribers(
        &self,
        table: &Table,
        topic: &str,
        reach: Reach,
        shard: ShardId,
        pending: &[PendingSubscription],
    ) -> Destinations {
        let mut found = self.collect(table, topic, reach, Some(shard), pending);
        let own_messages = own_messages(&mut found.own);
        merge_overlapping(&mut found.own);
        found.own.extend(own_messages);
        if reach == Reach::All
            && found.own.is_empty()
            && found.shards.is_empty()
            && found.nodes.is_empty()
            && table.has_persistent_sessions()
        {
            table.for_each_subscriber(
                topic,
                |node| !table.is_node_up(node),
                |_| found.has_only_stranded = true,
            );
        }
        found
    }

    /// The shards of this node that have subscribers of `topic`. Ignores share groups, because the publisher's node has
    /// already chosen their member. The subscribers of a crowded topic are too many to read, so it names all shards.
    pub fn local_shards(&self, table: &Table, topic: &str) -> ShardSet {
        match table.is_crowded(topic) {
            true => ShardSet(self.all_shards().collect()),
            false => self.collect(table, topic, Reach::All, None, &[]).shards,
        }
    }

    fn all_shards(&self) -> impl Iterator<Item = ShardId> + use<> {
        (0..self.shards as u16).map(ShardId)
    }

    /// The share groups of `topic`. Pending subscriptions form the members of a group that the table does not have yet.
    pub fn share_groups(
        &self,
        table: &Table,
        topic: &str,
        pending: &[PendingSubscription],
        admits: AdmitsMember<'_>,
    ) -> Vec<ShareGroup> {
        let mut collector = GroupCollector {
            table,
            admits,
            groups: Vec::new(),
        };
        table.resolve(topic, self.node, &mut collector);
        let (mut groups, mut places) = (collector.groups, FxHashMap::default());
        for new in pending.iter().filter(|new| self.is_here(table, new)) {
            let Some(share) = new
                .share
                .as_ref()
                .filter(|_| admits(&new.client_id, &new.filter))
            else {
                continue;
            };
            if places.is_empty() {
                places.extend(groups.iter().map(|group| group.name.clone()).zip(0..));
            }
            let name: Box<str> = format!("{share}/{}", new.filter).into();
            let place = *places.entry(name.clone()).or_insert_with(|| {
                groups.push(ShareGroup {
                    share: share.clone(),
                    name,
                    members: Vec::new(),
                    is_pending: true,
                });
                groups.len() - 1
            });
            let group = &mut groups[place];
            if group.is_pending {
                group.members.push(GroupMember {
                    client_id: new.client_id.clone(),
                    recipient: Recipient::of(table, &new.client_id),
                    is_stranded: false,
                    node: self.node,
                    options: new.options,
                    subscription_id: new.subscription_id,
                });
            }
        }
        groups
    }

    fn collect(
        &self,
        table: &Table,
        topic: &str,
        reach: Reach,
        shard: Option<ShardId>,
        pending: &[PendingSubscription],
    ) -> Destinations {
        let mut collector = Collector {
            resolver: *self,
            shard,
            unconfirmed: Unconfirmed::among(pending),
            found: Destinations::default(),
        };
        match reach {
            Reach::All => table.resolve(topic, self.node, &mut collector),
            Reach::Crowd(lists) => {
                table.for_each_subscribed_node(topic, lists, |node, _| {
                    if node != self.node && table.is_node_up(node) {
                        collector.remote(node);
                    }
                });
                let (place, add) = ((lists, Some(self.node)), |one: table::Subscriber<'_>| {
                    collector.local(one)
                });
                let absent = table.for_each_in_crowd(topic, place, RESERVED_PREFIX, add);
                if absent.is_some_and(|absent| absent.of(lists) > 0) {
                    let others = self.all_shards().filter(|other| Some(*other) != shard);
                    collector.found.shards = ShardSet(others.collect());
                }
                collector.found.absent = absent;
            }
        }
        let unconfirmed = std::mem::replace(&mut collector.unconfirmed, Unconfirmed::among(&[]));
        for new in unconfirmed.rest().filter(|new| self.is_here(table, new)) {
            collector.add_local(table::Subscriber {
                client_id: &new.client_id,
                filter: &new.filter,
                options: new.options,
                subscription_id: new.subscription_id,
            });
        }
        collector.found
    }

    /// Whether the session of a pending subscription is still on this node.
    fn is_here(&self, table: &Table, pending: &PendingSubscription) -> bool {
        let session = table.session(&pending.client_id);
        session.is_some_and(|it| it.node == self.node && u64::from(it.epoch) == pending.epoch)
    }
}

struct Collector<'p> {
    resolver: Resolver,
    /// The shard whose subscribers are collected individually.
    shard: Option<ShardId>,
    unconfirmed: Unconfirmed<'p>,
    found: Destinations,
}

impl Collector<'_> {
    fn add_local(&mut self, subscriber: table::Subscriber<'_>) {
        let shard = shard_of(subscriber.client_id, self.resolver.shards);
        if self.shard != Some(shard) {
            self.found.shards.add(shard);
            return;
        }
        self.found.own.push(local_subscriber(subscriber));
    }
}

impl Visitor for Collector<'_> {
    fn local(&mut self, subscriber: table::Subscriber<'_>) {
        self.unconfirmed.confirm(&subscriber);
        self.add_local(subscriber);
    }

    fn remote(&mut self, node: NodeId) {
        if !self.found.nodes.contains(&node) {
            self.found.nodes.push(node);
        }
    }

    fn group(&mut self, _: &str, _: &mut dyn Iterator<Item = ShareMember<'_>>) {}
}

struct GroupCollector<'t> {
    table: &'t Table,
    admits: AdmitsMember<'t>,
    groups: Vec<ShareGroup>,
}

impl Visitor for GroupCollector<'_> {
    fn local(&mut self, _: table::Subscriber<'_>) {}

    fn remote(&mut self, _: NodeId) {}

    fn group(&mut self, share: &str, members: &mut dyn Iterator<Item = ShareMember<'_>>) {
        let candidates = candidates(
            members
                .filter(|m| (self.admits)(m.client_id, m.filter))
                .collect(),
            |m: &ShareMember<'_>| m.connected,
        );
        let name = candidates
            .first()
            .map(|m| format!("{share}/{}", m.filter).into());
        let members = candidates.iter().map(|m| GroupMember {
            client_id: m.client_id.clone(),
            recipient: Recipient::of(self.table, m.client_id),
            is_stranded: !m.connected && !self.table.is_node_up(m.node),
            node: m.node,
            options: m.options,
            subscription_id: m.subscription_id,
        });
        let members = members.collect();
        if let Some(name) = name {
            self.groups.push(ShareGroup {
                share: share.into(),
                name,
                members,
                is_pending: false,
            });
        }
    }
}

pub(super) fn local_subscriber(subscriber: table::Subscriber<'_>) -> LocalSubscriber {
    LocalSubscriber {
        client_id: subscriber.client_id.clone(),
        options: subscriber.options,
        subscription_ids: SubscriptionIdentifier::new(subscriber.subscription_id)
            .into_iter()
            .collect(),
        only_own: false,
    }
}
