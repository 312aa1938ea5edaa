//! The data with which an operator reads a queue, deletes messages, and changes an offline session.

use crate::replicated::ReplicationError;

/// Why the replicated state was not read or changed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum CleanupError {
    /// The session is an ordinary one.
    #[error("The session is not persistent, so it has no queue that can be read or emptied.")]
    NoQueue,
    /// The cluster cannot make this change now. Nothing has changed.
    #[error("Nothing was changed: {0}.")]
    Refused(String),
    /// Replication failed.
    #[error("The change may be incomplete: {0}. Send the request again.")]
    NotReplicated(#[from] ReplicationError),
    /// A stored message cannot be parsed.
    #[error("A message of the queue cannot be read.")]
    Damaged,
}

/// A piece of a queue.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct QueuePiece {
    /// The number of messages in the whole queue.
    pub count: u64,
    /// The size of the whole queue.
    pub bytes: u64,
    /// The messages of `count` that wait on disk. No piece has them.
    pub on_disk: u64,
    /// The messages of `count` that access rules deny, and that cannot be withheld because they are on disk.
    pub denied: u64,
    /// The messages that wait beside the queue for a withdrawn right.
    pub withheld: u64,
    /// When the first of them ends, in Unix milliseconds.
    pub withheld_until_ms: Option<u64>,
    /// In the order of the queue.
    pub found: Vec<KnownQueued>,
    /// Whether further messages follow.
    pub has_more: bool,
}

/// A message in a queue.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct KnownQueued {
    /// Ascends within the queue.
    pub number: u64,
    /// Topic name.
    pub topic: String,
    /// May be empty.
    pub payload: Vec<u8>,
    /// The QoS of the delivery.
    pub qos: u8,
    /// Client identifier of the publisher.
    pub client_id: String,
    /// When it entered the queue, Unix milliseconds.
    pub queued_at_ms: u64,
    /// Whether the client may have been sent it.
    pub in_flight: bool,
}

/// A change of an offline session. The filters are valid, and may carry `$share/<group>/`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum OfflineChange {
    /// Adds subscriptions with this QoS.
    Subscribe(Vec<String>, u8),
    /// Removes a subscription.
    Unsubscribe(String),
}
