//! The health of a link, as the HTTP API shows it.

use super::outbox::Link;
use parking_lot::Mutex;
use std::{
    sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
    time::{Duration, Instant},
};

/// A new round trip has a weight of 1 / `WEIGHT` in the moving average.
const WEIGHT: u64 = 8;

/// A link that has been down or has kept a batch for this long is not merely busy.
const STALLED_AFTER: Duration = Duration::from_secs(1);

/// The measurements of a link.
#[derive(Default)]
pub(super) struct Vitals {
    up: AtomicBool,
    /// Moving average in microseconds; 0: not measured yet.
    round_trip_us: AtomicU64,
    dropped: AtomicU64,
    /// The reason why the last stream ended or could not be opened.
    trouble: Mutex<String>,
    steadiness: Mutex<Steadiness>,
}

/// Tracks how long a link has been up, or down although both nodes are up.
#[derive(Default)]
struct Steadiness {
    /// The time at which the stream was last established or lost. `None` if it was never established.
    changed_at: Option<Instant>,
    /// The time since which the table shows both nodes as up. `None` if one of them is down.
    both_up_since: Option<Instant>,
}

impl Steadiness {
    fn nodes_seen(&mut self, both_up: bool, now: Instant) {
        match both_up {
            true => _ = self.both_up_since.get_or_insert(now),
            false => self.both_up_since = None,
        }
    }

    /// Zero while one of the nodes is down.
    fn lasts(&self, now: Instant) -> Duration {
        let since = self
            .both_up_since
            .map(|up| self.changed_at.unwrap_or(up).max(up));
        since.map_or(Duration::ZERO, |since| now.saturating_duration_since(since))
    }
}

impl Vitals {
    fn round_trip(&self, took: Duration) {
        let sample = u64::try_from(took.as_micros()).unwrap_or(u64::MAX).max(1);
        // Load and store do not race, because only the stream's task writes the average.
        let average = match self.round_trip_us.load(Relaxed) {
            0 => sample,
            average => average - average / WEIGHT + sample / WEIGHT,
        };
        self.round_trip_us.store(average.max(1), Relaxed);
    }
}

/// A link at one moment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LinkStatus {
    /// Whether the stream is established.
    pub up: bool,
    /// Bytes that wait to be sent.
    pub queued_bytes: usize,
    /// Bytes sent and not acknowledged.
    pub in_flight_bytes: usize,
    /// Batches sent and not acknowledged.
    pub in_flight_batches: usize,
    /// Moving average of the time from a batch to its acknowledgement. `None` if not measured yet.
    pub round_trip: Option<Duration>,
    /// Age of the oldest batch that is not acknowledged.
    pub oldest_unacknowledged: Duration,
    /// The size above which the link is full.
    pub window_bytes: usize,
    /// QoS 0 publications that were dropped because the link was full.
    pub dropped: u64,
    /// The time for which `up` has been unchanged while both nodes were up.
    pub steady: Duration,
}

impl Link {
    pub(super) fn set_up(&self, up: bool) {
        if self.vitals.up.swap(up, Relaxed) != up {
            self.vitals.steadiness.lock().changed_at = Some(Instant::now());
        }
    }

    /// Notes whether the table shows both this node and the peer as up.
    pub(super) fn nodes_seen(&self, both_up: bool) {
        let mut steadiness = self.vitals.steadiness.lock();
        steadiness.nodes_seen(both_up, Instant::now());
    }

    pub(super) fn measured(&self, round_trip: Duration) {
        self.vitals.round_trip(round_trip);
    }

    /// Whether the stream to the peer is established.
    pub(super) fn is_up(&self) -> bool {
        self.vitals.up.load(Relaxed)
    }

    pub(super) fn set_trouble(&self, trouble: String) {
        *self.vitals.trouble.lock() = trouble;
    }

    /// The reason for the last failure of the stream. Empty if it has never failed.
    pub(super) fn trouble(&self) -> String {
        self.vitals.trouble.lock().clone()
    }

    /// Counts a QoS 0 publication that was dropped because the link is full.
    pub fn count_dropped(&self) {
        self.vitals.dropped.fetch_add(1, Relaxed);
    }

    /// Whether its publications cannot be expected to arrive soon.
    pub fn is_stalled(&self) -> bool {
        let status = self.status();
        status.oldest_unacknowledged >= STALLED_AFTER
            || (!status.up && status.steady >= STALLED_AFTER)
    }

    /// The current status of the link.
    pub fn status(&self) -> LinkStatus {
        let (queued_bytes, unacknowledged) = self.waiting();
        let vitals = &self.vitals;
        let round_trip_us = vitals.round_trip_us.load(Relaxed);
        LinkStatus {
            up: vitals.up.load(Relaxed),
            queued_bytes,
            in_flight_bytes: unacknowledged.bytes,
            in_flight_batches: unacknowledged.batches,
            round_trip: (round_trip_us > 0).then(|| Duration::from_micros(round_trip_us)),
            oldest_unacknowledged: unacknowledged.oldest,
            window_bytes: self.window_bytes(),
            dropped: vitals.dropped.load(Relaxed),
            steady: vitals.steadiness.lock().lasts(Instant::now()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_average_starts_at_the_first_round_trip_and_follows_later_ones() {
        let vitals = Vitals::default();
        vitals.round_trip(Duration::from_micros(800));
        assert_eq!(vitals.round_trip_us.load(Relaxed), 800);
        vitals.round_trip(Duration::from_micros(1_600));
        assert_eq!(vitals.round_trip_us.load(Relaxed), 900);
    }

    #[test]
    fn a_round_trip_too_short_to_measure_is_not_unknown() {
        let vitals = Vitals::default();
        vitals.round_trip(Duration::ZERO);
        assert_eq!(vitals.round_trip_us.load(Relaxed), 1);
    }

    #[test]
    fn a_link_is_steady_since_its_last_change_and_since_both_nodes_are_up() {
        let start = Instant::now();
        let at = |ms| start + Duration::from_millis(ms);
        let lasts = |steadiness: &Steadiness, ms| steadiness.lasts(at(ms)).as_millis();
        let mut steadiness = Steadiness::default();
        assert_eq!(lasts(&steadiness, 9_000), 0, "a node is down");
        steadiness.nodes_seen(true, at(1_000));
        steadiness.nodes_seen(true, at(1_200));
        assert_eq!(lasts(&steadiness, 1_500), 500, "it has never been up");
        steadiness.changed_at = Some(at(1_600));
        assert_eq!(lasts(&steadiness, 1_700), 100);
        steadiness.nodes_seen(false, at(5_000));
        assert_eq!(lasts(&steadiness, 5_000), 0);
        steadiness.nodes_seen(true, at(6_000));
        assert_eq!(
            lasts(&steadiness, 6_010),
            10,
            "the peer has only just come back"
        );
    }
}
