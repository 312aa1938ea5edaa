//! Feeds the message counts of the shard's sessions into the node's gauges, so that the gauges also record peaks
//! between queries.
//!
//! Every message changes the counts, and a turn has many messages. So [`Sessions`] only marks a session that may have
//! changed, and recounts it once at the end of the turn. This happens before the flusher writes, because a write frees
//! buffer space and so drains the queue. A peak that passes within one turn is not recorded.
//!
//! A shard counts connected clients. `queues/gauges` counts offline sessions, which need no entry in a shard.
//!
//! [`Sessions`]: crate::shard::sessions::Sessions

use super::Reports;
use crate::{
    metrics::gauges::Gauges,
    shard::{output::Output, sessions::SessionEntry},
};
use raftmq_telemetry::counters::Stat;

/// Deliveries in flight, queued messages, and received QoS 2 publishes that await PUBREL.
const GAUGES: [Stat; 3] = [Stat::OutInflights, Stat::MessageQueues, Stat::InInflights];

/// One session's value for each of [`GAUGES`].
pub(in crate::shard) type Held = [u32; GAUGES.len()];

/// The sum of `Held` over all sessions.
pub(in crate::shard) type Load = [u64; GAUGES.len()];

pub(in crate::shard) fn held(entry: &SessionEntry) -> Held {
    let session = &entry.session;
    [
        session.outbound.inflight_len(),
        entry.queue_len(),
        session.inbound.unreleased(),
    ]
    .map(|count| count as u32)
}

impl Reports {
    /// Adds the change in this shard's counts to the node's gauges.
    pub fn update_gauges(&mut self, load: Load, gauges: &Gauges) {
        let told = std::mem::replace(&mut self.load, load);
        for ((stat, before), now) in GAUGES.into_iter().zip(told).zip(load) {
            gauges.change(stat, before, now);
        }
    }
}

/// Samples the number of messages in flight to other nodes, which peaks right after a flush.
pub(in crate::shard) fn sample_forwards(output: &Output, gauges: &Gauges) {
    let busy = output.links().iter().filter(|link| link.held_bytes() > 0);
    let under_way = busy.map(|link| link.under_way()).sum();
    gauges.reached(Stat::Forwards, under_way);
}
