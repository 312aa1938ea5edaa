//! The clock that a shard reads once per turn.

use raftmq_telemetry::clock::{machine_clock_ms, on_calendar, steady_ms};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

/// Time as of the beginning of the current turn.
pub(crate) struct CoarseClock {
    started: Instant,
    pub now: Instant,
    /// Computed once per turn, because every message needs it.
    since_start_ms: u64,
    wrapping_us: u32,
    /// The cluster's steady time and the machine's wall clock at `started`. The shard's timers and a new lease refresh
    /// them. They wrap if the clock was set back.
    steady_base_ms: u64,
    machine_base_ms: u64,
    #[cfg(test)]
    is_stopped: bool,
}

impl CoarseClock {
    pub fn new() -> CoarseClock {
        let now = Instant::now();
        CoarseClock {
            started: now,
            now,
            since_start_ms: 0,
            wrapping_us: 0,
            steady_base_ms: steady_ms(),
            machine_base_ms: machine_clock_ms(),
            #[cfg(test)]
            is_stopped: false,
        }
    }

    pub fn tick(&mut self) {
        #[cfg(test)]
        if self.is_stopped {
            return;
        }
        self.set(Instant::now());
    }

    #[inline(always)]
    fn set(&mut self, now: Instant) {
        self.now = now;
        let since_start = self.now.duration_since(self.started);
        self.since_start_ms = since_start.as_millis() as u64;
        self.wrapping_us = since_start.as_micros() as u32;
    }

    pub fn refresh_wall(&mut self) {
        #[cfg(test)]
        if self.is_stopped {
            return;
        }
        self.tick();
        self.steady_base_ms = steady_ms().wrapping_sub(self.since_start_ms);
        self.machine_base_ms = machine_clock_ms().wrapping_sub(self.since_start_ms);
    }

    pub fn since_start_ms(&self) -> u64 {
        self.since_start_ms
    }

    /// The time for all that expires.
    pub fn steady_ms(&self) -> u64 {
        self.steady_base_ms.wrapping_add(self.since_start_ms)
    }

    /// The time for events.
    pub fn calendar_ms(&self) -> u64 {
        on_calendar(self.steady_ms())
    }

    /// The machine's clock, for the end of a token.
    pub fn wall(&self) -> SystemTime {
        UNIX_EPOCH + Duration::from_millis(self.machine_base_ms.wrapping_add(self.since_start_ms))
    }

    /// Milliseconds since the shard started, for keep alive. Wraps every 49 days.
    pub fn wrapping_ms(&self) -> u32 {
        self.since_start_ms() as u32
    }

    /// Microseconds since the shard started, for latencies. Wraps every 71 minutes.
    pub fn wrapping_us(&self) -> u32 {
        self.wrapping_us
    }

    /// Seconds since the shard started.
    pub fn seconds(&self) -> u32 {
        self.now.duration_since(self.started).as_secs() as u32
    }
}

#[cfg(test)]
impl CoarseClock {
    /// From now on only [`CoarseClock::advance`] moves the clock.
    pub fn stop(&mut self) {
        self.is_stopped = true;
    }

    pub fn advance(&mut self, time: Duration) {
        self.set(self.now + time);
    }
}
