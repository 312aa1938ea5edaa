//! A bridge's access to its waiting messages and its dead letters, beside the deliveries of its local client.

use futures::future::BoxFuture;

/// The backlog of one local client: its stream if it reads one, and otherwise its queue.
pub trait Backlog: Send + Sync {
    /// Copies of some queued messages, as PUBLISH packets of MQTT 5. They begin `skipped` messages behind the one with this
    /// packet identifier.
    fn peek_queue(&self, packet_id: u16, skipped: usize) -> Vec<Vec<u8>>;

    /// Reads at most `count` messages of the stream, from this sequence number on. None means the end of the stream.
    fn read_stream(
        &self,
        from: u64,
        count: usize,
    ) -> BoxFuture<'_, Result<Vec<StoredPublish>, String>>;

    /// The state of the dead letters.
    fn letters(&self) -> LetterState;

    /// The sequence numbers of at most `count` dead letters, from this one on.
    fn letters_from(&self, from: u64, count: usize) -> Vec<u64>;

    /// Changes the dead letters on all nodes. A change that has failed can be repeated.
    fn change_letters<'a>(&'a self, change: &'a LetterChange) -> BoxFuture<'a, Result<(), String>>;
}

/// A message of a stream.
#[derive(Clone, Debug)]
pub struct StoredPublish {
    /// Its number in the stream.
    pub sequence: u64,
    /// The PUBLISH of MQTT 5 that the client would get; empty if the message has expired or is damaged.
    pub packet: Vec<u8>,
}

/// The dead letters of a bridge, and the operator's open orders.
#[derive(Clone, Copy, Debug, Default)]
pub struct LetterState {
    /// Identifies the stream. A new stream of the same name uses the sequence numbers again.
    pub stream_id: u64,
    /// The number of letters.
    pub count: u64,
    /// The sequence number behind the latest letter.
    pub end: u64,
    /// All letters are to be sent again.
    pub must_resend: bool,
    /// The oldest waiting message is to become a letter.
    pub must_skip: bool,
}

/// A change of the dead letters.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LetterChange {
    /// The sequence numbers of the new letters.
    pub added: Vec<u64>,
    /// Those of the letters that need no further attempt.
    pub removed: Vec<u64>,
    /// Ends [`LetterState::must_resend`].
    pub has_resent: bool,
    /// Ends [`LetterState::must_skip`].
    pub has_skipped: bool,
}
