//! Publishes a request with an idempotency key. `durable/keyed.rs` has the shard's part.

use super::{
    Checked, PublishError,
    checks::{not_kept, not_retained},
    stopped,
};
use crate::{
    durable::{broadcasts::await_broadcasts, keyed::Drafted},
    shard::publish::{Publishing, pending_acks::PublishOutcome},
};
use raftmq_mqtt::publication::Publication;
use raftmq_proto::v1::{IdempotencyKey, KeyUse};
use raftmq_store::{
    Urgency,
    queues::{KeyOutcome, Reach, Record, Records, Request, RequestKey},
};
use raftmq_telemetry::clock::steady_ms;
use std::time::Duration;

/// The most bytes in the record of several topics. Each has a copy of the payload, and all nodes apply them in one step.
const RECORD_BYTES_MAX: usize = 4 << 20;
/// How long a node waits for the keys that others have stored. It outlasts an election.
const CATCH_UP_TIME: Duration = Duration::from_secs(5);

impl Checked<'_> {
    pub(super) async fn publish_once(&self, key: IdempotencyKey) -> Result<KeyUse, PublishError> {
        // The table stores a delayed message, and knows no keys.
        if self.destinations.iter().any(|to| to.delay_seconds > 0) {
            let why = "a request with an Idempotency-Key cannot be delayed";
            return Err(PublishError::Refused(why.to_owned()));
        }
        let key = RequestKey {
            id: [key.high, key.low],
            caller: key.caller,
            body: key.body,
            seconds: key.seconds,
        };
        // A late repeat must not replace a newer retained message.
        if self.message.retain {
            self.catch_up().await?;
        }
        if let Some(known) = self.obstacle_to(key) {
            return answer(known);
        }
        let outcome = match self.draft_all().await {
            Ok(batches) => self.propose(key, batches).await?,
            // The first attempt may have filled the queue that now refuses.
            Err(refusal) => {
                self.catch_up().await?;
                self.obstacle_to(key).ok_or(refusal)?
            }
        };
        answer(outcome)
    }

    fn obstacle_to(&self, key: RequestKey) -> Option<KeyOutcome> {
        let queues = self.engine.store.queues().read();
        queues.key_obstacle(key, steady_ms())
    }

    async fn catch_up(&self) -> Result<(), PublishError> {
        let caught_up = tokio::time::timeout(CATCH_UP_TIME, self.engine.store.queues().caught_up());
        let why = "this node cannot learn the cluster's keys now";
        caught_up
            .await
            .map_err(|_| PublishError::NotServing(why.to_owned()))
    }

    /// Runs on the publisher's shard.
    async fn on_shard<T: Send + 'static>(
        &self,
        work: impl FnOnce(&mut Publishing<'_>) -> T + Send + 'static,
    ) -> Result<T, PublishError> {
        let caller = self.caller.clone();
        let mailbox = self.engine.mailbox_of(self.message.publisher);
        let done = mailbox.ask(move |shard| {
            let mut publishing = shard.publishing();
            publishing.caller = caller.as_deref();
            work(&mut publishing)
        });
        done.await.ok_or_else(stopped)
    }

    /// Finds the receivers of all topics, in one batch for each turn of the shard.
    async fn draft_all(&self) -> Result<Vec<Vec<Drafted>>, PublishError> {
        self.check_limits()?;
        let mut batches = Vec::new();
        let mut bytes = 0;
        for batch in self.destinations.chunks(self.batch_topics()) {
            let mut frames = Vec::new();
            for destination in batch {
                destination.of(self.message).append_to(&mut frames);
            }
            let drafted = self.on_shard(move |publishing| draft_frames(publishing, &frames));
            let drafted = drafted.await??;
            bytes += drafted
                .iter()
                .map(|one| one.record.as_bytes().len())
                .sum::<usize>();
            if bytes.max(self.destinations.len() * self.message.frame_len()) > RECORD_BYTES_MAX
                && self.destinations.len() > 1
            {
                return Err(PublishError::TooLarge(format!(
                    "with an Idempotency-Key, the messages of all topics may have {} MiB together",
                    RECORD_BYTES_MAX >> 20
                )));
            }
            batches.push(drafted);
        }
        Ok(batches)
    }

    async fn propose(
        &self,
        key: RequestKey,
        mut batches: Vec<Vec<Drafted>>,
    ) -> Result<KeyOutcome, PublishError> {
        let is_retained = batches.iter().flatten().any(Drafted::is_retained);
        if is_retained {
            for batch in &mut batches {
                *batch = self.retain(std::mem::take(batch)).await?;
            }
        }
        let mut messages = Records::default();
        for drafted in batches.iter().flatten() {
            messages.append(&drafted.record);
        }
        let mut records = Records::default();
        records.push(&Record::Requested(Request {
            key,
            at_ms: steady_ms(),
            is_retained,
            messages: messages.as_bytes(),
        }));
        let log = self.engine.store.queues();
        let applied = log.proposer().propose(records, Urgency::Awaited).await;
        let outcome = applied.ok().and_then(|applied| applied.request);
        let outcome = outcome.ok_or_else(unconfirmed)?;
        if matches!(outcome, KeyOutcome::New(_) | KeyOutcome::Unused) {
            let has_broadcast = batches.iter().flatten().any(|one| one.is_broadcast);
            for batch in batches {
                self.on_shard(move |publishing| {
                    batch.iter().for_each(|one| publishing.report_drafted(one));
                })
                .await?;
            }
            if has_broadcast {
                await_broadcasts(&self.engine.store).await;
            }
        }
        Ok(outcome)
    }

    /// Returns the batch when the table has its messages.
    async fn retain(&self, mut batch: Vec<Drafted>) -> Result<Vec<Drafted>, PublishError> {
        let proposed = self.on_shard(move |publishing| {
            let answers = batch.iter_mut();
            let answers = Vec::from_iter(answers.filter_map(|one| publishing.retain_drafted(one)));
            (batch, answers)
        });
        let (batch, answers) = proposed.await?;
        for answer in answers {
            if answer.await != Ok(PublishOutcome::Kept) {
                return Err(not_kept());
            }
        }
        Ok(batch)
    }
}

