//! The lists of a route. Topics that match the same wildcard filters share them, so a new topic costs neither time nor
//! memory for each subscriber.

use crate::{
    access::{
        members::MemberRules,
        receivers::{has_restricted_roles, permitted},
    },
    node::{
        engine::Engine,
        ids::{ShardId, shard_of},
        router::{
            ALLOCATION_BYTES, Addressee, Charge, FilterSet, GroupMember, Meter,
            PendingSubscription, Reach, ShareGroup, Size, bytes_of,
        },
    },
    session::entries::Sessions,
    shard::deliver::{
        absent::Present,
        subscriber::{OwnSubscriber, own_subscriber},
    },
};
use raftmq_plugin_api::Extensions;
use raftmq_store::{
    streams::StreamId,
    table::{FilterId, ListCounts, NodeId, Table},
};
use std::{
    cell::Cell,
    sync::{Arc, OnceLock},
};

/// The subscribers of a topic outside share groups, as one shard sees them.
pub(crate) struct Audience {
    pub own: Vec<OwnSubscriber>,
    pub lanes: Lanes,
    /// The node of each link in `lanes`.
    nodes: Vec<NodeId>,
    /// Whether the only subscribers are persistent sessions of nodes that are down.
    pub(super) has_only_stranded: bool,
    /// The later lists of a broadcast lack the subscribers with a queue.
    pub(super) size: Size,
    /// The subscribers in `own` and `lanes`. The direct ones of a crowd do not serve QoS 0.
    pub(super) reach: Reach,
    /// Set if `own` lacks the offline subscribers: its clients, and the numbers of the others on all shards.
    pub(super) absent: Option<Box<(Present, ListCounts)>>,
    /// Set if topics share this list.
    filters: Option<Arc<[FilterId]>>,
    queued: OnceLock<Arc<Queued>>,
    everybody: OnceLock<Arc<Addressees>>,
    charge: Charge,
}

/// The direct subscribers of a crowd. As a type of its own it has a place of its own among the shared lists.
pub(super) struct DirectAudience(pub Arc<Audience>);

/// The other shards, and the indexes of the links, that have subscribers.
#[derive(Clone, Default)]
pub(crate) struct Lanes {
    pub shards: Vec<ShardId>,
    pub links: Vec<usize>,
}

/// The route of QoS 1 and 2 messages, if a subscriber or a member of a share group gets them from a replicated queue.
pub(crate) struct Queued {
    pub subscribers: Vec<Addressee>,
    /// Whether the publisher waits for the queue of one of these subscribers.
    pub is_awaited: bool,
    /// Whether a subscriber has a queue, even if it may not read the topic.
    pub has_queues: bool,
    /// The subscribers with a queue that may not read the topic.
    pub withheld: u32,
    /// Whether there is a subscriber without a queue.
    pub has_others: bool,
    /// The lanes of all other subscribers.
    pub lanes: Lanes,
    _charge: Charge,
}

/// The subscribers on all nodes.
pub(crate) struct Addressees {
    pub all: Vec<Addressee>,
    /// The offline QoS 0 subscriptions that `all` lacks.
    pub absent: usize,
    /// The subscribers with a queue that may not read the topic.
    pub withheld: u32,
    _charge: Charge,
}

/// The share groups of a topic.
pub(super) struct Groups {
    pub all: Vec<ShareGroup>,
    /// Whether a member gets QoS 1 and 2 from a replicated queue.
    pub has_queued: bool,
    /// Whether a member is denied some topics. Each topic then needs a list of its own.
    pub depend_on_topic: bool,
    _charge: Charge,
}

/// The inputs for the lists of one topic.
#[derive(Clone, Copy)]
pub(super) struct Lookup<'a> {
    pub engine: &'a Engine,
    pub table: &'a Table,
    pub topic: &'a str,
    pub pending: &'a [PendingSubscription],
    pub size: Size,
}

