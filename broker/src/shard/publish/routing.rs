//! Routes publications that originate in this shard: from its clients, from the HTTP API, or as wills.

use super::{
    packet_id::PacketIdUse,
    pending_acks::ReplyTo,
    read_barrier::NotPublished,
    retain::{Candidate, NotRetained},
    route::{Lanes, Route},
};
use crate::{
    metrics::counters,
    router::GroupMember,
    shard::{Shard, policy::access::PublishDecision, sessions::SessionKey},
};
use raftmq_mqtt::{
    codec::{Publish, QoS, ReasonCode},
    publication::{Expiry, Origin, Publication, Target},
    topic,
};
use raftmq_store::{Pledge, queues::Source};
use std::{rc::Rc, sync::Arc};
use tokio::sync::oneshot;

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
        let route = match self.cache.get(publish.topic) {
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
        let reason = match route.is_empty() {
            true => {
                self.counters
                    .add(counters::nonsubscribed(publication.origin), 1);
                ReasonCode::NoMatchingSubscribers
            }
            false => ReasonCode::Success,
        };
        let is_acknowledged = publication.qos != QoS::AtMostOnce;
        if is_acknowledged
            && self.needs_queues(publication.topic, publication.qos, route, &reply_to)
        {
            return self.publish_replicated(publication, route, from, reply_to, pledge, reason);
        }
        let waits =
            publication.retain || !route.lanes.links.is_empty() || !route.others.groups.is_empty();
        let mut reply_to = Some(reply_to);
        let waiting = reply_to
            .take_if(|_| is_acknowledged && waits)
            .map(|reply_to| self.defer_ack(reply_to));
        self.deliver_local(publication, &route.own, from);
        self.stage(publication, &route.lanes, waiting);
        if !route.others.groups.is_empty() {
            self.publish_to_groups(publication, route, Source::Unchecked, waiting);
        }
        if publication.retain {
            self.retain(publication, waiting, pledge);
        }
        match (waiting, reply_to) {
            (Some(waiting), _) => self.all_conditions_added(waiting, reason),
            (None, Some(reply_to)) => self.answer(reply_to, reason),
            (None, None) => {}
        }
    }

    /// Stages a publication for other shards and nodes.
    #[inline]
    pub(super) fn stage(
        &mut self,
        publication: &Publication<'_>,
        lanes: &Lanes,
        waiting: Option<usize>,
    ) {
        for shard in &lanes.shards {
            self.stage_for_shard(*shard, publication);
        }
        for link in &lanes.links {
            self.stage_for_link(*link, publication, waiting);
        }
    }

    pub(super) fn publish_to_groups(
        &mut self,
        publication: &Publication<'_>,
        route: &Route,
        source: Source,
        waiting: Option<usize>,
    ) {
        for (group, turn) in route.group_turns() {
            if let Some(member) =
                self.chosen_member(group, turn, publication.publisher, publication.topic)
            {
                self.publish_to_member(publication, &group.name, member, source, waiting);
            }
        }
    }

    pub(in crate::shard) fn publish_to_member(
        &mut self,
        publication: &Publication<'_>,
        group: &str,
        member: &GroupMember,
        source: Source,
        waiting: Option<usize>,
    ) {
        if member.is_queued() && publication.qos != QoS::AtMostOnce {
            member.append_target(group, publication, &mut self.records.targets);
            return self.propose_message(
                source,
                publication,
                waiting.filter(|_| !member.recipient.in_memory),
            );
        }
        let packed_ids = [member.subscription_id.to_le_bytes()];
        let target = Target {
            client_id: &member.client_id,
            group,
            options: member.options,
            packed_ids: &packed_ids,
        };
        let directed = Publication {
            target: Some(target),
            ..*publication
        };
        let node: u64 = member.node.into();
        if node == self.engine.node_id {
            let shard = crate::ids::shard_of(&member.client_id, self.engine.mailboxes.len());
            if shard == self.id {
                self.deliver_directed(&directed);
            } else {
                self.stage_for_shard(shard, &directed);
            }
        } else if !member.is_stranded {
            let link = self.link_index(node);
            self.stage_for_link(link, &directed, waiting);
        }
    }

    /// Validates a topic name that is not in the cache, and looks up its route.
    /// [MQTT-3.3.2-2]
    fn first_route(&mut self, topic: &str) -> Result<Arc<Route>, ReasonCode> {
        if topic::validate_name(topic).is_err() {
            return Err(ReasonCode::TopicNameInvalid);
        }
        Ok(self.route(topic))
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
