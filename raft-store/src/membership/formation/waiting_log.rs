//! The schedule of the reminders that a node is still waiting for its cluster.

use std::time::Duration;

use crate::clock::Moment;

/// Delay of the first warning. Nodes that start together find each other sooner, and log nothing.
const FIRST_AFTER: Duration = Duration::from_secs(3);
/// A new reason is logged after this time at the earliest, because reasons can alternate.
const CHANGED_AFTER: Duration = Duration::from_secs(10);
/// The same reason is logged again after this time.
const REPEATED_AFTER: Duration = Duration::from_secs(60);

#[derive(Default)]
pub(super) struct WaitingLog {
    since: Option<Moment>,
    last: Option<(Moment, String)>,
}

impl WaitingLog {
    /// Whether to log `reason` now.
    pub(super) fn admits(&mut self, reason: &str, now: Moment) -> bool {
        let since = *self.since.get_or_insert(now);
        let is_due = match &self.last {
            None => now.since(since) >= FIRST_AFTER,
            Some((at, last)) if last == reason => now.since(*at) >= REPEATED_AFTER,
            Some((at, _)) => now.since(*at) >= CHANGED_AFTER,
        };
        if is_due {
            self.last = Some((now, reason.to_owned()));
        }
        is_due
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lines(reason_at: impl Fn(u64) -> &'static str, seconds: u64) -> Vec<u64> {
        let mut log = WaitingLog::default();
        let at = |second: u64| Moment::from_nanos((1 + second) * 1_000_000_000);
        (0..=seconds)
            .filter(|second| log.admits(reason_at(*second), at(*second)))
            .collect()
    }

    #[test]
    fn a_quick_start_logs_nothing_and_a_long_wait_logs_once_a_minute() {
        assert_eq!(lines(|_| "node 2 does not answer", 2), [0; 0]);
        assert_eq!(lines(|_| "node 2 does not answer", 130), [3, 63, 123]);
    }

    #[test]
    fn a_new_reason_is_logged() {
        let reason = |second| if second < 20 { "two" } else { "one" };
        assert_eq!(lines(reason, 60), [3, 20]);
    }

    #[test]
    fn alternating_reasons_do_not_flood_the_log() {
        let reason = |second| if second % 2 == 0 { "a" } else { "b" };
        assert!(lines(reason, 60).len() <= 6);
    }
}
