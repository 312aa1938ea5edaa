//! Routes publications that originate in this shard: from its clients, from the HTTP API, or as wills.

use super::{
    packet_id::PacketIdUse,
    pending_acks::ReplyTo,
    read_barrier::NotPublished,
    retain::{Candidate, NotRetained},
};
use crate::{
    journal::record::Record,
    metrics::counters,
    router::{Destinations, GroupMember, Lifetime, RemoteSubscriber},
    shard::{Shard, policy::access::PublishDecision, sessions::SessionKey},
};
use raftmq_mqtt::{
    codec::{Publish, QoS, ReasonCode},
    publication::{Expiry, Origin, Publication, Target},
    topic,
};
use raftmq_store::Pledge;
use std::{
    rc::Rc,
    sync::{Arc, OnceLock},
};
use tokio::sync::oneshot;

/// The cached destinations of a topic, with the round-robin counter of its share groups.
pub(crate) struct Route {
    pub own: Vec<crate::shard::deliver::subscriber::OwnSubscriber>,
    pub others: Destinations,
    /// Indexes of the links to other nodes with subscribers.
    pub links: Vec<usize>,
    /// Subscribers on nodes that are down. Their messages go into backlogs on this node.
    pub unreachable: Vec<RemoteSubscriber>,
    /// The other shards and the links as destination numbers: a shard's index, or the shard count plus a link's index.
    places: OnceLock<Arc<[u16]>>,
    turn: std::sync::atomic::AtomicUsize,
}

impl Route {
    pub fn new(
        own: Vec<crate::shard::deliver::subscriber::OwnSubscriber>,
        others: Destinations,
        links: Vec<usize>,
        unreachable: Vec<RemoteSubscriber>,
        first_round_robin: usize,
    ) -> Route {
        Route {
            own,
            others,
            links,
            unreachable,
            places: OnceLock::new(),
            turn: std::sync::atomic::AtomicUsize::new(first_round_robin),
        }
    }

    /// The destination numbers of this route. `shards` is the node's shard count.
    fn places(&self, shards: usize) -> &Arc<[u16]> {
        self.places.get_or_init(|| {
            let others = self.others.shards.iter().map(|(shard, _)| shard.0);
            let links = self.links.iter().map(|link| (shards + link) as u16);
            others.chain(links).collect()
        })
    }

    pub fn is_empty(&self) -> bool {
        self.own.is_empty()
            && self.others.shards.is_empty()
            && self.links.is_empty()
            && self.others.groups.is_empty()
            && self.unreachable.is_empty()
    }

    /// Returns and advances the round-robin counter, which all share groups of the topic use.
    pub fn advance_round_robin(&self) -> usize {
        self.turn.fetch_add(1, std::sync::atomic::Ordering::Relaxed)
    }

    /// The round-robin counter for the next publication.
    pub fn peek_round_robin(&self) -> usize {
        self.turn.load(std::sync::atomic::Ordering::Relaxed)
    }
}

