//! The state and the counters of the connectors on one node.

use serde::{Deserialize, Serialize};

/// The activity of a connector on the node that runs it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum State {
    /// The first connection to the target is under way.
    Starting,
    /// The target is connected, and the last call has succeeded.
    Running,
    /// The target is down or hangs, or the cluster cannot store messages. No operator is needed.
    Retrying,
    /// The target refuses the login or lacks a table or topic, or a secret is missing. The runner keeps trying.
    Misconfigured,
    /// The target refuses the few waiting messages, the dead letters have reached their limit, or no node has
    /// the next message intact. The runner keeps trying.
    Held,
}

/// An error of a connector. Its text has no secret.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct LastError {
    /// The cause, for an operator.
    pub text: String,
    /// When it last occurred, in Unix milliseconds.
    pub at_ms: u64,
}

/// The work of one node for one connector, since the start of the process.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Counts {
    /// The messages that the target has confirmed, or that the broker has stored for an inbound connector.
    pub sent: u64,
    /// The bytes of their payloads.
    pub sent_bytes: u64,
    /// The batches that they came in.
    pub batches: u64,
    /// The messages that became dead letters.
    pub dead_letters: u64,
    /// The failed attempts, apart from bad messages.
    pub errors: u64,
    /// The messages that the stream, or the target of an inbound connector, dropped before their turn.
    pub missed: u64,
    /// The messages that the target had confirmed and then lost, as after a restore of a database.
    pub forgotten: u64,
    /// The messages that were not sent, because they had come back from the target through an inbound connector.
    pub looped: u64,
    /// The messages among `sent` of which a condition has left nothing for the target.
    pub skipped: u64,
    /// How often this node has begun to run the connector.
    pub starts: u64,
}

/// One node's view of one connector. Nodes exchange it as JSON, so a field is never renamed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Status {
    /// The connector's id in the table.
    pub id: u64,
    /// The connector's name.
    pub name: String,
    /// `None`: the connector is paused, or this node does not run it.
    pub state: Option<State>,
    /// When `state` began, in Unix milliseconds.
    pub since_ms: u64,
    /// Whether the state is due to a target that has asked for patience.
    pub is_throttled: bool,
    /// The latest error. It stays after the connector has recovered.
    pub last_error: Option<LastError>,
    /// When the latest batch was confirmed, in Unix milliseconds; 0: never.
    pub last_sent_ms: u64,
    /// Inbound: the messages that wait in the target, if it tells.
    pub waiting: Option<u64>,
    /// The counters.
    pub counts: Counts,
}
