//! How fast messages go to the target: the window, the pause after 0x97 (Quota exceeded), and the rate.

use super::relay::Target;
use raftmq_telemetry::token_bucket::{Bucket, Rate};
use std::time::{Duration, Instant};

/// The pause after a refusal. It doubles until the target accepts a message.
const PAUSE_MIN: Duration = Duration::from_millis(10);
/// A fraction of the second in which most quotas are renewed.
const PAUSE_MAX: Duration = Duration::from_millis(160);

const SECOND: Duration = Duration::from_secs(1);
/// The lowest rate that is learnt, in messages a second.
const LEARNT_RATE_MIN: u32 = 10;
/// A learnt rate grows by a quarter in this interval, so that a wrong or outdated one fades.
const GROWTH_INTERVAL: Duration = Duration::from_secs(60);

/// Learns the rate of a target that ignores the messages above it, which is how some throttle with MQTT 3.1.1.
#[derive(Default)]
pub(super) struct Throttle {
    /// When answers last stopped under load.
    stopped_at: Option<Instant>,
    /// Messages a second, and when that number last changed.
    learnt: Option<(u32, Instant)>,
}

impl Throttle {
    /// Records that the target has stopped answering under load. Once is an outage, twice in a short time is a limit.
    pub fn answers_stopped(&mut self, pace: &SendWindow, now: Instant) {
        let accepted = pace.accepted_in_seconds[0].max(pace.accepted_in_seconds[1]);
        if accepted < LEARNT_RATE_MIN {
            return;
        }
        let before = self.stopped_at.replace(now);
        if before.is_some_and(|at| now.saturating_duration_since(at) < GROWTH_INTERVAL) {
            self.learnt = Some((LEARNT_RATE_MIN.max(accepted - accepted / 5), now));
        }
    }

    /// The rate to keep now, if one was learnt.
    pub fn rate(&mut self, now: Instant) -> Option<Rate> {
        let (count, since) = self.learnt.as_mut()?;
        if now.saturating_duration_since(*since) >= GROWTH_INTERVAL {
            (*count, *since) = (count.saturating_add(*count / 4), now);
        }
        steady(*count)
    }
}

/// A rate in messages a second; `None` for 0. A burst of 5 ms makes up for the resolution of the timer.
pub(super) fn steady(count: u32) -> Option<Rate> {
    Rate::new(count, SECOND, 1 + count / 200)
}

/// The pace of one connection. Each refusal halves the window, and a window of accepted messages enlarges it by one.
pub(super) struct SendWindow {
    window: usize,
    window_max: usize,
    /// Accepted messages since the window changed.
    accepted: usize,
    pause: Duration,
    paused_until: Instant,
    /// The configured rate, and the learnt one.
    limits: [(Option<Rate>, Bucket); 2],
    /// Accepted messages in the second that began at `second_began`, and in the one before.
    accepted_in_seconds: [u32; 2],
    second_began: Instant,
}

impl SendWindow {
    pub fn new(target: &Target, now: Instant) -> SendWindow {
        SendWindow {
            window: target.receive_maximum.into(),
            window_max: target.receive_maximum.into(),
            accepted: 0,
            pause: PAUSE_MIN,
            paused_until: now,
            limits: [target.rate, None].map(|rate| (rate, Bucket::full(now))),
            accepted_in_seconds: [0; 2],
            second_began: now,
        }
    }

    pub fn set_learnt_rate(&mut self, rate: Option<Rate>) {
        self.limits[1].0 = rate;
    }

    /// The most messages in flight.
    pub fn window(&self) -> usize {
        self.window
    }

    /// The time until the next message may be sent.
    pub fn wait(&self, now: Instant) -> Duration {
        let for_token = |(rate, bucket): &(Option<Rate>, Bucket)| Some(bucket.wait((*rate)?, now));
        let for_pause = self.paused_until.saturating_duration_since(now);
        self.limits
            .iter()
            .filter_map(for_token)
            .fold(for_pause, Duration::max)
    }

    pub fn sent(&mut self, now: Instant) {
        for (rate, bucket) in &mut self.limits {
            if let Some(rate) = rate {
                bucket.take(*rate, now);
            }
        }
    }

    pub fn accepted(&mut self, now: Instant) {
        if now.saturating_duration_since(self.second_began) >= SECOND {
            (self.accepted_in_seconds, self.second_began) = ([0, self.accepted_in_seconds[0]], now);
        }
        self.accepted_in_seconds[0] += 1;
        self.pause = PAUSE_MIN;
        self.accepted += 1;
        if self.accepted >= self.window {
            self.accepted = 0;
            self.window = self.window_max.min(self.window + 1);
        }
    }

    pub fn refused(&mut self, now: Instant) {
        (self.window, self.accepted) = (self.window.div_ceil(2), 0);
        if self.paused_until <= now {
            self.paused_until = now + self.pause;
            self.pause = PAUSE_MAX.min(self.pause * 2);
        }
    }
}
