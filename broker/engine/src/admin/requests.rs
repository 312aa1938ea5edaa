//! Runs the HTTP API's publish, subscribe and unsubscribe requests on the responsible shard.

use super::live_sessions::{self, SubscribeRefusal};
use crate::{
    node::{
        control_topics::{RESPONSE_TOPIC, is_control},
        engine::{
            Engine,
            control::{ControlOutcome, ControlRequest},
        },
        mailbox::Mail,
    },
    scheduler,
    shard::{
        policy::retain_limits::{
            Candidate, NotRetained, fits_table, has_room_to_delay, may_retain,
        },
        publish::pending_acks::PublishOutcome,
    },
};
use raftmq_mqtt::{
    codec::{PayloadFormat, Property, QoS},
    publication::{Expiry, Origin, Publication},
    topic::DelayedName,
};
use raftmq_proto::v1::AdminPublication;
use std::{borrow::Cow, sync::Arc};
use tokio::sync::oneshot;

/// The most topics of one request whose messages are on their way together. It bounds the time that they hold their shard.
const BATCH_TOPICS: usize = 512;
/// The most bytes of those messages without their topics. Each topic gets a copy of the payload.
const BATCH_BYTES: usize = 256 << 10;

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

/// Publishes a message on each topic. All topics are validated first, so an invalid request publishes nothing.
///
/// # Errors
/// The request is invalid, or [`PublishError::NotKept`] if a message could not be stored for all of its recipients.
pub async fn publish(engine: &Arc<Engine>, admin: AdminPublication) -> Result<(), PublishError> {
    if engine.settings.is_closed {
        return Err(PublishError::NotServing(
            "this node takes no messages (mqtt.closed)".to_owned(),
        ));
    }
    if let Some(locked) = engine.entrance.lockouts.health() {
        let why = format!("this node takes no messages: {locked}");
        return Err(PublishError::NotServing(why));
    }
    let properties = encode_properties(&admin).map_err(PublishError::Refused)?;
    let qos = u8::try_from(admin.qos).ok().and_then(QoS::from_number);
    let qos = qos.ok_or_else(|| PublishError::Refused("QoS above 2".to_owned()))?;
    let expiry_seconds = admin.properties.as_ref().and_then(|p| p.expiry_seconds);
    let common = Publication {
        topic: "",
        payload: &admin.payload,
        properties: &properties,
        qos: qos.min(engine.settings.max_qos),
        retain: admin.retain,
        expiry: expiry_seconds.map(|seconds| Expiry {
            seconds,
            received_at_ms: raftmq_telemetry::clock::steady_ms(),
        }),
        origin: Origin::Admin,
        publisher: &admin.client_id,
        target: None,
    };
    let mut topics = Vec::with_capacity(admin.topics.len());
    for name in &admin.topics {
        let (topic, delay_seconds) = undelayed(engine, name).map_err(PublishError::Refused)?;
        let topic = rewritten(engine, topic);
        let publication = Publication {
            topic: &topic,
            ..common
        };
        check(engine, &publication, delay_seconds)?;
        topics.push((topic, delay_seconds));
    }
    let mut outcome = Ok(());
    let batch_topics = BATCH_BYTES / common.frame_len();
    for batch in topics.chunks(batch_topics.clamp(1, BATCH_TOPICS)) {
        // All messages of a batch are on their way before the first is awaited, so they share commits.
        let mut answers = Vec::with_capacity(batch.len());
        for (topic, delay_seconds) in batch {
            let publication = Publication { topic, ..common };
            // Messages of one publisher go through one shard, so they keep their order.
            let answer = submit_later(engine, common.publisher, &publication, *delay_seconds);
            answers.push((publication, answer));
        }
        for (publication, answer) in answers {
            match answer.await {
                Ok(PublishOutcome::Kept) => {}
                // Any other failure says more: it leaves open who has the message.
                Ok(PublishOutcome::Dropped) => {
                    outcome = outcome.and(Err(dropped(publication.topic)))
                }
                Ok(PublishOutcome::Failed) => outcome = Err(not_kept()),
                Ok(PublishOutcome::NotRetained(why)) => {
                    outcome = Err(not_retained(&publication, why))
                }
                Err(_) => return Err(PublishError::NotServing("this node stops".to_owned())),
            }
        }
    }
    outcome
}

/// Refuses a message that this node could never publish.
fn check(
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
            let (topic, why) = (publication.topic, raftmq_store::ProposeError::TableFull);
            PublishError::TableFull(format!(
                "the message for {topic:?} may not be delayed: {why}"
            ))
        })?;
    }
    Ok(())
}

fn not_retained(publication: &Publication<'_>, why: NotRetained) -> PublishError {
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

fn dropped(topic: &str) -> PublishError {
    PublishError::QueuesFull(format!(
        "nobody has got the message for {topic:?}, because the queues of its subscribers are full"
    ))
}

fn not_kept() -> PublishError {
    let message = "the message could not be kept for all subscribers (a full disk, no leader, mqtt.max_queued_bytes or \
                   mqtt.max_delayed_messages); some of them may have it";
    PublishError::NotKept(message.to_owned())
}

/// Splits a topic name into the actual topic and the requested delay in seconds.
fn undelayed<'n>(engine: &Engine, name: &'n str) -> Result<(&'n str, u32), String> {
    match DelayedName::parse(name).filter(|_| engine.settings.delayed_publish) {
        None => Ok((name, 0)),
        Some(Ok(delayed)) => Ok((delayed.topic, delayed.seconds)),
        Some(Err(error)) => Err(format!("{name:?}: {error}")),
    }
}

