//! The cached destinations of a topic.

use crate::{
    engine::Engine,
    ids::{ShardId, shard_of},
    plugin::Extensions,
    router::{Addressee, Destinations, GroupMember, ShareGroup},
    shard::{
        Shard,
        deliver::subscriber::{OwnSubscriber, own_subscriber},
    },
};
use std::sync::{
    Arc, OnceLock,
    atomic::{AtomicUsize, Ordering},
};

/// The destinations of a topic, with the round-robin counter of its share groups.
pub(crate) struct Route {
    pub own: Vec<OwnSubscriber>,
    pub others: Destinations,
    pub lanes: Lanes,
    /// Computed for the first QoS 1 or 2 message, because QoS 0 needs no list of remote subscribers.
    queued: OnceLock<Option<Box<Queued>>>,
    /// Computed for the first QoS 2 message of a persistent publisher.
    everybody: OnceLock<Vec<Addressee>>,
    turn: AtomicUsize,
}

/// The other shards, and the indexes of the links, that have subscribers.
pub(crate) struct Lanes {
    pub shards: Vec<ShardId>,
    pub links: Vec<usize>,
}

/// The route of QoS 1 and 2 messages, if a subscriber or a member of a share group gets them from a replicated queue.
pub(super) struct Queued {
    pub subscribers: Vec<Addressee>,
    /// Whether the publisher waits for the queue of one of these subscribers.
    pub is_awaited: bool,
    /// The lanes of all other subscribers.
    pub lanes: Lanes,
}

impl Route {
    pub fn is_empty(&self) -> bool {
        self.own.is_empty()
            && self.lanes.shards.is_empty()
            && self.lanes.links.is_empty()
            && self.others.groups.is_empty()
            && !self.others.has_only_stranded
    }

    /// Returns and advances the round-robin counter, which all share groups of the topic use.
    pub fn advance_round_robin(&self) -> usize {
        self.turn.fetch_add(1, Ordering::Relaxed)
    }

    /// The round-robin counter for the next publication.
    pub fn peek_round_robin(&self) -> usize {
        self.turn.load(Ordering::Relaxed)
    }

    /// The share groups, each with its turn for one publication.
    pub(super) fn group_turns(&self) -> impl Iterator<Item = (&ShareGroup, usize)> {
        let groups = &self.others.groups;
        let turn = if groups.is_empty() {
            0
        } else {
            self.advance_round_robin()
        };
        groups
            .iter()
            .enumerate()
            .map(move |(at, group)| (group, turn.wrapping_add(at)))
    }

    pub(super) fn everybody(
        &self,
        engine: &Engine,
        extensions: &Extensions,
        topic: &str,
    ) -> &[Addressee] {
        self.everybody
            .get_or_init(|| readers(engine, extensions, topic, addressees(engine, topic)))
    }

    #[inline]
    pub(super) fn queued(
        &self,
        engine: &Engine,
        extensions: &Extensions,
        topic: &str,
    ) -> Option<&Queued> {
        self.queued
            .get_or_init(|| self.find_queued(engine, extensions, topic))
            .as_deref()
    }

    fn find_queued(
        &self,
        engine: &Engine,
        extensions: &Extensions,
        topic: &str,
    ) -> Option<Box<Queued>> {
        let (subscribers, others): (Vec<_>, Vec<_>) = addressees(engine, topic)
            .into_iter()
            .partition(Addressee::is_queued);
        let mut members = self.others.groups.iter().flat_map(|group| &group.members);
        if subscribers.is_empty() && !members.any(GroupMember::is_queued) {
            return None;
        }
        let subscribers = readers(engine, extensions, topic, subscribers);
        let local = others
            .iter()
            .filter(|other| u64::from(other.node) == engine.node_id);
        let local = local.map(|other| shard_of(&other.client_id, engine.mailboxes.len()));
        let shards = self
            .lanes
            .shards
            .iter()
            .filter(|shard| local.clone().any(|used| used == **shard));
        let links = self.others.nodes.iter().zip(&self.lanes.links);
        let links = links.filter(|(node, _)| others.iter().any(|other| other.node == **node));
        Some(Box::new(Queued {
            is_awaited: subscribers
                .iter()
                .any(|subscriber| !subscriber.recipient.in_memory),
            subscribers,
            lanes: Lanes {
                shards: shards.copied().collect(),
                links: links.map(|(_, link)| *link).collect(),
            },
        }))
    }
}

fn addressees(engine: &Engine, topic: &str) -> Vec<Addressee> {
    let table = engine.store.table().read();
    engine
        .resolver()
        .addressees(&table, topic, engine.pending.matching(topic))
}

/// Leaves out the persistent sessions that certainly may not read the topic, so that it takes no room in their queues.
/// A new claim or a change of the plugins evicts the cached result.
fn readers(
    engine: &Engine,
    extensions: &Extensions,
    topic: &str,
    mut subscribers: Vec<Addressee>,
) -> Vec<Addressee> {
    let rules = extensions.access.as_ref();
    let Some(rules) = rules.filter(|rules| rules.restricts_reading()) else {
        return subscribers;
    };
    let table = engine.store.table().read();
    subscribers.retain(|subscriber| {
        let session = table.session(&subscriber.client_id);
        session
            .filter(|_| subscriber.is_queued())
            .is_none_or(|session| {
                let client = session.attributes();
                // A re-authentication can make a superuser, which the table does not learn.
                let may_be_promoted =
                    client.protocol_version == 5 && !extensions.methods.is_empty();
                may_be_promoted || !rules.withholds(&session.client_id, &client, topic)
            })
    });
    subscribers
}

impl Shard {
    /// The route of a valid topic name, from the cache or else from the table.
    pub(in crate::shard) fn route(&mut self, topic: &str) -> Arc<Route> {
        if let Some(route) = self.cache.get(topic) {
            return route;
        }
        let engine = &self.engine;
        let route = self.cache.resolve(topic, |table| {
            let mut others = engine.resolver().destinations(
                table,
                topic,
                self.id,
                engine.pending.matching(topic),
            );
            let own = std::mem::take(&mut others.own).into_iter();
            let links = others
                .nodes
                .iter()
                .map(|node| engine.links.place_of((*node).into()));
            Route {
                own: own
                    .filter_map(|own| own_subscriber(&mut self.sessions, table, engine, own))
                    .collect(),
                lanes: Lanes {
                    shards: others.shards.iter().collect(),
                    links: links.collect(),
                },
                others,
                queued: match table.has_persistent_sessions() {
                    true => OnceLock::new(),
                    false => OnceLock::from(None),
                },
                everybody: OnceLock::new(),
                turn: AtomicUsize::new(self.first_round_robin),
            }
        });
        // Start each new route at the next member, so that round-robin works even if no topic is used twice.
        self.first_round_robin = self
            .first_round_robin
            .wrapping_add(usize::from(!route.others.groups.is_empty()));
        self.refresh_links();
        route
    }
}
