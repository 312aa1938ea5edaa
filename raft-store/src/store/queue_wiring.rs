//! Starts the Raft group of the queues beside the table's.

use std::sync::Arc;

use super::open::reserve;
use crate::config::{Limits, StoreConfig};
use crate::error::OpenError;
use crate::network::process_exits::ProcessExits;
use crate::queue_log::health::Health;
use crate::queue_log::replica::Replica;
use crate::queue_log::{QueueLog, read_streams};
use crate::raft::client::Network;
use crate::raft::groups::{Group, Storage};
use crate::raft::leader::LeaderSeen;
use crate::storage::failure::Failure;
use crate::storage::log::REPLICATION_BYTES_MAX;
use crate::stream_copy::{Copier, StreamCopy, scan};
use crate::types::QUEUES_GROUP;

/// The backlog of proposals at which a node with ample memory counts as congested.
const WAITING_BYTES_MAX: u64 = 16 << 20;

pub(super) async fn start(
    config: &StoreConfig,
    table: &Group,
    storage: Storage<Replica>,
) -> Result<(QueueLog, Copier), OpenError> {
    let network = Network {
        group: QUEUES_GROUP,
        local: Arc::clone(&table.leader.local),
        pool: Arc::clone(&table.leader.pool),
        addresses: Some(table.leader.roles.clone()),
        contact: Arc::default(),
        receivers: Arc::default(),
        process_exits: ProcessExits::default(),
        leader_seen: LeaderSeen::default(),
        timing: config.timing.clone(),
    };
    let limits = Limits {
        entry_bytes: REPLICATION_BYTES_MAX,
        ..Limits::default()
    };
    let replica = Arc::clone(&storage.state);
    let group = Group::start(&limits, network, storage).await?;
    let health = Health::new(
        group.clone(),
        Arc::clone(&replica),
        reserve(config),
        config.limits.budget.clone(),
        &config.timing,
    );
    let (copy, orders) = StreamCopy::new(
        config.node_id,
        replica.streams.clone(),
        read_streams,
        &config.timing,
    );
    let queues = QueueLog {
        copy: Arc::new(copy),
        group,
        table: table.leader.clone(),
        replica,
        health: Arc::new(health),
        is_leader: Arc::default(),
        spill_memory_bytes: config.limits.spill_memory_bytes,
        waiting_bytes_max: config.limits.budget.stage_bytes(WAITING_BYTES_MAX),
    };
    let copier = Copier::new(
        &queues.copy,
        table.leader.clone(),
        queues.group.leader.clone(),
        orders,
        config.limits.copy_bytes_per_second,
    );
    Ok((queues, copier))
}

pub(super) async fn scan_streams(queues: QueueLog) {
    scan::run(&queues.table.local, queues.streams(), || queues.read()).await;
}

/// Stops the group when the storage has failed, and the node when the group's Raft has stopped by itself.
pub(super) async fn stop_on_failure(queues: QueueLog, failure: Failure) {
    let link = &queues.group.leader;
    // Unlike the full metrics, these do not change with every entry. Their channel closes when Raft ends.
    let mut metrics = link.roles.clone();
    let ended = async { while metrics.changed().await.is_ok() {} };
    tokio::select! {
        _ = failure.failed() => {}
        () = ended => {}
    }
    if !link.local.is_leaving() {
        let reason = queues.group.metrics().running_state.err();
        failure.raft_stopped("queues", reason);
    }
    queues.stop().await;
}
