//! Translates the target's answers for the [rule](raftmq_connector_api::retry), and executes its steps.
//!
//! Many messages are in flight, so those behind a refused one are its first probes. A connection that ends blames a message
//! only if no other was in flight.

use super::{Place, Relay, sending::is_failure};
use crate::{
    mapping::Unforwarded,
    mirror::fingerprint,
    pending::{Pending, RetainTest, State},
    refused_topics::Failure,
    settings::Direction,
};
use raftmq_connector_api::retry::{Answer, Step};
use raftmq_mqtt::codec::{PacketId, ReasonCode};
use std::time::{Duration, Instant};

/// How long the relay drops further copies of a retained message at which the target has closed.
const UNWANTED_FOR: Duration = Duration::from_secs(600);
/// The most such messages that it remembers.
const UNWANTED_MAX: usize = 1_024;

/// mosquitto 2.0.11 closes the connection behind a refusal. An end within this time is due to that refusal.
const CLOSING_TIME: Duration = Duration::from_secs(1);

/// The next step while the position holds.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Plan {
    /// Retry the oldest message at this time, or when a new one arrives.
    Refused(Instant),
    /// Retry it at this time.
    Failed(Instant),
    /// Send a probe with this number or a higher one.
    Probe(u64),
}

/// The meaning of a reason code of PUBACK, PUBREC or DISCONNECT.
fn answer_of(code: ReasonCode) -> Answer {
    use ReasonCode::*;
    match code {
        QuotaExceeded
        | MessageRateTooHigh
        | ServerBusy
        | ServerShuttingDown
        | SessionTakenOver
        | KeepAliveTimeout
        | ReceiveMaximumExceeded
        | UseAnotherServer
        | ServerMoved => Answer::Later,
        NotAuthorized | TopicNameInvalid | PacketTooLarge | PayloadFormatInvalid
        | RetainNotSupported | QosNotSupported => Answer::Refused,
        _ => Answer::Failed,
    }
}

/// The hash of a retained message that each reconnect would bring again.
fn retained_content(pending: &Pending) -> Option<u64> {
    let message = pending
        .message
        .as_ref()
        .filter(|message| message.retain && message.stored.is_none())?;
    Some(fingerprint((&message.topic, &message.payload)))
}

impl Relay {
    /// The index of the first message that waits or is in flight.
    pub(super) fn oldest(&self) -> Option<usize> {
        self.pending.iter().position(Pending::is_open)
    }

    /// Whether the position holds at a message that has failed.
    pub fn is_held(&self) -> bool {
        self.plan.is_some()
    }

    /// Handles PUBACK, PUBCOMP, or a PUBREC with a failure code.
    pub(super) fn answered(&mut self, id: PacketId, code: ReasonCode, now: Instant) {
        let place = self
            .places()
            .find(|place| self.at(*place).state == State::Sent(id));
        let Some((place, connection)) = place.zip(self.connection.as_mut()) else {
            return;
        };
        connection.in_flight = connection.in_flight.saturating_sub(1);
        self.last_refusal = None;
        if !is_failure(code) {
            connection.pace.accepted(now);
            self.accepted(place);
            return self.pump(now);
        }
        self.at_mut(place).state = State::Waiting;
        let because = format!("it is refused with {code:?}");
        // The own node applies no access rules to a bridge, and nobody waits for a message with QoS 0.
        let is_final = self.entry.direction == Direction::Ingress
            || matches!(place, Place::Window(index) if self.pending[index].answer.is_none());
        match answer_of(code) {
            Answer::Later => self.postpone(place, now),
            _ if is_final => self.give_up(place, Unforwarded::Refused, &because),
            answer => {
                self.last_refusal = Some(Failure::of(self.at(place), now));
                self.tally.failed(
                    &self.entry,
                    &format!("the other broker refuses a message with {code:?}"),
                );
                self.failed(place, answer, &because, now);
            }
        }
        self.pump(now);
    }

    fn accepted(&mut self, place: Place) {
        let number = self.at(place).number;
        self.note_delivery(place);
        if let Place::Window(index) = place {
            self.restore_order(index);
        }
        match place {
            Place::Letter(index) => self.topics.accepted(&self.extras.letters[index]),
            Place::Ahead => {
                self.topics.accepted(&self.extras.probe[0]);
                self.extras.keep_as_sent_ahead();
                self.triage.probe_accepted(number);
                self.plan = None;
                return;
            }
            Place::Window(index) if self.pending[index].retain_test == RetainTest::Testing => {
                self.pending[index].retain_test = RetainTest::Delivered;
                self.pending[index].state = State::Waiting;
                return;
            }
            Place::Window(index) => {
                self.topics.accepted(&self.pending[index]);
                if self
                    .pending
                    .range(..index)
                    .any(|earlier| earlier.has_failed && earlier.is_open())
                {
                    self.triage.probe_accepted(number);
                } else {
                    self.triage.accepted(number);
                    // An outage is over, so the others follow in their order.
                    if self.pending[index].has_failed {
                        self.pending
                            .iter_mut()
                            .for_each(|later| later.has_failed = false);
                    }
                }
                self.plan = None;
                self.extras.sent_ahead = None;
                self.extras.has_acceptance = true;
            }
        }
        if !std::mem::replace(&mut self.at_mut(place).has_arrived, true) {
            self.tally.forwarded();
        }
        self.finish(place);
    }

