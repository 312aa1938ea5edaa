//! Limits log lines that unauthenticated clients can cause to one a minute, with the number of suppressed lines.

use parking_lot::Mutex;
use std::time::{Duration, Instant};

const INTERVAL: Duration = Duration::from_secs(60);

/// The rate limiter for one kind of log line.
#[derive(Debug, Default)]
pub struct LogThrottle(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    last: Option<Instant>,
    left_out: u64,
}

impl LogThrottle {
    /// If the line may be written now, returns the number of lines suppressed since the last one.
    pub fn turn(&self) -> Option<u64> {
        self.turn_at(Instant::now())
    }

    fn turn_at(&self, now: Instant) -> Option<u64> {
        let mut state = self.0.lock();
        let is_early = |last| now.saturating_duration_since(last) < INTERVAL;
        if state.last.is_some_and(is_early) {
            state.left_out += 1;
            return None;
        }
        state.last = Some(now);
        Some(std::mem::take(&mut state.left_out))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_line_a_minute_is_allowed_and_counts_the_suppressed_ones() {
        let (seldom, start) = (LogThrottle::default(), Instant::now());
        let after = |seconds| seldom.turn_at(start + Duration::from_secs(seconds));
        assert_eq!(after(0), Some(0));
        assert_eq!([after(1), after(59)], [None, None]);
        assert_eq!(after(60), Some(2));
        assert_eq!(after(200), Some(0));
    }
}
