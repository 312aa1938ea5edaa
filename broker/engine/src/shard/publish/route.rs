//! The cached destinations of a topic.

use super::audience::{
    Addressees, Audience, CapturingStreams, DirectAudience, Groups, Lookup, Queued,
};
use crate::{
    node::{
        engine::Engine,
        ids::ShardId,
        router::{
            CacheOwner, Chooser, FilterSet, GroupMember, Reach, ShareGroup, Size, TopicCache,
        },
    },
    session::{
        entries::{SessionKey, Sessions},
        output::turn_budget::{LOOKUP_COST, PACKET_COST, TurnBudget},
    },
    shard::deliver::{Deliverer, absent::lists_for, subscriber::OwnSubscriber},
};
use raftmq_mqtt::{budget::Part, codec::QoS, publication::Publication};
use raftmq_plugin_api::Extensions;
use raftmq_store::table::Selection;
use std::{
    ops::Deref,
    sync::{
        Arc, OnceLock,
        atomic::{AtomicUsize, Ordering},
    },
};

/// The destinations of a topic, with the round-robin counter of its share groups.
pub(crate) struct Route {
    topic: Arc<str>,
    audience: Arc<Audience>,
    /// `None` instead of an empty list.
    groups: Option<Arc<Groups>>,
    /// `None` instead of an empty list.
    streams: Option<Arc<CapturingStreams>>,
    /// Computed for the first QoS 1 or 2 message, because QoS 0 needs no list of remote subscribers.
    queued: OnceLock<Option<Arc<Queued>>>,
    /// Computed for the first QoS 2 message of a persistent publisher.
    everybody: OnceLock<Arc<Addressees>>,
    turn: AtomicUsize,
}

impl Deref for Route {
    type Target = Audience;

    #[inline(always)]
    fn deref(&self) -> &Audience {
        &self.audience
    }
}

impl Route {
    /// A route that no cache holds: to the only member of a share group without a name, or to nobody.
    pub(super) fn to_member(topic: &str, member: Option<GroupMember>) -> Route {
        let audience = Audience::nobody();
        let groups = member.map(|member| Arc::new(audience.group_of(member)));
        Route {
            topic: topic.into(),
            audience: Arc::new(audience),
            groups,
            streams: None,
            queued: OnceLock::new(),
            everybody: OnceLock::new(),
            turn: AtomicUsize::new(0),
        }
    }

    pub fn is_empty(&self) -> bool {
        self.own.is_empty()
            && self.lanes.shards.is_empty()
            && self.lanes.links.is_empty()
            && !self.has_groups()
            && !self.has_only_stranded
            && self.streams.is_none()
            && self.size == Size::Usual
    }

    /// Whether the leader finds the subscribers with a queue.
    #[inline(always)]
    pub(crate) fn is_broadcast(&self) -> bool {
        self.size == Size::Broadcast
    }

    /// Whether a message with this QoS needs [`Routes::complete`] instead. No queue brings QoS 0 to a subscriber.
    #[inline(always)]
    pub(super) fn lacks_subscribers(&self, qos: QoS) -> bool {
        self.reach == Reach::Crowd(Selection::Direct) && qos == QoS::AtMostOnce
    }

    /// Serves the offline subscribers of this shard that `own` lacks.
    #[inline(always)]
    pub(crate) fn deliver_absent(
        &self,
        publication: &Publication<'_>,
        routed_at: u64,
        deliverer: &mut Deliverer<'_>,
    ) {
        if let Some((present, counts)) = self.absent.as_deref()
            && let count @ 1.. = counts.of(lists_for(publication.qos))
        {
            deliverer.deliver_absent(publication, (present, count), routed_at);
        }
    }

    /// The streams that capture the topic.
    #[inline(always)]
    pub(crate) fn streams(&self) -> Option<&CapturingStreams> {
        self.streams.as_deref()
    }

