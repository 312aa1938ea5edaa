//! A client's PUBLISH on mosquitto's control topics. It can hold passwords, so it is never routed, stored or reported,
//! even if it is refused.

use super::{
    Publishing,
    packet_id::PacketIdUse,
    pending_acks::{Condition, ReplyTo},
};
use crate::{
    node::{
        control_topics::CONTROL_TOPIC,
        engine::{
            Engine,
            control::{Acknowledge, ControlOutcome, ControlRequest},
        },
        mailbox::Mail,
    },
    session::entries::SessionKey,
    shard::policy::requests::PublishDecision,
};
use raftmq_mqtt::codec::{Publish, QoS, ReasonCode, Version};

impl Publishing<'_> {
    /// `written` is the topic name as the client has sent it, and `publish` has it after delay, prefix and rewriting.
    /// Only a PUBLISH that names the topic of requests in both is a request. RETAIN has no effect.
    #[cold]
    pub(super) fn control_packet(
        &mut self,
        key: SessionKey,
        publish: &Publish<'_>,
        written: &str,
    ) -> Result<(), ReasonCode> {
        let publish = &Publish {
            retain: false,
            ..*publish
        };
        self.check_publish(key, publish)?;
        let is_request = written == CONTROL_TOPIC && publish.topic == CONTROL_TOPIC;
        let refusal = match self.policy(key).admit_publish(publish) {
            PublishDecision::Accepted if is_request => None,
            PublishDecision::Refused(reason) => Some(reason),
            _ => Some(ReasonCode::NotAuthorized),
        };
        let Some(entry) = self.deliverer.sessions.get(key) else {
            return Ok(());
        };
        let Some(connection) = entry.connection.as_deref() else {
            return Ok(());
        };
        let (version, identity) = (connection.version, &connection.identity);
        if let Some(reason) = refusal {
            // Before MQTT 5 an acknowledgement would claim success. A bridge would repeat the message for ever.
            if version != Version::V5
                && publish.qos != QoS::AtMostOnce
                && !connection.listener.is_internal
            {
                return Err(reason);
            }
            return match self.accept_packet_id(key, publish)? {
                PacketIdUse::Fresh => self.refuse_publish(key, publish, reason),
                PacketIdUse::Known => Ok(()),
            };
        }
        let mut request = ControlRequest {
            client_id: entry.client_id.clone(),
            user_name: identity.user_name.clone(),
            login_version: identity.login_version(),
            ip: identity.peer.ip(),
            payload: publish.payload.to_vec(),
            acknowledge: None,
        };
        if self.accept_packet_id(key, publish)? == PacketIdUse::Known {
            return Ok(());
        }
        request.acknowledge = publish.packet_id.map(|packet_id| {
            let reply_to = ReplyTo::Client {
                key,
                qos: publish.qos,
                packet_id: packet_id.get(),
            };
            self.later_acknowledgement(reply_to, version)
        });
        match self.engine.control.get() {
            Some(service) => service.submit(self.engine, request),
            None => request.finish(self.engine, None, ControlOutcome::Dropped),
        }
        Ok(())
    }

    /// Holds the acknowledgement back until the request has run, so that it never confirms one that is then dropped.
    fn later_acknowledgement(&mut self, reply_to: ReplyTo, version: Version) -> Acknowledge {
        let open = self.acknowledger().defer(reply_to);
        let shard = self.deliverer.id.index();
        Box::new(move |engine: &Engine, outcome| {
            engine.mailboxes[shard].put(Mail::Run(Box::new(move |shard| {
                let mut shard = shard.lock();
                let mut publishing = shard.publishing();
                match outcome {
                    ControlOutcome::Executed => {
                        publishing.all_conditions_added(open, ReasonCode::Success)
                    }
                    ControlOutcome::NotAuthorized if version == Version::V5 => {
                        publishing.all_conditions_added(open, ReasonCode::NotAuthorized);
                    }
                    _ => publishing.resolve_condition(open.into_condition(), Condition::Refused),
                }
            })));
        })
    }
}
