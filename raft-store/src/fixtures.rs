//! Parts of a store for unit tests.

pub(crate) mod group;
pub(crate) mod peer;
pub(crate) mod waiting;

use std::error::Error;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use parking_lot::Mutex;
use raftmq_proto::versions::Spoken;

use crate::commands::applied::{Followers, Observer, Phase};
use crate::commands::checkpoints::Checkpoints;
use crate::commands::fence::Fence;
use crate::commands::progress::Progress;
use crate::commands::settled::Settled;
use crate::config::{Limits, StoreConfig, Timing};
use crate::dialer::Dialer;
use crate::node::lease::Lease;
use crate::node::live_nodes::LivesView;
use crate::node::local::LocalNode;
use crate::queue_log::proposals::Proposals;
use crate::raft::state_machine::StateMachine;
use crate::storage::failure::Failure;
use crate::storage::identity::DataDir;
use crate::storage::snapshot::DurableSnapshot;
use crate::table::{SharedTable, TableEvent};

/// An observer that ignores everything.
pub(crate) struct NoObserver;

impl Observer for NoObserver {
    fn applied(&mut self, _index: u64, _events: &[TableEvent], _phase: Phase) {}
    fn table_replaced(&mut self) {}
    fn lost_life(&mut self) {}
}

/// The configuration of a single node with its files in `dir`.
pub(crate) fn config(dir: &Path) -> StoreConfig {
    StoreConfig {
        node_id: 1,
        node_name: "one".into(),
        version: "0".into(),
        protocol: Spoken::OWN,
        rpc_address: "one:7000".into(),
        server_reference: String::new(),
        data_dir: dir.join("node"),
        peers: Vec::new(),
        joins: false,
        auto_drain: true,
        fingerprints: Vec::new(),
        dialer: Dialer::default(),
        timing: Timing::default(),
        limits: Limits::default(),
    }
}

/// A node with its files in `dir`.
pub(crate) fn local_node(dir: &Path) -> Result<Arc<LocalNode>, Box<dyn Error>> {
    let config = config(dir);
    let data_dir = DataDir::open(&config.data_dir, config.node_id, &config.node_name)?;
    Ok(Arc::new(LocalNode::new(data_dir, &config)))
}

/// A state machine with its files in `dir`.
pub(crate) fn state_machine(dir: &Path) -> Result<StateMachine, Box<dyn Error>> {
    let config = config(dir);
    let progress = Arc::new(Progress::new());
    let followers = Followers {
        local: local_node(dir)?,
        table: Arc::new(SharedTable::default()),
        fence: Arc::new(Fence::new(Arc::clone(&progress))),
        progress,
        settled: Settled::new(config.node_id),
        in_flight: Arc::default(),
        queue_proposals: Arc::<Proposals>::default(),
        checkpoints: Checkpoints::default(),
        lease: Lease::new(),
        lives: LivesView::new(),
        own_drain: tokio::sync::watch::Sender::new(None),
        observer: Mutex::new(Box::new(NoObserver)),
        replaying: AtomicBool::new(false),
    };
    Ok(StateMachine::open(
        dir.join("snapshots"),
        0,
        DurableSnapshot::default(),
        Arc::new(followers),
        Failure::new(),
    )?)
}