impl Groups {
    /// Leaves out the members that are denied their subscription, or a message on the topic `name`.
    pub fn new(lookup: Lookup<'_>, meter: &Arc<Meter>, name: Option<&str>) -> Groups {
        let Lookup { engine, table, .. } = lookup;
        let depend_on_topic = Cell::new(false);
        let rules = MemberRules::new(engine, table);
        let can_restrict = rules.can_restrict(table);
        let admits = |client_id: &str, filter: &str| {
            if !can_restrict {
                return true;
            }
            depend_on_topic
                .set(depend_on_topic.get() || rules.depend_on_topic(table, client_id, filter));
            rules.is_routed_to(table, client_id, filter, name)
        };
        let all = engine
            .resolver()
            .share_groups(table, lookup.topic, lookup.pending, &admits);
        let mut members = all.iter().flat_map(|group| &group.members);
        let of_group = |group: &ShareGroup| {
            // An outdated route can be the last owner of a client identifier.
            let ids: usize = group.members.iter().map(|one| one.client_id.len()).sum();
            let names = 2 * ALLOCATION_BYTES + group.share.len() + group.name.len();
            names + ids + bytes_of(&group.members)
        };
        let bytes = bytes_of(&all) + all.iter().map(of_group).sum::<usize>();
        Groups {
            depend_on_topic: depend_on_topic.get(),
            has_queued: members.any(GroupMember::is_queued),
            _charge: meter.charge(ALLOCATION_BYTES + size_of::<Groups>() + bytes),
            all,
        }
    }
}

impl Lanes {
    fn bytes(&self) -> usize {
        bytes_of(&self.shards) + bytes_of(&self.links)
    }
}

impl Audience {
    /// An audience whose later lists are all there, and empty. No cache counts it.
    pub(super) fn nobody() -> Audience {
        let charge = Arc::new(Meter::default()).charge(0);
        let queued = Queued {
            subscribers: Vec::new(),
            is_awaited: false,
            has_queues: false,
            has_others: false,
            withheld: 0,
            lanes: Lanes::default(),
            _charge: charge.another(0),
        };
        let everybody = Addressees {
            all: Vec::new(),
            absent: 0,
            withheld: 0,
            _charge: charge.another(0),
        };
        Audience {
            own: Vec::new(),
            lanes: Lanes::default(),
            nodes: Vec::new(),
            has_only_stranded: false,
            size: Size::Usual,
            reach: Reach::All,
            absent: None,
            filters: None,
            queued: Arc::new(queued).into(),
            everybody: Arc::new(everybody).into(),
            charge,
        }
    }

    /// One share group without a name, which has only this member.
    pub(super) fn group_of(&self, member: GroupMember) -> Groups {
        Groups {
            has_queued: member.is_queued(),
            all: vec![ShareGroup {
                members: vec![member],
                ..ShareGroup::default()
            }],
            depend_on_topic: false,
            _charge: self.charge.another(0),
        }
    }

    /// Creates the links and the session entries that the subscribers need.
    pub(super) fn new(
        lookup: Lookup<'_>,
        reach: Reach,
        (shard, sessions): (ShardId, &mut Sessions),
        meter: &Arc<Meter>,
        filters: Option<Arc<[FilterId]>>,
    ) -> Audience {
        let (engine, table) = (lookup.engine, lookup.table);
        let found =
            engine
                .resolver()
                .subscribers(table, lookup.topic, reach, shard, lookup.pending);
        let ids = found.own.iter().map(|own| bytes_of(&own.subscription_ids));
        let id_bytes: usize = ids.sum();
        let absent = found.absent.map(|counts| {
            let present = found.own.iter().map(|own| own.client_id.clone());
            Box::new((Present::from_iter(present), counts))
        });
        let id_bytes = id_bytes + absent.as_ref().map_or(0, |absent| absent.0.bytes());
        let mut own = Vec::with_capacity(found.own.len());
        let resolved = found.own.into_iter();
        own.extend(resolved.filter_map(|own| own_subscriber(sessions, table, engine, own)));
        let links = found.nodes.iter();
        let lanes = Lanes {
            shards: found.shards.iter().collect(),
            links: links.map(|node| engine.links.place_of(node.0)).collect(),
        };
        let bytes = bytes_of(&own) + id_bytes + lanes.bytes() + bytes_of(&found.nodes);
        Audience {
            own,
            lanes,
            nodes: found.nodes,
            has_only_stranded: found.has_only_stranded,
            size: lookup.size,
            reach,
            absent,
            filters,
            queued: OnceLock::new(),
            everybody: OnceLock::new(),
            charge: meter.charge(ALLOCATION_BYTES + size_of::<Audience>() + bytes),
        }
    }

