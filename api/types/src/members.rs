//! Drains, and changes of the members.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default)]
pub struct DrainForecast {
    pub node_id: u64,
    pub node_name: String,
    /// Whether the order would be taken.
    pub possible: bool,
    pub clients: u64,
    /// Clients that find their sessions on every other node.
    pub persistent_clients: u64,
    pub clients_per_second: u32,
    /// `null`: clients stay.
    pub seconds: Option<u64>,
    pub stay_behind: StayBehind,
    /// Whether leadership is handed over first.
    pub leads: bool,
    pub taken_by: Vec<Taker>,
    pub quorum: Quorum,
}

/// How the clients are spread over the nodes.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default)]
pub struct Balance {
    /// Whether a node is executing its part of a rebalance.
    pub running: bool,
    /// Clients that the running rebalance has yet to disconnect.
    pub pending: u64,
    /// The fewest clients that must move, so that the nodes differ by at most one.
    pub surplus: u64,
    /// The time that moving them takes.
    pub seconds: u64,
    pub nodes: Vec<NodeBalance>,
    /// Nodes that take no part: they are silent, not ready or draining.
    pub left_out: Vec<u64>,
}

#[derive(Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default)]
pub struct NodeBalance {
    pub node_id: u64,
    /// Connected clients, without bridges and those on Unix sockets.
    pub clients: u64,
    /// Its clients in an even cluster.
    pub target: u64,
}

/// A node that would take clients.
#[derive(Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default)]
pub struct Taker {
    pub node_id: u64,
    pub node_name: String,
    pub connections: u64,
    /// How many more it may have.
    pub free: u64,
}

/// A draining node goes on voting; the question is what happens when it is stopped.
#[derive(Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default)]
pub struct Quorum {
    pub voters: usize,
    pub up: usize,
    pub needed: usize,
    /// Voters that are up without this node.
    pub up_without: usize,
    /// Whether the cluster serves without the node: a majority is current, and another node takes clients.
    pub safe_to_stop: bool,
    /// Why the node must not stop.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub obstacle: Option<String>,
}

/// How far a drain is.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default)]
#[schemars(rename = "DrainProgress")]
pub struct DrainRow<'a> {
    pub step: &'a str,
    #[serde(skip_serializing_if = "str::is_empty")]
    pub reason: &'a str,
    pub clients: u64,
    pub sent_away: u64,
    pub clients_per_second: u32,
    pub since: String,
    /// Whether the cluster has drained the node because it is slow. It then returns by itself.
    pub automatic: bool,
    /// Whether the other nodes have stopped waiting for it.
    pub standby: bool,
}

/// Offline sessions whose clients last connected to the node. All nodes have their messages.
#[derive(Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default)]
pub struct StayBehind {
    pub sessions: u64,
    pub with_messages: u64,
    pub messages: u64,
}

#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default)]
pub struct DrainStatus {
    pub node_id: u64,
    pub node_name: String,
    pub draining: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub since: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub clients_per_second: Option<u32>,
    #[serde(flatten)]
    pub answer: Option<DrainAnswer>,
    /// Why the node does not say more.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
}

/// The state that only the node itself knows.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default)]
pub struct DrainAnswer {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub step: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
    /// Whether the cluster has drained the node because it is slow. It then returns by itself. Absent: false.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub automatic: bool,
    pub leads: bool,
    pub clients: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub sent_away: Option<u64>,
    /// At the pace of the order; absent: clients stay, or the node is not draining.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub seconds_left: Option<u64>,
    pub stay_behind: StayBehind,
}

#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default)]
pub struct MembershipChanged {
    pub node_id: u64,
    #[serde(flatten)]
    pub change: MemberChange,
    pub dry_run: bool,
    /// Sessions that lose their queued messages, because the node has not imported the data of version 0.1.0.
    /// Absent: none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub unimported_sessions: Option<u64>,
    /// Of a node that leaves.
    #[serde(flatten)]
    pub load: Option<RemovedLoad>,
}

/// The clients and sessions of a removed node.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default)]
pub struct RemovedLoad {
    /// Clients connected to the node, which have to connect to another one; `null`: the node does not answer.
    pub clients: Option<u64>,
    /// Sessions of offline clients on the node. They keep their messages; `null`: the node does not answer.
    pub stay_behind: Option<StayBehind>,
}

#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default)]
#[schemars(rename = "MembershipChange")]
pub struct MemberChange {
    pub change: String,
    pub voters: Vec<u64>,
    pub voters_after: Vec<u64>,
    pub up_after: Vec<u64>,
    pub majority_after: usize,
    /// How many nodes may fail then, whichever they are, while a majority is ready and a node takes clients.
    pub spare_after: usize,
    /// Why the cluster does not serve then. Absent: it serves.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub outage_after: Option<String>,
}
