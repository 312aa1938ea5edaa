//! Checks a client's PUBLISH, and turns it into a publication.

use super::{Publishing, packet_id::PacketIdUse, pending_acks::ReplyTo};
use crate::{
    node::control_topics::is_control,
    observe::denials::Denied,
    session::entries::{SessionKey, Sessions},
    shard::policy::{
        requests::PublishDecision,
        retain_limits::{ignores_retain, retain_available},
    },
};
use raftmq_mqtt::{
    codec::{Publish, QoS, ReasonCode},
    publication::{Expiry, Origin, Publication},
};
use raftmq_telemetry::counters::{LossReason, Metric};
use std::sync::Arc;

/// Why a PUBLISH was not handled.
pub(crate) enum NotPublished {
    /// The caller must close the connection with this reason.
    Refused(ReasonCode),
    /// The PUBLISH must wait at the read barrier first.
    NeedsReadBarrier,
    /// The PUBLISH waits for the access server.
    AwaitsServer,
    /// The message has QoS 0, and is counted as lost.
    Dropped,
}

impl From<ReasonCode> for NotPublished {
    fn from(reason: ReasonCode) -> NotPublished {
        NotPublished::Refused(reason)
    }
}

impl Publishing<'_> {
    /// Handles a client's PUBLISH. `client_id` keeps the client's identifier for the next packets of the same read.
    pub(crate) fn publish_packet(
        &mut self,
        key: SessionKey,
        publish: &Publish<'_>,
        client_id: &mut Option<Arc<str>>,
    ) -> Result<(), NotPublished> {
        if publish.qos == QoS::ExactlyOnce {
            self.take_fingerprint(key, publish);
        }
        let named = match self.unaliased_name(key, publish) {
            Ok(named) => named,
            Err(reason) => return Ok(self.refuse_alias(key, publish, reason)?),
        };
        let written = named.as_deref().unwrap_or(publish.topic);
        let Ok((name, delay_seconds)) = self.undelayed_name(written) else {
            return Ok(self.refuse_name(key, publish)?);
        };
        if let Some(address) = self.p2p_address(name) {
            return self.p2p_packet(key, publish, address, delay_seconds);
        }
        let topic = self.policy(key).rewritten_name(name);
        let publish = &Publish {
            topic: &topic,
            retain: publish.retain && !ignores_retain(self.engine, self.extensions),
            ..*publish
        };
        if is_control(name) || is_control(publish.topic) {
            return Ok(self.control_packet(key, publish, written)?);
        }
        if self.limits_levels && !self.policy(key).settings().allows_levels(publish.topic) {
            // The remote broker of a bridge would repeat the message for ever.
            return match self.policy(key).is_own_client() {
                true => Ok(self.refuse_name(key, publish)?),
                false => Err(ReasonCode::TopicNameInvalid.into()),
            };
        }
        if self.extensions.access_server.is_some() {
            self.consult_server(key, publish)?;
        }
        let route = self.pledged_route_of_packet(key, publish)?;
        self.check_publish(key, publish)?;
        let Some(entry) = self.deliverer.sessions.get(key) else {
            return Ok(());
        };
        let client_id = &*client_id.get_or_insert_with(|| entry.client_id.clone());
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
                self.deliverer
                    .count_loss(client_id, Some(publish.topic), LossReason::NotStored, 1);
                self.delete_retained(publish.topic, Some(key), client_id);
                false
            }
            PublishDecision::Refused(reason) => {
                return Ok(self.refuse_publish(key, publish, reason)?);
            }
            PublishDecision::NotKept => {
                let route = self.route(publish.topic);
                match self.needs_queues(publish.topic, publish.qos, &route, &reply_to) {
                    true => self.refuse_durable(reply_to),
                    false => self.refuse_pending_ack(reply_to),
                }
                return Ok(());
            }
        };
        // The table and the plugins get copies of the identifier, which the packet does not contain.
        self.deliverer.output.turn.charge_staged(client_id.len());
        let collected;
        let publication = Publication {
            topic: publish.topic,
            payload: publish.payload,
            properties: match publish.properties.forwardable() {
                Some(bytes) if !self.engine.settings.adds_publisher_properties => bytes,
                _ => {
                    collected = self.properties_of(key, publish);
                    self.deliverer.output.turn.charge_staged(collected.len());
                    &collected
                }
            },
            qos: publish.qos,
            retain,
            expiry: self.expiry(publish.properties.message_expiry_interval()),
            origin,
            publisher: client_id,
            target: None,
        };
        if delay_seconds > 0 {
            self.delay(&publication, delay_seconds, reply_to);
            return Ok(());
        }
        self.deliverer
            .reporter()
            .notify_publish(key, publish, &publication);
        self.publish(&publication, route, Some(key), reply_to);
        self.keep_birth(&publication, Some(key));
        Ok(())
    }

    /// Resolves the packet's topic alias to a topic name. Returns `None` if the packet has no alias.
    fn unaliased_name(
        &mut self,
        key: SessionKey,
        publish: &Publish<'_>,
    ) -> Result<Option<Arc<str>>, ReasonCode> {
        let Some(alias) = publish.properties.topic_alias() else {
            return Ok(None);
        };
        let maximum = self.policy(key).settings().topic_alias_max;
        let entry = self.deliverer.sessions.get_mut(key);
        let Some(connection) = entry.and_then(|entry| entry.connection.as_deref_mut()) else {
            return Ok(None);
        };
        let aliases = connection.extras().inbound_aliases.get_or_insert_default();
        let name = aliases.resolve(alias, publish.topic, maximum)?;
        self.deliverer.output.turn.charge_staged(name.len());
        Ok(Some(name))
    }

    /// Handles a PUBLISH whose alias is not valid. Paho for Java resends a message with only the alias of its previous
    /// connection, and would do so after each disconnect. So such a message is refused alone. Paho gives it up after 0x80
    /// (Unspecified error), but not after a more exact code.
    #[cold]
    fn refuse_alias(
        &mut self,
        key: SessionKey,
        publish: &Publish<'_>,
        reason: ReasonCode,
    ) -> Result<(), ReasonCode> {
        let client_id = self
            .deliverer
            .sessions
            .get(key)
            .ok_or(reason)?
            .client_id
            .clone();
        let table = self.engine.store.table().read();
        // The client also resends if its session has expired here, or if the maximum of aliases is lower by now.
        let may_resend = table
            .session(&client_id)
            .is_some_and(|session| !session.clean_start);
        drop(table);
        if !(may_resend
            && publish.dup
            && publish.qos != QoS::AtMostOnce
            && publish.topic.is_empty())
        {
            return Err(reason);
        }
        if self.accept_packet_id(key, publish)? == PacketIdUse::Known {
            return Ok(());
        }
        self.deliverer
            .count_loss(&client_id, None, LossReason::UnknownAlias, 1);
        self.refuse_publish(key, publish, ReasonCode::UnspecifiedError)
    }

    pub(super) fn expiry(&self, seconds: Option<u32>) -> Option<Expiry> {
        Some(Expiry {
            seconds: seconds?,
            received_at_ms: self.clock.steady_ms(),
        })
    }

    /// Checks the rules for a PUBLISH that do not depend on its route.
    /// [MQTT-3.3.4-6]
    pub(super) fn check_publish(
        &self,
        key: SessionKey,
        publish: &Publish<'_>,
    ) -> Result<(), ReasonCode> {
        let settings = match self.listeners_differ {
            true => self.policy(key).settings(),
            false => &self.engine.settings,
        };
        if publish.qos > settings.max_qos {
            return Err(ReasonCode::QosNotSupported);
        }
        if publish.retain && !retain_available(self.engine, self.extensions) {
            return Err(ReasonCode::RetainNotSupported);
        }
        if publish.properties.has_subscription_identifier() {
            return Err(ReasonCode::ProtocolError);
        }
        // The remote broker of a bridge would repeat the message for ever.
        if settings.refuses_text(publish.topic, publish.properties.properties().as_bytes())
            && !self.policy(key).is_own_client()
        {
            return Err(ReasonCode::MalformedPacket);
        }
        Ok(())
    }

    /// The client may not learn of it: QoS 0 has no answer, and MQTT 3.1.1 gets a plain PUBACK.
    #[cold]
    fn count_denied(&mut self, key: SessionKey, publish: &Publish<'_>) {
        let Some(entry) = self.deliverer.sessions.get(key) else {
            return;
        };
        let is_repeat = self
            .deliverer
            .reports
            .has_denied_publish(&entry.client_id, publish.topic);
        let rule = (!is_repeat).then(|| self.policy(key).rule_for(publish).unwrap_or_default());
        let denied = Denied::of_publisher(publish.topic, rule.as_deref());
        self.deliverer
            .reports
            .count_denied(entry, denied, self.counters, self.clock);
    }

    /// Refuses a PUBLISH, with a reason code if the client's version has one. On `Err`, the caller must close the
    /// connection with that reason.
    /// 3.1.1 [MQTT-3.3.5-2]
    pub(crate) fn refuse_publish(
        &mut self,
        key: SessionKey,
        publish: &Publish<'_>,
        reason: ReasonCode,
    ) -> Result<(), ReasonCode> {
        if reason == ReasonCode::NotAuthorized {
            self.count_denied(key, publish);
        }
        if reason == ReasonCode::NotAuthorized && self.policy(key).disconnects_for(publish) {
            let entry = self.deliverer.sessions.get_mut(key);
            let packet_id = publish
                .packet_id
                .filter(|_| publish.qos == QoS::ExactlyOnce);
            if let Some((entry, packet_id)) = entry.zip(packet_id) {
                entry.session.inbound.forget(packet_id.get());
            }
            return Err(reason);
        }
        // QoS 0 has no acknowledgement that could carry the reason code (§3.3.2.3.2).
        if reason == ReasonCode::PayloadFormatInvalid
            && publish.qos == QoS::AtMostOnce
            && !self.policy(key).is_own_client()
        {
            return Err(reason);
        }
        self.counters.add(Metric::ClientPublishError, 1);
        let reply_to = ReplyTo::Client {
            key,
            qos: publish.qos,
            packet_id: publish.packet_id.map_or(0, |id| id.get()),
        };
        self.acknowledger().answer(reply_to, reason);
        Ok(())
    }
}

/// The user name that streams keep with the messages of a client or of a caller; empty: none.
pub(crate) fn user_of<'s>(
    sessions: &'s Sessions,
    client: Option<SessionKey>,
    caller: Option<&'s crate::access::caller::Caller>,
) -> &'s str {
    if let Some(caller) = caller {
        return caller.user_name();
    }
    let entry = client.and_then(|key| sessions.get(key));
    let connection = entry.and_then(|entry| entry.connection.as_deref());
    let user = connection.and_then(|connection| connection.identity.user_name.as_deref());
    user.unwrap_or_default()
}
