//! Converts the settings for the store.

use raftmq_config::Config;
use raftmq_proto::versions::Spoken;
use raftmq_store::{Dialer, Limits, Peer, StoreConfig, Timing};
use std::net::SocketAddr;

/// Queue capacity for commands that do not come from clients: nodes going up or down, ticks, administrator commands.
const PROPOSALS_OF_THE_NODE: usize = 1024;

/// The configuration of the replicated table. A node without peers is reached at `rpc_address`.
pub fn store_config(config: &Config, rpc_address: SocketAddr, dialer: Dialer) -> StoreConfig {
    let cluster = &config.cluster;
    let rpc_address = match cluster.peers.is_empty() {
        true => rpc_address.to_string(),
        false => config.own_address(),
    };
    StoreConfig {
        node_id: config.node.id,
        node_name: config.node_name(),
        version: env!("CARGO_PKG_VERSION").to_owned(),
        protocol: Spoken {
            newest: cluster.max_protocol_version.min(Spoken::OWN.newest),
            ..Spoken::OWN
        },
        rpc_address,
        server_reference: config.mqtt.server_reference.clone().unwrap_or_default(),
        data_dir: config.node.data_dir.clone(),
        peers: cluster
            .peers
            .iter()
            .map(|p| Peer {
                id: p.id,
                address: p.address.clone(),
            })
            .collect(),
        joins: cluster.join,
        auto_drain: config.drains_automatically(),
        fingerprints: Vec::new(),
        dialer,
        timing: Timing {
            heartbeat: cluster.heartbeat,
            election_min: cluster.election_min,
            election_max: cluster.election_max,
            lease: cluster.lease,
            down_after: cluster.down_after,
            commit_delay: cluster.commit_delay,
            drain_delay: config.node.drain_delay,
            default_expiry_seconds: u32::try_from(config.session_expiry_default().as_secs())
                .unwrap_or(u32::MAX),
            abandoned_after: config.sessions_abandoned_after(),
            is_closed: config.mqtt.closed,
            // These scale with the cluster's timing, because a slow network also delays lease renewal and applying.
            lease_renewal: cluster.heartbeat,
            apply_lag: cluster.lease.max(cluster.down_after),
            ..Timing::default()
        },
        limits: Limits {
            // The store has a few proposals of its own, in addition to those of clients.
            proposals_waiting: cluster.proposal_queue + PROPOSALS_OF_THE_NODE,
            copy_bytes_per_second: cluster.stream_copy_rate.0 as u64,
            budget: config.budget(),
            ..Limits::default()
        },
    }
}