impl Shard {
    /// Handles a client's PUBLISH.
    pub(in crate::shard) fn publish_packet(
        &mut self,
        key: SessionKey,
        publish: &Publish<'_>,
    ) -> Result<(), NotPublished> {
        let named = self.unaliased_name(key, publish)?;
        let name = named.as_deref().unwrap_or(publish.topic);
        let Ok((name, delay_seconds)) = self.undelayed_name(name) else {
            return Ok(self.refuse_name(key, publish)?);
        };
        let topic = self.rewritten_name(key, name);
        let publish = &Publish {
            topic: &topic,
            ..*publish
        };
        if self.limits_levels && !self.settings_of(key).allows_levels(publish.topic) {
            return Err(ReasonCode::TopicNameInvalid.into());
        }
        let pledge = publish.retain.then(|| self.pledge());
        let unreleased = self.unreleased_name(key, publish);
        let route = match self.cached_route(publish.topic) {
            Some(route) if !route.is_empty() => route,
            _ if self.needs_read_barrier(key) => return Err(NotPublished::NeedsReadBarrier),
            Some(route) => route,
            None => self.first_route(publish.topic)?,
        };
        self.check_publish(key, publish)?;
        let Some(entry) = self.sessions.get(key) else {
            return Ok(());
        };
        let client_id = entry.client_id.clone();
        let origin = match &entry.connection {
            Some(connection) if connection.listener.is_internal => Origin::Bridge,
            _ => Origin::Client,
        };
        if self.accept_packet_id(key, publish)? == PacketIdUse::Known {
            return Ok(());
        }
        let reply_to = ReplyTo::Client {
            key,
            qos: publish.qos,
            packet_id: publish.packet_id.map_or(0, |id| id.get()),
        };
        let retain = match self.admit_publish(key, publish) {
            PublishDecision::Accepted => publish.retain,
            PublishDecision::WithoutRetaining => {
                self.delete_retained(publish.topic, &client_id);
                false
            }
            PublishDecision::Refused(reason) => {
                return Ok(self.refuse_publish(key, publish, reason)?);
            }
            PublishDecision::NotKept => {
                self.refuse_pending_ack(reply_to);
                return Ok(());
            }
        };
        let mut collected = Vec::new();
        let publication = Publication {
            topic: publish.topic,
            payload: publish.payload,
            properties: match publish.properties.forwardable() {
                Some(bytes) => bytes,
                None => {
                    publish.properties.append_forwardable(&mut collected);
                    &collected
                }
            },
            qos: publish.qos,
            retain,
            expiry: self.expiry(publish.properties.message_expiry_interval()),
            origin,
            publisher: &client_id,
            target: None,
            unreleased,
        };
        if delay_seconds > 0 {
            self.delay(&publication, delay_seconds, reply_to);
            return Ok(());
        }
        self.notify_publish(key, publish, &publication);
        self.publish(&publication, &route, Some(key), reply_to, pledge);
        Ok(())
    }

    /// Resolves the packet's topic alias to a topic name. Returns `None` if the packet has no alias.
    fn unaliased_name(
        &mut self,
        key: SessionKey,
        publish: &Publish<'_>,
    ) -> Result<Option<Rc<str>>, ReasonCode> {
        let Some(alias) = publish.properties.topic_alias() else {
            return Ok(None);
        };
        let maximum = self.settings_of(key).topic_alias_max;
        let entry = self.sessions.get_mut(key);
        let Some(connection) = entry.and_then(|entry| entry.connection.as_deref_mut()) else {
            return Ok(None);
        };
        let aliases = connection.inbound_aliases.get_or_insert_default();
        aliases.resolve(alias, publish.topic, maximum).map(Some)
    }

    fn expiry(&self, seconds: Option<u32>) -> Option<Expiry> {
        Some(Expiry {
            seconds: seconds?,
            received_at_ms: self.clock.unix_ms(),
        })
    }

    /// Checks the rules for a PUBLISH that do not depend on its topic.
    /// [MQTT-3.3.4-6]
    fn check_publish(&self, key: SessionKey, publish: &Publish<'_>) -> Result<(), ReasonCode> {
        let settings = match self.listeners_differ {
            true => self.settings_of(key),
            false => &self.engine.settings,
        };
        if publish.qos > settings.max_qos {
            return Err(ReasonCode::QosNotSupported);
        }
        if publish.retain && !self.retain_available() {
            return Err(ReasonCode::RetainNotSupported);
        }
        if publish.properties.has_subscription_identifier() {
            return Err(ReasonCode::ProtocolError);
        }
        Ok(())
    }

