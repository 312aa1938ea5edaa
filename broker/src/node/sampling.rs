//! Gauges that change too often to be updated at each change. They are sampled once a second and on request.

use crate::engine::Engine;
use futures::future::join_all;
use parking_lot::Mutex;
use raftmq_api::counters::{Metric, Stat, Stats};
use std::{
    sync::Arc,
    time::{Duration, Instant},
};

/// Time between two samples, and over which the rate of handshakes is measured.
const SAMPLE_INTERVAL: Duration = Duration::from_secs(1);

/// Samples the gauges that the engine does not update itself.
pub(super) struct Sampler {
    engine: Arc<Engine>,
    handshakes: Mutex<Handshakes>,
}

/// Handshakes up to the last measurement of their rate.
struct Handshakes {
    begun: u64,
    measured: Instant,
}

impl Sampler {
    pub fn new(engine: Arc<Engine>) -> Sampler {
        let handshakes = Handshakes {
            begun: 0,
            measured: Instant::now(),
        };
        Sampler {
            engine,
            handshakes: Mutex::new(handshakes),
        }
    }

    /// Samples until the node ends.
    pub async fn run(self: Arc<Self>) {
        let mut ended = self.engine.ended.clone();
        while !*ended.borrow_and_update() {
            self.sample().await;
            let _ = tokio::time::timeout(SAMPLE_INTERVAL, ended.changed()).await;
        }
    }

    /// All gauges, as they are now.
    pub async fn read(&self) -> Stats {
        self.sample().await;
        self.engine.gauges.read()
    }

    async fn sample(&self) {
        let engine = &self.engine;
        let mailboxes = engine.mailboxes.iter();
        join_all(mailboxes.map(|mailbox| mailbox.ask(|shard| shard.update_gauges()))).await;
        // Snapshots and the death of nodes change these counts without an entry in the queues' log.
        crate::queues::count_offline(engine, &engine.store.queues().read());
        let gauges = &engine.gauges;
        gauges.set(Stat::JournalBytes, engine.store.queues().status().log_bytes);
        let links = engine.links.list();
        let forwards = links.iter().map(|link| link.under_way());
        gauges.set(Stat::Forwards, forwards.sum());
        let counts = {
            let table = engine.store.table().read();
            table.counts(engine.node_id.into())
        };
        gauges.set_table(counts);
        self.measure_handshakes();
    }

    fn measure_handshakes(&self) {
        let mut handshakes = self.handshakes.lock();
        let elapsed = handshakes.measured.elapsed();
        if elapsed < SAMPLE_INTERVAL {
            return;
        }
        let begun = self.engine.counters.metrics()[Metric::ClientConnect];
        let rate = (begun - handshakes.begun) as f64 / elapsed.as_secs_f64();
        self.engine
            .gauges
            .set(Stat::HandshakingsRate, rate.round() as u64);
        *handshakes = Handshakes {
            begun,
            measured: Instant::now(),
        };
    }
}
