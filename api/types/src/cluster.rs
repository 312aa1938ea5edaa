//! The state of the cluster, and the findings of the doctor.

use crate::{DrainRow, Row, StateRow};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::collections::BTreeMap;

#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default)]
#[schemars(rename = "Cluster")]
pub struct Overview<'a> {
    pub leader_id: Option<u64>,
    pub term: u64,
    pub service: Service,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub queues: Option<QueuesGroup>,
    /// The consumers that stand still or fall behind, up to 32 of each node.
    #[serde(borrow)]
    pub stalls: Vec<StallRow<'a>>,
    pub nodes: Vec<Row<ClusterNode<'a>, SilentClusterNode<'a>>>,
}

impl<'a> Overview<'a> {
    pub fn answers(&self) -> impl Iterator<Item = &ClusterNode<'a>> + Clone {
        self.nodes.iter().filter_map(Row::answer)
    }

    pub fn silent(&self) -> impl Iterator<Item = &SilentClusterNode<'a>> + Clone {
        self.nodes.iter().filter_map(|row| match row {
            Row::Answer(_) => None,
            Row::Missing(silent) => Some(silent),
        })
    }
}

#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default)]
pub struct ClusterNode<'a> {
    pub node_id: u64,
    pub node_name: &'a str,
    pub version: &'a str,
    /// The newest version of the protocol between nodes that the node speaks.
    pub protocol_version: u32,
    /// The version of that protocol which the node's data needs.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub protocol_in_use: Option<u32>,
    pub role: &'a str,
    pub term: u64,
    pub last_log_index: u64,
    pub committed_index: u64,
    pub applied_index: u64,
    /// Log entries behind the longest log.
    pub lag: u64,
    /// Since the node last acknowledged the leader; `null` when the leader does not say.
    pub last_contact_ms: Option<u64>,
    pub incarnation: u64,
    pub ready: bool,
    #[serde(skip_serializing_if = "str::is_empty")]
    pub reason: &'a str,
    #[serde(flatten)]
    pub state: StateRow,
    /// Whether the cluster would serve without this node.
    pub can_be_spared: bool,
    /// Absent: the node takes clients.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub drain: Option<DrainRow<'a>>,
    pub disk: Disk,
    pub flush: Flush,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub queues: Option<QueuesReplica>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub memory: Option<MemoryBudget<'a>>,
    pub links: Vec<LinkRow>,
    /// Absent: the node uses no TLS.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub certificates: Option<Vec<CertificateRow<'a>>>,
}

/// A node that does not answer, and what the leader knows of it.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct SilentClusterNode<'a> {
    pub node_id: u64,
    #[serde(default)]
    #[schemars(!default)]
    pub node_name: &'a str,
    pub error: &'a str,
    #[serde(default)]
    #[schemars(!default)]
    pub draining: bool,
    #[serde(flatten)]
    pub state: StateRow,
    pub last_contact_ms: Option<u64>,
}

#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default)]
pub struct Disk {
    pub free: u64,
    pub total: u64,
    pub log: u64,
}

#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default)]
pub struct Flush {
    pub count: u64,
    pub average_us: u64,
    pub slowest_us: u64,
}

#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default)]
#[schemars(rename = "Link")]
pub struct LinkRow {
    pub peer: u64,
    pub up: bool,
    pub queued_bytes: u64,
    pub in_flight_bytes: u64,
    pub in_flight_batches: u64,
    pub round_trip_us: Option<u64>,
    pub oldest_unacknowledged_ms: u64,
    pub window_bytes: u64,
    pub dropped: u64,
}

#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default)]
pub struct Diagnosis<'a> {
    /// Nothing critical and no warning.
    pub healthy: bool,
    pub critical: usize,
    pub warnings: usize,
    pub notices: usize,
    #[serde(borrow)]
    pub findings: Vec<Finding<'a>>,
}

/// A certificate that a node shows or trusts. Of a file with several CAs, the one that expires first.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default)]
#[schemars(rename = "Certificate")]
pub struct CertificateRow<'a> {
    /// The listener, port, bridge or plugin that uses it.
    pub owner: &'a str,
    /// The setting that names its file.
    pub setting: &'a str,
    pub file: &'a str,
    pub subject: &'a str,
    /// SHA-256, as `openssl x509 -fingerprint -sha256` prints it.
    pub fingerprint: &'a str,
    /// Unix milliseconds.
    pub not_before_ms: u64,
    /// Unix milliseconds.
    pub not_after_ms: u64,
}

/// How soon somebody has to act.
#[derive(
    Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum Severity {
    /// Now: service is down, the next failure takes it down, or access control has a hole.
    Critical,
    /// Today: something works worse than it should, or soon will.
    Warning,
    /// Good to know.
    #[default]
    #[serde(other)]
    Notice,
}