    /// Sends a publication along its route. With QoS 1 and 2, answers `reply_to` once all required destinations have
    /// stored it.
    pub(in crate::shard) fn publish(
        &mut self,
        publication: &Publication<'_>,
        route: &Route,
        from: Option<SessionKey>,
        reply_to: ReplyTo,
        pledge: Option<Rc<Pledge>>,
    ) {
        self.counters
            .add(counters::published(publication.origin), 1);
        if publication.qos != QoS::AtMostOnce && self.lacks_disk_space_for(publication.topic, route)
        {
            self.refuse_pending_ack(reply_to);
            return;
        }
        if let Some(unreleased) = &publication.unreleased {
            let places = route.places(self.engine.mailboxes.len());
            self.note_spread(&reply_to, unreleased, places);
        }
        let kept_before = self.journal_buffer.kept();
        self.deliver_local(publication, &route.own, from);
        self.keep_for_other_nodes(&route.unreachable, publication, &[]);
        let waits_for_others = needs_remote_ack(publication, route);
        let received = self.packet_id_to_journal(&reply_to);
        let is_ack_pending =
            waits_for_others || received.is_some() || self.journal_buffer.kept() != kept_before;
        let mut reply_to = Some(reply_to);
        let waiting = reply_to
            .take_if(|_| is_ack_pending)
            .map(|reply_to| self.defer_ack(reply_to));
        for (shard, lifetime) in route.others.shards.iter() {
            let waiting = waiting.filter(|_| lifetime > Lifetime::Connection);
            self.stage_for_shard(shard, publication, waiting);
        }
        for link in &route.links {
            self.stage_for_link(*link, publication, waiting);
        }
        let groups = &route.others.groups;
        let turn = if groups.is_empty() {
            0
        } else {
            route.advance_round_robin()
        };
        for (at, group) in groups.iter().enumerate() {
            let (publisher, topic) = (publication.publisher, publication.topic);
            let turn = turn.wrapping_add(at);
            let member = self.chosen_member(group, turn, publisher, topic);
            if let Some(member) = member {
                self.publish_to_member(publication, &group.name, member, waiting);
            }
        }
        if publication.retain {
            self.retain(publication, waiting, pledge);
        }
        let reason = if route.is_empty() {
            ReasonCode::NoMatchingSubscribers
        } else {
            ReasonCode::Success
        };
        if route.is_empty() {
            self.counters
                .add(counters::nonsubscribed(publication.origin), 1);
        }
        let mut is_staged = self.journal_buffer.kept() != kept_before;
        if let (Some(received), false) = (received, waits_for_others) {
            // The packet identifier goes into the same chunk as this shard's deliveries, so both reach the disk or
            // neither does.
            self.record_received(received);
            is_staged = true;
        }
        match (waiting, reply_to) {
            (Some(waiting), _) => {
                if is_staged {
                    self.defer_to_journal(waiting);
                }
                self.all_conditions_added(waiting, reason);
            }
            (None, Some(reply_to)) => self.answer(reply_to, reason),
            (None, None) => {}
        }
    }

    /// The session and packet identifier to journal, if this is a QoS 2 publish from a journaled session.
    fn packet_id_to_journal(&self, reply_to: &ReplyTo) -> Option<(SessionKey, u16)> {
        match reply_to {
            ReplyTo::Client {
                key,
                qos: QoS::ExactlyOnce,
                packet_id,
            } => {
                let journaled = self.sessions.get(*key).and_then(|entry| entry.journaled);
                journaled.map(|_| (*key, *packet_id))
            }
            _ => None,
        }
    }

    fn record_received(&mut self, (key, packet_id): (SessionKey, u16)) {
        let Some(entry) = self.sessions.get_mut(key) else {
            return;
        };
        if let Some(session) = entry.journaled
            && entry.session.inbound.note_recorded(packet_id)
        {
            self.journal_buffer
                .record(&Record::Received { session, packet_id });
        }
    }

    pub(in crate::shard) fn publish_to_member(
        &mut self,
        publication: &Publication<'_>,
        group: &str,
        member: &GroupMember,
        waiting: Option<usize>,
    ) {
        let packed_ids = [member.subscription_id.to_le_bytes()];
        let target = Target {
            client_id: &member.client_id,
            group,
            options: member.options,
            packed_ids: &packed_ids,
            sent_before: &[],
            kept_as: 0,
            asked_of: 0,
        };
        let directed = Publication {
            target: Some(target),
            // Members cannot detect a duplicate, because the original may have gone to another member.
            unreleased: None,
            ..*publication
        };
        let node: u64 = member.node.into();
        if node == self.engine.node_id {
            let shard = crate::ids::shard_of(&member.client_id, self.engine.mailboxes.len());
            if shard == self.id {
                self.deliver_directed(&directed);
            } else {
                self.stage_for_shard(shard, &directed, waiting);
            }
        } else {
            let link = self.link_index(node);
            self.stage_for_link(link, &directed, waiting);
        }
    }

