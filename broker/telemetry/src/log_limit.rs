//! Rate limits for log lines that clients or other servers can trigger at will. Each written line carries the number of
//! lines suppressed before it.

use parking_lot::Mutex;
use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

const MINUTE: Duration = Duration::from_secs(60);

/// The limit of one kind of line.
#[derive(Debug)]
pub struct LogLimit {
    lines_max: u32,
    window: Duration,
    state: Mutex<State>,
}

#[derive(Debug)]
struct State {
    /// Start of the current window.
    since: Option<Instant>,
    lines: u32,
    left_out: u64,
}

impl State {
    const NEW: State = State {
        since: None,
        lines: 0,
        left_out: 0,
    };

    fn admit(&mut self, lines_max: u32, window: Duration, now: Instant) -> Option<u64> {
        if self.has_ended(window, now) {
            (self.since, self.lines) = (Some(now), 0);
        }
        if self.lines >= lines_max {
            self.left_out += 1;
            return None;
        }
        self.lines += 1;
        Some(std::mem::take(&mut self.left_out))
    }

    fn has_ended(&self, window: Duration, now: Instant) -> bool {
        let is_over = |since| now.saturating_duration_since(since) >= window;
        self.since.is_none_or(is_over)
    }
}

impl LogLimit {
    /// Allows `lines_per_minute` lines in each window of one minute.
    pub const fn new(lines_per_minute: u32) -> LogLimit {
        LogLimit {
            lines_max: lines_per_minute,
            window: MINUTE,
            state: Mutex::new(State::NEW),
        }
    }

    /// Allows one line, and the next one after `interval`.
    pub const fn every(interval: Duration) -> LogLimit {
        LogLimit {
            lines_max: 1,
            window: interval,
            state: Mutex::new(State::NEW),
        }
    }

    /// If a line may be written now, returns the number of lines suppressed since the last one.
    pub fn admit(&self, now: Instant) -> Option<u64> {
        self.state.lock().admit(self.lines_max, self.window, now)
    }
}

/// Allows one line in an interval for each kind. [`LogLimits::left_out`] reports suppressed lines even if no further
/// line of their kind follows.
#[derive(Debug)]
pub struct LogLimits<K> {
    interval: Duration,
    kinds_max: usize,
    kinds: Mutex<BTreeMap<K, State>>,
}

/// One line a minute for each kind in a fixed set.
impl<K> Default for LogLimits<K> {
    fn default() -> LogLimits<K> {
        LogLimits::every(MINUTE, usize::MAX)
    }
}

impl<K> LogLimits<K> {
    /// Allows one line of each kind, and the next one after `interval`. A kind beyond `kinds_max` resets all kinds, so
    /// a peer that chooses the kind cannot make the memory grow.
    pub const fn every(interval: Duration, kinds_max: usize) -> LogLimits<K> {
        LogLimits {
            interval,
            kinds_max,
            kinds: Mutex::new(BTreeMap::new()),
        }
    }
}

impl<K: Ord + Copy> LogLimits<K> {
    /// If a line of this kind may be written now, returns the number of lines suppressed since the last one.
    pub fn admit(&self, kind: K, now: Instant) -> Option<u64> {
        let mut kinds = self.kinds.lock();
        if kinds.len() >= self.kinds_max && !kinds.contains_key(&kind) {
            kinds.clear();
        }
        let state = kinds.entry(kind).or_insert(State::NEW);
        state.admit(1, self.interval, now)
    }

    /// Returns the number of suppressed lines for each kind whose window has ended. Each result counts as a written
    /// line.
    pub fn left_out(&self, now: Instant) -> Vec<(K, u64)> {
        let mut kinds = self.kinds.lock();
        let due = kinds
            .iter_mut()
            .filter(|(_, state)| state.left_out > 0 && state.has_ended(self.interval, now));
        due.filter_map(|(kind, state)| Some((*kind, state.admit(1, self.interval, now)?)))
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn suppressed_lines_are_counted_and_reported_with_the_next_line() {
        let limit = LogLimit::new(2);
        let start = Instant::now();
        let at = |seconds| limit.admit(start + Duration::from_secs(seconds));
        assert_eq!(
            [at(0), at(1), at(2), at(59)],
            [Some(0), Some(0), None, None]
        );
        assert_eq!([at(60), at(61), at(62)], [Some(2), Some(0), None]);
        assert_eq!(at(500), Some(1));
    }

    #[test]
    fn a_cause_that_keeps_recurring_is_logged_once_in_each_interval() {
        let interval = Duration::from_secs(30);
        let (limit, limits) = (LogLimit::every(interval), LogLimits::every(interval, 2));
        let start = Instant::now();
        let lines = |admit: &dyn Fn(Instant) -> Option<u64>| -> Vec<u64> {
            let is_written = |second: &u64| admit(start + Duration::from_secs(*second)).is_some();
            (0..100).filter(is_written).collect()
        };
        assert_eq!(lines(&|now| limit.admit(now)), [0, 30, 60, 90]);
        assert_eq!(lines(&|now| limits.admit(3, now)), [0, 30, 60, 90]);
    }

    #[test]
    fn only_a_kind_beyond_the_maximum_resets_the_others() {
        let (limits, now) = (LogLimits::every(MINUTE, 2), Instant::now());
        let written = [1, 2, 1, 2, 3, 1].map(|kind| limits.admit(kind, now).is_some());
        assert_eq!(written, [true, true, false, false, true, true]);
    }

    #[test]
    fn each_kind_has_a_line_a_minute_and_the_rest_is_counted_when_the_minute_is_over() {
        let limits = LogLimits::default();
        let start = Instant::now();
        let after = |seconds| start + Duration::from_secs(seconds);
        assert_eq!(limits.admit("a", after(0)), Some(0));
        assert_eq!(limits.admit("b", after(1)), Some(0));
        assert_eq!(limits.admit("a", after(2)), None);
        assert_eq!(limits.admit("a", after(3)), None);
        assert_eq!(limits.left_out(after(59)), []);
        assert_eq!(limits.left_out(after(60)), [("a", 2)]);
        assert_eq!(limits.admit("a", after(61)), None, "the count was a line");
        assert_eq!(limits.left_out(after(62)), []);
        assert_eq!(limits.admit("a", after(120)), Some(1));
    }
}
