//! Connectors and their dead letters.

use crate::{StreamMessage, versions::known_fields};
use raftmq_connector_api::Definition;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;

/// The activity of a connector.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum ConnectorState {
    /// A node is about to run it, or connects for the first time.
    Starting,
    /// The target is connected.
    Running,
    /// The target is down or hangs. The connector tries again without end.
    Retrying,
    /// A login, permission, table, topic or secret is wrong. The connector keeps trying, and needs an operator.
    Misconfigured,
    /// The target refuses nearly all messages, or the dead letters have reached their limit.
    Held,
    /// An operator has paused it.
    Paused,
    /// Its node does not answer.
    #[default]
    #[serde(other)]
    Unknown,
}

impl ConnectorState {
    /// Whether the last attempt has failed.
    pub fn is_failing(self) -> bool {
        matches!(
            self,
            ConnectorState::Retrying | ConnectorState::Misconfigured | ConnectorState::Held
        )
    }
}

#[derive(Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default)]
#[schemars(rename = "Connector")]
pub struct ConnectorRow {
    pub name: String,
    pub state: ConnectorState,
    /// When the state began. RFC 3339; null if no node runs the connector.
    pub state_since: Option<String>,
    /// The node that runs it.
    pub node: Option<u64>,
    /// The messages that wait in its stream. Inbound: those that wait in the target, if it tells.
    pub lag: u64,
    /// Outbound: the age of the oldest waiting message.
    pub lag_seconds: u64,
    /// Outbound: the size of the waiting messages.
    pub lag_bytes: u64,
    /// Outbound: the size limit of its stream.
    pub max_bytes: u64,
    /// Whether its stream is full, and refuses publishers.
    pub is_full: bool,
    /// Outbound: the sequence number of the next message to send.
    pub next_sequence: u64,
    /// The messages that have reached their destination since it was added, with those that a rewind repeated.
    pub sent: u64,
    /// Those of them of which a condition of the mapping has left no row, since the start of the nodes.
    pub skipped: u64,
    /// RFC 3339; null if the nodes have sent nothing since their start.
    pub last_sent_at: Option<String>,
    /// The messages that the stream dropped before they were sent.
    pub missed: u64,
    /// The dead letters that wait.
    pub dead_letters: u64,
    /// Those of them that are being sent again.
    pub dead_letters_to_resend: u64,
    /// The messages that ever became dead letters.
    pub dead_letters_total: u64,
    /// The number that the next dead letter gets.
    pub next_dead_letter: u64,
    /// The latest error on any node. It stays after a recovery, until that node restarts.
    pub last_error: Option<String>,
    /// RFC 3339.
    pub last_error_at: Option<String>,
    /// RFC 3339.
    pub created_at: String,
    /// The plugin file that defines it. Such a connector is changed in its file.
    pub defined_by: Option<String>,
    /// The value of a secret is `(hidden)`.
    #[serde(deserialize_with = "known_fields")]
    pub definition: Definition,
    /// The remarks of the test, in the answer to a change.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub remarks: Vec<String>,
}

#[derive(Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default)]
pub struct ConnectorList {
    /// By name.
    pub items: Vec<ConnectorRow>,
}

#[derive(Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default)]
pub struct DeadLetterPage<'a> {
    /// The oldest first.
    #[serde(borrow)]
    pub items: Vec<DeadLetter<'a>>,
    /// The `from` of the next page.
    pub next: u64,
    /// Whether the page has reached the newest dead letter.
    pub at_end: bool,
}

/// The fields of a message of a stream, and why it was refused. An inbound message has the `sequence` 0.
#[derive(Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default)]
pub struct DeadLetter<'a> {
    /// Its number among the connector's dead letters, from 1.
    pub number: u64,
    /// RFC 3339.
    pub failed_at: String,
    pub reason: &'a str,
    /// Inbound: its place in the target.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub source_id: Option<&'a str>,
    #[serde(flatten)]
    pub message: StreamMessage<'a>,
}

#[derive(Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default)]
pub struct DeadLetterCount {
    /// The number of dead letters concerned.
    pub count: u64,
    /// Present in a dry run, which deletes nothing.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub dry_run: bool,
}

#[derive(Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default)]
pub struct ConnectorTestResult {
    /// Whether the nodes have connected to the target.
    pub connected: bool,
    /// Sentences for the operator, such as about a table that the connector will create.
    pub remarks: Vec<String>,
    /// The rows, records or requests for the sample. Null without a sample, and for a dead letter.
    #[schemars(with = "Option<Vec<Value>>")]
    pub output: Option<Vec<Box<serde_json::value::RawValue>>>,
    /// The reason why the sample would become a dead letter.
    pub dead_letter: Option<String>,
    /// For changes of an existing connector: the most unsent messages that they would drop or skip. Otherwise null.
    pub unread_lost: Option<u64>,
}
