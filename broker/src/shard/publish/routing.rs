//! Routes publications that originate in this shard: from its clients, from the HTTP API, or as wills.

use super::{
    packet_id::PacketIdUse,
    pending_acks::{AckId, OpenAck, ReplyTo},
    pledged_route::PledgedRoute,
    read_barrier::NotPublished,
    route::{Lanes, Route},
};
use crate::{
    ids::ShardId,
    metrics::counters,
    router::GroupMember,
    shard::{
        Shard,
        output::Full,
        policy::{
            access::PublishDecision,
            retain_limits::{Candidate, NotRetained},
        },
        sessions::SessionKey,
    },
};
use raftmq_api::counters::Metric;
use raftmq_mqtt::{
    codec::{Publish, QoS, ReasonCode},
    publication::{Expiry, Origin, Publication, Target},
    topic,
};
use raftmq_store::queues::Source;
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
        let topic = self.policy(key).rewritten_name(name);
        let publish = &Publish {
            topic: &topic,
            ..*publish
        };
        if self.limits_levels && !self.settings_of(key).allows_levels(publish.topic) {
            return Err(ReasonCode::TopicNameInvalid.into());
        }
        let route = self.pledged_route_of_packet(key, publish)?;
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
        let retain = match self.policy(key).admit_publish(publish) {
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
        self.reporter().notify_publish(key, publish, &publication);
        self.publish(&publication, route, Some(key), reply_to);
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
        route: PledgedRoute,
        from: Option<SessionKey>,
        reply_to: ReplyTo,
    ) {
        let (route, pledge) = route.into_parts();
        let route = &*route;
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
        let open = reply_to
            .take_if(|_| is_acknowledged && waits)
            .map(|reply_to| self.defer_ack(reply_to));
        let waiting = open.as_ref().map(OpenAck::id);
        if !route.own.is_empty() {
            self.deliverer()
                .deliver_local(publication, &route.own, from);
        }
        self.stage_for_lanes(publication, &route.lanes, waiting);
        if !route.others.groups.is_empty() {
            self.publish_to_groups(publication, route, Source::Unchecked, waiting);
        }
        if publication.retain {
            self.retain(publication, waiting, pledge);
        }
        match (open, reply_to) {
            (Some(open), _) => self.all_conditions_added(open, reason),
            (None, Some(reply_to)) => self.answer(reply_to, reason),
            (None, None) => {}
        }
    }

    /// Stages a publication for other shards and nodes.
    #[inline]
    pub(super) fn stage_for_lanes(
        &mut self,
        publication: &Publication<'_>,
        lanes: &Lanes,
        waiting: Option<AckId>,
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
        waiting: Option<AckId>,
    ) {
        for (group, member) in route.chosen_members(self.chooser(publication)) {
            self.publish_to_member(publication, &group.name, member, source, waiting);
        }
    }

    pub(in crate::shard) fn publish_to_member(
        &mut self,
        publication: &Publication<'_>,
        group: &str,
        member: &GroupMember,
        source: Source,
        waiting: Option<AckId>,
    ) {
        if member.is_queued() && publication.qos != QoS::AtMostOnce {
            let mut draft = self.records.draft(publication);
            draft.add_member(group, member);
            draft.stage(source, self.clock.unix_ms());
            if let Some(waiting) = waiting.filter(|_| !member.recipient.in_memory) {
                self.defer_to_queues(waiting);
            }
            return;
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
                self.deliverer().deliver_directed(&directed);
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
    pub(super) fn first_route(&mut self, topic: &str) -> Result<Arc<Route>, ReasonCode> {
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
        let route = self.pledged_route(&publication);
        self.reporter().notify_publish_of(&publication);
        self.publish(&publication, route, None, ReplyTo::Admin(answer));
    }

    #[inline]
    fn stage_for_shard(&mut self, shard: ShardId, publication: &Publication<'_>) {
        let routed_at = self.routes.routed_at();
        if let Err(Full(reason)) = self.output.stage_for_shard(shard, publication, routed_at) {
            self.deliverer().drop_unaddressed(publication, reason);
        }
    }

    /// The other node's confirmation becomes a condition of the pending acknowledgement `waiting`.
    #[inline]
    fn stage_for_link(
        &mut self,
        link: usize,
        publication: &Publication<'_>,
        waiting: Option<AckId>,
    ) {
        let routed_at = self.routes.routed_at();
        match (
            self.output.stage_for_link(link, publication, routed_at),
            waiting,
        ) {
            (Ok(position), Some(waiting)) => self.pending_acks.add_link(waiting, link, position),
            (Ok(_), None) => {}
            (Err(Full(reason)), _) => self.deliverer().drop_unaddressed(publication, reason),
        }
    }

    /// Refuses a PUBLISH, with a reason code if the client's version has one. On `Err`, the caller must close the
    /// connection with that reason.
    /// 3.1.1 [MQTT-3.3.5-2]
    pub(in crate::shard) fn refuse_publish(
        &mut self,
        key: SessionKey,
        publish: &Publish<'_>,
        reason: ReasonCode,
    ) -> Result<(), ReasonCode> {
        if reason == ReasonCode::NotAuthorized && self.policy(key).disconnects_for(publish) {
            let entry = self.sessions.get_mut(key);
            let packet_id = publish
                .packet_id
                .filter(|_| publish.qos == QoS::ExactlyOnce);
            if let Some((entry, packet_id)) = entry.zip(packet_id) {
                entry.session.inbound.forget(packet_id.get());
            }
            return Err(reason);
        }
        // QoS 0 has no acknowledgement that could carry the reason code (§3.3.2.3.2).
        if reason == ReasonCode::PayloadFormatInvalid && publish.qos == QoS::AtMostOnce {
            return Err(reason);
        }
        self.counters.add(Metric::ClientPublishError, 1);
        let reply_to = ReplyTo::Client {
            key,
            qos: publish.qos,
            packet_id: publish.packet_id.map_or(0, |id| id.get()),
        };
        self.answer(reply_to, reason);
        Ok(())
    }
}
