//! The schedule of messages at a fixed rate, and the time from which the latency of each counts.
//!
//! The latency of a message counts from the moment at which the generator tries to send it. So the generator's own delays
//! are left out. If the broker holds the publishers up, the waiting messages count from their scheduled times: otherwise a
//! stall would show in only a few samples.

/// All times are nanoseconds on one clock.
pub(super) struct Timetable {
    interval_ns: f64,
    begun_ns: u64,
    /// Since when messages have waited for the broker.
    held_since_ns: Option<u64>,
}

impl Timetable {
    pub(super) fn new(per_s: f64, begun_ns: u64) -> Self {
        Self {
            interval_ns: 1e9 / per_s,
            begun_ns,
            held_since_ns: None,
        }
    }

    /// How many messages are due since the beginning. The first is due at once.
    pub(super) fn due(&self, now_ns: u64) -> u64 {
        ((now_ns - self.begun_ns) as f64 / self.interval_ns) as u64 + 1
    }

    /// The time from which the latency of the message with this zero-based number counts.
    pub(super) fn start_ns(&self, number: u64, now_ns: u64) -> u64 {
        let scheduled_ns = self.begun_ns + (number as f64 * self.interval_ns) as u64;
        self.held_since_ns
            .map_or(now_ns, |held_ns| held_ns.max(scheduled_ns))
    }

    /// Notes how many due messages the broker did not take.
    pub(super) fn left_over(&mut self, count: u64, now_ns: u64) {
        self.held_since_ns = (count > 0).then(|| self.held_since_ns.unwrap_or(now_ns));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A message every 500 ns, from 1,000 ns on.
    fn pace() -> Timetable {
        Timetable::new(2e6, 1_000)
    }

    #[test]
    fn a_message_is_due_at_its_scheduled_time() {
        let due = [1_000, 1_499, 1_500, 3_000].map(|now_ns| pace().due(now_ns));
        assert_eq!(due, [1, 1, 2, 5]);
    }

    #[test]
    fn a_delay_of_the_generator_is_not_latency() {
        assert_eq!(pace().start_ns(1, 9_000), 9_000);
    }

    #[test]
    fn a_stall_of_the_broker_is_latency_of_all_messages_that_it_delays() {
        let mut pace = pace();
        pace.left_over(2, 2_200);
        pace.left_over(9, 5_600);
        assert_eq!(pace.start_ns(1, 9_000), 2_200);
        assert_eq!(pace.start_ns(4, 9_000), 3_000);
        pace.left_over(0, 9_000);
        assert_eq!(pace.start_ns(17, 9_700), 9_700);
    }
}
