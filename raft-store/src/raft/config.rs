//! Builds openraft's configuration from the store's timing.

use crate::clock::millis;
use crate::config::Timing;
use crate::error::OpenError;

pub(crate) fn raft_config(timing: &Timing) -> Result<openraft::Config, OpenError> {
    let refusal = millis(timing.refusal());
    let config = openraft::Config {
        cluster_name: "raftmq".into(),
        // `heartbeats` sends the heartbeats, and `election` decides on elections.
        heartbeat_interval: millis(timing.heartbeat),
        enable_heartbeat: false,
        enable_elect: false,
        // For how long a voter refuses other candidates after a heartbeat.
        election_timeout_min: refusal.saturating_sub(1),
        election_timeout_max: refusal,
        // Snapshots and purging are decided by bytes, not by entries: `compaction`.
        snapshot_policy: openraft::SnapshotPolicy::Never,
        max_in_snapshot_log_to_keep: u64::MAX,
        // A follower gets a snapshot when the log does not reach back to it, not for mere lag.
        replication_lag_threshold: u64::MAX,
        install_snapshot_timeout: 600_000,
        ..openraft::Config::default()
    };
    let config = config
        .validate()
        .map_err(|error| OpenError::Config(error.to_string()))?;
    Ok(openraft::Config {
        // openraft wakes after 1.5 of these. With its timers off, that only lets a removed leader step down.
        heartbeat_interval: 600,
        ..config
    })
}

/// Not validated, because openraft's rules concern its own timers, which are off.
pub(crate) fn raft_config_of_queues(timing: &Timing) -> Result<openraft::Config, OpenError> {
    Ok(openraft::Config {
        // No lease rests on this group, so its voters refuse candidates for the shortest possible time.
        election_timeout_min: 0,
        election_timeout_max: 1,
        // Only sets how often openraft wakes to find that its timers are off.
        heartbeat_interval: 10_000,
        // A new leader finds the end of a follower's log by bisection, and sends this many entries in each step.
        max_payload_entries: 32,
        ..raft_config(timing)?
    })
}
