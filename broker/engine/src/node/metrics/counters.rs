//! Counters without contention: each shard writes only its own, and readers sum over the shards.

use crate::node::ids::ShardId;
use parking_lot::Mutex;
use raftmq_mqtt::{publication::Origin, session::DropReason};
use raftmq_telemetry::counters::{LossReason, Metric, Metrics};
use raftmq_telemetry::latency::Histogram;
use std::sync::{
    Arc,
    atomic::{AtomicU64, Ordering::Relaxed},
};

/// The counters that one thread writes at a time.
pub struct ShardCounters {
    metrics: [AtomicU64; Metric::COUNT],
    /// From CONNECT to CONNACK. No other lock is taken under the lock of a histogram.
    pub(crate) connect_times: Mutex<Histogram>,
    /// From PUBLISH to an acknowledgement that has waited for the replicated queues.
    pub(crate) durable_publish_times: Mutex<Histogram>,
}

impl Default for ShardCounters {
    fn default() -> Self {
        Self {
            metrics: std::array::from_fn(|_| AtomicU64::new(0)),
            connect_times: Mutex::default(),
            durable_publish_times: Mutex::default(),
        }
    }
}

impl ShardCounters {
    /// Adds to a counter. A load and a store are enough, because a counter has one writer at a time: its shard's
    /// thread, or a visitor while that thread runs no task.
    pub fn add(&self, metric: Metric, n: u64) {
        if n > 0 {
            let counter = &self.metrics[metric as usize];
            counter.store(counter.load(Relaxed) + n, Relaxed);
        }
    }

    /// Counts dropped messages, in the total and under their reason.
    pub fn add_dropped(&self, reason: LossReason, n: u64) {
        self.add(MessagesDropped, n);
        self.add(reason.metric(), n);
    }
}

/// The counters of a node: one set per shard, one for the table observer, one for QUIC, and one for all other threads.
pub struct Counters {
    shards: Vec<Arc<ShardCounters>>,
    table: Arc<ShardCounters>,
    quic: Arc<ShardCounters>,
    others: Arc<ShardCounters>,
}

impl Counters {
    /// Creates the counters for a node with `shards` shards.
    pub fn new(shards: usize) -> Counters {
        Counters {
            shards: (0..shards).map(|_| Arc::default()).collect(),
            table: Arc::default(),
            quic: Arc::default(),
            others: Arc::default(),
        }
    }

    /// The counters of one shard.
    pub fn shard(&self, shard: ShardId) -> Arc<ShardCounters> {
        self.shards[shard.index()].clone()
    }

    /// The counters of the thread that applies the log.
    pub fn table(&self) -> Arc<ShardCounters> {
        self.table.clone()
    }

    /// The counters of the QUIC thread.
    pub fn quic(&self) -> Arc<ShardCounters> {
        self.quic.clone()
    }

    /// Like [`ShardCounters::add`], for any thread.
    pub fn add(&self, metric: Metric, n: u64) {
        self.others.metrics[metric as usize].fetch_add(n, Relaxed);
    }

    /// Adds the counters that a thread without its own has used for a while.
    pub(crate) fn absorb(&self, borrowed: &ShardCounters) {
        for (sum, part) in self.others.metrics.iter().zip(&borrowed.metrics) {
            let part = part.load(Relaxed);
            if part > 0 {
                sum.fetch_add(part, Relaxed);
            }
        }
    }

    /// Like [`ShardCounters::add_dropped`], for a thread without counters of its own.
    pub fn add_dropped(&self, reason: LossReason, n: u64) {
        self.add(MessagesDropped, n);
        self.add(reason.metric(), n);
    }

    /// The times from CONNECT to CONNACK on all shards.
    pub fn connect_times(&self) -> Histogram {
        self.shards
            .iter()
            .map(|shard| *shard.connect_times.lock())
            .sum()
    }

    /// The times from PUBLISH to a durable acknowledgement on all shards.
    pub fn durable_publish_times(&self) -> Histogram {
        self.shards
            .iter()
            .map(|shard| *shard.durable_publish_times.lock())
            .sum()
    }

    /// Sums over all threads, and computes the totals that the API shows beside their parts.
    pub fn metrics(&self) -> Metrics {
        let mut sum = Metrics::default();
        for counters in self
            .shards
            .iter()
            .chain([&self.table, &self.quic, &self.others])
        {
            for metric in Metric::ALL {
                sum[*metric] += counters.metrics[*metric as usize].load(Relaxed);
            }
        }
        for (total, parts) in SUMS {
            sum[*total] = parts.iter().map(|part| sum[*part]).sum();
        }
        sum
    }
}