/// Applies the rewrite rules for PUBLISH. There is no client, so rules with client placeholders do not apply.
fn rewritten<'n>(engine: &Engine, topic: &'n str) -> Cow<'n, str> {
    let extensions = engine.extensions.current();
    let rules = extensions.rewrite.as_ref();
    let rewritten = rules.and_then(|rules| rules.name(topic, "", None));
    rewritten.map_or(Cow::Borrowed(topic), Cow::Owned)
}

/// Submits a message to the shard that owns the client identifier `by`. Messages with the same identifier keep their
/// order. The reply is lost if the node stops.
pub fn submit(
    engine: &Engine,
    by: &str,
    publication: &Publication<'_>,
) -> oneshot::Receiver<PublishOutcome> {
    submit_later(engine, by, publication, 0)
}

/// Publishes messages in one turn of the shard that owns `by`, and returns their outcomes. It ends at the first message
/// that is refused for now, so that no later one overtakes its repeat. `None`: the node stops.
pub async fn publish_in_order(
    engine: &Engine,
    by: &str,
    publications: &[Publication<'_>],
) -> Option<Vec<PublishOutcome>> {
    let frames = publications.iter().map(|publication| {
        let mut frame = Vec::new();
        publication.append_to(&mut frame);
        frame
    });
    let frames: Vec<_> = frames.collect();
    let (begun, has_begun) = oneshot::channel();
    engine.mailbox_of(by).put(Mail::Run(Box::new(move |shard| {
        let (mut shard, mut answers) = (shard.lock(), Vec::with_capacity(frames.len()));
        for frame in &frames {
            let (answer, mut answered) = oneshot::channel();
            shard.publishing().publish_for_admin(frame, 0, answer);
            let early = answered.try_recv().ok();
            answers.push(early.ok_or(answered));
            match early {
                Some(PublishOutcome::Failed) => break,
                Some(PublishOutcome::NotRetained(why)) if why.is_temporary() => break,
                _ => {}
            }
        }
        let _ = begun.send(answers);
    })));
    let mut outcomes = Vec::with_capacity(publications.len());
    for answer in has_begun.await.ok()? {
        outcomes.push(match answer {
            Ok(outcome) => outcome,
            Err(answered) => answered.await.ok()?,
        });
    }
    Some(outcomes)
}

/// Like `submit`, with a delay. The reply comes as soon as the later publication is guaranteed.
fn submit_later(
    engine: &Engine,
    by: &str,
    publication: &Publication<'_>,
    delay_seconds: u32,
) -> oneshot::Receiver<PublishOutcome> {
    let mut frame = Vec::with_capacity(publication.frame_len());
    publication.append_to(&mut frame);
    let (answer, answered) = oneshot::channel();
    engine.mailbox_of(by).put(Mail::Run(Box::new(move |shard| {
        let mut shard = shard.lock();
        shard
            .publishing()
            .publish_for_admin(&frame, delay_seconds, answer);
    })));
    answered
}

fn encode_properties(admin: &AdminPublication) -> Result<Vec<u8>, String> {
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

/// Disconnects a client and keeps its session. Returns whether it was connected. `None`: the node stops.
pub async fn disconnect(engine: &Engine, client_id: String) -> Option<bool> {
    let mailbox = engine.mailbox_of(&client_id);
    mailbox
        .ask(move |shard| shard.disconnector().disconnect_client(&client_id))
        .await
}

/// Subscribes inside a client's session. `None`: the node stops.
pub async fn subscribe(
    engine: &Arc<Engine>,
    client_id: String,
    filters: Vec<String>,
    qos: QoS,
) -> Option<Result<Vec<bool>, SubscribeRefusal>> {
    let (answer, answered) = oneshot::channel();
    let mailbox = engine.mailbox_of(&client_id);
    mailbox.put(Mail::Run(Box::new(move |shard| {
        let subscribing = live_sessions::subscribe(shard.clone(), client_id, filters, qos);
        scheduler::spawn(async move { _ = answer.send(subscribing.await) });
    })));
    answered.await.ok()
}

/// Unsubscribes inside a client's session. `None`: the node stops.
pub async fn unsubscribe(
    engine: &Arc<Engine>,
    client_id: String,
    filter: String,
) -> Option<Result<bool, SubscribeRefusal>> {
    let (answer, answered) = oneshot::channel();
    let mailbox = engine.mailbox_of(&client_id);
    mailbox.put(Mail::Run(Box::new(move |shard| {
        let unsubscribing = live_sessions::unsubscribe(shard.clone(), client_id, filter);
        scheduler::spawn(async move { _ = answer.send(unsubscribing.await) });
    })));
    answered.await.ok()
}

impl ControlRequest {
    /// Publishes the answer with QoS 0, and then acknowledges the request. The answers to one client keep their order.
    pub fn finish(self, engine: &Engine, answer: Option<&str>, outcome: ControlOutcome) {
        if let Some(answer) = answer {
            let publication = Publication {
                topic: RESPONSE_TOPIC,
                payload: answer.as_bytes(),
                properties: &[],
                qos: QoS::AtMostOnce,
                retain: false,
                expiry: None,
                origin: Origin::System,
                publisher: "",
                target: None,
            };
            drop(submit(engine, &self.client_id, &publication));
        }
        if let Some(acknowledge) = self.acknowledge {
            acknowledge(engine, outcome);
        }
    }
}
