//! openraft's configuration, which is the same for both groups.

use std::time::Duration;

use crate::clock::millis;
use crate::config::Timing;
use crate::error::OpenError;

/// openraft's lease. A leader refuses writes when its last answered request is older, which would hit each write after
/// a pause and most of those to distant nodes. So it never ends, and [`Group::vote`](super::groups::Group::vote) waives it.
const LEASE: Duration = Duration::from_hours(24);
/// The commits that can wait while `apply` pauses. A full channel would keep Raft from answering. A place costs memory
/// only while it is used.
const WAITING_COMMITS_MAX: u64 = 1 << 20;

pub(crate) fn raft_config(timing: &Timing) -> Result<openraft::Config, OpenError> {
    let config = openraft::Config {
        cluster_name: "raftmq".into(),
        // `heartbeats`, `election` and `step_down` take the place of its timers.
        enable_tick: false,
        enable_heartbeat: false,
        enable_elect: false,
        enable_leader_restore: Some(false),
        removed_leader_step_down: openraft::StepDownPolicy::Never,
        // Without those timers, it only decides when openraft logs a heartbeat as late.
        heartbeat_interval: millis(timing.heartbeat),
        election_timeout_min: millis(LEASE) - 1,
        election_timeout_max: millis(LEASE),
        // A leader repairs a follower that has lost confirmed entries: see `rollback`.
        allow_log_reversion: Some(true),
        state_machine_channel_size: Some(WAITING_COMMITS_MAX),
        // Snapshots and purging are decided by bytes, not by entries: `compaction`.
        snapshot_policy: openraft::SnapshotPolicy::Never,
        max_in_snapshot_log_to_keep: u64::MAX,
        ..openraft::Config::default()
    };
    config
        .validate()
        .map_err(|error| OpenError::Config(error.to_string()))
}
