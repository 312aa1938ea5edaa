//! Tries dead letters again, by the [schedule](Retries) and between the batches.
//!
//! This file has the pass over all letters, for a target that may get them late. Other targets get only `rounds`.
//!
//! A letter that fails again stays as it is. One that the target takes leaves as with a single `resend`: the earlier letters
//! move to the end, and a database stores the position behind it with its rows.

use super::delivery::{Delivery, LaneKind};
use crate::{
    DeadLetter, Fate, Refusal,
    calls::guarded,
    run::{ASKED_PAUSE_MAX, Setback},
};
use raftmq_connector_api::{
    Batch, Failure, Message, Rehearsal,
    retry::{Answer, Due, Retries, RetryPolicy, Round},
};
use raftmq_store::{
    StoredEntry,
    streams::{Stream, StreamId},
};
use raftmq_telemetry::clock::steady_ms;
use std::{ops::Range, time::Duration};
use tokio::time::Instant;

/// The retries give way to the batches after this time.
pub(super) const SLICE: Duration = Duration::from_millis(100);
/// They then rest for this multiple of the time that failed attempts have taken.
const REST_FACTOR: u32 = 4;
/// The least rest after an answer that means "later".
const BUSY_REST: Duration = Duration::from_secs(3);
/// Each run begins the schedule anew, but not for letters of this age.
const AGE_MS_MAX: u64 = 7 * 24 * 3_600_000;
/// The most later messages in which a retry looks for newer values. The batches wait meanwhile.
const COMPARED_MAX: u64 = 1_000_000;

/// It outlives a connection.
#[derive(Default)]
pub(super) struct Retrying {
    /// It counts by the first numbers of the letters for a pass, and by sequence numbers for a round.
    pub schedule: Retries,
    /// The first numbers of the letters whose turn it is, and the part of their stream that is still to be searched.
    pass: Option<(Due, Range<u64>)>,
    pub round: Option<(Due, Round)>,
    /// Set while earlier letters have moved to the end, behind the later ones below this number.
    unmoved_end: Option<u64>,
    rests_until: Option<Instant>,
}

impl Retrying {
    pub fn wake_at(&self) -> Option<Instant> {
        Some(Instant::from_std(self.schedule.wake_at()?)).max(self.rests_until)
    }

    /// Leaves the target to the batches after an attempt that has failed.
    pub fn rest_after(&mut self, failure: &Failure, began: Instant) {
        self.rest(began.elapsed() * REST_FACTOR);
        if failure.answer() == Answer::Later {
            self.rest(BUSY_REST);
        }
    }

    fn rest(&mut self, time: Duration) {
        let now = Instant::now();
        self.rests_until =
            Some(self.rests_until.unwrap_or(now).max(now) + time.min(ASKED_PAUSE_MAX));
    }

    fn go_on_at(&mut self, number: u64) {
        if let Some((_, places)) = &mut self.pass {
            places.start = number;
        }
    }
}

