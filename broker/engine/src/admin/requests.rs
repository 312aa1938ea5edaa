//! Runs the HTTP API's requests, and the messages of the broker itself, on the responsible shard.

use super::live_sessions::{self, SubscribeRefusal};
use crate::{
    access::caller::Caller,
    node::{
        control_topics::RESPONSE_TOPIC,
        engine::{
            Engine,
            control::{ControlOutcome, ControlRequest},
        },
        mailbox::Mail,
    },
    scheduler,
    shard::publish::pending_acks::PublishOutcome,
};
use raftmq_mqtt::{
    codec::QoS,
    publication::{Origin, Publication},
};
use std::sync::Arc;
use tokio::sync::oneshot;

/// Submits a message to the shard that owns the client identifier `by`. Messages with the same identifier keep their
/// order. The reply is lost if the node stops.
pub fn submit(
    engine: &Engine,
    by: &str,
    publication: &Publication<'_>,
) -> oneshot::Receiver<PublishOutcome> {
    submit_later(engine, by, publication, 0, None)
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
pub(super) fn submit_later(
    engine: &Engine,
    by: &str,
    publication: &Publication<'_>,
    delay_seconds: u32,
    caller: Option<Arc<Caller>>,
) -> oneshot::Receiver<PublishOutcome> {
    let mut frame = Vec::with_capacity(publication.frame_len());
    publication.append_to(&mut frame);
    let (answer, answered) = oneshot::channel();
    engine.mailbox_of(by).put(Mail::Run(Box::new(move |shard| {
        let mut shard = shard.lock();
        let mut publishing = shard.publishing();
        publishing.caller = caller.as_deref();
        publishing.publish_for_admin(&frame, delay_seconds, answer);
    })));
    answered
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
