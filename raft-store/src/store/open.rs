//! Opens a store: checks the configuration and the data directory, and loads the log and the snapshot.

use futures::future::BoxFuture;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use parking_lot::Mutex;
use tokio::sync::watch;

use super::{Store, wiring};
use crate::commands::applied::{Followers, Observer};
use crate::commands::checkpoints::Checkpoints;
use crate::commands::fence::Fence;
use crate::commands::progress::Progress;
use crate::commands::settled::Settled;
use crate::config::{Peer, StoreConfig};
use crate::error::OpenError;
use crate::node::lease::Lease;
use crate::node::live_nodes::LivesView;
use crate::node::local::LocalNode;
use crate::queue_log::proposals::Proposals;
use crate::queue_log::replica::Replica;
use crate::raft::groups::Storage;
use crate::raft::state_machine::StateMachine;
use crate::rollback::origin::Origin;
use crate::storage::failure::Failure;
use crate::storage::identity::{DataDir, Identity};
use crate::storage::log::{self, LogConfig, LogStore};
use crate::storage::reserve::Reserve;
use crate::storage::segments::Owner;
use crate::storage::snapshot::DurableSnapshot;
use crate::stream_files::StreamFiles;
use crate::table::SharedTable;
use crate::time::Timekeeper;
use crate::types::replicated::Replicated;
use crate::types::{QUEUES_GROUP, TABLE_GROUP};

/// A data directory, opened and checked.
pub(super) struct Opened {
    pub(super) local: Arc<LocalNode>,
    pub(super) table: Storage<Followers>,
    pub(super) queues: Storage<Replica>,
    pub(super) failure: Failure,
    pub(super) time: Arc<Timekeeper>,
    /// See [`Forming::is_reachable`](crate::membership::formation::Forming::is_reachable).
    pub(super) is_reachable: bool,
}

impl Store {
    /// Runs the checks of [`Store::open`] that need no change to the data directory and no lock.
    ///
    /// # Errors
    /// The error that `open` would return.
    pub fn check(config: &StoreConfig) -> Result<(), OpenError> {
        let config = with_peers(config.clone())?;
        Identity::inspect(&config.data_dir, config.node_id)?;
        let mut folders = config.data_dir.ancestors();
        let existing = folders.find(|folder| folder.exists());
        let disk = existing.unwrap_or(Path::new("."));
        let reserve = Reserve::new(disk, config.limits.disk_reserve_bytes);
        reserve.check().map_err(OpenError::DiskFull)
    }

    /// Opens the data directory and starts to take part in the cluster, or to form it. Does not wait for other nodes;
    /// [`Store::health`] reports progress. Runs on the current tokio runtime, which should have spare threads,
    /// because a late heartbeat can cause an election.
    pub async fn open(config: StoreConfig, observer: impl Observer) -> Result<Self, OpenError> {
        Self::open_boxed(config, Box::new(observer)).await
    }

    /// The code of an `async fn` is generated in the crate that awaits it. The box keeps all of Raft in this crate, so
    /// that its users compile quickly.
    #[inline(never)]
    fn open_boxed(
        config: StoreConfig,
        observer: Box<dyn Observer>,
    ) -> BoxFuture<'static, Result<Self, OpenError>> {
        Box::pin(Self::open_and_start(config, observer))
    }

    async fn open_and_start(
        config: StoreConfig,
        observer: Box<dyn Observer>,
    ) -> Result<Self, OpenError> {
        let address = config.rpc_address.parse::<std::net::SocketAddr>();
        let is_reachable =
            !config.peers.is_empty() || !address.is_ok_and(|it| it.ip().is_loopback());
        let config = with_peers(config)?;
        let opening = config.clone();
        let opened = raftmq_platform::spawn_blocking(move || open_dir(&opening, observer)).await;
        let opened = opened.map_err(|error| OpenError::Raft(error.to_string()))?;
        let opened = opened.map_err(|error| error.in_cluster_of(config.peers.len()))?;
        Box::pin(wiring::start(
            config,
            Opened {
                is_reachable,
                ..opened
            },
        ))
        .await
    }
}

/// An empty list of peers means a cluster of this node alone.
fn with_peers(mut config: StoreConfig) -> Result<StoreConfig, OpenError> {
    config.check().map_err(OpenError::Config)?;
    if config.peers.is_empty() {
        config.peers = vec![Peer {
            id: config.node_id,
            address: config.rpc_address.clone(),
        }];
    }
    Ok(config)
}