impl Delivery<'_> {
    /// Whether the lane of the dead letters has work left. No retry runs meanwhile.
    pub fn is_resending(&self) -> bool {
        self.recorder.progress().next_dead_letter < self.resend_before
    }

    pub fn letter_stream(&self) -> StreamId {
        self.run.connector.dead_letters.unwrap_or_default()
    }

    /// The number that the next dead letter gets.
    pub fn end_of_letters(&self) -> u64 {
        let queues = self.run.engine.store.queues().read();
        queues.stream(self.letter_stream()).map_or(1, Stream::next)
    }

    /// The letter's refusal, unless it is final or too old, or a rewind may have sent its message again.
    pub fn refusal_of(&self, letter: &DeadLetter<'_>) -> Option<Refusal> {
        let connector = &self.run.connector;
        let is_unsent = letter.generation == connector.generation
            || (letter.generation + 1 == connector.generation && letter.sequence < connector.start);
        letter
            .refusal
            .filter(|_| !self.sink.is_duplicate(&letter.reason))
            .filter(|refusal| is_unsent && steady_ms().saturating_sub(refusal.at_ms) < AGE_MS_MAX)
    }

    /// Tries the letters that are due, for a short time.
    pub async fn retry_letters(&mut self) -> Result<(), Setback> {
        let began = Instant::now();
        if self.policy == RetryPolicy::Never
            || self.retrying.rests_until.is_some_and(|at| began < at)
        {
            return Ok(());
        }
        self.follow_letters().await?;
        if self.policy == RetryPolicy::KeepNewer && !self.sink.is_transactional() {
            return self.retry_due_topics().await;
        }
        while began.elapsed() < SLICE
            && let Some((due, places)) = self.present_pass()
        {
            let mut entries = Vec::new();
            if !places.is_empty() {
                entries = self.read_piece(self.letter_stream(), places.start).await?;
                entries.retain(|entry| places.contains(&entry.sequence));
            }
            if entries.is_empty() {
                self.retrying.schedule.tried(&due, due.numbers.end);
                self.retrying.pass = None;
                self.restore_order_of_letters().await?;
            }
            for entry in &entries {
                self.retry_if_due(entry, &due).await?;
                if began.elapsed() >= SLICE {
                    break;
                }
            }
        }
        Ok(())
    }

    fn present_pass(&mut self) -> Option<(Due, Range<u64>)> {
        let first = self.recorder.progress().next_dead_letter;
        if self.retrying.pass.is_none() {
            let end = self.end_of_letters();
            let due = self
                .retrying
                .schedule
                .due(if first < end { end } else { 0 }, Instant::now().into_std())?;
            // Letters that the position has passed may have moved to the end.
            let places = match due.numbers.start < first {
                true => first..end,
                false => due.numbers.clone(),
            };
            self.retrying.pass = Some((due, places));
        }
        let pass = self.retrying.pass.clone();
        pass.map(|(due, places)| (due, places.start.max(first)..places.end))
    }

    pub fn may_retry(&self, number: u64, letter: &DeadLetter<'_>) -> bool {
        self.refusal_of(letter).is_some()
            && self.run.connector.fate_of(number) != Fate::Discarded
            // After a loss of commits, the letter waits for the messages before it.
            && letter.sequence < self.recorder.progress().next
    }

    async fn retry_if_due(&mut self, entry: &StoredEntry, due: &Due) -> Result<(), Setback> {
        let number = entry.sequence;
        // The lane that sends a damaged letter reports it.
        let letter = DeadLetter::parse(entry).ok().filter(|letter| {
            letter
                .refusal
                .is_some_and(|refusal| due.numbers.contains(&refusal.number))
                && self.may_retry(number, letter)
        });
        self.retrying.go_on_at(number + 1);
        let Some(letter) = letter else {
            return Ok(());
        };
        let began = Instant::now();
        let message = letter.message(self.origin);
        let is_in_order = self.order.open.contains(message.place());
        let question = match is_in_order || self.policy == RetryPolicy::Always {
            true => Rehearsal::Retry,
            false => Rehearsal::LateRetry,
        };
        let Err(failure) = self.retry(number, message, question).await? else {
            return Ok(());
        };
        self.retrying.rest_after(&failure, began);
        if failure.answer() == Answer::Later {
            self.retrying.go_on_at(number);
        }
        self.recover_from(&failure).await
    }

    /// Sends the letter with this number, and removes it if the target takes it.
    pub async fn retry(
        &mut self,
        number: u64,
        message: Message<'_>,
        question: Rehearsal,
    ) -> Result<Result<(), Failure>, Setback> {
        let mut answer = self.offer(&message, question).await?;
        if let Err(Failure::BadMessage { reason, .. }) = &answer
            && self.sink.is_duplicate(reason)
        {
            // The new reason ends the retries, also those of later runs.
            self.move_letters_before(number).await?;
            self.store_dead_letter(LaneKind::DeadLetters, &message, reason, None, number + 1)
                .await?;
        }
        if answer.is_ok() && self.sink.replaces_values() {
            answer = self.omit_replaced(message).await?;
        }
        if answer.is_err() {
            return Ok(answer);
        }
        self.move_letters_before(number).await?;
        let batch = Batch {
            messages: &[message],
            position: self.position_behind(LaneKind::DeadLetters, number + 1),
        };
        if self.sink.is_transactional() {
            self.run.permission().await?;
            let _counted = self.run.room.hold(self.sink.memory_for(batch.messages));
            let limit = self.time_for(&message);
            let writing = async { self.sink.write(batch).await };
            answer = guarded(self.setup, limit, "a batch", writing).await;
        }
        Ok(answer.map(|()| self.confirmed(LaneKind::DeadLetters, batch)))
    }

    /// Moves the later letters behind the earlier ones again, so that a `resend` sends them in their order.
    pub async fn restore_order_of_letters(&mut self) -> Result<(), Setback> {
        if let Some(end) = self.retrying.unmoved_end {
            self.move_letters_before(end).await?;
            self.retrying.unmoved_end = None;
            self.retrying.pass = None;
        }
        Ok(())
    }

    async fn move_letters_before(&mut self, number: u64) -> Result<(), Setback> {
        let stream = self.letter_stream();
        loop {
            let first = self.recorder.progress().next_dead_letter;
            if first >= number {
                return Ok(());
            }
            let end = self.end_of_letters();
            self.retrying.unmoved_end.get_or_insert(end);
            let mut entries = self.read_piece(stream, first).await?;
            entries.retain(|entry| entry.sequence < number);
            let moved = self
                .recorder
                .pass_unchosen(&self.run.connector, &entries, |_| false);
            if moved.await?.0 == 0 {
                return Ok(());
            }
        }
    }

    /// Shows the sink all messages that the target has taken since the letter. Fails if some of them are unknown.
    async fn omit_replaced(&mut self, letter: Message<'_>) -> Result<Result<(), Failure>, Setback> {
        let position = self.position_behind(LaneKind::Messages, self.recorder.progress().next);
        let stream = self.letter_stream();
        self.letters.read(self.run, stream, position).await?;
        let mut from = letter.sequence + 1;
        while from < position.next {
            let entries = self
                .read_piece(self.run.connector.stream.unwrap_or_default(), from)
                .await?;
            if entries.first().is_none_or(|entry| entry.sequence != from)
                || from - letter.sequence > COMPARED_MAX
            {
                let reason = "the target may have a newer value".to_owned();
                return Ok(Err(Failure::Unfit { index: 0, reason }));
            }
            from += entries.len() as u64;
            let mut none = Vec::new();
            let mut later = self
                .select(LaneKind::Messages, &entries, &mut none)?
                .messages;
            later.retain(|message| {
                message.sequence < position.next
                    && !self
                        .letters
                        .waits(message.sequence, position.next_dead_letter)
            });
            let _counted = self.run.room.hold(self.sink.memory_for(&later));
            let comparing = async { self.sink.omit_replaced(letter, &later).await };
            match guarded(self.setup, self.setup.timeout, "a query", comparing).await {
                Ok(false) => {}
                ended => return Ok(ended.map(drop)),
            }
        }
        Ok(Ok(()))
    }
}
