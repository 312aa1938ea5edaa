//! Retries the open letters of a topic in their order: before the topic's next message, and by the schedule.

use super::{
    delivery::{Delivery, Lane},
    open_letters::place_of,
    retries::SLICE,
};
use crate::{DeadLetter, run::Setback};
use raftmq_connector_api::{
    Failure, Rehearsal,
    retry::{Answer, ROUND_FAILURES, ROUND_TIME_MAX, Round, TopicKey, TopicPlace},
};
use std::time::Duration;
use tokio::time::Instant;

/// Fewer than [`ROUND_FAILURES`], because each message of a forbidden topic pays for them with one request each.
const FAILURES_BEFORE_MESSAGE: u32 = 2;
/// A scheduled round whose letters arrive gives way to the batches after this time.
const DRAINING_SLICE: Duration = Duration::from_secs(1);

impl Delivery<'_> {
    /// Retries the letters that the lane's next message would overtake. Returns the end of the next batch: the first
    /// message of another topic that has open letters.
    pub async fn clear_way(&mut self, lane: &Lane<'_>) -> Result<u64, Setback> {
        self.follow_letters().await?;
        let first = lane.window.next();
        let entries = lane.window.batch(lane.pace.length_from(first));
        if self.order.open.is_empty() || self.is_resending() {
            return Ok(lane.end);
        }
        let mut messages = entries.iter().filter_map(place_of);
        let Some(next) = messages.next() else {
            return Ok(lane.end);
        };
        let taken_upto = self.order.taken_upto;
        self.retry_before([next]).await?;
        if self.order.taken_upto != taken_upto {
            // The target is corrected. One round for all further topics moves the other letters only once.
            self.retry_before(Vec::from_iter(messages.clone())).await?;
        }
        let waiting = messages
            .find(|message| message.topic != next.topic && self.order.open.has_before(*message));
        Ok(waiting.map_or(lane.end, |message| message.sequence))
    }

    /// Retries the letters that these messages would overtake. The messages go on even if the letters fail.
    pub async fn retry_before(
        &mut self,
        messages: impl IntoIterator<Item = TopicPlace>,
    ) -> Result<(), Setback> {
        let topics = self.topics_to_retry(messages);
        if topics.is_empty() || self.is_resending() {
            return Ok(());
        }
        let mut round = Round::new(topics.iter().copied(), FAILURES_BEFORE_MESSAGE);
        let began = Instant::now();
        while began.elapsed() < ROUND_TIME_MAX
            && let Some(letter) = round.next_letter(&self.order.open)
        {
            match self.retry_open(letter).await? {
                Ok(()) => round.tried(letter, &self.order.open),
                Err(failure) if failure.is_of_message() => {}
                Err(Failure::Busy { wait, reason }) if !wait.is_zero() => {
                    return Err(Setback::Throttled(wait, reason));
                }
                Err(_) => {
                    self.renew_sink().await?;
                    break;
                }
            }
        }
        self.order.just_failed.extend(topics);
        self.restore_order_of_letters().await
    }

    fn topics_to_retry(&self, messages: impl IntoIterator<Item = TopicPlace>) -> Vec<TopicKey> {
        let overtaking = messages
            .into_iter()
            .filter(|message| self.order.open.has_before(*message));
        overtaking
            .map(|message| message.topic)
            .filter(|topic| !self.order.just_failed.contains(topic))
            .collect()
    }

    /// Continues the round for the topics whose letters are due, for a short time.
    pub async fn retry_due_topics(&mut self) -> Result<(), Setback> {
        let mut until = Instant::now() + SLICE;
        let mut is_draining = false;
        while Instant::now() < until
            && let Some(letter) = self.next_due_letter()
        {
            let began = Instant::now();
            if let Err(failure) = self.retry_open(letter).await? {
                self.retrying.rest_after(&failure, began);
                if failure.answer() == Answer::Later {
                    // The round stays due, and begins anew.
                    self.retrying.round = None;
                }
                self.recover_from(&failure).await?;
            } else if !std::mem::replace(&mut is_draining, true) {
                // The first letter that arrives pays for moving the others.
                until = Instant::now() + DRAINING_SLICE;
            }
            if let Some((_, round)) = &mut self.retrying.round {
                round.tried(letter, &self.order.open);
            }
        }
        self.restore_order_of_letters().await
    }

    fn next_due_letter(&mut self) -> Option<TopicPlace> {
        let open = &self.order.open;
        let schedule = &mut self.retrying.schedule;
        loop {
            if let Some((due, round)) = &mut self.retrying.round {
                if let Some(letter) = round.next_letter(open) {
                    return Some(letter);
                }
                schedule.tried(due, due.numbers.end);
                self.retrying.round = None;
            }
            let due = schedule.due(open.end(), Instant::now().into_std())?;
            let round = Round::new(open.topics_among(due.numbers.clone()), ROUND_FAILURES);
            self.retrying.round = Some((due, round));
        }
    }

    /// `Ok(Ok(()))`: the letter is no longer open.
    async fn retry_open(&mut self, place: TopicPlace) -> Result<Result<(), Failure>, Setback> {
        self.follow_letters().await?;
        let first = self.recorder.progress().next_dead_letter;
        if let Some(number) = self
            .order
            .open
            .stored(place)
            .copied()
            .filter(|number| *number >= first)
        {
            let entries = self.read_piece(self.letter_stream(), number).await?;
            let entry = entries.first().filter(|entry| entry.sequence == number);
            if let Some(Ok(letter)) = entry.map(DeadLetter::parse)
                && self.may_retry(number, &letter)
            {
                return self
                    .retry(number, letter.message(self.origin), Rehearsal::Retry)
                    .await;
            }
        }
        self.order.open.remove(place);
        Ok(Ok(()))
    }
}