    /// Handles 0x97 (Quota exceeded): the relay slows down, and sends the message again.
    fn postpone(&mut self, place: Place, now: Instant) {
        let is_raftmq =
            self.entry.direction == Direction::Ingress || self.ends.remote_cluster.is_some();
        // A message that waits behind another one has not had its time yet.
        let refused_at = *self.at_mut(place).refused_at.get_or_insert(now);
        let since = refused_at.max(self.settled_at.unwrap_or(refused_at));
        let patience = self.entry.remote.limits.ack_timeout;
        let is_retained = self.at(place).retained_topic().is_some();
        match place {
            Place::Window(index) if Some(index) == self.oldest() => {
                let test = &mut self.pending[index].retain_test;
                match test {
                    RetainTest::Delivered => {
                        let because = "it has arrived without RETAIN, and is refused with QuotaExceeded when it has RETAIN";
                        return self.give_up(place, Unforwarded::Refused, because);
                    }
                    // RaftMQ limits rates in another way.
                    RetainTest::Untested
                        if is_retained && (is_raftmq || now - since >= patience) =>
                    {
                        *test = RetainTest::Testing;
                        return;
                    }
                    _ => *test = RetainTest::Untested,
                }
            }
            // It stays a dead letter, and must not slow down the other messages for long.
            Place::Letter(index) if is_retained || now - refused_at >= patience => {
                self.extras.letters.remove(index);
                return;
            }
            _ if self.is_probe(place) => self.failed(place, Answer::Later, "", now),
            _ => {}
        }
        if let Some(connection) = &mut self.connection {
            connection.pace.refused(now);
        }
        self.tally.failed(
            &self.entry,
            "the other broker answers QuotaExceeded, so the bridge slows down",
        );
    }

    /// Handles the end of a connection, with or without a DISCONNECT.
    pub(super) fn connection_ended(&mut self, code: Option<ReasonCode>, now: Instant) {
        let was_alone = self.is_held() || self.is_isolating();
        let in_flight =
            Vec::from_iter(self.places().filter(|place| self.at(*place).is_in_flight()));
        for place in &in_flight {
            let pending = self.at_mut(*place);
            pending.state = State::Waiting;
            pending.interruptions = pending.interruptions.saturating_add(1);
            if let Place::Window(index) = place {
                self.isolated_below = self.isolated_below.max(self.pending[*index].number + 1);
            }
        }
        if let Some(refusal) = self
            .last_refusal
            .take()
            .filter(|refusal| now - refusal.at < CLOSING_TIME)
        {
            self.topics.closed_at(refusal);
            self.is_advancing = true;
            return;
        }
        let [place] = in_flight[..] else { return };
        // Answers come in order (§4.6), so the target has ignored this message while it took a later one.
        let alone = self.at(place);
        let qos_of = |pending: &Pending| pending.message.as_ref().map(|message| message.qos);
        let is_probe =
            |later: &&Pending| later.sent_as > alone.sent_as && qos_of(later) == qos_of(alone);
        if let Place::Window(index) = place
            && let Some(later) = self
                .pending
                .range(index..)
                .filter(|later| later.state == State::Done)
                .find(is_probe)
        {
            self.triage.probe_accepted(later.number);
        }
        // The publication of the state, or a message with QoS 0, could be the cause, too.
        let has_state = self
            .entry
            .two_way
            .as_ref()
            .is_some_and(|two_way| two_way.remote_state.is_some());
        let answer = match code.map(answer_of) {
            Some(Answer::Later) => return,
            Some(Answer::Refused) if was_alone && !has_state => Answer::Refused,
            _ if self.topics.is_forbidden(self.at(place)) => Answer::Refused,
            _ => Answer::Failed,
        };
        self.topics.closed_at(Failure::of(self.at(place), now));
        let because = match code {
            Some(code) => format!("the other broker closes the connection with {code:?}"),
            None => {
                "the other broker closes the connection at it, or does not acknowledge it. See \
                     limits.max_packet_size, limits.max_qos and the rules of that broker"
                    .to_owned()
            }
        };
        let content = retained_content(self.at(place));
        self.failed(place, answer, &because, now);
        self.is_advancing =
            !matches!(self.plan, Some((_, Plan::Refused(at) | Plan::Failed(at))) if at > now);
        if matches!(place, Place::Window(index) if !self.pending[index].is_open()) {
            self.unwanted.retain(|_, at| now - *at < UNWANTED_FOR);
            let content = content.filter(|_| self.unwanted.len() < UNWANTED_MAX);
            self.unwanted.extend(content.map(|content| (content, now)));
        }
    }

