//! Checks the message and the topics of an HTTP request before anything is published, and words its failures.

use crate::{
    node::{control_topics::is_control, engine::Engine},
    shard::policy::retain_limits::{
        Candidate, NotRetained, fits_table, has_room_to_delay, may_retain,
    },
};
use raftmq_mqtt::{
    codec::{PayloadFormat, Property, QoS},
    publication::{Expiry, Origin, Publication},
    topic::DelayedName,
};
use raftmq_proto::v1::AdminPublication;
use std::borrow::Cow;

/// Why a publication of the HTTP API failed. Each variant has the message for the caller.
#[derive(Debug)]
pub enum PublishError {
    /// The request is invalid.
    Refused(String),
    /// The node stops.
    NotServing(String),
    /// The message is larger than the node can store.
    TooLarge(String),
    /// The replicated table has no room.
    TableFull(String),
    /// Nobody has got the message, because the queues of its subscribers are full.
    QueuesFull(String),
    /// Some node that must store the message could not; others may have it.
    NotKept(String),
}

/// The message of all topics, if this node takes it. It has no topic yet.
pub(super) fn message_of<'m>(
    engine: &Engine,
    admin: &'m AdminPublication,
    properties: &'m [u8],
) -> Result<Publication<'m>, PublishError> {
    if engine.settings.is_closed {
        return Err(PublishError::NotServing(
            "this node takes no messages (mqtt.closed)".to_owned(),
        ));
    }
    if let Some(locked) = engine.entrance.lockouts.health() {
        let why = format!("this node takes no messages: {locked}");
        return Err(PublishError::NotServing(why));
    }
    let qos = u8::try_from(admin.qos).ok().and_then(QoS::from_number);
    let qos = qos.ok_or_else(|| PublishError::Refused("QoS above 2".to_owned()))?;
    let expiry_seconds = admin.properties.as_ref().and_then(|p| p.expiry_seconds);
    Ok(Publication {
        topic: "",
        payload: &admin.payload,
        properties,
        qos: qos.min(engine.settings.max_qos),
        retain: admin.retain,
        expiry: expiry_seconds.map(|seconds| Expiry {
            seconds,
            received_at_ms: raftmq_telemetry::clock::steady_ms(),
        }),
        origin: Origin::Admin,
        publisher: &admin.client_id,
        target: None,
    })
}

/// Refuses a message that this node could never publish.
pub(super) fn check(
    engine: &Engine,
    publication: &Publication<'_>,
    delay_seconds: u32,
) -> Result<(), PublishError> {
    if is_control(publication.topic) {
        let message = "the topics of dynamic security are for MQTT users; use /api/v1/accounts";
        return Err(PublishError::Refused(message.to_owned()));
    }
    if engine
        .settings
        .refuses_text(publication.topic, publication.properties)
    {
        let message =
            "the topic or a property has a control character (mqtt.refuse_control_characters)";
        return Err(PublishError::Refused(message.to_owned()));
    }
    let limits = engine.extensions.current().retain;
    if publication.retain {
        may_retain(engine, limits.as_ref(), &Candidate::from(publication))
            .map_err(|why| not_retained(publication, why))?;
    }
    if delay_seconds > 0 {
        fits_table(engine, publication).map_err(|max| {
            let topic = publication.topic;
            PublishError::TooLarge(format!(
                "the message for {topic:?} is too large to be delayed: at most {max} bytes"
            ))
        })?;
        has_room_to_delay(engine, publication).map_err(|_| {
            let topic = publication.topic;
            let why = raftmq_store::ProposeError::TableFull;
            PublishError::TableFull(format!(
                "the message for {topic:?} may not be delayed: {why}"
            ))
        })?;
    }
    Ok(())
}

pub(super) fn not_retained(publication: &Publication<'_>, why: NotRetained) -> PublishError {
    let message = format!("{:?} may not be retained: {why}", publication.topic);
    match why {
        NotRetained::TooLarge(_) => PublishError::TooLarge(message),
        NotRetained::Unavailable
        | NotRetained::TooMany(_)
        | NotRetained::UserFull
        | NotRetained::Certificate => PublishError::Refused(message),
        NotRetained::TableFull => PublishError::TableFull(message),
        NotRetained::DiskFull => PublishError::NotKept(message),
    }
}

/// The answer to a request with `topic_count` topics, of which full queues have dropped these.
pub(super) fn dropped(topics: &[&str], topic_count: usize) -> PublishError {
    let named = Vec::from_iter(topics.iter().map(|topic| format!("{topic:?}"))).join(", ");
    let mut why = format!(
        "nobody has got the message for {named}, because the queues of its subscribers are full"
    );
    if topics.len() < topic_count {
        why += ". The other topics are published, so do not repeat them";
    }
    PublishError::QueuesFull(why)
}

pub(super) fn not_kept() -> PublishError {
    let message = "the message could not be kept for all subscribers (a full disk, no leader, mqtt.max_queued_bytes or \
                   mqtt.max_delayed_messages); some of them may have it";
    PublishError::NotKept(message.to_owned())
}

/// Splits a topic name into the actual topic and the requested delay in seconds.
pub(super) fn undelayed<'n>(engine: &Engine, name: &'n str) -> Result<(&'n str, u32), String> {
    if !engine.settings.delayed_publish {
        return Ok((name, 0));
    }
    match DelayedName::parse(name) {
        None => Ok((name, 0)),
        Some(Ok(delayed)) => Ok((delayed.topic, delayed.seconds)),
        Some(Err(error)) => Err(format!("{name:?}: {error}")),
    }
}

/// Applies the rewrite rules for PUBLISH. There is no client, so rules with client placeholders do not apply.
pub(super) fn rewritten<'n>(engine: &Engine, topic: &'n str) -> Cow<'n, str> {
    let extensions = engine.extensions.current();
    let rules = extensions.rewrite.as_ref();
    let rewritten = rules.and_then(|rules| rules.name(topic, "", None));
    rewritten.map_or(Cow::Borrowed(topic), Cow::Owned)
}

pub(super) fn encode_properties(admin: &AdminPublication) -> Result<Vec<u8>, String> {
    let mut out = Vec::new();
    let Some(properties) = &admin.properties else {
        return Ok(out);
    };
    let mut add =
        |property: Property<'_>| property.encode(&mut out).map_err(|error| error.to_string());
    if let Some(is_utf8) = properties.payload_is_utf8 {
        let format = if is_utf8 {
            PayloadFormat::Utf8
        } else {
            PayloadFormat::Unspecified
        };
        add(Property::PayloadFormatIndicator(format))?;
    }
    if let Some(content_type) = &properties.content_type {
        add(Property::ContentType(content_type))?;
    }
    if let Some(topic) = &properties.response_topic {
        add(Property::ResponseTopic(topic))?;
    }
    if let Some(correlation_data) = &properties.correlation_data {
        add(Property::CorrelationData(correlation_data))?;
    }
    for property in &properties.user_properties {
        add(Property::UserProperty(&property.name, &property.value))?;
    }
    Ok(out)
}
