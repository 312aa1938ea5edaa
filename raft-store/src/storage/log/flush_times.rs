//! Latency of durable log writes. Every commit in the cluster waits for such a write.

use std::time::{Duration, Instant};

use raftmq_telemetry::latency::Histogram;

/// A new sample has the weight 1/`WEIGHT` in the moving average.
const WEIGHT: u32 = 16;
/// Length of a window. The maximum covers the current and the previous window.
const SPAN: Duration = Duration::from_secs(60);
/// So many writes in a row show a slow disk, and not a short stall.
const ROW: usize = 8;

/// Latency of writing entries to disk, including the flush.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FlushTimes {
    /// Writes since the start.
    pub count: u64,
    /// Moving average; the last sixteen or so weigh most.
    pub average: Duration,
    /// All writes since the start.
    pub histogram: Histogram,
    span_began: Instant,
    slowest: Duration,
    slowest_before: Duration,
    latest: [Duration; ROW],
    latest_at: Instant,
}

impl FlushTimes {
    pub(super) fn new(now: Instant) -> Self {
        Self {
            count: 0,
            average: Duration::ZERO,
            histogram: Histogram::default(),
            span_began: now,
            slowest: Duration::ZERO,
            slowest_before: Duration::ZERO,
            latest: [Duration::ZERO; ROW],
            latest_at: now,
        }
    }

    /// The slowest write of the last one to two minutes.
    pub fn slowest(&self) -> Duration {
        let mut current = *self;
        current.turn(Instant::now());
        current.slowest.max(current.slowest_before)
    }

    /// The fastest of the latest writes. Zero if there was none within `recent`.
    pub(crate) fn sustained(&self, recent: Duration) -> Duration {
        let fastest = self.latest.into_iter().min();
        fastest
            .filter(|_| self.latest_at.elapsed() < recent)
            .unwrap_or_default()
    }

    /// The time of the latest write. Zero if there was none within `recent`.
    pub(crate) fn last(&self, recent: Duration) -> Duration {
        match self.latest_at.elapsed() < recent {
            true => self.latest[(self.count as usize + ROW - 1) % ROW],
            false => Duration::ZERO,
        }
    }

    pub(super) fn add(&mut self, now: Instant, took: Duration) {
        self.turn(now);
        self.average = match self.count {
            0 => took,
            _ => self.average - self.average / WEIGHT + took / WEIGHT,
        };
        (self.latest[self.count as usize % ROW], self.latest_at) = (took, now);
        self.count += 1;
        self.histogram.record(took);
        self.slowest = self.slowest.max(took);
    }

    fn turn(&mut self, now: Instant) {
        let spans = now.saturating_duration_since(self.span_began).as_secs() / SPAN.as_secs();
        if spans == 0 {
            return;
        }
        self.slowest_before = if spans == 1 {
            self.slowest
        } else {
            Duration::ZERO
        };
        self.slowest = Duration::ZERO;
        self.span_began = now;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Duration = Duration::from_millis(1);

    #[test]
    fn the_moving_average_starts_at_the_first_sample() {
        let now = Instant::now();
        let mut times = FlushTimes::new(now);
        times.add(now, 16 * MS);
        assert_eq!(times.average, 16 * MS);
        times.add(now, 32 * MS);
        assert_eq!(times.average, 17 * MS);
        assert_eq!((times.count, times.slowest()), (2, 32 * MS));
    }

    #[test]
    fn the_maximum_expires_after_two_windows() {
        let now = Instant::now();
        let mut times = FlushTimes::new(now);
        times.add(now, 90 * MS);
        times.add(now + SPAN, MS);
        assert_eq!(times.slowest.max(times.slowest_before), 90 * MS);
        times.add(now + 2 * SPAN, 2 * MS);
        assert_eq!(times.slowest.max(times.slowest_before), 2 * MS);
        times.add(now + 9 * SPAN, MS);
        assert_eq!(times.slowest.max(times.slowest_before), MS);
    }
}
