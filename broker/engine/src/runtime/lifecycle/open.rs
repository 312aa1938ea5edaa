//! Opens the store, and builds the [`Engine`] around it.

use super::{Lifecycle, cluster_threads::ClusterThreads};
use crate::{
    cluster_port::{ClusterPort, endpoint},
    connect::wait_until_serving::HELD_MAX,
    durable::duties::Duties,
    node::{
        account_news::AccountNews,
        disk_watch::DiskWatch,
        draining::Draining,
        engine::{Engine, Observed},
        entrance::Entrance,
        link::Links,
        mailbox::Mailbox,
        metrics::{counters::Counters, gauges::Gauges, not_retained::NotRetainedLog},
        proposer::Proposer,
        router::PendingSubscriptions,
    },
    runtime::table_observer::TableObserver,
    streams::{Streaming, node_readers::Readers},
};
use raftmq_config::Config;
use raftmq_mqtt::budget::{Account, Budget};
use raftmq_net::{
    connection_limit::ConnectionLimit,
    connection_memory::ConnectionMemory,
    engine_settings::EngineSettings,
    listener::{Listener, gate::Gates},
};
use raftmq_platform::descriptors;
use raftmq_plugin_api::{ExtensionsCell, ExtensionsView, PasswordChecker};
use raftmq_store::{Store, StoreConfig};
use std::{collections::BTreeMap, io, sync::Arc};
use tokio::sync::{Semaphore, watch};

/// The memory of waiting commands on a node with ample memory. Half of it is their encoding, which so stays below the
/// store's `large_bytes_waiting`: clients are slowed, not refused.
const COMMANDS_BYTES_MAX: u64 = 96 << 20;

/// What an engine is built from, beside the settings.
pub struct Parts {
    /// The configuration of the store, from [`store_config`](super::store_config::store_config()).
    pub store: StoreConfig,
    /// Plain TCP or TLS between the nodes.
    pub cluster_port: ClusterPort,
    /// The MQTT listeners, the one at `mqtt.addr` first.
    pub listeners: Vec<Arc<Listener>>,
    /// The extensions of the loaded plugins.
    pub extensions: Arc<ExtensionsCell>,
    /// Verifies the passwords of the table's users. Without one, only generated passwords admit them.
    pub password_checker: Option<Arc<dyn PasswordChecker>>,
    /// The number of shards.
    pub shards: usize,
}

/// Why an engine cannot be built.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    /// The data directory cannot be used.
    #[error(transparent)]
    Store(#[from] raftmq_store::OpenError),
    /// The address of a peer is invalid.
    #[error("cluster.peers: {0}")]
    Peer(String),
    /// The threads for Raft cannot start.
    #[error("the operating system refuses a thread: {0}")]
    Thread(io::Error),
}

impl Lifecycle {
    /// Opens the store in the data directory, which must exist, and starts Raft. No client is served yet.
    ///
    /// # Errors
    /// [`OpenError`]; nothing is left running then.
    pub async fn open(config: &Config, parts: Parts) -> Result<Lifecycle, OpenError> {
        let Parts {
            mut store,
            cluster_port,
            listeners,
            extensions,
            password_checker,
            shards,
        } = parts;
        store.fingerprints = crate::node::agreement::fingerprints(&extensions.current());
        let (stopping, stopping_seen) = watch::channel(false);
        let (ended, ended_seen) = watch::channel(false);
        let budget = store.limits.budget.clone();
        tracing::info!(budget_mib = budget.total_bytes() >> 20, "memory");
        let mailboxes = Mailbox::for_shards(shards, &budget);
        let links = links(config, &mailboxes, &budget)?;
        let counters = Counters::new(mailboxes.len());
        let gauges = Gauges::default();
        let queue_duties = Arc::new(Duties::default());
        let observed = Observed {
            moves: Arc::default(),
            lives: Arc::default(),
            delayed_due: Arc::default(),
            account_news: mailboxes.iter().map(|_| AccountNews::default()).collect(),
        };
        let observer = TableObserver {
            observed: observed.clone(),
            node_id: config.node.id,
            mailboxes: mailboxes.clone(),
            links: links.clone(),
            counters: counters.table(),
            queue_duties: queue_duties.clone(),
            gauges: gauges.clone(),
            extensions: ExtensionsView::new(extensions.clone()),
        };
        let cluster = ClusterThreads::start(mailboxes.len()).map_err(OpenError::Thread)?;
        let store = cluster.run(Store::open(store, observer)).await?;
        let settings = EngineSettings::new(config);
        let connections_max = config.mqtt.max_connections.min(descriptors::clients_max());
        let engine = Arc::new(Engine {
            node_id: config.node.id,
            settings_report: crate::node::common_settings::report(
                config.node.id,
                &settings,
                &listeners,
            ),
            settings,
            proposer: Proposer {
                store: store.clone(),
                permits: Semaphore::new(config.cluster.proposal_queue),
                permits_max: config.cluster.proposal_queue,
                memory: Arc::new(Account::new(budget.stage_bytes(COMMANDS_BYTES_MAX))),
            },
            observed,
            entrance: Entrance {
                ports: Default::default(),
                lockouts: Default::default(),
                admission: ConnectionLimit::new(connections_max),
                gates: Gates::new(shards),
                connection_memory: ConnectionMemory::new(&budget, &listeners),
                user_rates: Default::default(),
                held_connects: Semaphore::new(HELD_MAX),
                password_checker,
            },
            streaming: Streaming {
                storage: Default::default(),
                uncaptured: Default::default(),
                readers: Readers::new(&budget),
                joined_groups: Default::default(),
            },
            budget,
            cluster_port: Arc::new(cluster_port),
            pending: PendingSubscriptions::default(),
            lease: store.lease(),
            draining: Draining::new(&store),
            store,
            disk_watch: DiskWatch::default(),
            links,
            counters,
            mailboxes,
            events: Arc::default(),
            gauges,
            listeners,
            control: Default::default(),
            stopping: stopping_seen,
            ended: ended_seen,
            not_retained: NotRetainedLog::default(),
            strikes: Arc::default(),
            parsed_rules: Default::default(),
            queue_duties,
            extensions,
        });
        Ok(Lifecycle {
            engine,
            stopping,
            unsent: super::unsent_events::Unsent::new(config),
            ended,
            cluster,
            shards: None,
            tasks: Vec::new(),
        })
    }
}

fn links(
    config: &Config,
    mailboxes: &[Arc<Mailbox>],
    budget: &Budget,
) -> Result<Arc<Links>, OpenError> {
    let others = config
        .cluster
        .peers
        .iter()
        .filter(|peer| peer.id != config.node.id);
    let mut configured = BTreeMap::new();
    for peer in others {
        let address = endpoint(&peer.address);
        address.map_err(|error| OpenError::Peer(format!("{peer}: {error}")))?;
        configured.insert(peer.id, peer.address.clone());
    }
    let count = configured.len().max(1) as u64;
    let wanted = config.cluster.link_window.get() as u64;
    let window = (budget.stage_bytes(wanted * count) / count) as usize;
    let inboxes = mailboxes.iter().map(|it| it.clone() as _).collect();
    Ok(Arc::new(Links::new(configured, window, inboxes)))
}