/// The counter for published messages of this origin.
pub fn published(origin: Origin) -> Metric {
    match origin {
        Origin::Client => MessagesPublishCustom,
        Origin::Admin => MessagesPublishAdmin,
        Origin::Will => MessagesPublishLastwill,
        Origin::System => MessagesPublishSystem,
        Origin::Bridge => MessagesPublishBridge,
        Origin::Retained => MessagesPublishRetain,
    }
}

/// The counter for messages of this origin that match no subscription.
pub fn nonsubscribed(origin: Origin) -> Metric {
    match origin {
        // A retained message is sent to a subscription, so it always has one.
        Origin::Client | Origin::Retained => MessagesNonsubscribedCustom,
        Origin::Admin => MessagesNonsubscribedAdmin,
        Origin::Will => MessagesNonsubscribedLastwill,
        Origin::System => MessagesNonsubscribedSystem,
        Origin::Bridge => MessagesNonsubscribedBridge,
    }
}

/// The counter for messages of this origin that are sent to a client.
pub fn delivered(origin: Origin) -> Metric {
    match origin {
        Origin::Client => MessagesDeliveredCustom,
        Origin::Admin => MessagesDeliveredAdmin,
        Origin::Will => MessagesDeliveredLastwill,
        Origin::System => MessagesDeliveredSystem,
        Origin::Bridge => MessagesDeliveredBridge,
        Origin::Retained => MessagesDeliveredRetain,
    }
}

/// The counter for messages of this origin that a client acknowledges.
pub fn acked(origin: Origin) -> Metric {
    match origin {
        Origin::Client => MessagesAckedCustom,
        Origin::Admin => MessagesAckedAdmin,
        Origin::Will => MessagesAckedLastwill,
        Origin::System => MessagesAckedSystem,
        Origin::Bridge => MessagesAckedBridge,
        Origin::Retained => MessagesAckedRetain,
    }
}

/// The reason under which the drops of a session are reported.
pub fn loss_reason(reason: DropReason) -> LossReason {
    match reason {
        DropReason::Offline => LossReason::Offline,
        DropReason::QueueFull => LossReason::QueueFull,
        DropReason::SlowReader => LossReason::SlowReader,
        DropReason::TooLarge => LossReason::TooLarge,
        DropReason::Expired => LossReason::Expired,
        DropReason::SetAside => LossReason::SetAside,
    }
}

use Metric::*;

/// Metrics that are the sum of others.
const SUMS: &[(Metric, &[Metric])] = &[
    (
        MessagesPublish,
        &[
            MessagesPublishAdmin,
            MessagesPublishBridge,
            MessagesPublishCustom,
            MessagesPublishLastwill,
            MessagesPublishRetain,
            MessagesPublishSystem,
        ],
    ),
    (
        MessagesDelivered,
        &[
            MessagesDeliveredAdmin,
            MessagesDeliveredBridge,
            MessagesDeliveredCustom,
            MessagesDeliveredLastwill,
            MessagesDeliveredRetain,
            MessagesDeliveredSystem,
        ],
    ),
    (
        MessagesAcked,
        &[
            MessagesAckedAdmin,
            MessagesAckedBridge,
            MessagesAckedCustom,
            MessagesAckedLastwill,
            MessagesAckedRetain,
            MessagesAckedSystem,
        ],
    ),
    (
        MessagesNonsubscribed,
        &[
            MessagesNonsubscribedAdmin,
            MessagesNonsubscribedBridge,
            MessagesNonsubscribedCustom,
            MessagesNonsubscribedLastwill,
            MessagesNonsubscribedSystem,
        ],
    ),
];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_total_is_the_sum_of_its_origins_over_all_shards() {
        let counters = Counters::new(2);
        counters.shard(ShardId(0)).add(MessagesPublishCustom, 2);
        counters.shard(ShardId(1)).add(MessagesPublishAdmin, 3);
        assert_eq!(counters.metrics()[MessagesPublish], 5);
    }

    #[test]
    fn a_total_includes_all_of_its_parts() {
        let parts_of = |total: Metric| {
            let prefix = format!("{}.", total.name());
            let parts = Metric::ALL
                .iter()
                .filter(move |m| m.name().starts_with(&prefix));
            parts.copied().collect::<Vec<_>>()
        };
        for (total, parts) in SUMS {
            assert_eq!(parts_of(*total), *parts, "{}", total.name());
        }
    }
}
