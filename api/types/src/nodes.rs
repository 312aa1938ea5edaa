//! The rows that each node contributes to a list.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;

/// The array element for a node that did not answer.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct MissingNode {
    pub node_id: u64,
    pub error: String,
}

/// The same, where rows have the name of their node.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct SilentNode {
    pub node_id: u64,
    /// Its identifier, and the address that the members have for it.
    #[serde(default)]
    #[schemars(!default)]
    pub node_name: String,
    /// Always false.
    #[serde(default)]
    #[schemars(!default)]
    pub running: bool,
    /// Why there is no answer.
    pub error: String,
    #[serde(flatten)]
    pub state: StateRow,
}

/// The state of a node.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default)]
pub struct StateRow {
    /// `serving`, `drained`, `locked`, `starting`, `behind`, `stalled`, `no_quorum`, `isolated`, `restored`, `not_joined`,
    /// `incompatible`, `stopping`, `removed`, `failed`, `unreachable` or `unknown`. Later versions may add states.
    #[serde(rename = "state")]
    pub word: String,
    /// When the state began, in Unix milliseconds. Absent: unknown.
    #[serde(rename = "state_since_ms", skip_serializing_if = "Option::is_none")]
    pub since_ms: Option<u64>,
}

/// A row, or what stands for it.
#[derive(Debug, Serialize, JsonSchema)]
#[serde(untagged)]
#[schemars(inline)]
pub enum Row<T, M = MissingNode> {
    Answer(T),
    Missing(M),
}

impl<'de, T: Deserialize<'de>, M: Deserialize<'de>> Deserialize<'de> for Row<T, M> {
    fn deserialize<D: serde::Deserializer<'de>>(input: D) -> Result<Self, D::Error> {
        /// `Missing` comes first, because the defaults of an answer fit every object.
        #[derive(Deserialize)]
        #[serde(untagged)]
        enum Either<T, M> {
            Missing(M),
            Answer(T),
        }
        Either::deserialize(input).map(|either| match either {
            Either::Missing(missing) => Row::Missing(missing),
            Either::Answer(answer) => Row::Answer(answer),
        })
    }
}

impl<T, M> Row<T, M> {
    pub fn answer(&self) -> Option<&T> {
        match self {
            Row::Answer(answer) => Some(answer),
            Row::Missing(_) => None,
        }
    }
}

#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default)]
pub struct NodeStatus<'a> {
    /// Local time of the node that answers, as all times without a zone.
    pub boottime: String,
    /// Unix milliseconds.
    pub boottime_ms: u64,
    pub connections: u64,
    /// How long the node typically keeps the others waiting, beyond its distance, in milliseconds.
    pub delay_ms: u64,
    pub disk_free: u64,
    pub disk_total: u64,
    /// Whether its clients are sent to the other nodes: by an operator, or because it is slow.
    pub draining: bool,
    pub load1: f64,
    pub load15: f64,
    pub load5: f64,
    /// Bytes of the whole machine, as `memory_total` and `memory_used`.
    pub memory_free: u64,
    pub memory_total: u64,
    pub memory_used: u64,
    pub node_id: u64,
    /// The bytes that the node may use: `node.max_memory`, or else the limit of its container or machine. 0: unknown.
    pub node_memory_budget: u64,
    /// The resident memory of the node's process, in bytes. 0: unknown.
    pub node_memory_used: u64,
    pub node_name: String,
    pub node_status: &'a str,
    /// Whether the node accepts clients, as in `/ready`.
    pub ready: bool,
    /// Why the node is not ready, such as the lack of a quorum.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
    pub running: bool,
    /// Version of the compiler that built the node.
    pub rustc_version: String,
    /// Whether `delay_ms` is at least 10, and much higher than that of the majority.
    pub slow: bool,
    #[serde(flatten)]
    pub state: StateRow,
    pub uptime: String,
    pub uptime_seconds: u64,
    pub version: String,
}

#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default)]
pub struct LogFilter {
    pub node_id: u64,
    /// The filter in effect.
    pub filter: String,
    /// The setting log.filter.
    pub configured: String,
    /// When the configured filter applies again, in Unix milliseconds; null without a time limit.
    pub until_ms: Option<u64>,
}

/// The plugins of one node.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default)]
pub struct NodePlugins<'a> {
    pub node: u64,
    #[serde(borrow)]
    pub plugins: Vec<Plugin<'a>>,
}

/// The list element for a node that did not answer.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct MissingPlugins {
    pub node: u64,
    pub error: String,
}

#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default)]
pub struct Plugin<'a> {
    pub name: String,
    pub version: String,
    pub descr: String,
    pub active: bool,
    pub inited: bool,
    /// Whether it takes no command at all. A plugin that the node needs, such as `rmqtt-http-api`, refuses only `unload`.
    pub immutable: bool,
    pub attrs: Value,
    pub authors: &'a str,
    pub homepage: &'a str,
    pub license: &'a str,
    pub repository: &'a str,
}

#[derive(Debug, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "NodeMetrics")]
pub struct NodeMetrics<M> {
    pub metrics: M,
    pub node: MetricsNode,
}

#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct MetricsNode {
    pub id: u64,
    pub name: String,
}

#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct MissingMetrics {
    pub node: MetricsNode,
    pub error: String,
}

#[derive(Debug, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "NodeStats")]
pub struct NodeStats<'a, S> {
    #[serde(borrow)]
    pub node: StatsNode<'a>,
    pub stats: S,
}

#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct StatsNode<'a> {
    pub id: u64,
    pub name: String,
    #[serde(default)]
    #[schemars(!default)]
    pub running: bool,
    pub status: &'a str,
}
