//! Decides for each follower whether it gets an entry during the leader's flush, or after it.
//!
//! | order | a client of the follower waits for |
//! | --- | --- |
//! | after the flush | two flushes. The request [announces](super::early_commit) the commit of its own entries |
//! | during the flush | one flush, and one round trip more, because the commit needs a notice |
//!
//! openraft always takes the second order. It pays only if a flush takes longer than a round trip. Both orders are safe at
//! any time, also side by side.

use std::time::Duration;

/// A shorter flush saves too little time for the CPU time of the notices. Network volumes need 1 to 10 ms.
pub(crate) const SLOW_FLUSH: Duration = Duration::from_micros(900);
/// The round trip is the shortest of this many, so that a busy moment does not count as distance.
const SAMPLES: usize = 8;

/// The order for one follower.
#[derive(Debug, Default)]
pub(super) struct SendOrder {
    /// The times of the latest requests without entries, which need no flush.
    round_trips: [Option<Duration>; SAMPLES],
}

impl SendOrder {
    /// Records the time of a request without entries.
    pub(super) fn note_round_trip(&mut self, took: Duration) {
        self.round_trips.rotate_right(1);
        self.round_trips[0] = Some(took);
    }

    /// Whether the follower gets entries during the leader's flush, which takes `flush` on average.
    pub(super) fn is_during(&self, flush: Duration) -> bool {
        let round_trip = self.round_trips.iter().flatten().min();
        round_trip.is_some_and(|trip| flush > SLOW_FLUSH.max(*trip))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn entries_go_during_a_flush_that_is_slow_and_longer_than_the_round_trip() {
        let is_during_flush = |flush_us, round_trips_us: &[u64]| {
            let mut order = SendOrder::default();
            for us in round_trips_us {
                order.note_round_trip(Duration::from_micros(*us));
            }
            order.is_during(Duration::from_micros(flush_us))
        };
        assert!(is_during_flush(1_000, &[200]));
        assert!(is_during_flush(5_000, &[200, 9_000]), "one late answer");
        assert!(!is_during_flush(300, &[100]), "a fast disk");
        assert!(!is_during_flush(5_000, &[30_000]), "a distant follower");
        assert!(!is_during_flush(5_000, &[]), "an unknown distance");
    }
}