fn answer(outcome: KeyOutcome) -> Result<KeyUse, PublishError> {
    let full = |why: &str| Err(PublishError::QueuesFull(why.to_owned()));
    match outcome {
        KeyOutcome::New(Reach::Whole) => Ok(KeyUse::New),
        KeyOutcome::New(Reach::Partial) => full(
            "nobody has got the message for some topics, because the queues of their subscribers are full. The \
                 other topics are published, and have used the key",
        ),
        KeyOutcome::Unused => full(
            "nobody has got the message, because the queues of its subscribers are full. Its key is still free",
        ),
        KeyOutcome::Repeated(Reach::Whole) => Ok(KeyUse::Repeated),
        KeyOutcome::Repeated(Reach::Partial) => Ok(KeyUse::RepeatedPartial),
        KeyOutcome::OtherBody => Ok(KeyUse::OtherBody),
        KeyOutcome::NoRoom => Ok(KeyUse::NoRoom),
    }
}

fn draft_frames(
    publishing: &mut Publishing<'_>,
    mut frames: &[u8],
) -> Result<Vec<Drafted>, PublishError> {
    let mut all = Vec::new();
    while let Ok((publication, rest)) = Publication::parse(frames) {
        all.push(match publishing.draft_keyed(publication) {
            Ok(drafted) => drafted,
            Err(PublishOutcome::NotRetained(why)) => return Err(not_retained(&publication, why)),
            Err(_) => return Err(refused(publication.topic)),
        });
        frames = rest;
    }
    Ok(all)
}

fn refused(topic: &str) -> PublishError {
    PublishError::NotKept(format!(
        "a full queue, stream or disk refuses the message for {topic:?}. Nothing was published, and the key is still free"
    ))
}

fn unconfirmed() -> PublishError {
    let why = "the cluster has not confirmed the request, which may still be published. Repeat it with the same key";
    PublishError::NotKept(why.to_owned())
}
