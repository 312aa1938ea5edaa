//! The rule by which connectors and bridges react to a message that fails. It has no I/O, and time is an argument.
//!
//! An outage and a run of poison messages look alike. So the position holds until the target accepts a *probe*: a later
//! message that it has never accepted. A message that fails again after that becomes a dead letter. That guess can be
//! wrong, so [`Retries`] tries dead letters again, in the [order](OpenLetters) of their topics.

mod order;
mod schedule;
#[cfg(test)]
mod tests;

pub use order::{
    OpenLetters, RECALLED_BYTES_MAX, RECALLED_MESSAGES_MAX, ROUND_FAILURES, ROUND_TIME_MAX,
    RetryPolicy, Round, TopicKey, TopicPlace,
};
pub use schedule::{Due, Retries};

use std::time::{Duration, Instant};

/// The pause before a retry. It doubles up to the maximum.
const PAUSE_MIN: Duration = Duration::from_millis(100);
const PAUSE_MAX: Duration = Duration::from_secs(3);
/// The attempts without a pause after [`Answer::Failed`], both before the probes and after an accepted one.
const ATTEMPTS: u32 = 3;
/// Such failures must also last this long before the first probe, unless the last hold has ended in a dead letter.
const PATIENCE: Duration = Duration::from_secs(3);
/// Each hold that ends well adds an attempt before a dead letter, up to this many, until a calm of this length.
const EXTRA_ATTEMPTS_MAX: u32 = 12;
const CALM: Duration = Duration::from_secs(60);
/// The longest time between two rounds of probes.
const REST_MAX: Duration = Duration::from_secs(300);

/// How an attempt with a single message has failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Answer {
    /// The target is busy, full or unreachable. No message is to blame.
    Later,
    /// The target has refused the message.
    Refused,
    /// Any other error, a closed connection, or no answer.
    Failed,
}

/// The sender's next action.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// Send the oldest message again, after this pause.
    Retry(Duration),
    /// Send the first message from this number on that the target has not accepted yet.
    Probe(u64),
    /// Set the message aside, and go on.
    DeadLetter,
}

/// The time that probes may take. A target that recovers amid them gets one message early, so that time is short.
#[derive(Clone, Copy, Debug)]
struct Budget {
    /// The first probes of a hold, which have no limit on time.
    free: u32,
    round: Duration,
    /// The rest after a round, as a multiple of its length.
    rest: u32,
}

const AFTER_REFUSAL: Budget = Budget {
    free: 256,
    round: Duration::from_millis(250),
    rest: 10,
};
const AFTER_FAILURE: Budget = Budget {
    free: 8,
    round: Duration::from_millis(50),
    rest: 50,
};

/// The position stands at a message that has failed.
#[derive(Debug)]
struct Hold {
    number: u64,
    since: Instant,
    failures: u32,
    pause: Duration,
    budget: Budget,
    probes: u32,
    next_probe: u64,
    /// How often the probes have reached the last message.
    laps: usize,
    /// When the present round of probes began, or when the next one may begin.
    round_at: Instant,
}

impl Hold {
    fn retry(&mut self) -> Step {
        self.pause = (self.pause * 2).clamp(PAUSE_MIN, PAUSE_MAX);
        Step::Retry(self.pause)
    }

    fn end_round(&mut self, now: Instant) -> Step {
        if self.probes >= self.budget.free {
            self.round_at = now + REST_MAX.min((now - self.round_at) * self.budget.rest);
        }
        self.retry()
    }
}

/// The state machine of one sender, whose messages have ascending numbers. It outlives a connection.
///
/// The sender reports each failure of its oldest message, and executes the returned [`Step`]. After [`Step::Probe`] it
/// calls `probe_accepted`, `probe_failed` or `no_probe`.
#[derive(Debug, Default)]
pub struct Triage {
    hold: Option<Hold>,
    /// The number of the accepted probe; 0: none.
    probe: u64,
    expects_poison: bool,
    extra_attempts: u32,
    failed_at: Option<Instant>,
}