    pub(super) fn is_unwanted(&self, pending: &Pending, now: Instant) -> bool {
        !self.unwanted.is_empty()
            && retained_content(pending)
                .and_then(|content| self.unwanted.get(&content))
                .is_some_and(|at| now - *at < UNWANTED_FOR)
    }

    /// Whether the message was sent for [`Plan::Probe`], and not before the position came to hold.
    fn is_probe(&self, place: Place) -> bool {
        match (place, self.plan) {
            (Place::Window(index), Some((_, Plan::Probe(_)))) => {
                self.extras.window_probe == Some(self.pending[index].number)
            }
            _ => place == Place::Ahead,
        }
    }

    /// Handles the failure of one message, which is no longer in flight.
    pub(super) fn failed(&mut self, place: Place, answer: Answer, because: &str, now: Instant) {
        let is_probe = self.is_probe(place);
        let number = self.at(place).number;
        match place {
            Place::Letter(index) => return self.topics.skipped(&self.extras.letters.remove(index)),
            Place::Ahead => self.topics.failed(&self.extras.probe.remove(0)),
            Place::Window(index) if !self.pending[index].has_failed && answer != Answer::Later => {
                self.pending[index].has_failed = true;
                self.topics.failed(&self.pending[index]);
            }
            Place::Window(_) => {}
        }
        let is_oldest = self.oldest().map(Place::Window) == Some(place);
        let step = if is_probe {
            self.extras.window_probe = None;
            self.triage
                .probe_failed(self.extras.probed_upto, answer, now)
        } else if is_oldest || (answer == Answer::Refused && self.triage.is_overtaken(number)) {
            self.extras.held_by = Some(answer);
            self.triage.failed(number, answer, now)
        } else {
            return;
        };
        match (step, place) {
            (Step::DeadLetter, Place::Window(index)) => {
                self.topics.skipped(&self.pending[index]);
                self.give_up(place, Unforwarded::Refused, because);
            }
            _ => self.follow(step, now),
        }
    }

    pub(super) fn follow(&mut self, step: Step, now: Instant) {
        let plan = match step {
            Step::Retry(pause) if self.extras.held_by == Some(Answer::Refused) => {
                Plan::Refused(now + pause)
            }
            Step::Retry(pause) => Plan::Failed(now + pause),
            Step::Probe(first) => Plan::Probe(first),
            Step::DeadLetter => return,
        };
        // The target may be corrected during the pause.
        if matches!(step, Step::Retry(pause) if !pause.is_zero()) {
            self.pending
                .iter_mut()
                .for_each(|message| message.may_overtake = false);
        }
        self.extras.probe.retain(Pending::is_in_flight);
        self.plan = self
            .oldest()
            .map(|index| (self.pending[index].number, plan));
    }

    /// Ends the attempts for a message that has not arrived.
    pub(super) fn give_up(&mut self, place: Place, why: Unforwarded, because: &str) {
        match place {
            Place::Window(index) => {
                let text = format!("{}: {because}", self.pending[index].description());
                self.pending[index].state =
                    self.set_aside(self.pending[index].sequence(), why, text);
                if self.keeps_letters() {
                    self.note_letter(index);
                }
                self.pending[index].message = None;
            }
            Place::Letter(index) => _ = self.extras.letters.remove(index),
            Place::Ahead => self.finish(place),
        }
    }

    /// Makes a message a dead letter if the relay keeps any, and otherwise drops it. Returns its new state.
    pub(super) fn set_aside(
        &mut self,
        sequence: Option<u64>,
        why: Unforwarded,
        text: String,
    ) -> State {
        let Some(sequence) = sequence.filter(|_| self.keeps_letters()) else {
            self.tally.lost(why, text);
            return State::Done;
        };
        self.tally.skipped(why, text);
        self.extras.change.added.push(sequence);
        State::Skipped(sequence)
    }

    /// Executes the operator's order to skip a message.
    pub fn skip_oldest(&mut self, now: Instant) {
        let Some(index) = self.oldest() else { return };
        if let Some(connection) = self
            .connection
            .as_mut()
            .filter(|_| self.pending[index].is_in_flight())
        {
            connection.in_flight = connection.in_flight.saturating_sub(1);
        }
        self.give_up(
            Place::Window(index),
            Unforwarded::Refused,
            "an operator has skipped it",
        );
        self.pump(now);
    }
}
