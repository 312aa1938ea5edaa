//! Rate limits for log lines that clients or other servers can trigger at will. Each written line carries the number of
//! lines suppressed before it.

use parking_lot::Mutex;
use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

const MINUTE: Duration = Duration::from_secs(60);

/// The limit of one kind of line.
pub struct LogLimit {
    lines_per_minute: u32,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// Start of the current one-minute window.
    since: Option<Instant>,
    lines: u32,
    left_out: u64,
}

impl State {
    fn admit(&mut self, lines_per_minute: u32, now: Instant) -> Option<u64> {
        if self.is_new_minute(now) {
            (self.since, self.lines) = (Some(now), 0);
        }
        if self.lines >= lines_per_minute {
            self.left_out += 1;
            return None;
        }
        self.lines += 1;
        Some(std::mem::take(&mut self.left_out))
    }

    fn is_new_minute(&self, now: Instant) -> bool {
        let is_over = |since| now.saturating_duration_since(since) >= MINUTE;
        self.since.is_none_or(is_over)
    }
}

impl LogLimit {
    /// Allows `lines_per_minute` lines in each window.
    pub const fn new(lines_per_minute: u32) -> LogLimit {
        let state = State {
            since: None,
            lines: 0,
            left_out: 0,
        };
        LogLimit {
            lines_per_minute,
            state: Mutex::new(state),
        }
    }

    /// If a line may be written now, returns the number of lines suppressed since the last one.
    pub fn admit(&self, now: Instant) -> Option<u64> {
        self.state.lock().admit(self.lines_per_minute, now)
    }
}

/// Allows one line a minute for each kind in a fixed set. [`LogLimits::left_out`] reports suppressed lines even if no
/// further line of their kind follows.
pub struct LogLimits<K> {
    kinds: Mutex<BTreeMap<K, State>>,
}

impl<K> Default for LogLimits<K> {
    fn default() -> LogLimits<K> {
        LogLimits {
            kinds: Mutex::default(),
        }
    }
}

impl<K: Ord + Copy> LogLimits<K> {
    /// If a line of this kind may be written now, returns the number of lines suppressed since the last one.
    pub fn admit(&self, kind: K, now: Instant) -> Option<u64> {
        self.kinds.lock().entry(kind).or_default().admit(1, now)
    }

    /// Returns the number of suppressed lines for each kind whose window has ended. Each result counts as a written
    /// line.
    pub fn left_out(&self, now: Instant) -> Vec<(K, u64)> {
        let mut kinds = self.kinds.lock();
        let due = kinds
            .iter_mut()
            .filter(|(_, state)| state.left_out > 0 && state.is_new_minute(now));
        due.filter_map(|(kind, state)| Some((*kind, state.admit(1, now)?)))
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
