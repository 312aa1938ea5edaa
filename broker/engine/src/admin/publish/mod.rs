//! Publishes the message of an HTTP request on each of its topics.
//!
//! | module | concern |
//! | --- | --- |
//! | `checks` | the checks for all callers, and their errors |
//! | `of_user` | the rules, the prefix and the rate of a user |
//! | `once` | a request with an idempotency key |

mod checks;
mod of_user;
mod once;

use super::requests::submit_later;
use crate::{
    access::caller::Caller,
    node::engine::Engine,
    shard::publish::{p2p::target_of, pending_acks::PublishOutcome},
};
pub use checks::PublishError;
use checks::{
    check, dropped, encode_properties, message_of, not_kept, not_retained, rewritten, undelayed,
};
pub use of_user::{UserError, publish_as_user, reply_topic_of};
use raftmq_mqtt::publication::Publication;
use raftmq_proto::{
    v1::{AdminPublication, IdempotencyKey, KeyUse},
    versions::WITH_HTTP_COMMANDS,
};
use std::{borrow::Cow, sync::Arc};

/// The most topics of one request whose messages are on their way together. It bounds the time that they hold their shard.
const BATCH_TOPICS: usize = 512;
/// The most bytes of those messages without their topics. Each topic gets a copy of the payload.
const BATCH_BYTES: usize = 256 << 10;

/// One topic of a request, after all rewriting.
struct Destination<'n> {
    topic: Cow<'n, str>,
    delay_seconds: u32,
    /// The one client that a user addresses. The shard finds that of an operator.
    receiver: Option<&'n str>,
}

impl Destination<'_> {
    fn of<'p>(&'p self, message: Publication<'p>) -> Publication<'p> {
        Publication {
            topic: &self.topic,
            retain: message.retain && self.receiver.is_none(),
            target: self.receiver.map(target_of),
            ..message
        }
    }
}

/// A request that has passed all checks.
struct Checked<'r> {
    engine: &'r Engine,
    message: Publication<'r>,
    destinations: Vec<Destination<'r>>,
    caller: Option<Arc<Caller>>,
}

/// Publishes with the rights of an operator. All topics are validated first, so an invalid request publishes nothing.
///
/// # Errors
/// The request is invalid, or [`PublishError::NotKept`] if a message could not be stored for all of its recipients.
pub async fn publish(engine: &Engine, admin: AdminPublication) -> Result<KeyUse, PublishError> {
    let properties = encode_properties(&admin).map_err(PublishError::Refused)?;
    let message = message_of(engine, &admin, &properties)?;
    let mut destinations = Vec::with_capacity(admin.topics.len());
    for name in &admin.topics {
        let (topic, delay_seconds) = undelayed(engine, name).map_err(PublishError::Refused)?;
        destinations.push(Destination {
            topic: rewritten(engine, topic),
            delay_seconds,
            receiver: None,
        });
    }
    let request = Checked {
        engine,
        message,
        destinations,
        caller: None,
    };
    request.publish(admin.key).await
}

impl Checked<'_> {
    async fn publish(self, key: Option<IdempotencyKey>) -> Result<KeyUse, PublishError> {
        if let Some(key) = key.filter(|_| self.engine.store.uses_protocol(WITH_HTTP_COMMANDS)) {
            return Box::pin(self.publish_once(key)).await;
        }
        self.check_limits()?;
        self.publish_each().await?;
        Ok(KeyUse::Unspecified)
    }

    fn check_limits(&self) -> Result<(), PublishError> {
        self.destinations.iter().try_for_each(|destination| {
            let publication = destination.of(self.message);
            check(self.engine, &publication, destination.delay_seconds)
        })
    }

    /// The number of topics that get one turn of the shard.
    fn batch_topics(&self) -> usize {
        (BATCH_BYTES / self.message.frame_len()).clamp(1, BATCH_TOPICS)
    }

    async fn publish_each(&self) -> Result<(), PublishError> {
        let mut outcome = Ok(());
        let mut dropped_topics = Vec::new();
        for batch in self.destinations.chunks(self.batch_topics()) {
            // All messages of a batch are on their way before the first is awaited, so they share commits.
            let mut answers = Vec::with_capacity(batch.len());
            for destination in batch {
                let publication = destination.of(self.message);
                // Messages of one publisher go through one shard, so they keep their order.
                let answer = submit_later(
                    self.engine,
                    publication.publisher,
                    &publication,
                    destination.delay_seconds,
                    self.caller.clone(),
                );
                answers.push((publication, answer));
            }
            for (publication, answer) in answers {
                match answer.await.map_err(|_| stopped())? {
                    PublishOutcome::Kept => {}
                    PublishOutcome::Dropped => dropped_topics.push(publication.topic),
                    PublishOutcome::Failed => outcome = Err(not_kept()),
                    PublishOutcome::NotRetained(why) => {
                        outcome = Err(not_retained(&publication, why))
                    }
                }
            }
        }
        // Any other failure says more: it leaves open who has the message.
        outcome?;
        if dropped_topics.is_empty() {
            return Ok(());
        }
        Err(dropped(&dropped_topics, self.destinations.len()))
    }
}

fn stopped() -> PublishError {
    PublishError::NotServing("this node stops".to_owned())
}
