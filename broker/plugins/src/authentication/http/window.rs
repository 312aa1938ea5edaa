//! Decides how many requests a server may have in flight. It has no clock: the time is an argument.
//!
//! A server with few workers queues the other requests, and works on them even after their clients have given up. So
//! the window is *throttled* once the server's work is wasted, and then follows the delay in that queue. A server
//! that answers all its clients in time is never throttled, however slow it is.

use std::time::{Duration, Instant};

/// The number of requests in flight without throttling.
pub(super) const REQUESTS_MAX: usize = 128;
/// Throttling begins when this many requests in a row are wasted, with as many in flight. Single ones have other causes.
const CROWD: usize = 8;
/// After this long without waste, the window grows despite a delay: the server may be slow without having a queue.
const RETRIAL: Duration = Duration::from_secs(45);
/// Throttling ends after this long without a delay or a refusal.
const CALM: Duration = Duration::from_secs(60);
/// An overdue request counts as lost after the server has been silent for this long. gunicorn kills a worker then.
const SILENCE_MAX: Duration = Duration::from_secs(30);
/// After a silence, the window opens within this many timeouts, if the server answers in a third of one.
const RECOVERY_TIMEOUTS: u32 = 3;

/// A request in flight.
#[derive(Clone, Copy)]
pub(super) struct Sent {
    pub at: Instant,
    /// The number of requests in flight at that time, including this one.
    rank: usize,
}

/// Whether the client still waited for an answer.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Work {
    Used,
    Wasted,
}

/// Call `try_send` for each request, `timed_out` or `answered` as they happen, and `ended` last.
pub(super) struct Window {
    timeout: Duration,
    /// The time in the server's queue that a throttled window aims at.
    target: Duration,
    limit: usize,
    in_flight: usize,
    throttled_until: Instant,
    wasted_in_a_row: usize,
    last_shrunk: Instant,
    /// The shortest response time since throttling last began. It stands for the time without a queue.
    fastest: Duration,
    last_sent: Instant,
    last_answer: Instant,
    last_timely_answer: Instant,
    /// Until then, the window is small because the server was silent.
    pub recovers_until: Instant,
    /// The latest time at which an answered request was sent. Earlier requests have left the server's queue.
    served_up_to: Instant,
}

impl Window {
    pub fn new(timeout: Duration, target: Duration, now: Instant) -> Window {
        Window {
            timeout,
            target,
            limit: REQUESTS_MAX,
            in_flight: 0,
            throttled_until: now,
            wasted_in_a_row: 0,
            last_shrunk: now,
            fastest: timeout,
            last_sent: now,
            last_answer: now,
            last_timely_answer: now,
            recovers_until: now,
            served_up_to: now,
        }
    }

    pub fn is_throttled(&self) -> bool {
        self.limit < REQUESTS_MAX
    }

    pub fn has_answered_in_time_since(&self, time: Instant) -> bool {
        self.last_timely_answer > time
    }

    /// A silent server gets probes beyond the limit, because it may have lost the requests in flight.
    pub fn try_send(&mut self, now: Instant) -> Option<Sent> {
        if now >= self.throttled_until {
            self.limit = REQUESTS_MAX;
        }
        let is_probe = self.is_throttled()
            && now - self.last_answer >= self.timeout
            && now - self.last_sent >= self.timeout * 3 / 4;
        (self.in_flight < self.limit || is_probe).then(|| {
            self.in_flight += 1;
            self.last_sent = now;
            Sent {
                at: now,
                rank: self.in_flight,
            }
        })
    }

    pub fn answered(&mut self, sent: Sent, work: Work, now: Instant) {
        let took = now - sent.at;
        self.fastest = self.fastest.min(took);
        self.served_up_to = self.served_up_to.max(sent.at);
        if self.wasted_in_a_row >= CROWD && now - self.last_answer >= self.timeout {
            self.recovers_until = now + self.timeout * RECOVERY_TIMEOUTS;
        }
        self.last_answer = now;
        if took < self.timeout {
            self.last_timely_answer = now;
        }
        if work == Work::Wasted {
            // A late request has been counted at its timeout.
            self.wasted_in_a_row += usize::from(took < self.timeout);
            return self.shrink(sent, now);
        }
        self.wasted_in_a_row = 0;
        if self.has_room(sent, now) || now - self.last_shrunk >= RETRIAL {
            self.limit = REQUESTS_MAX.min(self.limit + 1);
        } else if self.is_throttled() && self.is_congested(sent, now) {
            self.limit = 1.max(self.limit - 1);
        }
    }

    pub fn timed_out(&mut self, sent: Sent, now: Instant) {
        self.wasted_in_a_row += 1;
        self.shrink(sent, now);
    }

    /// Whether an overdue request is presumably still in the server's queue.
    pub fn is_queued(&self, sent: Sent, now: Instant) -> bool {
        sent.at >= self.served_up_to && now - sent.at.max(self.last_answer) < SILENCE_MAX
    }

    pub fn ended(&mut self) {
        self.in_flight -= 1;
    }

    /// Records that a client has waited in vain for its turn.
    pub fn turned_away(&mut self, now: Instant) {
        self.throttled_until = now + CALM;
    }

    /// The longest time that the request can have spent in a queue. One slow question among quick ones has no delay.
    fn delay(&self, sent: Sent, now: Instant) -> Duration {
        now - sent.at.max(self.served_up_to)
    }

    /// Whether a much later request was answered first, or the queue is short and has time for one more request.
    fn has_room(&self, sent: Sent, now: Instant) -> bool {
        let delay = self.delay(sent, now);
        let with_one_more = delay + delay / (self.limit as u32);
        self.served_up_to - sent.at > self.target
            || (delay <= self.fastest + self.target && with_one_more < self.timeout)
    }

    fn is_congested(&self, sent: Sent, now: Instant) -> bool {
        self.delay(sent, now) > (self.fastest + self.target * 2).min(self.timeout * 7 / 8)
    }

    /// The server needed the delay for `rank` requests. Scales that number to the target (Little's law).
    fn shrink(&mut self, sent: Sent, now: Instant) {
        let is_crowded = self.wasted_in_a_row.min(sent.rank) >= CROWD;
        if !self.is_congested(sent, now) || !(is_crowded || self.is_throttled()) {
            return;
        }
        if !self.is_throttled() {
            self.fastest = self.timeout;
        }
        let share = self.target.div_duration_f64(self.delay(sent, now));
        self.limit = ((sent.rank as f64 * share) as usize).clamp(1, self.limit);
        self.last_shrunk = now;
        self.throttled_until = now + CALM;
    }
}

#[cfg(test)]
mod tests;
