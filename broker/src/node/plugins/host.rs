//! The [`Host`] of a real node: the only way from a plugin's tasks to the engine.

use super::backlog::BridgeBacklog;
use crate::node::{local::LocalNode, unread};
use futures::future::BoxFuture;
use raftmq_engine::{
    Engine, PublishOutcome, admin,
    streams::{Change, StreamError, StreamMessage},
};
use raftmq_mqtt::{
    consent::Consent,
    publication::{Expiry, Origin, Publication},
    topic,
};
use raftmq_plugin_api::{
    Agreement, Backlog, Counters, Fingerprint, Host, KnownClient, KnownMember, KnownRetained,
    KnownStream, LocalClient, Message, NodeStatus, PlannedChange, PublishError, Receipt,
    StorageCounts,
};
use raftmq_telemetry::{clock::steady_ms, counters::LossReason};
use std::{
    fs, io,
    path::PathBuf,
    sync::{Arc, OnceLock, Weak},
};
use tokio::net::UnixStream;

/// The most retained messages that one search examines while it holds the table's lock.
const RETAINED_STEPS: usize = 4_096;

/// Plugins are created before the engine and must not keep it alive, so the reference is weak and set later.
pub(in crate::node) struct NodeHost {
    node_id: u64,
    data_dir: PathBuf,
    node: OnceLock<Weak<LocalNode>>,
}

impl NodeHost {
    pub fn new(node_id: u64, data_dir: PathBuf) -> NodeHost {
        NodeHost {
            node_id,
            data_dir,
            node: OnceLock::new(),
        }
    }

    /// Called once, when the node runs.
    pub fn attach(&self, node: &Arc<LocalNode>) {
        let _ = self.node.set(Arc::downgrade(node));
    }

    fn node(&self) -> Option<Arc<LocalNode>> {
        self.node.get()?.upgrade()
    }

    fn engine(&self) -> Option<Arc<Engine>> {
        Some(self.node()?.engine.clone())
    }
}

async fn forecast(engine: &Arc<Engine>, change: PlannedChange<'_>) -> Result<u64, StreamError> {
    match change {
        PlannedChange::Topics {
            client_id,
            stream,
            skips,
        } => {
            let found = engine.store.table().read().stream(stream).map(|(id, _)| id);
            let Some(stream) = found else {
                return Ok(0);
            };
            let skips = |message: &StreamMessage<'_>| skips(message.publication.topic);
            let change = Change::BridgeSkips(stream, client_id, &skips);
            engine.forecast(change).await
        }
        PlannedChange::PacketSize {
            client_id,
            bytes_max,
        } => {
            let change = Change::BridgePacketSize(client_id, bytes_max);
            engine.forecast(change).await
        }
        PlannedChange::MessageStorage(settings) => engine.forecast_message_storage(settings).await,
    }
}

impl Host for NodeHost {
    fn node_id(&self) -> u64 {
        self.node_id
    }

    fn cluster_id(&self) -> String {
        self.engine()
            .map(|engine| engine.cluster_id())
            .unwrap_or_default()
    }

    fn status(&self) -> NodeStatus {
        self.engine().map_or(NodeStatus::Unavailable, |engine| {
            crate::node::health::for_plugins(&engine)
        })
    }

    fn nodes(&self) -> Vec<KnownMember> {
        let Some(engine) = self.engine() else {
            return Vec::new();
        };
        let links = engine.links.at_work();
        let mut ids: Vec<_> = links.iter().map(|link| link.peer()).collect();
        ids.push(self.node_id);
        ids.sort_unstable();
        let table = engine.store.table().read();
        let state = |id: u64| KnownMember {
            id,
            is_up: table.is_node_up(id.into()),
        };
        ids.into_iter().map(state).collect()
    }

    fn agreement(&self, part: &str, own: Option<Fingerprint>) -> Agreement {
        self.engine()
            .map_or(Agreement::Pending, |engine| engine.agreement(part, own))
    }

    fn session(&self, client_id: &str) -> Option<KnownClient> {
        let engine = self.engine()?;
        let table = engine.store.table().read();
        let session = table.session(client_id)?;
        let given = |text: String| Some(text).filter(|text| !text.is_empty());
        let attributes = session.attributes();
        Some(KnownClient {
            node_id: session.node.into(),
            is_online: session.connected && table.is_node_up(session.node),
            user_name: given(attributes.username),
            peer_address: given(attributes.peer_address),
            subscriptions: session.subscription_count(),
        })
    }