fn open_dir(config: &StoreConfig, observer: Box<dyn Observer>) -> Result<Opened, OpenError> {
    let mut dir = DataDir::open(&config.data_dir, config.node_id, &config.node_name)?;
    let time = Timekeeper::open(config).map_err(|source| OpenError::Io {
        path: config.data_dir.clone(),
        source,
    })?;
    let failure = Failure::new();
    let reserve = reserve(config);
    reserve.check().map_err(OpenError::DiskFull)?;
    let groups = [TABLE_GROUP, QUEUES_GROUP].map(|group| (group, DurableSnapshot::default()));
    let [table_log, queue_log] = open_logs(config, &mut dir, &groups, reserve, &failure)?;
    let local = Arc::new(LocalNode::new(dir, config));
    check_origin(config, &local)?;
    let progress = Arc::new(Progress::new());
    let queue_proposals = Arc::<Proposals>::default();
    let followers = Arc::new(Followers {
        local: Arc::clone(&local),
        table: Arc::new(
            SharedTable::new(&config.limits.budget).with_broadcast_sizes(config.limits.broadcasts),
        ),
        fence: Arc::new(Fence::new(Arc::clone(&progress))),
        progress,
        settled: Settled::new(config.node_id),
        in_flight: Arc::default(),
        queue_proposals: Arc::clone(&queue_proposals) as _,
        checkpoints: Checkpoints::default(),
        lease: Lease::new(),
        lives: LivesView::new(),
        own_drain: watch::Sender::new(None),
        observer: Mutex::new(observer),
        replaying: AtomicBool::new(true),
    });
    let replica = new_replica(config, &followers, queue_proposals, &failure)?;
    let [table, queues] = groups;
    let table = open_group(config, table, table_log, Arc::clone(&followers), &failure)?;
    let in_use = followers.table.read().protocol_in_use();
    local
        .peer_versions
        .understands(in_use)
        .map_err(OpenError::Config)?;
    let queues = open_group(config, queues, queue_log, replica, &failure)?;
    for (log, snapshot) in [
        (&table.log, table.state_machine.applied_index()),
        (&queues.log, queues.state_machine.applied_index()),
    ] {
        log.report_recovery(local.raft_id, snapshot);
    }
    queues
        .state
        .start_streams()
        .map_err(|source| OpenError::Io {
            path: queues.state.streams.folder().to_owned(),
            source,
        })?;
    Ok(Opened {
        local,
        table,
        queues,
        failure,
        time: Arc::new(time),
        is_reachable: true,
    })
}

fn new_replica(
    config: &StoreConfig,
    table: &Followers,
    proposals: Arc<Proposals>,
    failure: &Failure,
) -> Result<Arc<Replica>, OpenError> {
    let (dir, limits) = (&config.data_dir, &config.limits);
    let streams = StreamFiles::new(dir, reserve(config), &limits.budget, failure.clone());
    let streams = streams.map_err(|source| OpenError::Io {
        path: dir.clone(),
        source,
    })?;
    Ok(Arc::new(Replica::new(
        table,
        proposals,
        limits.packet_ids,
        streams,
    )))
}

fn check_origin(config: &StoreConfig, local: &LocalNode) -> Result<(), OpenError> {
    let origin = Origin::of(&config.data_dir);
    let is_doubtful = origin.is_doubtful().map_err(|source| OpenError::Io {
        path: origin.path(),
        source,
    })?;
    if is_doubtful && local.cluster_id().is_some() {
        tracing::warn!(
            "the data directory is a copy, or has lost entries; this node relies on the logs of the others until it has caught up"
        );
        local.doubt.raise();
    } else if is_doubtful {
        // A node outside any cluster has confirmed nothing.
        origin.trust().map_err(|source| OpenError::Io {
            path: origin.path(),
            source,
        })?;
    }
    Ok(())
}

fn open_group<M: Replicated>(
    config: &StoreConfig,
    (group, snapshot): (u32, DurableSnapshot),
    log: LogStore,
    state: Arc<M>,
    failure: &Failure,
) -> Result<Storage<M>, OpenError> {
    let snapshot_dir = config.data_dir.join("snapshots");
    let state_machine = StateMachine::open(
        snapshot_dir.clone(),
        group,
        snapshot.clone(),
        Arc::clone(&state),
        failure.clone(),
    )?;
    if log.purged_index() > state_machine.applied_index() {
        let reason = "it is missing, and the log before it is gone".to_owned();
        return Err(OpenError::Snapshot {
            path: snapshot_dir,
            reason,
        });
    }
    Ok(Storage {
        log,
        state,
        state_machine,
        snapshot,
        snapshot_dir,
    })
}

fn open_logs(
    config: &StoreConfig,
    dir: &mut DataDir,
    groups: &[(u32, DurableSnapshot); 2],
    reserve: Reserve,
    failure: &Failure,
) -> Result<[LogStore; 2], OpenError> {
    let owner = Owner {
        node_id: config.node_id,
        disk_id: dir.identity().disk_id.clone(),
    };
    let log_config = LogConfig {
        segment_bytes: config.limits.segment_bytes,
        dir: &config.data_dir,
        owner,
        reserve,
        failure: failure.clone(),
    };
    let logs = log::open(log_config, groups, || dir.raise_format())?;
    // A log that is in segments already needs no migration, but gets entries of the queues from now on.
    dir.raise_format().map_err(|source| OpenError::Io {
        path: config.data_dir.clone(),
        source,
    })?;
    logs.try_into()
        .map_err(|_| OpenError::Raft("a group has no log".into()))
}

pub(super) fn reserve(config: &StoreConfig) -> Reserve {
    Reserve::new(&config.data_dir, config.limits.disk_reserve_bytes)
}
