//! Opens the store, and builds the [`Engine`] around it.

use super::{Runner, cluster_threads::ClusterThreads};
use crate::{
    account::AccountNews,
    cluster_port::{ClusterPort, endpoint},
    disk_watch::DiskWatch,
    drain::Draining,
    engine::Engine,
    link::Links,
    metrics::{
        counters::Counters, gauges::Gauges, not_retained::NotRetainedLog, takeovers::Takeovers,
    },
    moves::Moves,
    queues::Duties,
    router::PendingSubscriptions,
    shard::{self, event_loop::mailbox::Mailbox},
    table_observer::TableObserver,
};
use raftmq_config::Config;
use raftmq_mqtt::budget::{Account, Budget};
use raftmq_net::{
    connection_limit::ConnectionLimit,
    connection_memory::ConnectionMemory,
    engine_settings::EngineSettings,
    listener::{Listener, gate::Gates},
};
use raftmq_plugin_api::{ExtensionsCell, ExtensionsView, PasswordChecker};
use raftmq_store::{Store, StoreConfig};
use std::{
    collections::BTreeMap,
    io,
    sync::{Arc, atomic::AtomicU64},
};
use tokio::sync::{Notify, Semaphore, watch};

/// The memory of waiting commands on a node with ample memory. Half of it is their encoding, which so stays below the
/// store's `large_bytes_waiting`: clients are slowed, not refused.
const COMMANDS_BYTES_MAX: u64 = 96 << 20;

/// File descriptors that a node needs in addition to its connections.
const FILES_RESERVED: u64 = 256;

/// What an engine is built from, beside the settings.
pub struct Parts {
    /// The configuration of the store, from [`store_config`](super::store_config()).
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

impl Runner {
    /// Opens the store in the data directory, which must exist, and starts Raft. No client is served yet.
    ///
    /// # Errors
    /// [`OpenError`]; nothing is left running then.
    pub async fn open(config: &Config, parts: Parts) -> Result<Runner, OpenError> {
        let Parts {
            store,
            cluster_port,
            listeners,
            extensions,
            password_checker,
            shards,
        } = parts;
        let (stopping, stopping_seen) = watch::channel(false);
        let (ended, ended_seen) = watch::channel(false);
        let budget = store.limits.budget.clone();
        tracing::info!(budget_mib = budget.total_bytes() >> 20, "memory");
        let mailboxes = Mailbox::for_shards(shards, &budget);
        let links = links(config, &mailboxes, &budget)?;
        let lives = Arc::new(AtomicU64::new(0));
        let counters = Counters::new(mailboxes.len());
        let gauges = Gauges::default();
        let takeovers = Arc::new(Takeovers::default());
        let moves = Arc::new(Moves::default());
        let delayed_due = Arc::new(Notify::new());
        let queue_duties = Arc::new(Duties::default());
        let account_news: Arc<[AccountNews]> =
            mailboxes.iter().map(|_| AccountNews::default()).collect();
        let observer = TableObserver {
            account_news: account_news.clone(),
            node_id: config.node.id,
            mailboxes: mailboxes.clone(),
            lives: lives.clone(),
            takeovers: takeovers.clone(),
            moves: moves.clone(),
            links: links.clone(),
            counters: counters.table(),
            delayed_due: delayed_due.clone(),
            queue_duties: queue_duties.clone(),
            gauges: gauges.clone(),
            extensions: ExtensionsView::new(extensions.clone()),
        };
        let cluster = ClusterThreads::start(mailboxes.len()).map_err(OpenError::Thread)?;
        let store = cluster.run(Store::open(store, observer)).await?;
        let engine = Arc::new(Engine {
            node_id: config.node.id,
            settings: EngineSettings::new(config),
            commands: Arc::new(Account::new(budget.stage_bytes(COMMANDS_BYTES_MAX))),
            connection_memory: ConnectionMemory::new(&budget, &listeners),
            readers: crate::streams::Readers::new(&budget),
            budget,
            cluster_port,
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
            admission: ConnectionLimit::new(connections_max(config)),
            gates: Gates::new(shards),
            control: Default::default(),
            storage: Default::default(),
            stopping: stopping_seen,
            ended: ended_seen,
            held_connects: Semaphore::new(shard::connect::wait_until_serving::HELD_MAX),
            user_rates: Default::default(),
            not_retained: NotRetainedLog::default(),
            uncaptured: Default::default(),
            proposals: Semaphore::new(config.cluster.proposal_queue),
            proposals_max: config.cluster.proposal_queue,
            takeovers,
            moves,
            strikes: Arc::default(),
            joined_groups: crate::streams::JoinedGroups::default(),
            names_publishers: false.into(),
            names_holders: false.into(),
            uses_budgets: false.into(),
            lives,
            delayed_due,
            queue_duties,
            extensions,
            password_checker,
            account_news,
        });
        Ok(Runner {
            engine,
            stopping,
            ended,
            cluster,
            shards: None,
            tasks: Vec::new(),
        })
    }
}

/// `mqtt.max_connections`, as far as the limit of open files allows.
fn connections_max(config: &Config) -> usize {
    let limit = rustix::process::getrlimit(rustix::process::Resource::Nofile).current;
    let files = limit.map_or(usize::MAX, |n| {
        n.saturating_sub(FILES_RESERVED)
            .try_into()
            .unwrap_or(usize::MAX)
    });
    config.mqtt.max_connections.min(files.max(1))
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
    Ok(Arc::new(Links::new(configured, window, mailboxes.to_vec())))
}
