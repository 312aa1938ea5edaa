//! Proposes retained messages to the replicated table.

use super::{Publishing, pending_acks::Condition};
use crate::{
    access::caller::Caller,
    node::ids::AckId,
    session::entries::SessionKey,
    shard::proposals::{Continuation, Decision},
};
use raftmq_mqtt::{
    codec::QoS,
    publication::{Expiry, Origin, Publication},
};
use raftmq_proto::v1;
use raftmq_store::{
    Pledge, ProposeError,
    table::{Outcome, Refusal},
};
use raftmq_telemetry::counters::LossReason;
use raftmq_telemetry::log_limit::LogLimit;
use std::{sync::Arc, time::Instant};

/// Rate-limited, because every message fails while the cluster has no majority.
static NOT_STORED: LogLimit = LogLimit::new(1);

impl Publishing<'_> {
    /// How long a retained message may be kept, in seconds, given its own expiry.
    fn retained_expiry_seconds(&self, own: Option<u32>) -> Option<u32> {
        let limits = self.extensions.retain?;
        let max = limits
            .age_max
            .map(|age| u32::try_from(age.as_secs().max(1)).unwrap_or(u32::MAX));
        match (own, max) {
            (Some(own), Some(max)) => Some(own.min(max)),
            (own, max) => own.or(max),
        }
    }

    /// Deletes the topic's retained message, which is outdated when a newer message cannot be retained.
    /// [MQTT-3.3.1-5], 3.1.1 [MQTT-3.3.1-7]
    pub(super) fn delete_retained(
        &mut self,
        topic: &str,
        client: Option<SessionKey>,
        publisher: &str,
    ) {
        let pledge = Some(self.proposals.pledge(self.engine));
        let nothing = Publication {
            topic,
            payload: &[],
            properties: &[],
            qos: QoS::AtMostOnce,
            retain: true,
            expiry: None,
            origin: Origin::Client,
            publisher,
            target: None,
        };
        self.retain(&nothing, client, None, pledge);
    }

    /// Proposes the retained message; the publisher's acknowledgement waits for it.
    /// [MQTT-3.3.1-5], [MQTT-3.3.1-8]
    pub(crate) fn retain(
        &mut self,
        publication: &Publication<'_>,
        client: Option<SessionKey>,
        ack: Option<AckId>,
        pledge: Option<Arc<Pledge>>,
    ) {
        if let Some(ack) = ack {
            self.pending_acks.add_condition(ack);
        }
        let mut kept = *publication;
        let own = kept.expiry.map(|expiry| expiry.seconds);
        let received_at_ms = self.clock.steady_ms();
        kept.expiry = self.retained_expiry_seconds(own).map(|seconds| Expiry {
            seconds,
            received_at_ms,
        });
        let epoch = self
            .named_publisher(client)
            .map_or(0, |entry| entry.ownership.epoch());
        let owner = self.owner_of(client);
        let op = set_retained(&kept, owner, epoch, received_at_ms);
        self.propose(op, Continuation::Retain { ack, pledge });
    }

    /// The user for which a retained message of this client counts; empty: none.
    pub(super) fn owner_of(&self, client: Option<SessionKey>) -> String {
        let owner = match client {
            Some(key) => self.policy(key).retained_owner(),
            None => (self.owner_of_delayed.as_deref()).or(self.caller.map(Caller::user_name)),
        };
        owner.unwrap_or_default().to_owned()
    }

    /// Answers the publisher of a retained message when the table has decided.
    pub(crate) fn retain_decided(&mut self, ack: Option<AckId>, decision: Decision) {
        self.proposals.retained_decided();
        if let Some(Err(error)) = &decision {
            log_not_stored(error);
        }
        let is_beyond_limit =
            matches!(decision, Some(Ok(Outcome::Refused(Refusal::RetainedQuota))));
        if is_beyond_limit && ack.is_none_or(|ack| self.pending_acks.is_of_delayed(ack)) {
            self.deliverer
                .count_loss("", None, LossReason::NotStored, 1);
            // A delayed message that failed would be published again and again.
            if let Some(ack) = ack {
                self.table_decided(ack, Condition::Met);
            }
            return;
        }
        match (ack, decision) {
            (Some(ack), Some(Ok(Outcome::Retained))) => self.table_decided(ack, Condition::Met),
            (Some(ack), failure) => self.table_decided(ack, Condition::of_failure(&failure)),
            // Keeping the publisher's name until now would cost each retained message an allocation.
            (None, Some(Err(_))) => self
                .deliverer
                .count_loss("", None, LossReason::NotStored, 1),
            (None, _) => {}
        }
    }
}

fn log_not_stored(error: &ProposeError) {
    if let Some(left_out) = NOT_STORED.admit(Instant::now()) {
        let left_out = Some(left_out).filter(|count| *count > 0);
        tracing::warn!(%error, left_out, "the cluster could not store a retained message");
    }
}

fn set_retained(publication: &Publication<'_>, owner: String, epoch: u64, now_ms: u64) -> v1::Op {
    let message = v1::Message {
        topic: publication.topic.to_owned(),
        payload: publication.payload.to_vec().into(),
        qos: u32::from(publication.qos.number()),
        retain: true,
        properties: publication.properties.to_vec().into(),
        expiry_seconds: publication.expiry.map(|e| e.seconds),
        client_id: publication.publisher.to_owned(),
        received_at_ms: now_ms,
        owner,
    };
    v1::Op {
        kind: Some(v1::op::Kind::SetRetained(v1::SetRetained {
            message: Some(message),
            epoch,
        })),
    }
}