    fn cached_route(&mut self, topic: &str) -> Option<Arc<Route>> {
        self.cache.get(topic)
    }

    /// Validates a topic name that is not in the cache, and looks up its route.
    /// [MQTT-3.3.2-2]
    fn first_route(&mut self, topic: &str) -> Result<Arc<Route>, ReasonCode> {
        if topic::validate_name(topic).is_err() {
            return Err(ReasonCode::TopicNameInvalid);
        }
        Ok(self.route(topic))
    }

    /// The route of a valid topic name, from the cache or else from the table.
    pub(in crate::shard) fn route(&mut self, topic: &str) -> Arc<Route> {
        if let Some(route) = self.cached_route(topic) {
            return route;
        }
        self.forward_backlog_in_order();
        let (engine, id, sessions) = (&self.engine, self.id, &mut self.sessions);
        let (journal_buffer, first_round_robin) =
            (&mut self.journal_buffer, self.first_round_robin);
        let route = self.cache.resolve(topic, |table| {
            let mut found =
                engine
                    .resolver()
                    .destinations(table, topic, id, engine.pending.matching(topic));
            let own = std::mem::take(&mut found.own)
                .into_iter()
                .filter_map(|subscriber| {
                    crate::shard::deliver::subscriber::own_subscriber(
                        sessions,
                        table,
                        engine,
                        journal_buffer,
                        subscriber,
                    )
                })
                .collect();
            let links = found
                .nodes
                .iter()
                .map(|node| engine.links.place_of((*node).into()))
                .collect();
            let unreachable = match journal_buffer.journal() {
                Some(_) => engine.resolver().unreachable(table, topic),
                None => Vec::new(),
            };
            Route::new(own, found, links, unreachable, first_round_robin)
        });
        // Start each new route at the next member, so that round-robin works even if no topic is used twice.
        self.first_round_robin =
            first_round_robin.wrapping_add(usize::from(!route.others.groups.is_empty()));
        self.refresh_links();
        route
    }

    /// Publishes an encoded message from the HTTP API, after `delay_seconds`.
    pub(crate) fn publish_for_admin(
        &mut self,
        frame: &[u8],
        delay_seconds: u32,
        answer: oneshot::Sender<crate::shard::PublishOutcome>,
    ) {
        // The broker never encodes an invalid frame. Dropping `answer` reports the failure.
        let Ok((mut publication, _)) = Publication::parse(frame) else {
            return;
        };
        if publication.retain
            && let Err(why) = self.may_retain(&Candidate::from(&publication))
        {
            // With a full disk, system messages are still published, without RETAIN: monitoring needs them then.
            if publication.origin != Origin::System || why != NotRetained::DiskFull {
                let _ = answer.send(crate::shard::PublishOutcome::NotRetained(why));
                return;
            }
            publication.retain = false;
        }
        if delay_seconds > 0 {
            self.delay(&publication, delay_seconds, ReplyTo::Admin(answer));
            return;
        }
        let pledge = publication.retain.then(|| self.pledge());
        let route = self.route(publication.topic);
        self.notify_publish_of(&publication);
        self.publish(&publication, &route, None, ReplyTo::Admin(answer), pledge);
    }
}

/// Whether the acknowledgement may have to wait for another shard, another node or the table.
fn needs_remote_ack(publication: &Publication<'_>, route: &Route) -> bool {
    let others = publication.retain
        || !route.links.is_empty()
        || !route.others.groups.is_empty()
        || route
            .others
            .shards
            .iter()
            .any(|(_, lifetime)| lifetime > Lifetime::Connection);
    publication.qos != QoS::AtMostOnce && others
}
