//! Gauges that change too often to be updated at each change. They are sampled once a second and on request.

use super::budget_watch::{self, BudgetWatch};
use super::health::HealthWatch;
use futures::future::join_all;
use parking_lot::Mutex;
use raftmq_api::node::{Arrivals, Backlog};
use raftmq_engine::Engine;
use raftmq_engine::{BacklogScan, PIECES_PER_SECOND, Revision};
use raftmq_telemetry::clock::steady_ms;
use raftmq_telemetry::counters::{LossReason, Metric, Stat, Stats};
use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::{Duration, Instant},
};

/// Time between two samples, and over which the rate of handshakes is measured.
const SAMPLE_INTERVAL: Duration = Duration::from_secs(1);

/// Samples the gauges that the engine does not update itself.
pub(super) struct Sampler {
    engine: Arc<Engine>,
    pub health: HealthWatch,
    handshakes: Mutex<Handshakes>,
    backlog: Mutex<Backlog>,
    waiting_sessions: Mutex<Vec<Arc<str>>>,
    /// The messages that the links have given up, as far as they are reported.
    given_up: AtomicU64,
}

/// Handshakes up to the last measurement of their rate.
struct Handshakes {
    begun: u64,
    admitted: u64,
    admitted_per_second: u64,
    measured: Instant,
}

impl Sampler {
    pub fn new(engine: Arc<Engine>, health: HealthWatch) -> Sampler {
        let handshakes = Handshakes {
            begun: 0,
            admitted: 0,
            admitted_per_second: 0,
            measured: Instant::now(),
        };
        Sampler {
            health,
            engine,
            handshakes: Mutex::new(handshakes),
            backlog: Mutex::default(),
            waiting_sessions: Mutex::default(),
            given_up: 0.into(),
        }
    }

    /// Samples until the node ends.
    pub async fn run(self: Arc<Self>) {
        let mut ended = self.engine.ended.clone();
        let (mut budget, mut scan) = (BudgetWatch::default(), BacklogScan::default());
        let engine = &self.engine;
        while !*ended.borrow_and_update() {
            self.health.observe(engine);
            self.sample().await;
            budget.log(budget_watch::measured(engine), Instant::now());
            self.report_given_up();
            let chosen_ends = &engine.queue_duties.chosen_ends;
            while chosen_ends.prune(&engine.store.queues().read()) {
                tokio::task::yield_now().await;
            }
            self.scan_queues(&mut scan).await;
            let _ = tokio::time::timeout(SAMPLE_INTERVAL, ended.changed()).await;
        }
    }

    /// All gauges, as they are now.
    pub async fn read(&self) -> Stats {
        self.sample().await;
        self.engine.gauges.read()
    }

    /// The extremes of the queues, as the last complete round has found them.
    pub fn backlog(&self) -> Backlog {
        self.backlog.lock().clone()
    }

    /// See [`BacklogScan::waiting`].
    pub fn waiting_sessions(&self) -> Vec<Arc<str>> {
        self.waiting_sessions.lock().clone()
    }

    /// The clients that are on their way into the node.
    pub fn arrivals(&self) -> Arrivals {
        let handshakes = self.engine.entrance.gates.counts();
        Arrivals {
            handshakes_waiting: handshakes.waiting,
            handshakes_begun: handshakes.begun,
            handshakes_abandoned: handshakes.abandoned,
            logins_waiting: self.engine.gauges.get(Stat::HandshakingsActive),
            admitted_per_second: self.handshakes.lock().admitted_per_second,
        }
    }

    async fn scan_queues(&self, scan: &mut BacklogScan) {
        let store = &self.engine.store;
        let revision = Revision::of(&self.engine);
        for _ in 0..PIECES_PER_SECOND {
            let found = scan.advance(
                &store.queues().read(),
                &store.table().read(),
                revision,
                steady_ms(),
            );
            if let Some(backlog) = found {
                *self.backlog.lock() = backlog;
                *self.waiting_sessions.lock() = scan.waiting();
                return;
            }
            tokio::task::yield_now().await;
        }
    }

    /// Reports the messages that the links have dropped for nodes that were down. A link does not know the subscribers
    /// on its peer.
    pub fn report_given_up(&self) {
        let links = self.engine.links.list();
        let count = links.iter().map(|link| link.given_up()).sum();
        let reported = self.given_up.fetch_max(count, Relaxed);
        if count > reported {
            self.engine
                .count_loss("", LossReason::NodeDown, count - reported);
        }
    }

    async fn sample(&self) {
        let engine = &self.engine;
        let mailboxes = engine.mailboxes.iter();
        join_all(mailboxes.map(|mailbox| mailbox.ask(|shard| shard.update_gauges()))).await;
        // Snapshots and the death of nodes change these counts without an entry in the queues' log.
        raftmq_engine::count_offline(engine, &engine.store.queues().read());
        let gauges = &engine.gauges;
        gauges.set(Stat::JournalBytes, engine.store.queues().status().log_bytes);
        let links = engine.links.list();
        let forwards = links.iter().map(|link| link.under_way());
        gauges.set(Stat::Forwards, forwards.sum());
        engine.count_replication();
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
        let metrics = self.engine.counters.metrics();
        let begun = metrics[Metric::ClientConnect];
        let admitted =
            metrics[Metric::ClientConnack].saturating_sub(metrics[Metric::ClientConnackError]);
        let rate = |now: u64, before| {
            (now.saturating_sub(before) as f64 / elapsed.as_secs_f64()).round() as u64
        };
        let gauges = &self.engine.gauges;
        gauges.set(Stat::HandshakingsRate, rate(begun, handshakes.begun));
        *handshakes = Handshakes {
            begun,
            admitted,
            admitted_per_second: rate(admitted, handshakes.admitted),
            measured: Instant::now(),
        };
    }
}
