//! Tells whether the machine has a core for another thread. Without one, that thread only adds wake-ups.

use std::time::{Duration, Instant};

/// The kernel counts idle time in steps of 10 ms. In a shorter window, a busy machine often seems to have a spare core.
const WINDOW: Duration = Duration::from_millis(100);
/// After a longer pause between two questions, the window would include time without load.
const PAUSE_MAX: Duration = Duration::from_millis(50);
/// The part of a core that must be idle.
const SPARE_MIN: f64 = 0.6;

#[derive(Default)]
pub(super) struct SpareCore {
    asked_at: Option<Instant>,
    /// The start of the window, and the idle time up to then.
    window: Option<(Instant, Option<Duration>)>,
}

impl SpareCore {
    /// Whether most of a core was idle while the caller kept asking. Also true if `idle_time` is unknown. Answers only at
    /// the end of a window.
    pub fn exists(
        &mut self,
        now: Instant,
        idle_time: impl FnOnce() -> Option<Duration>,
    ) -> Option<bool> {
        if (self.asked_at.replace(now)).is_some_and(|at| now > at + PAUSE_MAX) {
            self.window = None;
        }
        if self.window.is_some_and(|(at, _)| now < at + WINDOW) {
            return None;
        }
        let idle = idle_time();
        let (at, before) = self.window.replace((now, idle))?;
        let idle = idle
            .zip(before)
            .map(|(idle, before)| idle.saturating_sub(before));
        Some(idle.is_none_or(|idle| idle >= (now - at).mul_f64(SPARE_MIN)))
    }
}

/// The idle time of all cores since the machine has started.
pub(crate) fn idle_time() -> Option<Duration> {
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

    /// The answers to questions at these milliseconds, on a machine where a part of a core is `idle`.
    fn answers(times: &[u64], idle: Option<f64>) -> Vec<Option<bool>> {
        let (mut spare, begun) = (SpareCore::default(), Instant::now());
        let times = times.iter().map(|ms| Duration::from_millis(*ms));
        let ask = |at: Duration| spare.exists(begun + at, || Some(at.mul_f64(idle?)));
        times.map(ask).collect()
    }

    #[test]
    fn only_most_of_an_idle_core_during_a_whole_window_of_load_counts() {
        for (idle, exists) in [(Some(0.5), false), (Some(0.7), true), (None, true)] {
            let expected = [None, None, Some(exists), None];
            assert_eq!(answers(&[0, 50, 100, 110], idle), expected);
        }
        assert_eq!(answers(&[0, 60, 110], Some(1.0)), [None; 3]);
    }

    #[test]
    fn the_idle_time_of_a_sandbox_is_unknown() {
        assert_eq!(
            parse("350.25 612.50\n"),
            Some(Duration::from_millis(612_500))
        );
        assert_eq!(["350.25 0.00\n", ""].map(parse), [None; 2]);
    }
}
