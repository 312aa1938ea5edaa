//! The cached destinations of a topic.

use crate::{
    engine::Engine,
    ids::{ShardId, shard_of},
    plugin::Extensions,
    router::{Addressee, Chooser, Destinations, GroupMember, ShareGroup, TopicCache},
    shard::{
        deliver::{
            Deliverer,
            subscriber::{OwnSubscriber, own_subscriber},
        },
        sessions::{SessionKey, Sessions},
    },
};
use raftmq_mqtt::publication::Publication;
use std::sync::{
    Arc, OnceLock,
    atomic::{AtomicUsize, Ordering},
};

/// The destinations of a topic, with the round-robin counter of its share groups.
pub(crate) struct Route {
    topic: Box<str>,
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

    /// The publisher's session key. The lookup is skipped unless a subscriber has No Local set.
    pub(super) fn publisher_session(
        &self,
        publication: &Publication<'_>,
        sessions: &Sessions,
    ) -> Option<SessionKey> {
        match self.own.iter().any(OwnSubscriber::has_no_local) {
            true => sessions.find(publication.publisher),
            false => None,
        }
    }

    /// Returns and advances the round-robin counter, which all share groups of the topic use.
    pub fn advance_round_robin(&self) -> usize {
        self.turn.fetch_add(1, Ordering::Relaxed)
    }

    /// The round-robin counter for the next publication.
    pub fn peek_round_robin(&self) -> usize {
        self.turn.load(Ordering::Relaxed)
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

    /// The member of each share group that gets one publication.
    pub(super) fn chosen_members(
        &self,
        chooser: Chooser<'_>,
    ) -> impl Iterator<Item = (&ShareGroup, &GroupMember)> {
        let groups = &self.others.groups;
        let turn = match groups.is_empty() {
            true => 0,
            false => self.advance_round_robin(),
        };
        chooser
            .members(groups, turn)
            .filter_map(|(group, member)| Some((group, member?)))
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

/// The route of one message. [`Routes::give_back`] saves the look-up for the next message on the same topic.
pub(in crate::shard) struct Lent {
    pub route: Arc<Route>,
    /// See [`TopicCache::version`].
    version: Option<u64>,
}

impl From<Arc<Route>> for Lent {
    fn from(route: Arc<Route>) -> Lent {
        Lent {
            route,
            version: None,
        }
    }
}

/// The routes that one shard has looked up.
pub(in crate::shard) struct Routes {
    id: ShardId,
    cache: TopicCache<Route>,
    last: Option<Lent>,
    /// The initial round-robin counter for the share groups of the next new route.
    first_round_robin: usize,
}

impl Routes {
    pub fn new(id: ShardId, engine: &Engine) -> Routes {
        Routes {
            id,
            cache: TopicCache::new(engine.store.table().clone()),
            last: None,
            first_round_robin: 0,
        }
    }

    /// The route of a valid topic name, from the cache or else from the table.
    pub fn get(&mut self, topic: &str, deliverer: &mut Deliverer<'_>) -> Arc<Route> {
        if let Some(route) = self.cached(topic) {
            return route.clone();
        }
        let route = self.resolve(topic, deliverer.engine, deliverer.sessions);
        deliverer.output.refresh_links(&deliverer.engine.links);
        route
    }

    #[inline(always)]
    pub fn cached(&mut self, topic: &str) -> Option<&Arc<Route>> {
        self.cache.get(topic)
    }

    /// Like `cached`, for a caller that needs the other routes meanwhile.
    #[inline(always)]
    pub fn lend(&mut self, topic: &str) -> Option<Lent> {
        let version = Some(self.cache.version());
        let last = self.last.take();
        last.filter(|last| last.version == version && *last.route.topic == *topic)
            .or_else(|| {
                let route = self.cache.get(topic)?.clone();
                Some(Lent { route, version })
            })
    }

    #[inline(always)]
    pub fn give_back(&mut self, route: Lent) {
        self.last = Some(route);
    }

    /// The log index of the table state that the routes reflect.
    #[inline(always)]
    pub fn routed_at(&self) -> u64 {
        self.cache.routed_at()
    }

    pub fn forget_all(&mut self) {
        self.cache.forget_all();
    }

    /// The round-robin counter for the next publication on this topic.
    pub fn next_turn(&mut self, topic: &str) -> usize {
        let route = self.cache.get(topic);
        route.map_or(self.first_round_robin, |route| route.peek_round_robin())
    }

    /// Looks the route up in the table. Creates the links and the session entries that it needs.
    fn resolve(&mut self, topic: &str, engine: &Engine, sessions: &mut Sessions) -> Arc<Route> {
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
                topic: topic.into(),
                own: own
                    .filter_map(|own| own_subscriber(sessions, table, engine, own))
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
        route
    }
}
