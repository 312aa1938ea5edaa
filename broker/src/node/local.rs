//! This node's backend for the HTTP API: live sessions, publishing, counters.

mod clients;

use super::watching;
use super::{
    connectors::NodeConnectors, connectors_view, drain, history::ClientHistory,
    latencies::Latencies, member_status::Posture, plugins::HttpControl,
    protection_watch::ProtectionWatch, sampling::Sampler, vitals,
};
use futures::{future::join_all, stream};
use parking_lot::Mutex;
use raftmq_api::{
    Node, NodeError, Phase,
    node::{
        AdminPublication, Answer, BrokerReply, ClientHistoryReply, ClientPage, ClientQuery,
        ClientRow, ConnectorRun, DrainReply, EventFeed, ExplainQuestion, ExplainReply,
        FeaturesReply, HistoryQuery, InspectReply, KeyUse, LogChange, LogReply, MessageFeed,
        NodeReply, PluginCommand, PluginRow, Selection, SettingsReply, ShareGroupState, Timeline,
        TimelineRecorder, UncheckedReply, VitalsReply,
    },
};
use raftmq_config::Loaded;
use raftmq_engine::{Engine, SubscribeRefusal, Terms, admin};
use raftmq_mqtt::codec::QoS;
use raftmq_plugins::{Command, CommandError, PluginRegistry};
use raftmq_telemetry::{
    counters::{FINE_MS, History, Metric, Metrics, Sample, Stats},
    event::EventFilter,
    machine,
};
use std::{path::PathBuf, sync::Arc, time::Instant};
use tokio::sync::{Semaphore, watch};

/// Maximum number of queued events for one listener of the HTTP API, on this or another node.
const LISTENER_QUEUE_EVENTS: usize = 1_024;
/// Maximum total size of one listener's queued events.
const LISTENER_QUEUE_BYTES: usize = 1 << 20;
/// On a small node, a listener has at most this part of the memory for HTTP.
const LISTENER_PARTS: usize = 64;
/// The rate limit of this node's events for one listener. The API also limits the sum over all nodes.
const LISTENER_EVENTS_PER_SECOND: u32 = 1_000;

/// Answers the API's requests about this process.
pub(super) struct LocalNode {
    pub(super) engine: Arc<Engine>,
    pub(super) plugins: Arc<PluginRegistry>,
    pub(super) protection: Arc<ProtectionWatch>,
    pub(super) data_dir: PathBuf,
    pub(super) posture: Posture,
    started: Instant,
    started_at_ms: u64,
    phase: watch::Receiver<Phase>,
    pub(super) sampler: Arc<Sampler>,
    pub(super) progress: super::progress::Progress,
    history: Mutex<History>,
    latencies: Latencies,
    pub(super) timeline: Arc<TimelineRecorder>,
    pub(super) client_history: Arc<ClientHistory>,
    settings: SettingsReply,
    pub(super) connectors: NodeConnectors,
    /// One permit for each watcher of the messages.
    watchers: Arc<Semaphore>,
}

impl LocalNode {
    /// Another node may ask about a change that has not waited for this one.
    async fn catch_up_on_standby(&self) -> Result<(), NodeError> {
        if !self.engine.draining.may_be_standby() || !self.engine.lease.is_held() {
            return Ok(());
        }
        let caught_up = self.engine.store.read_barrier().await;
        caught_up.map_err(|error| NodeError::NotServing(error.to_string()))
    }

    pub fn new(
        engine: Arc<Engine>,
        protection: Arc<ProtectionWatch>,
        loaded: &Loaded,
        sampler: Arc<Sampler>,
        phase: watch::Receiver<Phase>,
        http: Arc<HttpControl>,
        connectors: NodeConnectors,
    ) -> LocalNode {
        LocalNode {
            client_history: Arc::new(ClientHistory::new(
                engine.clone(),
                &loaded.config.node.data_dir,
                loaded.config.node.client_history,
            )),
            settings: super::settings_view::report(loaded, &engine),
            engine,
            plugins: protection.plugins.clone(),
            protection,
            data_dir: loaded.config.node.data_dir.clone(),
            posture: Posture::new(loaded, http),
            started: Instant::now(),
            started_at_ms: raftmq_telemetry::clock::machine_clock_ms(),
            phase,
            sampler,
            connectors,
            progress: super::progress::Progress::default(),
            history: Mutex::default(),
            latencies: Latencies::default(),
            timeline: Arc::default(),
            watchers: Arc::new(Semaphore::new(watching::WATCHERS_MAX)),
        }
    }