/// One thing that was found.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default)]
pub struct Finding<'a> {
    pub severity: Severity,
    /// Stable: scripts may rely on it.
    pub code: &'a str,
    /// The node concerned; absent: the cluster as a whole.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub node_id: Option<u64>,
    /// The problem, in one sentence.
    pub message: String,
    /// The figures that show it.
    pub evidence: BTreeMap<&'a str, Value>,
    /// The remedy: a command or a setting.
    pub fix: String,
    /// When a node first found it, in Unix milliseconds; absent: not known.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub since_ms: Option<u64>,
}

impl<'a> Finding<'a> {
    pub fn new(severity: Severity, code: &'a str, message: impl Into<String>) -> Self {
        Self {
            severity,
            code,
            node_id: None,
            message: message.into(),
            evidence: BTreeMap::new(),
            fix: String::new(),
            since_ms: None,
        }
    }

    /// Whether the finding is a hole in logins, access rules or tokens.
    pub fn concerns_access(&self) -> bool {
        const CODES: [&str; 7] = [
            "access_mistake",
            "node_locked",
            "cluster_opened",
            "token_differs",
            "plugin_differs",
            "plugin_settings_differ",
            "setting_differs",
        ];
        self.severity == Severity::Critical && CODES.contains(&self.code)
    }

    pub fn at(mut self, node_id: u64) -> Self {
        self.node_id = Some(node_id);
        self
    }

    pub fn shown_by(mut self, name: &'a str, value: impl Into<Value>) -> Self {
        self.evidence.insert(name, value.into());
        self
    }

    pub fn fixed_by(mut self, fix: impl Into<String>) -> Self {
        self.fix = fix.into();
        self
    }
}

/// A node's memory budget.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default)]
pub struct MemoryBudget<'a> {
    /// The node's `node.max_memory`.
    pub budget_bytes: u64,
    #[serde(borrow)]
    pub parts: Vec<MemoryShare<'a>>,
}

/// One part of the memory budget.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default)]
pub struct MemoryShare<'a> {
    /// `table`, `queues`, `sessions`, `connections`, `replication`, `http` or `caches`.
    pub part: &'a str,
    pub used_bytes: u64,
    pub limit_bytes: u64,
    /// How often the limit has refused, dropped, slowed or disconnected something since the node started.
    pub limited: u64,
}

/// The queues of all persistent sessions, which have a Raft group of their own.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default)]
pub struct QueuesGroup {
    pub leader_id: Option<u64>,
    pub term: u64,
    pub voters: Vec<u64>,
    /// The messages in all queues. With very many sessions the count is up to two minutes old.
    pub messages: u64,
    /// The memory of all queued messages. Every node holds all of them.
    pub bytes: u64,
    /// The lowest `mqtt.max_queued_bytes` of the nodes that answer.
    pub max_bytes: u64,
    /// Due wills and delayed messages on their way into the queues.
    pub outbox: u64,
}

/// One node's replica of the queues.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default)]
pub struct QueuesReplica {
    pub applied_index: u64,
    /// Log entries behind the longest log.
    pub lag: u64,
    /// The replica is so far behind that the node refuses persistent sessions.
    pub behind: bool,
    pub bytes: u64,
    /// The node's `mqtt.max_queued_bytes`.
    pub max_bytes: u64,
    /// Size of the log on disk.
    pub log_bytes: u64,
}

/// Whether the cluster serves clients now, as the asked node sees it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default)]
#[schemars(rename = "ClusterService")]
pub struct Service {
    /// Whether clients can connect, subscribe and publish.
    pub available: bool,
    /// Members that answer the asked node.
    pub running: usize,
    /// Members that are current. A drained member counts, unless it is behind.
    pub serving: usize,
    /// Nodes that take clients.
    pub taking_clients: usize,
    /// Whether a majority is current and has a leader, even if no node takes clients.
    pub has_quorum: bool,
    /// Whether the cluster would serve after the failure of any one node.
    pub survives_failure: bool,
    /// The first step against an outage or a missing node, for the platform of the asked node.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub remedy: Option<String>,
    /// How many members have to serve: a majority.
    pub needed: usize,
    /// Members that vote.
    pub members: usize,
    /// A sentence for people, such as "Out of service: 1 of 3 nodes runs, 2 are needed."
    pub text: String,
}

/// A consumer that stands still although messages wait, or falls ever further behind.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default)]
#[schemars(rename = "Stall")]
pub struct StallRow<'a> {
    /// `session`, `stream_reader`, `stream_group`, `connector`, `bridge`, `bridge_session` or `web_hook`.
    pub kind: &'a str,
    pub name: &'a str,
    /// The stream or the filter that it reads; may be empty.
    pub source: &'a str,
    /// The messages that wait for it.
    pub waiting: u64,
    /// The state, in one sentence.
    pub message: String,
}
