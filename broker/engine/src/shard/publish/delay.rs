//! Stores delayed messages in the replicated table, and publishes them when they are due.

use super::{
    Publishing,
    packet::user_of,
    packet_id::PacketIdUse,
    pending_acks::{Condition, ReplyTo},
};
use crate::{
    durable::parked::Gate,
    node::{ids::AckId, stored::publication_of},
    session::entries::SessionKey,
    shard::proposals::Continuation,
};
use raftmq_mqtt::{
    codec::{Publish, QoS, ReasonCode, Version},
    publication::{Origin, Publication},
    topic::{DelayedName, DelayedNameError},
};
use raftmq_proto::v1;
use raftmq_store::{
    ProposeError,
    table::{DelayedMessage, Outcome},
};
use raftmq_telemetry::counters::LossReason;
use raftmq_telemetry::log_limit::LogLimit;
use tokio::sync::oneshot;

static NOT_STORED: LogLimit = LogLimit::new(1);

impl Publishing<'_> {
    /// Splits a topic name into the target topic and the delay in seconds, which is 0 for an ordinary name.
    pub(crate) fn undelayed_name<'n>(
        &self,
        name: &'n str,
    ) -> Result<(&'n str, u32), DelayedNameError> {
        if !self.engine.settings.delayed_publish {
            return Ok((name, 0));
        }
        match DelayedName::parse(name) {
            None => Ok((name, 0)),
            Some(parsed) => parsed.map(|name| (name.topic, name.seconds)),
        }
    }

    /// Whether the PUBLISH needs a command for the table.
    #[inline]
    pub(crate) fn changes_table(&self, key: SessionKey, publish: &Publish<'_>) -> bool {
        publish.retain || self.asks_for_delay(key, publish) || self.is_kept_birth(key, publish)
    }

    fn asks_for_delay(&self, key: SessionKey, publish: &Publish<'_>) -> bool {
        let name = self.known_name(key, publish);
        name.is_some_and(DelayedName::is_one)
    }

    /// The topic name of a PUBLISH, or the name currently mapped to its alias.
    pub(crate) fn known_name<'n>(
        &'n self,
        key: SessionKey,
        publish: &Publish<'n>,
    ) -> Option<&'n str> {
        if !publish.topic.is_empty() {
            return Some(publish.topic);
        }
        let connection = self.deliverer.sessions.get(key)?.connection.as_deref()?;
        let aliases = connection.inbound_aliases()?;
        aliases.get(publish.properties.topic_alias()?)
    }

    /// Refuses a PUBLISH with a malformed `$delayed` topic name. MQTT 5 carries the reason code in the acknowledgement.
    /// With QoS 0 or an older version, the connection is closed.
    pub(super) fn refuse_name(
        &mut self,
        key: SessionKey,
        publish: &Publish<'_>,
    ) -> Result<(), ReasonCode> {
        let reason = ReasonCode::TopicNameInvalid;
        let entry = self.deliverer.sessions.get(key);
        let connection = entry.and_then(|entry| entry.connection.as_deref());
        let has_refusal_code =
            connection.is_some_and(|connection| connection.version == Version::V5);
        let is_bridge = connection.is_some_and(|connection| connection.listener.is_internal);
        if !is_bridge && (!has_refusal_code || publish.qos == QoS::AtMostOnce) {
            return Err(reason);
        }
        match self.accept_packet_id(key, publish)? {
            PacketIdUse::Fresh => self.refuse_publish(key, publish, reason),
            PacketIdUse::Known => Ok(()),
        }
    }

    /// Proposes a delayed message, and answers `reply_to` when the table has decided.
    pub(crate) fn delay(&mut self, publication: &Publication<'_>, seconds: u32, reply_to: ReplyTo) {
        let publisher = self
            .persistent_publisher(&reply_to)
            .filter(|_| publication.qos == QoS::ExactlyOnce);
        let client = reply_to.client();
        let owner = if publication.retain {
            self.owner_of(client)
        } else {
            String::new()
        };
        let ack = match reply_to {
            ReplyTo::Client {
                qos: QoS::AtMostOnce,
                ..
            } => None,
            reply_to => Some(self.acknowledger().defer(reply_to).into_condition()),
        };
        let has_streams = self.engine.store.table().read().has_streams();
        let user = user_of(self.deliverer.sessions, client, self.caller).to_owned();
        // A stream takes each message that is due, so this is the last time at which it can refuse.
        let is_refused = has_streams && publication.qos != QoS::AtMostOnce && {
            let route = self.route(publication.topic);
            self.is_refused_by_stream(publication, &route, client)
        };
        if is_refused || self.engine.is_disk_full() {
            return self.delayed(ack, publication.publisher, Condition::Refused);
        }
        if let Some((publisher, ack)) = publisher.zip(ack) {
            let draft = self.deliverer.records.draft(publication);
            let record = draft.into_record(publisher.source(), self.clock.steady_ms());
            self.park(publisher, record, ack, Gate::Table);
        }
        let due_ms = self
            .clock
            .steady_ms()
            .saturating_add(u64::from(seconds) * 1_000);
        let max = self.engine.settings.delayed_messages_max;
        let op = delay_publish(publication, (owner, user), due_ms, max);
        let publisher = publication.publisher.into();
        self.propose(op, Continuation::Delay { ack, publisher });
    }

    /// Answers the publisher of a delayed message when the table has decided.
    pub(crate) fn delay_decided(
        &mut self,
        ack: Option<AckId>,
        publisher: &str,
        decision: Option<Result<Outcome, ProposeError>>,
    ) {
        if let Some(Err(error)) = &decision
            && let Some(left_out) = NOT_STORED.admit(self.clock.now)
        {
            let left_out = Some(left_out).filter(|count| *count > 0);
            tracing::warn!(%error, left_out, "the cluster could not store a delayed message");
        }
        match decision {
            Some(Ok(Outcome::Delayed)) => self.delayed(ack, publisher, Condition::Met),
            failure => self.delayed(ack, publisher, Condition::of_failure(&failure)),
        }
    }

    /// Resolves the pending acknowledgement of a delayed message. Without one, counts a failure as a dropped message.
    fn delayed(&mut self, ack: Option<AckId>, publisher: &str, outcome: Condition) {
        match (ack, outcome) {
            (Some(ack), outcome) => self.table_decided(ack, outcome),
            (None, Condition::Refused | Condition::Unknown) => {
                self.deliverer
                    .count_loss(publisher, None, LossReason::NotStored, 1)
            }
            (None, Condition::Met) => {}
        }
    }

    /// Publishes a due message that the table has assigned to this node.
    pub(crate) fn publish_delayed(
        &mut self,
        delayed: &DelayedMessage,
        answer: oneshot::Sender<super::pending_acks::PublishOutcome>,
    ) {
        let origin = match delayed {
            delayed if delayed.is_will => Origin::Will,
            delayed if delayed.by_api => Origin::Admin,
            _ => Origin::Client,
        };
        // The broker never stores an invalid QoS. Dropping `answer` reports the failure.
        let Some(publication) = publication_of(&delayed.message, origin) else {
            return;
        };
        let now_ms = self.clock.steady_ms();
        let expiry = publication.expiry;
        if expiry.is_some_and(|expiry| expiry.remaining_seconds(now_ms).is_none()) {
            let (publisher, topic) = (publication.publisher, Some(publication.topic));
            self.deliverer
                .count_loss(publisher, topic, LossReason::Expired, 1);
            let _ = answer.send(super::pending_acks::PublishOutcome::Kept);
            return;
        }
        let route = self.pledged_route(&publication);
        self.deliverer.reporter().notify_publish_of(&publication);
        let from = route
            .get()
            .publisher_session(&publication, self.deliverer.sessions);
        let owned_at = self.deliverer.output.begin_relay();
        self.owner_of_delayed = Some(delayed.message.owner.as_str().into());
        self.publish(&publication, route, from, ReplyTo::Delayed(answer));
        self.owner_of_delayed = None;
        self.deliverer.output.owns_clients_at(owned_at);
    }
}

fn delay_publish(
    publication: &Publication<'_>,
    (owner, user): (String, String),
    due_ms: u64,
    messages_max: u64,
) -> v1::Op {
    let message = v1::Message {
        topic: publication.topic.to_owned(),
        payload: publication.payload.to_vec().into(),
        qos: u32::from(publication.qos.number()),
        retain: publication.retain,
        properties: publication.properties.to_vec().into(),
        expiry_seconds: publication.expiry.map(|expiry| expiry.seconds),
        client_id: publication.publisher.to_owned(),
        received_at_ms: due_ms,
        owner,
    };
    v1::Op {
        kind: Some(v1::op::Kind::DelayPublish(v1::DelayPublish {
            message: Some(message),
            due_ms,
            messages_max,
            by_api: publication.origin == Origin::Admin,
            user,
        })),
    }
}
