//! The task that publishes the events queued by the shards and, periodically, the node's state.

use super::{settings::SysTopicSettings, topics};
use crate::observers::event_json;
use futures::FutureExt;
use raftmq_config::Compatibility;
use raftmq_plugin_api::{
    Host, Inbox, Message, NodeStatus, Notice, PublishError, Receipt, token_name::hidden,
};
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
    sync::watch,
    time::{Instant, sleep, sleep_until, timeout},
};

/// Maximum number of messages in flight.
const IN_FLIGHT_MAX: usize = 64;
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
    pub host: Arc<dyn Host>,
    pub inbox: Arc<Inbox<Arc<Notice>>>,
    pub settings: watch::Receiver<Arc<SysTopicSettings>>,
    pub tally: Arc<Tally>,
    pub in_flight: VecDeque<Receipt>,
}

impl Publisher {
    /// Runs forever. Publishes the node's state for the first time as soon as the node serves.
    pub async fn run(mut self) {
        while self.host.status() == NodeStatus::Unavailable {
            sleep(SERVING_POLL).await;
        }
        let mut due = Instant::now();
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

    async fn publish_notice(&mut self, notice: &Notice) {
        let Some(client) = &notice.client else { return };
        let client_id = &*client.client_id;
        let Some(topic) = topics::of_client(notice.node_id, &hidden(client_id), notice.kind())
        else {
            return;
        };
        let body = event_json::body(notice, self.compatibility, &|client_id| {
            self.host.session(client_id)
        });
        let payload = serde_json::to_string(&body).unwrap_or_default();
        // Publishing through the client's shard keeps its events in order and spreads the load.
        self.publish(
            client_id,
            &topic,
            hidden(&payload).as_bytes(),
            Retaining::Never,
        )
        .await;
    }

    /// Skipped while the node does not serve, because its view of the cluster may be stale.
    async fn publish_state(&mut self) {
        if self.host.status() == NodeStatus::Unavailable {
            return;
        }
        let id = self.host.node_id();
        let brokers = json!(brokers(&*self.host)).to_string();
        self.publish_own(topics::BROKERS, brokers).await;
        let Some(counters) = self.host.counters().await else {
            return;
        };
        let stats = json!(counters.stats).to_string();
        self.publish_own(&topics::of_node(id, "stats"), stats).await;
        let metrics = json!(counters.metrics).to_string();
        self.publish_own(&topics::of_node(id, "metrics"), metrics)
            .await;
    }

    async fn publish_own(&mut self, topic: &str, payload: String) {
        self.publish("", topic, payload.as_bytes(), Retaining::AsSet)
            .await;
    }

    async fn publish(&mut self, by: &str, topic: &str, payload: &[u8], retaining: Retaining) {
        let settings = self.settings.borrow().clone();
        let message = Message {
            topic,
            payload,
            qos: settings.qos,
            retain: matches!(retaining, Retaining::AsSet) && settings.retain,
            expiry_seconds: settings.expiry_seconds,
            ordering_key: by,
        };
        self.make_room().await;
        match self.host.publish(message) {
            Ok(receipt) => self.in_flight.push_back(receipt),
            Err(PublishError::InvalidTopic) => self.count(None),
            Err(PublishError::NotRunning) => {}
        }
    }

    /// Waits until the in-flight window has space for another message.
    async fn make_room(&mut self) {
        while let Some(oldest) = self.in_flight.front_mut() {
            if let Some(outcome) = oldest.now_or_never() {
                self.in_flight.pop_front();
                self.count(Some(outcome));
                continue;
            }
            if self.in_flight.len() < IN_FLIGHT_MAX {
                return;
            }
            if let Some(oldest) = self.in_flight.pop_front() {
                let outcome = timeout(ANSWER_TIMEOUT, oldest).await;
                self.count(outcome.ok());
            }
        }
    }

    /// `outcome` is the result of a receipt, if there is one.
    fn count(&self, outcome: Option<bool>) {
        let counter = match outcome {
            Some(true) => &self.tally.published,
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
fn brokers(host: &dyn Host) -> Vec<Broker> {
    let nodes = host.nodes().into_iter();
    nodes
        .map(|node| Broker {
            node: node.id,
            running: node.is_up,
        })
        .collect()
}
