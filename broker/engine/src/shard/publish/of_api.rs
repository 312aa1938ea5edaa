//! Publishes a message that no MQTT connection has sent.

use super::{
    Publishing,
    p2p::target_of,
    pending_acks::{PublishOutcome, ReplyTo},
};
use crate::shard::policy::retain_limits::{Candidate, NotRetained, may_retain};
use raftmq_mqtt::{
    publication::{Origin, Publication},
    topic::sparkplug,
};
use tokio::sync::oneshot;

impl Publishing<'_> {
    /// Publishes an encoded message from the HTTP API, after `delay_seconds`.
    pub(crate) fn publish_for_admin(
        &mut self,
        frame: &[u8],
        delay_seconds: u32,
        answer: oneshot::Sender<PublishOutcome>,
    ) {
        // The broker never encodes an invalid frame. Dropping `answer` reports the failure.
        let Ok((publication, _)) = Publication::parse(frame) else {
            return;
        };
        let properties = self.properties_of_api(&publication);
        let publication = Publication {
            properties: properties.as_deref().unwrap_or(publication.properties),
            ..publication
        };
        let publication = match self.completed(publication, delay_seconds) {
            Ok(publication) => publication,
            Err(why) => {
                _ = answer.send(PublishOutcome::NotRetained(why));
                return;
            }
        };
        if delay_seconds > 0 {
            return self.delay(&publication, delay_seconds, ReplyTo::Admin(answer));
        }
        if let Some(target) = publication.target {
            self.report_of_api(&publication);
            return self.publish_p2p(&publication, target.client_id, ReplyTo::Admin(answer));
        }
        let route = self.pledged_route(&publication);
        self.report_of_api(&publication);
        self.publish(&publication, route, None, ReplyTo::Admin(answer));
        self.keep_birth(&publication, None);
    }

    /// The message's properties with those that name its publisher, if that is on.
    pub(crate) fn properties_of_api(&self, publication: &Publication<'_>) -> Option<Vec<u8>> {
        let other_bytes = publication.topic.len() + publication.payload.len();
        self.with_provenance(publication.properties, other_bytes, None)
    }

    /// The message with its p2p receiver, and with RETAIN as this node can keep it.
    pub(crate) fn completed<'p>(
        &self,
        mut publication: Publication<'p>,
        delay_seconds: u32,
    ) -> Result<Publication<'p>, NotRetained> {
        // The guard of `raftmq-sparkplug` sees only clients. An operator may delete a certificate.
        if self.extensions.keeps_births
            && !publication.payload.is_empty()
            && sparkplug::birth_of(publication.topic).is_some()
        {
            return Err(NotRetained::Certificate);
        }
        // The access rules have judged the topic of a user as it is.
        if self.caller.is_none()
            && delay_seconds == 0
            && let Some((receiver, topic)) = self.p2p_address(publication.topic)
        {
            publication.topic = topic;
            publication.retain = false;
            publication.target = Some(target_of(receiver));
        }
        let limits = self.extensions.retain.as_ref();
        if publication.retain
            && let Err(why) = may_retain(self.engine, limits, &Candidate::from(&publication))
        {
            // With a full disk or table, system messages are still published, without RETAIN: monitoring needs them then.
            if publication.origin != Origin::System || !why.is_temporary() {
                return Err(why);
            }
            publication.retain = false;
        }
        Ok(publication)
    }

    /// Tells plugins and watchers of the message.
    pub(crate) fn report_of_api(&mut self, publication: &Publication<'_>) {
        let mut reporter = self.deliverer.reporter();
        match self.caller {
            Some(caller) => reporter.notify_publish_by(caller, publication),
            None => reporter.notify_publish_of(publication),
        }
    }
}
