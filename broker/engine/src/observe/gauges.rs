//! Feeds the message counts of the shard's sessions into the node's gauges, so that the gauges also record peaks
//! between queries.
//!
//! Every message changes the counts, and a turn has many messages. So [`Sessions`] only marks a session that may have
//! changed, and recounts it once at the end of the turn. This happens before the flusher writes, because a write frees
//! buffer space and so drains the queue. A peak that passes within one turn is not recorded.
//!
//! A shard counts connected clients. `durable/gauges` counts offline sessions, which need no entry in a shard.
//!
//! [`Sessions`]: crate::session::entries::Sessions

use super::Reports;
use crate::{
    node::metrics::gauges::Gauges,
    session::{
        entries::{GAUGES, Load},
        output::Output,
    },
};
use raftmq_telemetry::counters::Stat;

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
pub(crate) fn sample_forwards(output: &Output, gauges: &Gauges) {
    let busy = output.links().iter().filter(|link| link.held_bytes() > 0);
    let under_way = busy.map(|link| link.under_way()).sum();
    gauges.reached(Stat::Forwards, under_way);
}
