//! Chooses the open letters that a relay tries next, and finds those of earlier runs.

use super::{BacklogWork, RETRIED_LETTERS, Task, ended};
use crate::{pending::Occasion, relay::Relay};
use raftmq_connector_api::retry::{
    OpenLetters, RECALLED_MESSAGES_MAX, ROUND_FAILURES, ROUND_TIME_MAX, RetryPolicy, Round,
    TopicPlace,
};
use std::{
    task::Context,
    time::{Duration, Instant},
};

/// The letters that are tried together while a message waits for them.
const AWAITED_LETTERS: usize = 256;
/// The source's first message shows the position. Without one in this time, the position is the end of the stream.
const FIRST_MESSAGE_WAIT: Duration = Duration::from_secs(1);

#[derive(Default)]
pub(super) struct Rounds {
    /// The round of the schedule. The relay has the one for which a message waits.
    scheduled: Round,
    /// The letters that are being read or tried.
    handed_out: Vec<TopicPlace>,
    /// The latest beginning of the search for the open letters of earlier runs.
    recall_at: Option<Instant>,
    recalling: Task<OpenLetters<()>>,
}

impl Rounds {
    /// Ends the retries of those letters that have one of these numbers.
    pub fn forget(&self, sequences: &[u64], relay: &mut Relay) {
        for letter in self
            .handed_out
            .iter()
            .filter(|letter| sequences.contains(&letter.sequence))
        {
            relay.order.open.remove(*letter);
        }
    }

    fn of<'r>(
        &'r mut self,
        occasion: Occasion,
        awaited: &'r mut Option<(Round, Instant)>,
    ) -> Option<&'r mut Round> {
        match occasion {
            Occasion::NextMessage => awaited.as_mut().map(|(round, _)| round),
            Occasion::Schedule => Some(&mut self.scheduled),
        }
    }
}

impl BacklogWork {
    /// Begins with a stream that the relay has not seen yet.
    pub(super) fn begin_recall(&mut self, relay: &mut Relay, now: Instant) {
        self.rounds = Rounds::default();
        if self.state.count > 0 && relay.entry.retry_policy() != RetryPolicy::Never {
            self.rounds.recall_at = Some(now + FIRST_MESSAGE_WAIT);
        }
        relay.order.is_recalling = self.rounds.recall_at.is_some();
        relay.order.open = OpenLetters::default();
        relay.pump(now);
    }

    /// Returns whether the search has ended now.
    pub(super) fn recall(
        &mut self,
        relay: &mut Relay,
        now: Instant,
        context: &mut Context<'_>,
    ) -> bool {
        if self
            .rounds
            .recall_at
            .take_if(|at| now >= *at || relay.first_unsent().is_some())
            .is_some()
        {
            let position = relay.first_unsent();
            let first = position
                .unwrap_or(self.state.end)
                .saturating_sub(RECALLED_MESSAGES_MAX);
            self.rounds.recalling = Some(Box::pin(
                self.reader(relay)
                    .open_letters(first..position.unwrap_or(u64::MAX)),
            ));
        }
        let Some(open) = ended(&mut self.rounds.recalling, context) else {
            return false;
        };
        relay.order.open = open;
        relay.order.is_recalling = false;
        relay.pump(now);
        true
    }

    /// Returns whether the messages have waited too long for a round, and now go on without the rest of it.
    pub(super) fn end_overdue_round(&mut self, relay: &mut Relay, now: Instant) -> bool {
        let is_overdue = relay
            .order
            .awaited
            .as_ref()
            .is_some_and(|(_, began)| now - *began >= ROUND_TIME_MAX);
        if is_overdue {
            if self.occasion.is_some() {
                self.reading = None;
                self.unread.clear();
                relay.extras.letters.retain(|letter| letter.is_in_flight());
            }
            relay.end_awaited_round(now);
        }
        is_overdue
    }

    /// Tells the round that its last letters have had their attempts.
    pub(super) fn end_attempts(&mut self, relay: &mut Relay) {
        let letters = std::mem::take(&mut self.rounds.handed_out);
        if let Some(occasion) = self.occasion.take()
            && let Some(round) = self.rounds.of(occasion, &mut relay.order.awaited)
        {
            letters
                .into_iter()
                .for_each(|letter| round.tried(letter, &relay.order.open));
        }
    }

    /// The sequence numbers of the next letters of the scheduled round, or of a new one that is due.
    pub(super) fn letters_of_due_topics(&mut self, relay: &mut Relay, now: Instant) -> Vec<u64> {
        let sequences = self.letters_of_round(Occasion::Schedule, relay);
        if sequences.is_empty()
            && let Some(due) = self.retries.due(self.state.end, now)
        {
            self.retries.tried(&due, due.numbers.end);
            self.rounds.scheduled =
                Round::new(relay.order.open.topics_among(due.numbers), ROUND_FAILURES);
            return self.letters_of_round(Occasion::Schedule, relay);
        }
        sequences
    }

    /// The sequence numbers of the round's next letters; none at its end.
    pub(super) fn letters_of_round(&mut self, occasion: Occasion, relay: &mut Relay) -> Vec<u64> {
        let most = match occasion {
            Occasion::NextMessage => AWAITED_LETTERS,
            Occasion::Schedule => RETRIED_LETTERS,
        };
        self.occasion = Some(occasion);
        let mut letters = Vec::new();
        while letters.len() < most
            && let Some(round) = self.rounds.of(occasion, &mut relay.order.awaited)
            && let Some(letter) = round.next_letter(&relay.order.open)
        {
            if self.backlog.letters_from(letter.sequence, 1) == [letter.sequence]
                || relay.is_unstored(letter.sequence)
            {
                letters.push(letter);
            } else if let Some(round) = self.rounds.of(occasion, &mut relay.order.awaited) {
                // An operator has discarded it, or the stream has dropped it.
                relay.order.open.remove(letter);
                round.tried(letter, &relay.order.open);
            }
        }
        self.rounds.handed_out = letters;
        self.rounds
            .handed_out
            .iter()
            .map(|letter| letter.sequence)
            .collect()
    }
}