    #[inline(always)]
    pub fn has_groups(&self) -> bool {
        self.groups.is_some()
    }

    pub fn groups(&self) -> &[ShareGroup] {
        self.groups.as_ref().map_or(&[], |groups| &groups.all)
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

    pub(crate) fn everybody(
        &self,
        engine: &Engine,
        extensions: &Extensions,
        topic: &str,
    ) -> &Addressees {
        let find = || self.addressees(engine, extensions, topic);
        self.everybody.get_or_init(find)
    }

    #[inline]
    pub(crate) fn queued(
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
    ) -> Option<Arc<Queued>> {
        let queued = self.with_queues(engine, extensions, topic);
        let has_queued_member = self.groups.as_ref().is_some_and(|groups| groups.has_queued);
        (queued.has_queues || has_queued_member).then_some(queued)
    }

    /// The member of each share group that gets one publication.
    pub(crate) fn chosen_members(
        &self,
        chooser: Chooser<'_>,
    ) -> impl Iterator<Item = (&ShareGroup, &GroupMember)> {
        let groups = self.groups();
        let turn = match groups.is_empty() {
            true => 0,
            false => self.advance_round_robin(),
        };
        chooser
            .members(groups, turn)
            .filter_map(|(group, member)| Some((group, member?)))
    }
}

/// The route of one message. [`Routes::give_back`] saves the look-up for the next message on the same topic.
pub(crate) struct BorrowedRoute {
    pub route: Arc<Route>,
    /// See [`TopicCache::version`].
    version: Option<u64>,
}

impl From<Arc<Route>> for BorrowedRoute {
    fn from(route: Arc<Route>) -> BorrowedRoute {
        BorrowedRoute {
            route,
            version: None,
        }
    }
}

/// The routes that one shard has looked up.
pub(crate) struct Routes {
    id: ShardId,
    cache: TopicCache<Route>,
    last: Option<BorrowedRoute>,
    /// An empty route for any topic.
    pub(super) nobody: Arc<Route>,
    /// The initial round-robin counter for the share groups of the next new route.
    first_round_robin: usize,
}

impl Routes {
    pub fn new(id: ShardId, engine: &Engine) -> Routes {
        Routes {
            id,
            cache: TopicCache::new(
                engine.store.table().clone(),
                engine.budget.of(Part::Caches),
                CacheOwner::Shard(engine.mailboxes.len()),
            ),
            last: None,
            nobody: Arc::new(Route::to_member("", None)),
            first_round_robin: 0,
        }
    }

    /// The route of a valid topic name, from the cache or else from the table.
    pub fn get(&mut self, topic: &str, deliverer: &mut Deliverer<'_>) -> Arc<Route> {
        if let Some(route) = self.cached(topic) {
            return route.clone();
        }
        self.resolve_for(topic, Selection::Direct, deliverer)
    }

    /// Like `get`, for a QoS 0 message on a crowded topic.
    #[cold]
    pub fn complete(&mut self, topic: &str, deliverer: &mut Deliverer<'_>) -> Arc<Route> {
        let cached = self.cached(topic);
        match cached.filter(|route| !route.lacks_subscribers(QoS::AtMostOnce)) {
            Some(route) => route.clone(),
            None => self.resolve_for(topic, Selection::All, deliverer),
        }
    }

    fn resolve_for(
        &mut self,
        topic: &str,
        lists: Selection,
        deliverer: &mut Deliverer<'_>,
    ) -> Arc<Route> {
        let route = self.resolve(
            topic,
            lists,
            deliverer.engine,
            deliverer.sessions,
            &mut deliverer.output.turn,
        );
        match (route.reach, &route.absent) {
            (Reach::All, _) => deliverer.finish_sweeps(topic, Selection::All),
            (Reach::Crowd(lists), None) => deliverer.finish_sweeps(topic, lists),
            (Reach::Crowd(_), Some(_)) => {}
        }
        deliverer.output.refresh_links(&deliverer.engine.links);
        route
    }

