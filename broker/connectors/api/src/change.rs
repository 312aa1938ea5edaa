//! The changes that the HTTP API asks of the runner.

use crate::Definition;
use raftmq_mqtt::{consent::Consent, stream_filter::Start};

/// An operator's change of one connector.
#[derive(Debug, Clone, PartialEq)]
pub enum ConnectorChange {
    /// Adds the connector. It begins at this place of a named stream.
    Add(Box<Definition>, Start),
    /// Replaces the definition, unless another change came first.
    Replace {
        /// The definition that the change is based on.
        old: Box<Definition>,
        /// The new definition.
        new: Box<Definition>,
        /// Whether the new one may drop or skip unsent messages.
        consent: Consent,
    },
    /// Removes it, with its own stream and its dead letters.
    Remove,
    /// Stops sending.
    Pause,
    /// Continues.
    Resume,
    /// Moves its position.
    Rewind(Start),
    /// Sends the dead letters with these numbers again; without numbers, all.
    Resend(Vec<u64>),
    /// Deletes the dead letters with these numbers; without numbers, all.
    Discard(Vec<u64>),
    /// Deletes the dead letters with a lower number.
    DiscardBefore(u64),
}
