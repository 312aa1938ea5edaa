//! Adds the messages of offline sessions to the node's gauges. The shards count those of connected clients.
//!
//! Every node has every queue, but only one counts it: the session's node, or the lowest node that is up.

use crate::node::engine::Engine;
use raftmq_store::queues::{Counts, OwnSpill, Queues};
use raftmq_telemetry::counters::Stat;
use std::sync::{Arc, Weak};

/// Updates the gauges after each commit that changes them, so that they record peaks.
pub(super) struct OfflineWatch {
    /// The engine's store owns this value.
    engine: Weak<Engine>,
    counted: Vec<(u64, Counts)>,
    spilled: u64,
}

impl OfflineWatch {
    pub fn new(engine: &Arc<Engine>) -> OfflineWatch {
        OfflineWatch {
            engine: Arc::downgrade(engine),
            counted: Vec::new(),
            spilled: 0,
        }
    }

    pub fn update(&mut self) {
        let Some(engine) = self.engine.upgrade() else {
            return;
        };
        let queues = engine.store.queues().read();
        let spilled = queues.own_spills().iter().map(OwnSpill::count).sum();
        if std::mem::replace(&mut self.spilled, spilled) != spilled
            || self.counted != queues.offline_by_node()
        {
            queues.offline_by_node().clone_into(&mut self.counted);
            count_offline(&engine, &queues);
        }
    }
}

/// Updates the gauges. Both states are locked meanwhile, so concurrent callers find the same values.
pub fn count_offline(engine: &Engine, queues: &Queues) {
    let table = engine.store.table().read();
    let is_counted = |node: u64| u64::from(table.counting_node(node.into())) == engine.node_id;
    let all = queues.offline_on(is_counted);
    let of_others = queues.offline_on(|node| node != engine.node_id && is_counted(node));
    for (stat, value) in [
        (Stat::MessageQueues, all.waiting),
        (Stat::OutInflights, all.in_flight),
        (Stat::InInflights, all.unreleased),
        (Stat::MessageStorages, of_others.deliveries()),
    ] {
        engine.gauges.set_offline(stat, value);
    }
}