    fn queued_messages(&self, client_id: &str) -> usize {
        let Some(engine) = self.engine() else {
            return 0;
        };
        let session = engine
            .store
            .table()
            .read()
            .session(client_id)
            .map(|session| session.id);
        let queues = engine.store.queues().read();
        let queue = session.and_then(|session| queues.queue(session));
        queue.map_or(0, |queue| queues.counts_of(queue).deliveries() as usize)
    }

    fn stream(&self, name: &str, client_id: &str) -> Option<KnownStream> {
        Some(unread::of(&*self.engine()?, name, client_id)?.known)
    }

    fn backlog(&self, client_id: &str, stream: Option<&str>) -> Option<Arc<dyn Backlog>> {
        Some(Arc::new(BridgeBacklog {
            engine: Arc::downgrade(&self.engine()?),
            client_id: client_id.to_owned(),
            stream: stream.unwrap_or_default().to_owned(),
        }))
    }

    fn retained(&self, topic: &str) -> Option<KnownRetained> {
        let engine = self.engine()?;
        let table = engine.store.table().read();
        let message = table.retained(topic)?;
        Some(KnownRetained {
            publisher: message.client_id.clone(),
            payload: message.payload.to_vec(),
            received_at_ms: message.received_at_ms,
        })
    }

    fn retained_by(&self, client_id: &str, after: Option<&str>) -> (Vec<String>, Option<String>) {
        let Some(engine) = self.engine() else {
            return (Vec::new(), None);
        };
        let table = engine.store.table().read();
        let (found, next) = table.retained_found("#", after, RETAINED_STEPS);
        let own = found
            .into_iter()
            .filter(|message| message.client_id == client_id);
        let topics = own.map(|message| message.topic.clone()).collect();
        (topics, next.map(|topic| topic.to_string()))
    }

    fn counters(&self) -> BoxFuture<'_, Option<Counters>> {
        Box::pin(async {
            let node = self.node()?;
            let stats = node.sampler.read().await;
            let metrics = node.read_metrics();
            Some(Counters { stats, metrics })
        })
    }

    fn publish(&self, message: Message<'_>) -> Result<Receipt, PublishError> {
        let engine = self.engine().ok_or(PublishError::NotRunning)?;
        let (topic, settings) = (message.topic, &engine.settings);
        if topic::validate_name(topic).is_err() || !settings.allows_levels(topic) {
            return Err(PublishError::InvalidTopic);
        }
        let publication = Publication {
            topic,
            payload: message.payload,
            properties: &[],
            qos: message.qos.min(settings.max_qos),
            retain: message.retain && settings.retain_available,
            expiry: message.expiry_seconds.map(|seconds| Expiry {
                seconds,
                received_at_ms: steady_ms(),
            }),
            origin: Origin::System,
            publisher: "",
            target: None,
        };
        let outcome = admin::submit(&engine, message.ordering_key, &publication);
        Ok(Box::pin(async {
            matches!(
                outcome.await,
                Ok(PublishOutcome::Kept | PublishOutcome::Dropped)
            )
        }))
    }

    fn connect(&self, client: LocalClient<'_>) -> io::Result<UnixStream> {
        let engine = self.engine();
        let engine = engine.ok_or_else(|| io::Error::other("the node does not run"))?;
        raftmq_engine::local_client::connect(&engine, &client)
    }

    fn keep_message_storage(
        &self,
        consent: Consent,
    ) -> BoxFuture<'_, Result<StorageCounts, String>> {
        Box::pin(async move {
            let engine = self.engine().ok_or("the node does not run")?;
            let kept = engine.keep_message_storage(consent).await;
            kept.map_err(|error| error.to_string())
        })
    }

    fn forecast<'a>(&'a self, change: PlannedChange<'a>) -> BoxFuture<'a, Result<u64, String>> {
        Box::pin(async move {
            let engine = self.engine().ok_or("the node does not run")?;
            let lost = forecast(&engine, change).await;
            lost.map_err(|error| error.to_string())
        })
    }

    fn read_file(&self, name: &str) -> io::Result<Option<String>> {
        match fs::read_to_string(self.data_dir.join(name)) {
            Ok(text) => Ok(Some(text)),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(error),
        }
    }

    fn write_file(&self, name: &str, text: &str) -> io::Result<()> {
        raftmq_plugins::passwords::replace_file(&self.data_dir.join(name), text)
    }

    fn access_changed(&self) {
        if let Some(engine) = self.engine() {
            engine.extensions.mark_changed();
        }
    }

    fn count_loss(&self, client_id: &str, reason: LossReason, messages: u64) {
        if let Some(engine) = self.engine() {
            engine.count_loss(client_id, reason, messages);
        }
    }
}