    #[inline(always)]
    pub fn cached(&mut self, topic: &str) -> Option<&Arc<Route>> {
        self.cache.get(topic)
    }

    /// Like `cached`, for a caller that needs the other routes meanwhile.
    #[inline(always)]
    pub fn lend(&mut self, topic: &str) -> Option<BorrowedRoute> {
        let version = Some(self.cache.version());
        let last = self.last.take();
        last.filter(|last| last.version == version && *last.route.topic == *topic)
            .or_else(|| {
                let route = self.cache.get(topic)?.clone();
                Some(BorrowedRoute { route, version })
            })
    }

    #[inline(always)]
    pub fn give_back(&mut self, route: BorrowedRoute) {
        self.last = Some(route);
    }

    /// The log index of the table state that the routes reflect.
    #[inline(always)]
    pub fn routed_at(&self) -> u64 {
        self.cache.routed_at()
    }

    /// For a route that bypasses the cache. A link drops a message whose `routed_at` is older than its peer's life.
    pub fn refresh(&mut self) {
        self.cache.refresh();
    }

    pub fn forget_all(&mut self) {
        self.cache.forget_all();
    }

    /// The round-robin counter for the next publication on this topic.
    pub fn next_turn(&mut self, topic: &str) -> usize {
        let route = self.cache.get(topic);
        route.map_or(self.first_round_robin, |route| route.peek_round_robin())
    }

    /// Looks the route up in the table. Creates the links and the session entries that it needs. `of_crowd` applies to
    /// a crowded topic.
    fn resolve(
        &mut self,
        topic: &str,
        of_crowd: Selection,
        engine: &Engine,
        sessions: &mut Sessions,
        turn: &mut TurnBudget,
    ) -> Arc<Route> {
        let route = self.cache.resolve(topic, |table, topic, lists| {
            let pending = &engine.pending.matching(topic)[..];
            let lookup = Lookup {
                engine,
                table,
                topic,
                pending,
                size: Size::of(table, topic),
            };
            let (ordinary, shared) = FilterSet::of(table, topic);
            turn.charge(
                LOOKUP_COST + PACKET_COST * (ordinary.count() + shared.count() + pending.len()),
            );
            // The filters of the table say nothing about pending subscriptions.
            let [ordinary_key, shared_key] =
                [&ordinary, &shared].map(|set| set.key().filter(|_| pending.is_empty()));
            let groups = (!shared.is_empty() || !pending.is_empty()).then(|| {
                let common = lists.get_or_build(shared_key, topic, |meter, _| {
                    Groups::new(lookup, meter, None)
                });
                match common.depend_on_topic {
                    true => lists.get_or_build(None, topic, |meter, _| {
                        Groups::new(lookup, meter, Some(lookup.topic))
                    }),
                    false => common,
                }
            });
            let matching = table.streams_matching(topic);
            let streams = (matching.len() > 0).then(|| {
                lists.get_or_build(None, topic, |meter, _| {
                    CapturingStreams::new(table, matching.collect(), meter)
                })
            });
            let own = (self.id, sessions);
            let reach = match lookup.size {
                Size::Usual => Reach::All,
                _ => Reach::Crowd(of_crowd),
            };
            let audience = if reach == Reach::Crowd(Selection::Direct) {
                let direct = lists.get_or_build(ordinary_key, topic, |meter, filters| {
                    DirectAudience(Arc::new(Audience::new(lookup, reach, own, meter, filters)))
                });
                direct.0.clone()
            } else {
                lists.get_or_build(ordinary_key, topic, |meter, filters| {
                    Audience::new(lookup, reach, own, meter, filters)
                })
            };
            Route {
                topic: topic.clone(),
                streams,
                audience,
                groups: groups.filter(|groups| !groups.all.is_empty()),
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
            .wrapping_add(usize::from(route.has_groups()));
        route
    }
}