    /// Records the current counters in the history.
    pub async fn take_sample(&self) -> Sample {
        self.latencies.take_reading(&self.engine);
        let stats = self.sampler.read().await;
        let metrics = self.read_metrics();
        let at_ms = raftmq_telemetry::clock::wall_clock_ms();
        let sample = Sample {
            at_ms,
            stats,
            metrics,
        };
        self.history.lock().record(sample.clone());
        sample
    }

    /// Adds the samples from before the restart to the history.
    pub fn restore_history(&self, samples: Vec<Sample>) {
        let mut history = self.history.lock();
        samples
            .into_iter()
            .for_each(|sample| history.record(sample));
    }

    /// All samples that are kept.
    pub fn history_samples(&self) -> Vec<Sample> {
        self.history.lock().read(0, FINE_MS, usize::MAX)
    }

    /// Adds two counts that no shard keeps: messages that the links gave up, and messages that were not retained.
    pub fn read_metrics(&self) -> Metrics {
        self.sampler.report_given_up();
        let mut metrics = self.engine.counters.metrics();
        metrics[Metric::MessagesNotRetained] = self.engine.not_retained.count();
        metrics
    }
}

fn refusal(refusal: SubscribeRefusal) -> NodeError {
    match refusal {
        SubscribeRefusal::UnknownClient => NodeError::UnknownClient,
        SubscribeRefusal::Offline => NodeError::ClientOffline,
        SubscribeRefusal::Unanswered => {
            NodeError::NotServing("the access server gives no valid answer; try again".to_owned())
        }
        SubscribeRefusal::NotReplicated => {
            NodeError::NotServing("the change could not be replicated; try again".to_owned())
        }
    }
}

fn plugin_error(error: CommandError) -> NodeError {
    match error {
        CommandError::UnknownPlugin => NodeError::UnknownPlugin,
        CommandError::Refused(why) => NodeError::Refused(why),
        CommandError::LosesUnread(loss) => NodeError::LosesUnread(loss),
        CommandError::Failed(why) => NodeError::Failed(why),
    }
}

/// The compiler's version, supplied by the build script.
const RUSTC_VERSION: &str = env!("BUILT_WITH_RUSTC");

pub(super) fn stopped() -> NodeError {
    NodeError::NotServing("this node stops".to_owned())
}

