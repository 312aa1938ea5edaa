//! Gauges of a node: current values, and their peaks since the process started.
//!
//! - Values that change rarely (connections, handshakes, table sizes) are updated on each change, so their peaks are
//!   exact.
//! - Values that change with every message (queues, messages in flight) are reported by each shard at the end of its
//!   turn. The peak is that of the sum of the shards' latest reports. Offline sessions are added after each log entry.
//! - Other values (links, the size of the log) are sampled once a second and on request. A peak between two samples is
//!   missed.

use raftmq_store::table::Counts;
use raftmq_telemetry::counters::{Stat, Stats};
use std::sync::{
    Arc,
    atomic::{AtomicU64, Ordering::Relaxed},
};

/// A value and its peak.
#[derive(Debug, Default)]
struct Gauge {
    now: AtomicU64,
    highest: AtomicU64,
    /// The part of `now` that offline sessions contribute.
    offline: AtomicU64,
}

impl Gauge {
    fn set(&self, value: u64) {
        self.now.store(value, Relaxed);
        self.highest.fetch_max(value, Relaxed);
    }

    fn add(&self, more: u64) {
        let now = self.now.fetch_add(more, Relaxed) + more;
        self.reached(now);
    }

    /// Loads first, to avoid a write in the usual case that the peak is already higher.
    fn reached(&self, value: u64) {
        if value > self.highest.load(Relaxed) {
            self.highest.fetch_max(value, Relaxed);
        }
    }
}

/// All gauges of a node. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Gauges(Arc<[Arc<Gauge>; Stat::COUNT]>);

impl Default for Gauges {
    fn default() -> Self {
        Gauges(Arc::new(std::array::from_fn(|_| Arc::default())))
    }
}

/// A guard that decrements its gauge on drop.
#[derive(Debug)]
pub struct Counted(Arc<Gauge>);

impl Drop for Counted {
    fn drop(&mut self) {
        self.0.now.fetch_sub(1, Relaxed);
    }
}

impl Gauges {
    /// Increments a gauge until the returned guard is dropped.
    pub fn counted(&self, stat: Stat) -> Counted {
        let gauge = self.0[stat as usize].clone();
        gauge.add(1);
        Counted(gauge)
    }

    /// The current value.
    pub fn get(&self, stat: Stat) -> u64 {
        self.0[stat as usize].now.load(Relaxed)
    }

    /// Sets a value.
    pub fn set(&self, stat: Stat, value: u64) {
        self.0[stat as usize].set(value);
    }

    /// Changes the caller's contribution to a gauge from `before` to `now`.
    pub fn change(&self, stat: Stat, before: u64, now: u64) {
        let gauge = &self.0[stat as usize];
        match now.checked_sub(before) {
            Some(0) => {}
            Some(more) => gauge.add(more),
            None => {
                gauge.now.fetch_sub(before - now, Relaxed);
            }
        }
    }

    /// Sets the contribution of offline sessions. Concurrent callers must pass the same value.
    pub fn set_offline(&self, stat: Stat, now: u64) {
        let before = self.0[stat as usize].offline.swap(now, Relaxed);
        self.change(stat, before, now);
    }

    /// Records a peak without changing the current value.
    pub fn reached(&self, stat: Stat, value: u64) {
        self.0[stat as usize].reached(value);
    }

    /// Sets the gauges for the sizes of the replicated table.
    pub fn set_table(&self, counts: Counts) {
        for (stat, value) in [
            (Stat::Sessions, counts.sessions),
            (Stat::Subscriptions, counts.subscriptions),
            (Stat::SubscriptionsShared, counts.shared_subscriptions),
            (Stat::Topics, counts.topics),
            (Stat::Routes, counts.routes),
            (Stat::Retained, counts.retained),
            (Stat::DelayedPublishs, counts.delayed),
        ] {
            self.set(stat, value as u64);
        }
    }

    /// All values as they are now.
    pub fn read(&self) -> Stats {
        Stats {
            count: std::array::from_fn(|i| self.0[i].now.load(Relaxed)),
            max: std::array::from_fn(|i| self.0[i].highest.load(Relaxed)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn count_and_max(gauges: &Gauges, stat: Stat) -> (u64, u64) {
        let stats = gauges.read();
        (stats.count[stat as usize], stats.max[stat as usize])
    }

    #[test]
    fn a_guard_counts_until_it_is_dropped_and_the_peak_remains() {
        let gauges = Gauges::default();
        let first = gauges.counted(Stat::Connections);
        let second = gauges.counted(Stat::Connections);
        drop(first);
        assert_eq!(count_and_max(&gauges, Stat::Connections), (1, 2));
        drop(second);
        assert_eq!(count_and_max(&gauges, Stat::Connections), (0, 2));
    }

    #[test]
    fn the_peak_is_the_peak_of_the_sum_not_the_sum_of_peaks() {
        let gauges = Gauges::default();
        let queues = Stat::MessageQueues;
        gauges.change(queues, 0, 5);
        gauges.change(queues, 5, 1);
        gauges.change(queues, 0, 6);
        gauges.change(queues, 6, 6);
        assert_eq!(count_and_max(&gauges, queues), (7, 7));
        gauges.change(queues, 6, 0);
        assert_eq!(count_and_max(&gauges, queues), (1, 7));
    }

    #[test]
    fn a_peak_between_two_reads_is_kept() {
        let gauges = Gauges::default();
        gauges.set_table(Counts {
            sessions: 3,
            ..Counts::default()
        });
        gauges.set_table(Counts::default());
        assert_eq!(count_and_max(&gauges, Stat::Sessions), (0, 3));
    }

    #[test]
    fn offline_sessions_are_added_to_the_counts_of_the_shards() {
        let (gauges, queues) = (Gauges::default(), Stat::MessageQueues);
        gauges.change(queues, 0, 2);
        for offline in [5, 5, 1] {
            gauges.set_offline(queues, offline);
        }
        assert_eq!(count_and_max(&gauges, queues), (3, 7));
    }
}
