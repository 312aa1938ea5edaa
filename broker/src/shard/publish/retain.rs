//! Checks the limits for retained messages, and proposes the messages to the replicated table.

use crate::{
    engine::Engine,
    log_limit::LogLimit,
    plugin::RetainLimits,
    shard::{Shard, proposals::Continuation, sessions::SessionKey},
};
use raftmq_mqtt::{
    codec::{Publish, QoS},
    publication::{Expiry, Origin, Publication},
};
use raftmq_proto::v1;
use raftmq_store::{Pledge, ProposeError};
use std::{rc::Rc, time::Instant};

/// The encoding overhead of a command that carries a message: numeric fields and length prefixes.
const COMMAND_BYTES: usize = 128;

/// Rate-limited, because every message fails while the cluster has no majority.
static NOT_STORED: LogLimit = LogLimit::new(1);

/// Why a message may not be retained.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NotRetained {
    /// Retained messages are disabled on this node.
    #[error("this node retains no messages (mqtt.retain_available, rmqtt-retainer)")]
    Unavailable,
    /// The message exceeds this limit in bytes.
    #[error("it is too large to be retained: at most {0} bytes")]
    TooLarge(u64),
    /// The number of retained messages has reached this limit.
    #[error("there are {0} retained messages, as many as rmqtt-retainer allows")]
    TooMany(u64),
    /// The disk is nearly full.
    #[error("the disk of this node is nearly full")]
    DiskFull,
}

/// The properties of a message that decide whether it may be retained.
pub(crate) struct Candidate<'a> {
    topic: &'a str,
    payload_bytes: usize,
    /// The total size of topic, payload, properties and publisher.
    bytes: usize,
}

impl<'a> From<&Publication<'a>> for Candidate<'a> {
    fn from(publication: &Publication<'a>) -> Self {
        Candidate {
            topic: publication.topic,
            payload_bytes: publication.payload.len(),
            bytes: table_bytes(publication),
        }
    }
}

fn table_bytes(publication: &Publication<'_>) -> usize {
    publication.topic.len()
        + publication.payload.len()
        + publication.properties.len()
        + publication.publisher.len()
}

/// The table's limit for the total size of a message's topic, payload, properties and publisher.
fn table_bytes_max(engine: &Engine) -> usize {
    engine.store.op_bytes_max().saturating_sub(COMMAND_BYTES)
}

/// Checks that a retained or delayed message is small enough for the table.
///
/// # Errors
/// The limit in bytes, if the message exceeds it.
pub(crate) fn fits_table(engine: &Engine, publication: &Publication<'_>) -> Result<(), usize> {
    let max = table_bytes_max(engine);
    match table_bytes(publication) <= max {
        true => Ok(()),
        false => Err(max),
    }
}

/// Checks whether a message may be retained. Nodes that check concurrently can slightly exceed the limit on the count.
/// A refusal for size or count is reported to the operator, because the publisher may never learn of it.
///
/// # Errors
/// The reason why the message may not be retained.
pub(crate) fn may_retain(
    engine: &Engine,
    limits: Option<&RetainLimits>,
    message: &Candidate<'_>,
) -> Result<(), NotRetained> {
    let checked = check(engine, limits, message);
    if let Err(why @ (NotRetained::TooLarge(_) | NotRetained::TooMany(_))) = &checked {
        let bytes = message.payload_bytes;
        engine.not_retained.note(message.topic, bytes, why);
    }
    checked
}

fn check(
    engine: &Engine,
    limits: Option<&RetainLimits>,
    message: &Candidate<'_>,
) -> Result<(), NotRetained> {
    let Some(limits) = limits.filter(|_| engine.settings.retain_available) else {
        return Err(NotRetained::Unavailable);
    };
    // An empty payload deletes the retained message, so no limit applies.
    if message.payload_bytes == 0 {
        return Ok(());
    }
    if let Some(max) = limits.payload_bytes_max
        && message.payload_bytes as u64 > max
    {
        return Err(NotRetained::TooLarge(max));
    }
    let table_max = table_bytes_max(engine);
    if message.bytes > table_max {
        return Err(NotRetained::TooLarge(table_max as u64));
    }
    if engine.is_disk_full() {
        return Err(NotRetained::DiskFull);
    }
    let Some(max) = limits.messages_max else {
        return Ok(());
    };
    let table = engine.store.table().read();
    let count = table.counts(engine.node_id.into()).retained as u64;
    match count < max || table.retained(message.topic).is_some() {
        true => Ok(()),
        false => Err(NotRetained::TooMany(max)),
    }
}