impl Node for LocalNode {
    fn broker(&self) -> Answer<'_, BrokerReply> {
        Box::pin(async {
            Ok(BrokerReply {
                description: "RaftMQ Broker".to_owned(),
                version: format!("raftmq/{}", env!("CARGO_PKG_VERSION")),
                uptime_seconds: self.started.elapsed().as_secs(),
                now_ms: raftmq_telemetry::clock::machine_clock_ms(),
                rustc_version: RUSTC_VERSION.to_owned(),
            })
        })
    }

    fn node(&self) -> Answer<'_, NodeReply> {
        Box::pin(async {
            let asked = self
                .engine
                .mailboxes
                .iter()
                .map(|mailbox| mailbox.ask(|shard| shard.inspector().connections()));
            let connections = join_all(asked).await.into_iter().flatten().sum::<usize>();
            let data_dir = self.data_dir.clone();
            let machine = tokio::task::spawn_blocking(move || machine::read(&data_dir)).await;
            Ok(NodeReply {
                version: format!("raftmq/{}", env!("CARGO_PKG_VERSION")),
                uptime_seconds: self.started.elapsed().as_secs(),
                connections: connections as u64,
                machine: machine.ok(),
                rustc_version: RUSTC_VERSION.to_owned(),
            })
        })
    }

    fn clients(&self, query: ClientQuery) -> Answer<'_, ClientPage> {
        Box::pin(async {
            self.catch_up_on_standby().await?;
            Ok(self.page(query).await)
        })
    }

    fn client(&self, client_id: String) -> Answer<'_, Option<ClientRow>> {
        Box::pin(async move {
            self.catch_up_on_standby().await?;
            Ok(self.one(&client_id).await)
        })
    }

    fn publish(&self, publication: AdminPublication) -> Answer<'_, KeyUse> {
        Box::pin(async move {
            if !self.engine.lease.is_held() {
                return Err(NodeError::NotServing(
                    "this node has no contact with the cluster".to_owned(),
                ));
            }
            self.catch_up_on_standby().await?;
            let published = admin::publish(&self.engine, publication).await;
            published.map_err(super::user_login::node_error)
        })
    }

    fn subscribe(&self, client_id: String, filters: Vec<String>, qos: u8) -> Answer<'_, Vec<bool>> {
        Box::pin(async move {
            let qos = QoS::from_number(qos)
                .ok_or_else(|| NodeError::Refused("QoS above 2".to_owned()))?;
            admin::subscribe(&self.engine, client_id, filters, qos)
                .await
                .ok_or_else(stopped)?
                .map_err(refusal)
        })
    }

    fn unsubscribe(&self, client_id: String, filter: String) -> Answer<'_, bool> {
        Box::pin(async move {
            admin::unsubscribe(&self.engine, client_id, filter)
                .await
                .ok_or_else(stopped)?
                .map_err(refusal)
        })
    }

    fn stats(&self) -> Answer<'_, Stats> {
        Box::pin(async { Ok(self.sampler.read().await) })
    }

    fn metrics(&self) -> Answer<'_, Metrics> {
        Box::pin(async { Ok(self.read_metrics()) })
    }

    fn plugins(&self) -> Answer<'_, Vec<PluginRow>> {
        Box::pin(async { Ok(self.plugins.rows().await) })
    }

    fn plugin_config(&self, plugin: String) -> Answer<'_, String> {
        Box::pin(async move { self.plugins.config(&plugin).await.map_err(plugin_error) })
    }

    fn command_plugin(
        &self,
        plugin: String,
        command: PluginCommand,
        allows_loss: bool,
    ) -> Answer<'_, bool> {
        let command = match command {
            PluginCommand::Load => Command::Load,
            PluginCommand::Unload => Command::Unload,
            PluginCommand::Reload => Command::Reload(allows_loss.into()),
        };
        Box::pin(async move {
            self.protection
                .command(&plugin, command)
                .await
                .map_err(plugin_error)
        })
    }

    fn log(&self, change: Option<LogChange>) -> Answer<'_, LogReply> {
        Box::pin(async move { crate::logging::ask(change).map_err(NodeError::Refused) })
    }

    fn events(&self, filter: EventFilter) -> Answer<'_, EventFeed> {
        let http_bytes = self
            .engine
            .budget
            .of(raftmq_mqtt::budget::Part::Http)
            .share_bytes();
        let terms = Terms {
            filter,
            queue_events_max: LISTENER_QUEUE_EVENTS,
            queue_bytes_max: LISTENER_QUEUE_BYTES.min(http_bytes as usize / LISTENER_PARTS),
            per_second_max: Some(LISTENER_EVENTS_PER_SECOND),
        };
        if terms.filter.is_trace() {
            return Box::pin(watching::trace(&self.engine, &self.watchers, terms));
        }
        let subscribed = self.engine.events.subscribe(terms);
        Box::pin(async {
            let events = subscribed.map_err(|full| NodeError::NotServing(full.to_string()))?;
            let told = stream::unfold(events, async |mut events| {
                let told = events.next().await?;
                Some((Ok(told), events))
            });
            Ok(Box::pin(told) as EventFeed)
        })
    }

    fn messages(&self, filter: String) -> Answer<'_, MessageFeed> {
        Box::pin(watching::feed(&self.engine, &self.watchers, filter))
    }

    fn inspect(&self) -> Answer<'_, InspectReply> {
        Box::pin(async { Ok(self.inspection().await) })
    }

    fn drain(&self) -> Answer<'_, DrainReply> {
        Box::pin(async { Ok(drain::reply(&self.engine).await) })
    }

    fn disconnect(&self, selection: Selection) -> Answer<'_, ()> {
        Box::pin(async move {
            match selection {
                Selection::ClientId(client_id) => {
                    let was_connected = admin::disconnect(&self.engine, client_id)
                        .await
                        .ok_or_else(stopped)?;
                    was_connected.then_some(()).ok_or(NodeError::ClientOffline)
                }
                Selection::Rebalance(order) => {
                    self.engine.draining.rebalance.start(order);
                    Ok(())
                }
            }
        })
    }

    fn table_hash(&self, index: u64) -> Answer<'_, u64> {
        Box::pin(async move {
            let hash = self.engine.store.table_hash(index).await;
            hash.map_err(|error| NodeError::Failed(error.to_string()))
        })
    }

    fn queues_hash(&self, index: u64) -> Answer<'_, u64> {
        Box::pin(async move {
            let hash = self.engine.store.queues().hash_at(index).await;
            hash.map_err(|_| {
                NodeError::Failed("this node has no hash of its queues at that index".to_owned())
            })
        })
    }

    fn explain(&self, question: ExplainQuestion) -> Answer<'_, ExplainReply> {
        Box::pin(self.explanation(question))
    }

    fn test_connector(
        &self,
        definition: raftmq_connector_api::Definition,
        claim: Option<raftmq_api::node::ClaimConnector>,
    ) -> Answer<'_, raftmq_api::node::ConnectorTestReply> {
        Box::pin(async move { Ok(self.connectors.test(&definition, claim).await) })
    }

    fn connectors(&self) -> Answer<'_, Vec<ConnectorRun>> {
        let runs = self
            .connectors
            .statuses()
            .into_iter()
            .map(connectors_view::run);
        Box::pin(std::future::ready(Ok(runs.collect())))
    }

    fn client_history(&self, client_id: String) -> Answer<'_, ClientHistoryReply> {
        Box::pin(async {
            let history = self.client_history.of_client(client_id).await;
            history.ok_or_else(stopped)
        })
    }

    fn logins(&self, username: String) -> Answer<'_, ClientHistoryReply> {
        Box::pin(async {
            self.client_history
                .of_user(username)
                .await
                .ok_or_else(stopped)
        })
    }

    fn unchecked_clients(&self, limit: u32) -> Answer<'_, UncheckedReply> {
        Box::pin(async move {
            let (limit, mut all) = (limit as usize, UncheckedReply::default());
            for mailbox in &self.engine.mailboxes {
                let asked = mailbox.ask(move |shard| shard.inspector().unchecked_clients(limit));
                let of_shard = asked.await.ok_or_else(stopped)?;
                all.count += of_shard.count;
                all.clients.extend(of_shard.clients);
            }
            all.clients
                .sort_unstable_by(|one, other| one.client_id.cmp(&other.client_id));
            all.clients.truncate(limit);
            Ok(all)
        })
    }

    fn share_groups(&self, limit: u32) -> Answer<'_, Vec<ShareGroupState>> {
        Box::pin(async move { Ok(admin::share_groups(&self.engine, limit as usize).await) })
    }

    fn traffic(&self) -> Answer<'_, raftmq_api::node::TrafficReply> {
        Box::pin(async { Ok(super::traffic::report(&self.engine, &self.sampler)) })
    }

    fn vitals(&self) -> Answer<'_, VitalsReply> {
        Box::pin(async {
            let phase = *self.phase.borrow();
            let uptime = self.started.elapsed();
            Ok(VitalsReply {
                latencies: self.latencies.report(&self.engine),
                stalls: Some(self.progress.stalls()),
                follows_planned_stop: self.timeline.follows_planned_stop(),
                ..vitals::vitals(
                    &self.engine,
                    &self.sampler,
                    phase,
                    uptime,
                    self.started_at_ms,
                )
            })
        })
    }

    fn timeline(&self) -> Answer<'_, Timeline> {
        Box::pin(async { Ok(self.timeline.read()) })
    }

    fn settings(&self) -> Answer<'_, SettingsReply> {
        Box::pin(async { Ok(self.settings.clone()) })
    }

    fn features(&self) -> Answer<'_, FeaturesReply> {
        Box::pin(async { Ok(vitals::features(&self.engine, &self.plugins).await) })
    }

    fn history(&self, query: HistoryQuery) -> Answer<'_, Vec<Sample>> {
        Box::pin(async move {
            let history = self.history.lock();
            Ok(history.read(query.from_ms, query.window_ms, query.limit as usize))
        })
    }
}