impl Triage {
    /// Whether the target has accepted a probe behind this message.
    pub fn is_overtaken(&self, number: u64) -> bool {
        number < self.probe
    }

    /// Whether the position stands at this message.
    pub fn holds_at(&self, number: u64) -> bool {
        self.hold.as_ref().is_some_and(|hold| hold.number == number)
    }

    /// Whether the last hold has ended in a dead letter.
    pub fn expects_poison(&self) -> bool {
        self.expects_poison
    }

    /// How often the probes of the present hold have reached the last message.
    pub fn laps(&self) -> usize {
        self.hold.as_ref().map_or(0, |hold| hold.laps)
    }

    /// The target has accepted the messages up to this number.
    pub fn accepted(&mut self, number: u64) {
        if self.hold.take_if(|hold| hold.number <= number).is_some() {
            self.expects_poison = false;
            self.extra_attempts = EXTRA_ATTEMPTS_MAX.min(self.extra_attempts + 1);
        }
        // The probe has only met the end of an outage.
        if self.is_overtaken(number) {
            self.probe = 0;
        }
    }

    /// The oldest message, or an overtaken one, has failed.
    pub fn failed(&mut self, number: u64, answer: Answer, now: Instant) -> Step {
        let is_calm = self
            .failed_at
            .replace(now)
            .is_some_and(|at| now - at > CALM);
        if self.hold.is_none() && is_calm {
            self.extra_attempts = 0;
        }
        let is_overtaken = self.is_overtaken(number);
        self.hold.take_if(|hold| hold.number != number);
        let hold = self.hold.get_or_insert(Hold {
            number,
            since: now,
            failures: 0,
            pause: Duration::ZERO,
            budget: AFTER_REFUSAL,
            probes: 0,
            next_probe: number + 1,
            laps: 0,
            round_at: now,
        });
        hold.failures = hold
            .failures
            .saturating_add((answer != Answer::Later).into());
        let is_unclear = match is_overtaken {
            true => hold.failures < ATTEMPTS + self.extra_attempts,
            false => !self.expects_poison && now - hold.since < PATIENCE,
        };
        hold.budget = match answer {
            Answer::Later => return hold.retry(),
            Answer::Failed if hold.failures < ATTEMPTS => return Step::Retry(Duration::ZERO),
            Answer::Failed if is_unclear => return hold.retry(),
            Answer::Failed => AFTER_FAILURE,
            Answer::Refused => AFTER_REFUSAL,
        };
        if is_overtaken {
            self.hold = None;
            self.expects_poison = true;
            self.extra_attempts /= 2;
            return Step::DeadLetter;
        }
        if now < hold.round_at {
            return hold.retry();
        }
        hold.round_at = now;
        Step::Probe(hold.next_probe)
    }

    /// The target has accepted a new message behind one that has failed. The sender retries the oldest one at once.
    pub fn probe_accepted(&mut self, number: u64) {
        self.probe = number;
        if let Some(hold) = &mut self.hold {
            hold.failures = 0;
            hold.pause = Duration::ZERO;
        }
    }

    /// The probe with this number has failed, too.
    pub fn probe_failed(&mut self, number: u64, answer: Answer, now: Instant) -> Step {
        let Some(hold) = &mut self.hold else {
            return Step::Retry(Duration::ZERO);
        };
        hold.next_probe = number + 1;
        hold.probes = hold.probes.saturating_add(1);
        let has_time = hold.probes < hold.budget.free || now - hold.round_at < hold.budget.round;
        match has_time && answer != Answer::Later {
            true => Step::Probe(hold.next_probe),
            false => hold.end_round(now),
        }
    }

    /// There is no further message. The next round begins behind the oldest one again.
    pub fn no_probe(&mut self, now: Instant) -> Step {
        let Some(hold) = &mut self.hold else {
            return Step::Retry(Duration::ZERO);
        };
        hold.next_probe = hold.number + 1;
        hold.laps += 1;
        hold.end_round(now)
    }
}
