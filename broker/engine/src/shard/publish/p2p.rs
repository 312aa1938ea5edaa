//! Messages of `rmqtt-p2p-messaging`, whose topic name addresses one client.
//!
//! Their route has one share group without a name, and the receiver is its only member. So links, queues and QoS 2
//! treat them like any job of a group. The frame keeps its target also in the queues, which tells the receiver's shard
//! to ask the rules for subscriptions. No stream captures such a message, and it is never retained.

use super::{
    Publishing, packet::NotPublished, packet_id::PacketIdUse, pending_acks::ReplyTo,
    pledged_route::PledgedRoute, route::Route,
};
use crate::{
    access::receivers::permitted,
    node::{
        control_topics::is_control,
        router::{Addressee, GroupMember, P2P_OPTIONS, p2p_member},
    },
    session::entries::SessionKey,
    shard::policy::requests::PublishDecision,
};
use raftmq_mqtt::{
    codec::{Publish, ReasonCode},
    publication::{Origin, Publication, Target},
    topic,
};
use std::sync::Arc;

/// Marks a publication for one client.
pub(crate) fn target_of(receiver: &str) -> Target<'_> {
    Target {
        client_id: receiver,
        group: "",
        options: P2P_OPTIONS,
        packed_ids: &[],
    }
}

impl Publishing<'_> {
    /// The receiver and the topic, if the plugin is loaded and the name has its form.
    #[inline(always)]
    pub(crate) fn p2p_address<'n>(&self, name: &'n str) -> Option<(&'n str, &'n str)> {
        self.extensions.p2p?.split(name)
    }

    /// Like `publish_packet`. The access rules see the topic without the receiver.
    #[cold]
    #[inline(never)]
    pub(super) fn p2p_packet(
        &mut self,
        key: SessionKey,
        publish: &Publish<'_>,
        (receiver, name): (&str, &str),
        delay_seconds: u32,
    ) -> Result<(), NotPublished> {
        let topic = self.policy(key).rewritten_name(name);
        let publish = &Publish {
            topic: &topic,
            retain: false,
            ..*publish
        };
        // [MQTT-3.3.2-2]
        if [receiver, name, &topic]
            .iter()
            .any(|part| topic::validate_name(part).is_err())
        {
            return Err(ReasonCode::TopicNameInvalid.into());
        }
        self.check_publish(key, publish)?;
        // The table would publish a delayed message to all subscribers.
        if delay_seconds > 0
            || is_control(&topic)
            || !self.policy(key).settings().allows_levels(&topic)
        {
            return Ok(self.refuse_name(key, publish)?);
        }
        self.consult_server(key, publish)?;
        let Some(publisher) = self
            .deliverer
            .sessions
            .get(key)
            .map(|entry| entry.client_id.clone())
        else {
            return Ok(());
        };
        if self.accept_packet_id(key, publish)? == PacketIdUse::Known {
            return Ok(());
        }
        // All other decisions concern RETAIN.
        if let PublishDecision::Refused(reason) = self.policy(key).admit_publish(publish) {
            return Ok(self.refuse_publish(key, publish, reason)?);
        }
        let properties = self.properties_of(key, publish);
        let publication = Publication {
            topic: &topic,
            payload: publish.payload,
            properties: &properties,
            qos: publish.qos,
            retain: false,
            expiry: self.expiry(publish.properties.message_expiry_interval()),
            origin: if self.policy(key).is_own_client() {
                Origin::Bridge
            } else {
                Origin::Client
            },
            publisher: &publisher,
            target: Some(target_of(receiver)),
        };
        self.deliverer
            .reporter()
            .notify_publish(key, publish, &publication);
        let reply_to = ReplyTo::Client {
            key,
            qos: publish.qos,
            packet_id: publish.packet_id.map_or(0, |id| id.get()),
        };
        self.publish_p2p(&publication, receiver, reply_to);
        Ok(())
    }

    /// Sends a publication to one client. Its target names the receiver, and its topic no longer does.
    pub(super) fn publish_p2p(
        &mut self,
        publication: &Publication<'_>,
        receiver: &str,
        reply_to: ReplyTo,
    ) {
        let route = PledgedRoute::unretained(self.p2p_route(receiver, publication.topic));
        self.publish(publication, route, None, reply_to);
    }

    /// Empty if the client has no session, or certainly may not receive the topic.
    pub(crate) fn p2p_route(&mut self, receiver: &str, topic: &str) -> Arc<Route> {
        let table = self.engine.store.table().read();
        self.routes.refresh();
        let member = p2p_member(&table, receiver);
        drop(table);
        let may_receive = |member: &GroupMember| {
            !permitted(
                self.engine,
                self.extensions,
                topic,
                vec![Addressee::from(member)],
            )
            .is_empty()
        };
        Arc::new(Route::to_member(topic, member.filter(may_receive)))
    }
}
