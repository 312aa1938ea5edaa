//! Tells from the recent use of some space how long the rest will last.

use std::collections::VecDeque;

/// The time between two samples.
const SAMPLE_MS: u64 = 5_000;
/// The rate is that of the later half of the watch, so a burst at its beginning is soon forgotten. The span is at least
/// two samples long, and at most long enough to even out publishers that send a batch each minute.
const SPAN_MS_MIN: u64 = 2 * SAMPLE_MS;
const SPAN_MS_MAX: u64 = 300_000;

/// The recent history of the free space under one limit.
pub(super) struct Trend {
    since_ms: u64,
    /// The oldest first. Only the first one precedes the span.
    samples: VecDeque<Sample>,
    present: Sample,
}

#[derive(Clone, Copy)]
struct Sample {
    at_ms: u64,
    free: u64,
}

impl Trend {
    pub fn new(free: u64, now_ms: u64) -> Trend {
        let present = Sample {
            at_ms: now_ms,
            free,
        };
        Trend {
            since_ms: now_ms,
            samples: VecDeque::from([present]),
            present,
        }
    }

    pub fn note(&mut self, free: u64, now_ms: u64) {
        self.present = Sample {
            at_ms: now_ms,
            free,
        };
        if self
            .samples
            .back()
            .is_none_or(|last| last.at_ms + SAMPLE_MS <= now_ms)
        {
            self.samples.push_back(self.present);
        }
        let start_ms = now_ms - self.span_ms();
        while self
            .samples
            .get(1)
            .is_some_and(|next| next.at_ms <= start_ms)
        {
            self.samples.pop_front();
        }
    }

    /// The time until no space is free. `None`: it does not shrink, or the watch has only just begun.
    pub fn lasts_ms(&self) -> Option<u64> {
        let Sample { at_ms, free } = self.present;
        if free == 0 {
            return Some(0);
        }
        let start = self
            .samples
            .front()
            .filter(|_| self.span_ms() >= SPAN_MS_MIN)?;
        let used = start.free.checked_sub(free).filter(|used| *used > 0)?;
        let lasts_ms =
            u128::from(free) * u128::from(at_ms.saturating_sub(start.at_ms)) / u128::from(used);
        Some(lasts_ms.try_into().unwrap_or(u64::MAX))
    }

    /// Whether less space is free than at the start of the span.
    pub fn is_shrinking(&self) -> bool {
        let start = self.samples.front();
        start.is_some_and(|start| self.present.free < start.free)
    }

    /// Whether space has become free in the last seconds.
    pub fn is_recovering(&self) -> bool {
        let mut samples = self.samples.iter().rev();
        let earlier = samples.find(|sample| sample.at_ms + SAMPLE_MS <= self.present.at_ms);
        earlier.is_some_and(|earlier| earlier.free < self.present.free)
    }

    fn span_ms(&self) -> u64 {
        (self.present.at_ms.saturating_sub(self.since_ms) / 2).min(SPAN_MS_MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A watch of this many seconds, with a look in each.
    fn watched(seconds: u64, free_at: impl Fn(u64) -> u64) -> Trend {
        let mut trend = Trend::new(free_at(0), 0);
        (1..=seconds).for_each(|second| trend.note(free_at(second), second * 1_000));
        trend
    }

    #[test]
    fn a_steady_rate_gives_the_time_after_twenty_seconds_and_with_bounded_memory() {
        let steady = |second| 100_000 - 10 * second;
        assert_eq!(watched(19, steady).lasts_ms(), None);
        assert_eq!(watched(20, steady).lasts_ms(), Some(9_980_000));
        let long = watched(9_000, steady);
        assert_eq!(long.lasts_ms(), Some(1_000_000));
        assert!(long.samples.len() as u64 <= SPAN_MS_MAX / SAMPLE_MS + 2);
    }

    #[test]
    fn a_burst_that_has_ended_foretells_nothing() {
        let burst = |second: u64| 1_000 - 30 * second.min(15);
        assert_eq!(watched(30, burst).lasts_ms(), None);
    }

    #[test]
    fn a_consumer_that_catches_up_shows_before_the_average_does() {
        let turning = |second: u64| 1_000 + 10 * second.abs_diff(600);
        assert!(!watched(600, turning).is_recovering());
        assert!(watched(610, turning).is_recovering());
    }
}
