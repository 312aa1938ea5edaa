//! Tells whether the machine has a core for another thread. Without one, that thread only adds wake-ups.

use std::time::{Duration, Instant};

/// The kernel counts idle time in steps of 10 ms.
const WINDOW_MIN: Duration = Duration::from_millis(40);
/// A longer window says little about the present.
const WINDOW_MAX: Duration = Duration::from_millis(200);

#[derive(Default)]
pub(super) struct SpareCore {
    /// The start of the window, and the idle time up to then.
    last: Option<(Instant, Duration)>,
}

impl SpareCore {
    /// Whether half a core was idle since a recent call. Also true if `idle_time` is unknown.
    pub fn exists(&mut self, now: Instant, idle_time: impl FnOnce() -> Option<Duration>) -> bool {
        if self.last.is_some_and(|(at, _)| now < at + WINDOW_MIN) {
            return false;
        }
        let Some(idle) = idle_time() else { return true };
        self.last.replace((now, idle)).is_some_and(|(at, before)| {
            now - at <= WINDOW_MAX && 2 * idle.saturating_sub(before) >= now - at
        })
    }
}

/// The idle time of all cores since the machine has started.
pub(super) fn idle_time() -> Option<Duration> {
    parse(&std::fs::read_to_string("/proc/uptime").ok()?)
}

/// Some sandboxes always report 0.
fn parse(uptime: &str) -> Option<Duration> {
    let seconds = uptime.split_whitespace().nth(1)?.parse().ok()?;
    let idle = Duration::try_from_secs_f64(seconds).ok();
    idle.filter(|idle| !idle.is_zero())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_half_an_idle_core_in_a_recent_window_counts() {
        let (mut spare, begun, ms) = (SpareCore::default(), Instant::now(), Duration::from_millis);
        let readings = [(0, 900), (10, 910), (50, 920), (100, 950), (900, 1_750)];
        let answers = readings.map(|(at, idle)| spare.exists(begun + ms(at), || Some(ms(idle))));
        assert_eq!(answers, [false, false, false, true, false]);
    }

    #[test]
    fn a_machine_that_reports_no_idle_time_has_a_spare_core() {
        assert_eq!(
            parse("350.25 612.50\n"),
            Some(Duration::from_millis(612_500))
        );
        for uptime in ["350.25 0.00\n", ""] {
            assert!(SpareCore::default().exists(Instant::now(), || parse(uptime)));
        }
    }
}
