//! The connectors as the handlers read and change them. Every node has all definitions and positions.

use futures::future::BoxFuture;
use raftmq_connector_api::ConnectorChange;
use raftmq_connector_api::{Definition, Failure, Message, Preview, Target};
use raftmq_store::ConnectorError;
use raftmq_store::{ReadLimits, StoredEntry};

/// The handlers' interface to the connectors.
pub trait ConnectorsView: Send + Sync {
    /// All connectors, in any order.
    fn all(&self) -> Vec<KnownConnector>;
    /// The connector of this name.
    fn named(&self, name: &str) -> Option<KnownConnector>;
    /// The age of a connector's oldest unsent message; 0: there is none.
    fn lag_ms<'a>(&'a self, name: &'a str) -> BoxFuture<'a, u64>;
    /// The kinds of servers that this program knows.
    fn targets(&self) -> Vec<&dyn Target>;
    /// Checks a definition without I/O, and returns it as the table would store it.
    ///
    /// # Errors
    /// The mistake, and its remedy.
    fn check(&self, definition: Definition) -> Result<Definition, ConnectorError>;
    /// Runs [`Target::dry_run`] for a checked definition, from this node.
    fn dry_run<'a>(
        &'a self,
        definition: &'a Definition,
        message: Message<'a>,
    ) -> BoxFuture<'a, Result<Option<Vec<Preview>>, Failure>>;
    /// Completes when the change is committed, and applied here. Returns the number of dead letters that it concerns,
    /// or for a rewind the sequence number of the next message.
    fn change<'a>(
        &'a self,
        name: &'a str,
        change: ConnectorChange,
    ) -> BoxFuture<'a, Result<u64, ConnectorError>>;
    /// The number of unsent messages that an existing connector would lose with this checked definition.
    fn forecast<'a>(
        &'a self,
        definition: &'a Definition,
    ) -> BoxFuture<'a, Result<u64, ConnectorError>>;
    /// The waiting dead letters from a number on.
    fn dead_letters<'a>(
        &'a self,
        name: &'a str,
        from: u64,
        limits: ReadLimits,
    ) -> BoxFuture<'a, Result<DeadLetters, ConnectorError>>;
}

/// A connector: its definition, and its replicated state.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct KnownConnector {
    /// Differs from that of an earlier connector of the same name.
    pub id: u64,
    /// Changes with each order of an operator.
    pub version: u64,
    /// With its secrets.
    pub definition: Definition,
    /// The file that defines it; empty: an operator does.
    pub defined_by: String,
    /// Unix milliseconds.
    pub created_at_ms: u64,
    /// Whether an operator has paused it.
    pub is_paused: bool,
    /// Whether it has a position from an import or a rewind, and has not yet sent from this cluster.
    pub is_unstarted_import: bool,
    /// Inbound: the latest loss of its position, and its time in Unix milliseconds.
    pub last_break: Option<(String, u64)>,
    /// The node that has claimed it.
    pub node: Option<u64>,
    /// The epoch of that claim.
    pub epoch: u64,
    /// The sequence number of its next message.
    pub next: u64,
    /// The number of unsent messages in its stream.
    pub lag: u64,
    /// Their size.
    pub lag_bytes: u64,
    /// The size limit of its stream; 0: it has no stream.
    pub stream_max_bytes: u64,
    /// Whether its stream refuses publishers now.
    pub is_full: bool,
    /// The messages that have reached their destination, since the connector was added.
    pub sent: u64,
    /// The messages that the stream dropped before they were sent.
    pub missed: u64,
    /// The QoS 1 and 2 messages that this node has refused for its stream, since the node's start.
    pub refused: u64,
    /// The QoS 0 messages and wills that this node has left out of its stream.
    pub dropped: u64,
    /// The messages that ever became dead letters.
    pub dead_letters_total: u64,
    /// The dead letters that are neither sent again nor discarded.
    pub dead_letters: u64,
    /// Those of them that are to be sent again.
    pub dead_letters_to_resend: u64,
    /// The number that the next dead letter gets.
    pub dead_letters_end: u64,
}

/// Consecutive dead letters.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct DeadLetters {
    /// The oldest first.
    pub letters: Vec<KnownDeadLetter>,
    /// The number at which the next read continues.
    pub next: u64,
    /// Whether this node has no later one.
    pub at_end: bool,
}

/// A message that its destination has refused.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KnownDeadLetter {
    /// Its number among the connector's dead letters, from 1.
    pub number: u64,
    /// When it became a dead letter, in Unix milliseconds.
    pub failed_at_ms: u64,
    /// The reason.
    pub reason: String,
    /// Inbound: its place in the target.
    pub source_id: String,
    /// The message, with its original sequence number and time.
    pub message: StoredEntry,
}