impl Shard {
    /// See [`may_retain`].
    pub(in crate::shard) fn may_retain(&self, message: &Candidate<'_>) -> Result<(), NotRetained> {
        let extensions = self.extensions.get();
        may_retain(&self.engine, extensions.retain.as_ref(), message)
    }

    /// Whether the message of a client's PUBLISH may be retained.
    pub(in crate::shard) fn may_client_retain(
        &self,
        key: SessionKey,
        publish: &Publish<'_>,
    ) -> Result<(), NotRetained> {
        let publisher = self
            .sessions
            .get(key)
            .map_or(0, |entry| entry.client_id.len());
        let properties = publish.properties.properties().as_bytes();
        let message = Candidate {
            topic: publish.topic,
            payload_bytes: publish.payload.len(),
            bytes: publish.topic.len() + publish.payload.len() + properties.len() + publisher,
        };
        self.may_retain(&message)
    }

    /// How long a retained message may be kept, in seconds, given its own expiry.
    fn retained_expiry_seconds(&self, own: Option<u32>) -> Option<u32> {
        let limits = self.extensions.get().retain?;
        let max = limits
            .age_max
            .map(|age| u32::try_from(age.as_secs().max(1)).unwrap_or(u32::MAX));
        match (own, max) {
            (Some(own), Some(max)) => Some(own.min(max)),
            (own, max) => own.or(max),
        }
    }

    /// Whether messages may be retained at all.
    pub(in crate::shard) fn retain_available(&self) -> bool {
        self.engine.settings.retain_available && self.extensions.get().retain.is_some()
    }

    /// Deletes the topic's retained message, which is outdated when a newer message cannot be retained.
    /// [MQTT-3.3.1-5], 3.1.1 [MQTT-3.3.1-7]
    pub(super) fn delete_retained(&mut self, topic: &str, publisher: &str) {
        let pledge = Some(self.pledge());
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
        self.retain(&nothing, None, pledge);
    }

    /// Proposes the retained message; the publisher's acknowledgement waits for it.
    /// [MQTT-3.3.1-5], [MQTT-3.3.1-8]
    pub(in crate::shard) fn retain(
        &mut self,
        publication: &Publication<'_>,
        waiting: Option<usize>,
        pledge: Option<Rc<Pledge>>,
    ) {
        if let Some(waiting) = waiting {
            self.pending_acks.add_condition(waiting);
        }
        let mut kept = *publication;
        let own = kept.expiry.map(|expiry| expiry.seconds);
        let received_at_ms = self.clock.unix_ms();
        kept.expiry = self.retained_expiry_seconds(own).map(|seconds| Expiry {
            seconds,
            received_at_ms,
        });
        let op = set_retained(&kept, received_at_ms);
        self.propose(Some(op), Continuation::Retain { waiting, pledge });
    }
}

pub(in crate::shard) fn log_not_stored(error: &ProposeError) {
    if let Some(left_out) = NOT_STORED.admit(Instant::now()) {
        let left_out = Some(left_out).filter(|count| *count > 0);
        tracing::warn!(%error, left_out, "the cluster could not store a retained message");
    }
}

fn set_retained(publication: &Publication<'_>, now_ms: u64) -> v1::Op {
    let message = v1::Message {
        topic: publication.topic.to_owned(),
        payload: publication.payload.to_vec().into(),
        qos: u32::from(publication.qos.number()),
        retain: true,
        properties: publication.properties.to_vec().into(),
        expiry_seconds: publication.expiry.map(|e| e.seconds),
        client_id: publication.publisher.to_owned(),
        received_at_ms: now_ms,
    };
    v1::Op {
        kind: Some(v1::op::Kind::SetRetained(v1::SetRetained {
            message: Some(message),
        })),
    }
}
