//! The task that publishes the events queued by the shards and, periodically, the node's state.

use super::{settings::SysTopicSettings, topics};
use crate::{
    admin,
    engine::Engine,
    plugin::{
        contract::{Inbox, Notice},
        host::engine_handle::EngineHandle,
        observers::event_json,
    },
    shard::PublishOutcome,
};
use raftmq_config::Compatibility;
use raftmq_mqtt::{
    publication::{Expiry, Origin, Publication},
    topic,
};
use raftmq_telemetry::clock::wall_clock_ms;
use serde_json::json;
use std::{
    collections::VecDeque,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};
use tokio::{
    sync::{oneshot, watch},
    time::{Instant, sleep, sleep_until, timeout},
};

/// Maximum number of messages in flight.
const UNDER_WAY_MAX: usize = 64;
/// Timeout for the oldest message in flight.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(10);
/// Notices per batch.
const PIECE_NOTICES: usize = 64;
/// Polling interval while waiting for the node to serve.
const SERVING_POLL: Duration = Duration::from_millis(100);

/// The plugin's counters.
#[derive(Default)]
pub(super) struct Tally {
    pub published: AtomicU64,
    pub failed: AtomicU64,
}

/// The state of the task.
pub(super) struct Publisher {
    pub compatibility: Compatibility,
    pub engine_handle: Arc<EngineHandle>,
    pub inbox: Arc<Inbox<Arc<Notice>>>,
    pub settings: watch::Receiver<Arc<SysTopicSettings>>,
    pub tally: Arc<Tally>,
    pub under_way: VecDeque<oneshot::Receiver<PublishOutcome>>,
}

impl Publisher {
    /// Runs forever. Publishes the node's state for the first time as soon as the node serves.
    pub async fn run(mut self) {
        let mut due = self.serving().await;
        loop {
            let inbox = self.inbox.clone();
            tokio::select! {
                notices = inbox.take(PIECE_NOTICES) => {
                    let count = notices.len();
                    for notice in notices {
                        self.publish_notice(&notice).await;
                    }
                    inbox.finished(count);
                }
                () = sleep_until(due) => {
                    self.publish_state().await;
                    due = Instant::now() + self.settings.borrow().interval;
                }
                changed = self.settings.changed() => {
                    if changed.is_err() {
                        return;
                    }
                    due = due.min(Instant::now() + self.settings.borrow().interval);
                }
            }
        }
    }

    async fn serving(&self) -> Instant {
        loop {
            let engine = self.engine_handle.engine();
            if engine.is_some_and(|engine| engine.lease.is_held()) {
                return Instant::now();
            }
            sleep(SERVING_POLL).await;
        }
    }

    async fn publish_notice(&mut self, notice: &Notice) {
        let Some(client) = &notice.client else { return };
        let client_id = &*client.client_id;
        let Some(topic) = topics::of_client(notice.node_id, client_id, notice.kind()) else {
            return;
        };
        let engine_handle = self.engine_handle.clone();
        let body = event_json::body(notice, self.compatibility, &|client_id| {
            engine_handle.known(client_id)
        });
        let payload = serde_json::to_vec(&body).unwrap_or_default();
        // Publishing through the client's shard keeps its events in order and spreads the load.
        self.publish(client_id, &topic, &payload, Retaining::Never)
            .await;
    }

    /// Skipped while the node does not serve, because its view of the cluster may be stale.
    async fn publish_state(&mut self) {
        let engine = self
            .engine_handle
            .engine()
            .filter(|engine| engine.lease.is_held());
        let (Some(engine), Some(node)) = (engine, self.engine_handle.node()) else {
            return;
        };
        let id = engine.node_id;
        let brokers = json!(brokers(&engine)).to_string();
        self.publish_own(topics::BROKERS, brokers).await;
        if let Ok(stats) = node.stats().await {
            let stats = json!(stats).to_string();
            self.publish_own(&topics::of_node(id, "stats"), stats).await;
        }
        if let Ok(metrics) = node.metrics().await {
            let metrics = json!(metrics).to_string();
            self.publish_own(&topics::of_node(id, "metrics"), metrics)
                .await;
        }
    }

    async fn publish_own(&mut self, topic: &str, payload: String) {
        self.publish("", topic, payload.as_bytes(), Retaining::AsSet)
            .await;
    }

    async fn publish(&mut self, by: &str, topic: &str, payload: &[u8], retaining: Retaining) {
        let Some(engine) = self.engine_handle.engine() else {
            return;
        };
        if topic::validate_name(topic).is_err() || !engine.settings.allows_levels(topic) {
            self.tally.failed.fetch_add(1, Relaxed);
            return;
        }
        let settings = self.settings.borrow().clone();
        let publication = Publication {
            topic,
            payload,
            properties: &[],
            qos: settings.qos.min(engine.settings.max_qos),
            retain: matches!(retaining, Retaining::AsSet)
                && settings.retain
                && engine.settings.retain_available,
            expiry: settings.expiry_seconds.map(|seconds| Expiry {
                seconds,
                received_at_ms: wall_clock_ms(),
            }),
            origin: Origin::System,
            publisher: "",
            target: None,
        };
        self.make_room().await;
        let answer = admin::submit(&engine, by, &publication);
        self.under_way.push_back(answer);
    }

    /// Waits until the in-flight window has space for another message.
    async fn make_room(&mut self) {
        while let Some(oldest) = self.under_way.front_mut() {
            if let Ok(outcome) = oldest.try_recv() {
                self.under_way.pop_front();
                self.count(Some(outcome));
                continue;
            }
            if self.under_way.len() < UNDER_WAY_MAX {
                return;
            }
            if let Some(oldest) = self.under_way.pop_front() {
                let outcome = timeout(ANSWER_TIMEOUT, oldest).await;
                self.count(outcome.ok().and_then(Result::ok));
            }
        }
    }

    fn count(&self, outcome: Option<PublishOutcome>) {
        let counter = match outcome {
            Some(PublishOutcome::Kept) => &self.tally.published,
            _ => &self.tally.failed,
        };
        counter.fetch_add(1, Relaxed);
    }
}

/// Whether a message may be retained.
enum Retaining {
    AsSet,
    Never,
}

#[derive(serde::Serialize)]
struct Broker {
    node: u64,
    running: bool,
}

/// The nodes of the cluster, as the replicated table has them.
fn brokers(engine: &Engine) -> Vec<Broker> {
    let links = engine.links.at_work();
    let mut ids: Vec<_> = links.iter().map(|link| link.peer()).collect();
    ids.push(engine.node_id);
    ids.sort_unstable();
    let table = engine.store.table().read();
    let running = |node: u64| table.is_node_up(node.into());
    let broker = |node| Broker {
        node,
        running: running(node),
    };
    ids.into_iter().map(broker).collect()
}
