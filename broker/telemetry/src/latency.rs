//! Histograms of durations, and the operations that a node times.

use std::time::Duration;

use raftmq_proto::v1::LatencyCounts;

/// The upper bound of each bucket in microseconds, inclusive. A further bucket has all longer times.
///
/// The bounds are closest from 1 to 100 ms, the range of disks and networks. They are part of the protocol between
/// nodes, and users' queries name them.
pub const BOUNDS_US: [u32; 21] = [
    100, 250, 500, 1_000, 2_000, 3_000, 5_000, 7_500, 10_000, 15_000, 25_000, 35_000, 50_000,
    75_000, 100_000, 250_000, 500_000, 1_000_000, 2_500_000, 5_000_000, 10_000_000,
];

/// Counts durations by bucket.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Histogram {
    counts: [u64; BOUNDS_US.len() + 1],
    sum_us: u64,
}

impl Histogram {
    /// Counts one duration.
    pub fn record(&mut self, took: Duration) {
        self.record_us(u32::try_from(took.as_micros()).unwrap_or(u32::MAX));
    }

    /// Counts one duration in microseconds.
    #[inline]
    pub fn record_us(&mut self, took_us: u32) {
        self.counts[BOUNDS_US.partition_point(|bound| *bound < took_us)] += 1;
        self.sum_us = self.sum_us.wrapping_add(took_us.into());
    }

    /// The durations since an earlier reading. If the count has restarted meanwhile, these are all.
    #[must_use]
    pub fn since(mut self, earlier: &Histogram) -> Histogram {
        if self
            .counts
            .iter()
            .zip(earlier.counts)
            .all(|(now, then)| *now >= then)
        {
            self.counts = std::array::from_fn(|at| self.counts[at] - earlier.counts[at]);
            self.sum_us = self.sum_us.saturating_sub(earlier.sum_us);
        }
        self
    }

    /// For each bucket, the number of durations up to its bound.
    pub fn cumulative(&self) -> impl Iterator<Item = u64> {
        self.counts.iter().scan(0, |total: &mut u64, count| {
            *total = total.saturating_add(*count);
            Some(*total)
        })
    }

    /// The number of durations.
    pub fn count(&self) -> u64 {
        self.cumulative().last().unwrap_or(0)
    }

    /// The sum of the durations.
    pub fn sum_us(&self) -> u64 {
        self.sum_us
    }

    /// Estimates a quantile, such as 0.99, as Prometheus does: linear within its bucket, and at most the last bound.
    /// `None`: the histogram is empty.
    pub fn quantile_us(&self, quantile: f64) -> Option<u64> {
        let rank = quantile * self.count() as f64;
        let mut buckets = self.cumulative().enumerate();
        let (at, total) = buckets.find(|(_, total)| *total > 0 && *total as f64 >= rank)?;
        let lower = at.checked_sub(1).map_or(0, |before| BOUNDS_US[before]);
        let upper = BOUNDS_US.get(at).copied().unwrap_or(lower);
        let share_above = (total as f64 - rank) / self.counts[at] as f64;
        Some((f64::from(upper) - f64::from(upper - lower) * share_above).round() as u64)
    }

    /// The form in which it travels between nodes.
    pub fn encode(&self) -> LatencyCounts {
        LatencyCounts {
            counts: self.counts.to_vec(),
            sum_us: self.sum_us,
        }
    }

    /// `None`: the sender has other buckets.
    pub fn decode(sent: &LatencyCounts) -> Option<Histogram> {
        Some(Histogram {
            counts: sent.counts[..].try_into().ok()?,
            sum_us: sent.sum_us,
        })
    }
}

impl std::iter::Sum for Histogram {
    fn sum<I: Iterator<Item = Histogram>>(parts: I) -> Histogram {
        parts.fold(Histogram::default(), |sum, part| Histogram {
            counts: std::array::from_fn(|at| sum.counts[at].saturating_add(part.counts[at])),
            sum_us: sum.sum_us.wrapping_add(part.sum_us),
        })
    }
}

/// An operation whose duration a node measures.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Timed {
    /// From a PUBLISH for a persistent session or a stream to its PUBACK or PUBREC.
    DurablePublish,
    /// From a complete CONNECT to the CONNACK that accepts it.
    Connect,
    /// On the leader, from a new log entry until a quorum has it and the leader has applied it.
    Commit,
    /// A write of the Raft log, with its flush.
    DiskFlush,
    /// A ping to another node.
    PeerRoundTrip,
}

impl Timed {
    /// All operations, those of clients first.
    pub const ALL: [Timed; 5] = [
        Timed::DurablePublish,
        Timed::Connect,
        Timed::Commit,
        Timed::DiskFlush,
        Timed::PeerRoundTrip,
    ];

    /// The name between nodes, in the HTTP API and in the metric.
    pub fn name(self) -> &'static str {
        match self {
            Timed::DurablePublish => "durable_publish",
            Timed::Connect => "connect",
            Timed::Commit => "commit",
            Timed::DiskFlush => "disk_flush",
            Timed::PeerRoundTrip => "peer_round_trip",
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(times_us: impl IntoIterator<Item = u32>) -> Histogram {
        let mut histogram = Histogram::default();
        times_us
            .into_iter()
            .for_each(|took_us| histogram.record_us(took_us));
        histogram
    }

    #[test]
    fn a_bound_belongs_to_its_bucket() {
        let histogram = of([0, 100, 101, u32::MAX]);
        assert_eq!(Vec::from_iter(histogram.cumulative().take(3)), [2, 3, 3]);
        assert_eq!(histogram.count(), 4);
        assert_eq!(Histogram::decode(&histogram.encode()), Some(histogram));
        assert_eq!(Histogram::decode(&LatencyCounts::default()), None);
    }

    #[test]
    fn quantiles_of_evenly_spread_times_are_exact() {
        let histogram: Histogram = [of(1..=30_000), of(30_001..=100_000)].into_iter().sum();
        assert_eq!(histogram.quantile_us(0.4), Some(40_000));
        assert_eq!(histogram.quantile_us(0.99), Some(99_000));
        assert_eq!(of([u32::MAX]).quantile_us(0.5), Some(10_000_000));
        assert_eq!(of([]).quantile_us(0.5), None);
    }

    #[test]
    fn a_difference_survives_a_restart_of_the_count() {
        assert_eq!(of([5, 700]).since(&of([5])), of([700]));
        assert_eq!(of([700]).since(&of([5])), of([700]));
    }
}
