//! Publishes the messages of a source. The source commits only those that the cluster has stored, or has as dead letters.
//!
//! | module | concern |
//! | --- | --- |
//! | `reading` | reads and commits in turn; bookmarks |
//! | `check` | the publication for a message, and its faults |
//! | `publishing` | the way through the engine, in order |

mod check;
mod publishing;
mod reading;

pub(crate) use reading::Inbound;

use crate::{
    DeadLetter,
    calls::scrubbed,
    recorder::Recorder,
    run::{Run, Setback},
    status::State,
};
use raftmq_connector_api::{Incoming, Setup};
use raftmq_mqtt::publication::{Expiry, Publication};
use raftmq_store::streams::Progress;
use raftmq_telemetry::clock::{on_calendar, steady_ms};
use std::{collections::VecDeque, time::Duration};

/// The client identifier of a connector's messages is this and its name.
pub(crate) const PUBLISHER_PREFIX: &str = "connector/";
const HELD_PAUSE: Duration = Duration::from_secs(1);

struct Intake<'a> {
    run: &'a Run,
    setup: &'a Setup,
    recorder: &'a Recorder,
    publisher: &'a str,
}

impl Intake<'_> {
    /// Returns the number of the published messages, and the bytes of their payloads.
    async fn take(&self, messages: &[Incoming]) -> Result<(u64, u64), Setback> {
        let now_ms = steady_ms();
        let properties: Vec<_> = messages.iter().map(check::encode_properties).collect();
        let mut candidates = Vec::with_capacity(messages.len());
        for (incoming, properties) in messages.iter().zip(&properties) {
            let encoded = properties.as_deref().unwrap_or_default();
            let fault = incoming
                .fault
                .clone()
                .or_else(|| properties.as_ref().err().cloned());
            let letter = DeadLetter {
                reason: "".into(),
                sequence: 0,
                at_ms: on_calendar(now_ms),
                user: "".into(),
                source_id: incoming.id.as_str().into(),
                is_resent: false,
                generation: 0,
                salt: Default::default(),
                refusal: None,
                publication: check::publication(incoming, encoded, self.publisher, now_ms),
            };
            let topic = check::check_topic(&self.run.engine, &incoming.topic);
            candidates.push((letter, fault.or(topic.err())));
        }
        self.publish(candidates, None).await
    }

    /// Publishes some of the dead letters that are to be sent again. Returns `false` if there are none.
    async fn resend(&self) -> Result<bool, Setback> {
        let (connector, next) = (
            &self.run.connector,
            self.recorder.progress().next_dead_letter,
        );
        let Some(stream) = connector
            .dead_letters
            .filter(|_| next < connector.resend_before)
        else {
            return Ok(false);
        };
        self.run.permission().await?;
        let files = self.run.engine.store.queues().streams();
        let read = files.read(stream, next, self.run.batch_limits()).await;
        let mut entries = read
            .map_err(|error| self.run.unreadable(stream, next, error))?
            .entries;
        entries.retain(|entry| entry.sequence < connector.resend_before);
        let (passed, chosen) = self
            .recorder
            .pass_unchosen(connector, &entries, |_| false)
            .await?;
        entries.truncate(chosen);
        let Some(end) = entries.last().map(|entry| entry.sequence + 1) else {
            return Ok(passed > 0);
        };
        let mut candidates = Vec::with_capacity(entries.len());
        for entry in &entries {
            let mut letter = DeadLetter::parse(entry)
                .map_err(|why| Setback::Failed(State::Misconfigured, why))?;
            letter.is_resent = true;
            let renewed = |expiry| Expiry {
                received_at_ms: steady_ms(),
                ..expiry
            };
            letter.publication.expiry = letter.publication.expiry.map(renewed);
            let fault = match letter.publication.topic {
                "" => Some(letter.reason.to_string()),
                topic => check::check_topic(&self.run.engine, topic).err(),
            };
            candidates.push((letter, fault));
        }
        let (count, bytes) = self.publish(candidates, Some(end)).await?;
        self.run.report.works();
        self.run.report.sent(count, bytes);
        Ok(true)
    }

    /// Keeps the source open while the dead letters are full. A new one would repeat the published messages.
    async fn wait_for_room(&self, bad: &[(usize, String)]) -> Result<(), Setback> {
        let Some((_, reason)) = bad.first() else {
            return Ok(());
        };
        while let Err(Setback::Failed(state, why)) = self.recorder.check_room(reason).await {
            self.run.report.failed(state, scrubbed(self.setup, why));
            self.run
                .unless_stopped(tokio::time::sleep(HELD_PAUSE))
                .await?;
        }
        Ok(())
    }

    /// Each message comes as the dead letter that it would become, with the fault that is known already.
    async fn publish(
        &self,
        candidates: Vec<(DeadLetter<'_>, Option<String>)>,
        next_dead_letter: Option<u64>,
    ) -> Result<(u64, u64), Setback> {
        let engine = &self.run.engine;
        let (mut good, mut bad) = (VecDeque::with_capacity(candidates.len()), Vec::new());
        for (index, (letter, fault)) in candidates.iter().enumerate() {
            let qos = letter.publication.qos.min(engine.settings.max_qos);
            match fault
                .clone()
                .or_else(|| check::check_size(engine, &letter.publication).err())
            {
                None => good.push_back((
                    index,
                    Publication {
                        qos,
                        ..letter.publication
                    },
                )),
                Some(fault) => bad.push((index, fault)),
            }
        }
        let needs_room = next_dead_letter.is_none();
        if needs_room {
            self.wait_for_room(&bad).await?;
        }
        let refused = publishing::publish(self.run, self.publisher, good).await?;
        if needs_room {
            self.wait_for_room(&refused).await?;
        }
        bad.extend(refused);
        bad.sort_unstable();
        let mut letters = Vec::with_capacity(bad.len());
        for (index, reason) in bad {
            let reason = scrubbed(self.setup, reason).into();
            letters.push(DeadLetter {
                reason,
                ..candidates[index].0.clone()
            });
        }
        let count = (candidates.len() - letters.len()) as u64;
        let all_bytes: usize = candidates
            .iter()
            .map(|(letter, _)| letter.publication.payload.len())
            .sum();
        let bad_bytes: usize = letters
            .iter()
            .map(|letter| letter.publication.payload.len())
            .sum();
        let change = |progress: &mut Progress| {
            progress.sent += count;
            progress.dead_letters += letters.len() as u64;
            progress.next_dead_letter = next_dead_letter.unwrap_or(progress.next_dead_letter);
        };
        match letters.is_empty() {
            true => self.recorder.note(change),
            false => self.recorder.store(&letters, change).await?,
        }
        letters
            .iter()
            .for_each(|letter| self.run.report.dead_letter(&letter.reason));
        Ok((count, (all_bytes - bad_bytes) as u64))
    }
}
