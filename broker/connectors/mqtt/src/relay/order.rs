//! Keeps a topic from ending on an older value.
//!
//! In the window, a message that has overtaken an earlier one of its topic is sent again. A dead letter is retried before
//! the next message of its topic, and only while it is [open](OpenLetters).

use super::{Place, Relay};
use crate::pending::{Pending, State};
use raftmq_connector_api::retry::{OpenLetters, ROUND_FAILURES, RetryPolicy, Round, TopicKey};
use std::time::Instant;

#[derive(Default)]
pub(crate) struct Order {
    pub open: OpenLetters<()>,
    /// Whether the search for the open letters of earlier runs has yet to end. Nothing is sent meanwhile.
    pub is_recalling: bool,
    /// The round for which the next message waits, and its beginning.
    pub awaited: Option<(Round, Instant)>,
}

impl Relay {
    /// Notes that the target has a message. It has overtaken the earlier letters of its topic.
    pub(super) fn note_delivery(&mut self, place: Place) {
        if self.order.open.is_empty() && place != Place::Ahead {
            return;
        }
        match (self.at(place).topic_place(), place) {
            (Some(probe), Place::Ahead) => self.order.open.probed(probe),
            (Some(message), _) => self.order.open.delivered(message),
            (None, _) => {}
        }
    }

    /// Notes that this message of the window has become a dead letter.
    pub(super) fn note_letter(&mut self, index: usize) {
        let letter = &self.pending[index];
        let mut later = self.pending.range(index + 1..);
        let is_overtaken = later.any(|later| {
            (later.has_arrived || later.state == State::Done) && later.topic() == letter.topic()
        });
        if let Some(letter) = letter.topic_place()
            && !is_overtaken
            && self.entry.retry_policy() != RetryPolicy::Never
        {
            self.order.open.add(letter, ());
            self.let_overtake(|topic| topic == letter.topic);
        }
    }

    /// After the arrival of this message of the window, repeats the newest one of its topic that has overtaken it.
    pub(super) fn restore_order(&mut self, index: usize) {
        let arrived = &self.pending[index];
        if arrived.number >= self.extras.last_arrived {
            self.extras.last_arrived = arrived.number;
            return;
        }
        let mut has_successor = false;
        for later_index in (index + 1..self.pending.len()).rev() {
            let later = &self.pending[later_index];
            if later.topic() != arrived.topic() {
                continue;
            }
            if later.is_in_flight() {
                return;
            }
            if later.has_arrived {
                // A waiting successor brings a newer value without a duplicate. A probe always comes again in its place.
                if later.sent_as < arrived.sent_as && (later.was_probe || !has_successor) {
                    self.pending[later_index].state = State::Waiting;
                }
                return;
            }
            has_successor |= later.is_open() && !later.has_failed;
        }
    }

    /// Whether this message or letter must wait for the sake of its topic's order. For a message, that begins a round.
    pub(super) fn waits_for_order(&mut self, place: Place, now: Instant) -> bool {
        let next = self.at(place);
        if self.order.open.is_empty() {
            return false;
        }
        if let Place::Letter(_) = place {
            // The answer decides whether the letter stays open.
            let is_rival =
                |message: &Pending| message.is_in_flight() && message.topic() == next.topic();
            return next.occasion.is_some() && self.messages().any(is_rival);
        }
        if self.topic_to_retry(next, now).is_none() {
            return false;
        }
        let topics = self
            .messages()
            .filter_map(|message| self.topic_to_retry(message, now));
        self.order.awaited = Some((Round::new(topics, ROUND_FAILURES), now));
        true
    }

    /// Lets the messages go on that have waited for a round.
    pub fn end_awaited_round(&mut self, now: Instant) {
        if let Some((round, _)) = self.order.awaited.take() {
            self.let_overtake(|topic| round.covers(topic));
            self.extras.is_their_turn = false;
            self.pump(now);
        }
    }

    /// Whether a letter of a round is overtaken by now, or would itself overtake a message of its topic.
    pub(super) fn is_out_of_order(&self, letter: &Pending) -> bool {
        let is_earlier = |message: &Pending| {
            message.is_open()
                && message.sequence() < letter.sequence()
                && message.topic() == letter.topic()
        };
        let is_open = || {
            letter
                .topic_place()
                .is_some_and(|place| self.order.open.contains(place))
        };
        letter.occasion.is_some() && (!is_open() || self.pending.iter().any(is_earlier))
    }

    /// The sequence number of the source's first message, while the relay has sent none.
    pub fn first_unsent(&self) -> Option<u64> {
        self.pending
            .iter()
            .find_map(Pending::sequence)
            .filter(|_| self.packets == 0)
    }

    /// Whether this dead letter is yet to be stored in the cluster.
    pub fn is_unstored(&self, sequence: u64) -> bool {
        self.pending
            .iter()
            .any(|message| message.state == State::Skipped(sequence))
    }

    fn messages(&self) -> impl Iterator<Item = &Pending> {
        self.pending.iter().chain(&self.extras.probe)
    }

    /// The topic of a message that would overtake open letters without their retry.
    fn topic_to_retry(&self, message: &Pending, now: Instant) -> Option<TopicKey> {
        let place = message.topic_place()?;
        let needs_round = message.state == State::Waiting
            && !message.may_overtake
            && self.order.open.has_before(place)
            && !self.is_presumed_refused(message, now);
        needs_round.then_some(place.topic)
    }

    fn let_overtake(&mut self, has_failed: impl Fn(TopicKey) -> bool) {
        for message in self.pending.iter_mut().chain(&mut self.extras.probe) {
            message.may_overtake =
                message.may_overtake || has_failed(TopicKey::of(message.topic()));
        }
    }
}