    pub(super) fn addressees(
        &self,
        engine: &Engine,
        extensions: &Extensions,
        topic: &str,
    ) -> Arc<Addressees> {
        self.later_list(
            &self.everybody,
            (engine, extensions, topic),
            |all, absent| {
                let (found, all) = (all.len(), permitted(engine, extensions, topic, all));
                Addressees {
                    withheld: (found - all.len()) as u32,
                    absent,
                    _charge: self.charge_for::<Addressees>(&all, 0),
                    all,
                }
            },
        )
    }

    pub(super) fn with_queues(
        &self,
        engine: &Engine,
        extensions: &Extensions,
        topic: &str,
    ) -> Arc<Queued> {
        self.later_list(&self.queued, (engine, extensions, topic), |all, absent| {
            let (subscribers, others): (Vec<_>, Vec<_>) =
                all.into_iter().partition(Addressee::is_queued);
            let has_queues = self.size == Size::Broadcast || !subscribers.is_empty();
            let found = subscribers.len();
            let subscribers = permitted(engine, extensions, topic, subscribers);
            let lanes = match (absent, &self.absent) {
                (0, None) => self.lanes_of(engine, &others),
                _ => self.lanes.clone(),
            };
            Queued {
                has_queues,
                has_others: !others.is_empty() || absent > 0,
                withheld: (found - subscribers.len()) as u32,
                is_awaited: subscribers.iter().any(|one| !one.recipient.in_memory),
                _charge: self.charge_for::<Queued>(&subscribers, lanes.bytes()),
                subscribers,
                lanes,
            }
        })
    }

    /// A list that is made from the addressees of `topic` when a message needs it. `shared` keeps it for other topics,
    /// unless it can depend on more than their common filters.
    fn later_list<L>(
        &self,
        shared: &OnceLock<Arc<L>>,
        (engine, extensions, topic): (&Engine, &Extensions, &str),
        build: impl FnOnce(Vec<Addressee>, usize) -> L,
    ) -> Arc<L> {
        if let Some(list) = shared.get() {
            return list.clone();
        }
        let table = engine.store.table().read();
        let pending = engine.pending.matching(topic);
        let rules = extensions.access.as_ref();
        // The topic can have got a subscriber of its own since it was resolved.
        let is_common = self.filters.is_some()
            && pending.is_empty()
            && !rules.is_some_and(|rules| rules.restricts_reading())
            && FilterSet::of(&table, topic).0.key() == self.filters.as_deref();
        let (all, absent) = (engine.resolver()).addressees(&table, topic, self.size, pending);
        let is_common = is_common && !has_restricted_roles(&table, &all);
        drop(table);
        let list = Arc::new(build(all, absent));
        if is_common {
            let _ = shared.set(list.clone());
        }
        list
    }

    fn charge_for<L>(&self, addressees: &Vec<Addressee>, more_bytes: usize) -> Charge {
        let ids: usize = addressees.iter().map(Addressee::held_bytes).sum();
        let bytes = ALLOCATION_BYTES + size_of::<L>() + bytes_of(addressees) + ids;
        self.charge.another(bytes + more_bytes)
    }

    /// The lanes that these subscribers use.
    fn lanes_of(&self, engine: &Engine, subscribers: &[Addressee]) -> Lanes {
        let local = subscribers
            .iter()
            .filter(|one| u64::from(one.node) == engine.node_id);
        let local = local.map(|one| shard_of(&one.client_id, engine.mailboxes.len()));
        let shards = self.lanes.shards.iter();
        let shards = shards.filter(|shard| local.clone().any(|used| used == **shard));
        let links = self.nodes.iter().zip(&self.lanes.links);
        let links = links.filter(|(node, _)| subscribers.iter().any(|one| one.node == **node));
        Lanes {
            shards: shards.copied().collect(),
            links: links.map(|(_, link)| *link).collect(),
        }
    }
}

/// The streams that capture a topic.
pub(crate) struct CapturingStreams {
    pub ids: Vec<StreamId>,
    /// Whether one of them refuses messages when it is full. Only then does a message lock the queues.
    pub(crate) may_refuse: bool,
    _charge: Charge,
}

impl CapturingStreams {
    pub fn new(table: &Table, ids: Vec<StreamId>, meter: &Arc<Meter>) -> CapturingStreams {
        let refuses = |id: &StreamId| table.stream_by_id(*id).is_some_and(|it| it.refuses);
        CapturingStreams {
            may_refuse: ids.iter().any(refuses),
            _charge: meter
                .charge(ALLOCATION_BYTES + size_of::<CapturingStreams>() + bytes_of(&ids)),
            ids,
        }
    }
}
