//! Latencies, the history of the cluster, and the settings of a node.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::Severity;

/// The latencies of the last five minutes.
#[derive(Debug, Default, Serialize, JsonSchema)]
pub struct Latencies {
    /// Of all nodes that answer.
    pub cluster: Vec<LatencyRow>,
    /// Of single nodes.
    pub nodes: Vec<LatencyRow>,
}

/// The quantiles are estimates from a histogram, and `null` if the count is 0.
#[derive(Debug, Serialize, JsonSchema)]
#[schemars(rename = "Latency")]
pub struct LatencyRow {
    /// `durable_publish`, `connect`, `commit`, `disk_flush` or `peer_round_trip`.
    pub operation: &'static str,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub node_id: Option<u64>,
    /// The other node of a round trip.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub peer: Option<u64>,
    pub count: u64,
    pub median_us: Option<u64>,
    pub p99_us: Option<u64>,
}

/// The recent findings, leaders and states of nodes. Times are Unix milliseconds.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default)]
pub struct ClusterHistory {
    /// The history reaches back to this time; `null`: no node has observed the cluster yet.
    pub from_ms: Option<u64>,
    /// Before this time, a node has dropped old episodes of the most frequent codes.
    pub complete_from_ms: Option<u64>,
    /// The latest observation.
    pub until_ms: Option<u64>,
    /// One row for each outage, absence of a node, unexplained election or other finding. The latest start comes first.
    pub incidents: Vec<EpisodeRow>,
    /// The single observations from which the incidents are made. The latest start comes first.
    pub episodes: Vec<EpisodeRow>,
}

/// A time during which a finding held, a node led, or a node did not serve.
#[derive(Debug, Clone, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default)]
#[schemars(rename = "Episode")]
pub struct EpisodeRow {
    pub kind: EpisodeKind,
    /// Not of a leader or a state.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub severity: Option<Severity>,
    /// The code of the finding, the state of the node, `leader`, or `planned_stop`.
    pub code: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub node_id: Option<u64>,
    /// As of the start.
    pub message: String,
    pub start_ms: u64,
    /// `null`: it goes on.
    pub end_ms: Option<u64>,
    /// How often the finding of an incident has begun between start and end, if more than once.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub times: Option<u32>,
    /// The nodes that have observed it. The sides of a network partition observe different things.
    pub seen_by: Vec<u64>,
}

/// Only an incident is an `outage` of the cluster or an `absence` of a node, and only an episode is a `node_state`.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum EpisodeKind {
    Leader,
    NodeState,
    Outage,
    Absence,
    #[default]
    #[serde(other)]
    Finding,
}

/// The configuration with which a node has started.
#[derive(Debug, Serialize, JsonSchema)]
pub struct NodeSettings {
    pub node_id: u64,
    pub listeners: Vec<ListenerRow>,
    pub settings: Vec<SettingRow>,
}

#[derive(Debug, Serialize, JsonSchema)]
#[schemars(rename = "Listener")]
pub struct ListenerRow {
    pub name: String,
    pub transport: String,
    /// Address and port, or the path of a Unix socket.
    pub address: String,
}

#[derive(Debug, Serialize, JsonSchema)]
#[schemars(rename = "Setting")]
pub struct SettingRow {
    pub key: String,
    /// In TOML. A secret is hidden.
    pub value: String,
    /// The file, variable or flag that has set it; `null`: it is the default.
    pub origin: Option<String>,
}
