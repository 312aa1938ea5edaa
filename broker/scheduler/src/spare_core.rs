//! Tells whether this process has a core for another thread. Without one, that thread only adds wake-ups.

use rustix::time::{ClockId, clock_gettime};
use std::{
    sync::LazyLock,
    time::{Duration, Instant},
};

/// The kernel counts idle time in steps of 10 ms. In a shorter window, a busy machine often seems to have a spare core.
const WINDOW: Duration = Duration::from_millis(100);
/// After a longer pause between two questions, the window would include time without load.
const PAUSE_MAX: Duration = Duration::from_millis(50);
/// The part of a core that must be idle.
const SPARE_MIN: f64 = 0.6;

/// A reading of the counters of processor time.
#[derive(Clone, Copy)]
pub struct ProcessorTimes {
    /// The idle time of all cores of the machine, if it is known.
    machine_idle: Option<Duration>,
    /// The time that this process has used.
    used: Duration,
    /// The whole cores that this process may use, by the quota of its container and by its affinity.
    cores: u32,
}

impl ProcessorTimes {
    /// The processor time that this process could also have used during the `window` since `before`.
    fn spare_since(self, before: Self, window: Duration) -> Duration {
        let allowed = window.saturating_mul(self.cores);
        let unused = allowed.saturating_sub(self.used.saturating_sub(before.used));
        let idle = self.machine_idle.zip(before.machine_idle);
        idle.map_or(unused, |(idle, before)| {
            unused.min(idle.saturating_sub(before))
        })
    }
}

#[derive(Default)]
pub(super) struct SpareCore {
    asked_at: Option<Instant>,
    /// The start of the window, and the reading then.
    window: Option<(Instant, Option<ProcessorTimes>)>,
}

impl SpareCore {
    /// Whether most of a core was spare while the caller kept asking. Also true if `read` has no reading. Answers only at
    /// the end of a window.
    pub fn exists(
        &mut self,
        now: Instant,
        read: impl FnOnce() -> Option<ProcessorTimes>,
    ) -> Option<bool> {
        if (self.asked_at.replace(now)).is_some_and(|at| now > at + PAUSE_MAX) {
            self.window = None;
        }
        if self.window.is_some_and(|(at, _)| now < at + WINDOW) {
            return None;
        }
        let times = read();
        let (at, before) = self.window.replace((now, times))?;
        let spare = times
            .zip(before)
            .map(|(times, before)| times.spare_since(before, now - at));
        Some(spare.is_none_or(|spare| spare >= (now - at).mul_f64(SPARE_MIN)))
    }
}

/// Reads the counters of this machine and this process.
#[expect(
    clippy::disallowed_methods,
    reason = "a simulation has no second thread"
)]
pub fn processor_times() -> Option<ProcessorTimes> {
    static CORES: LazyLock<u32> = LazyLock::new(|| {
        std::thread::available_parallelism().map_or(u32::MAX, |cores| cores.get() as u32)
    });
    let uptime = std::fs::read_to_string("/proc/uptime").unwrap_or_default();
    Some(ProcessorTimes {
        machine_idle: parse(&uptime),
        used: clock_gettime(ClockId::ProcessCPUTime).try_into().ok()?,
        cores: *CORES,
    })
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

    /// The answers to questions at these milliseconds. The machine has `idle` cores, and the process uses `used` of two.
    fn answers(times: &[u64], idle: Option<f64>, used: f64) -> Vec<Option<bool>> {
        let (mut spare, begun) = (SpareCore::default(), Instant::now());
        let times = times.iter().map(|ms| Duration::from_millis(*ms));
        let ask = |at: Duration| {
            let reading = ProcessorTimes {
                machine_idle: idle.map(|idle| at.mul_f64(idle)),
                used: at.mul_f64(used),
                cores: 2,
            };
            spare.exists(begun + at, || Some(reading))
        };
        times.map(ask).collect()
    }

    #[test]
    fn only_most_of_an_idle_core_during_a_whole_window_of_load_counts() {
        for (idle, exists) in [(Some(0.5), false), (Some(0.7), true), (None, true)] {
            let expected = [None, None, Some(exists), None];
            assert_eq!(answers(&[0, 50, 100, 110], idle, 1.0), expected);
        }
        assert_eq!(answers(&[0, 60, 110], Some(1.0), 1.0), [None; 3]);
    }

    #[test]
    fn a_container_at_its_limit_has_no_spare_core_on_an_idle_machine() {
        for (used, exists) in [(1.3, true), (1.5, false), (2.5, false)] {
            assert_eq!(answers(&[0, 50, 100], Some(60.0), used)[2], Some(exists));
        }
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
