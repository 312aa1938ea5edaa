//! A message of a stream, decoded for readers by MQTT and by HTTP.

use raftmq_mqtt::publication::{FrameError, Publication};
use raftmq_store::streams::Entry;

/// A message of a stream. It borrows from the stored bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StreamMessage<'a> {
    /// Its number in the stream, from 1.
    pub sequence: u64,
    /// When the broker received it, in Unix milliseconds.
    pub at_ms: u64,
    /// The user name of the publisher; empty: none.
    pub user: &'a str,
    /// Topic, QoS, RETAIN, properties, expiry and payload. `publisher` is the client identifier.
    pub publication: Publication<'a>,
}

impl<'a> TryFrom<Entry<'a>> for StreamMessage<'a> {
    type Error = FrameError;

    fn try_from(entry: Entry<'a>) -> Result<Self, FrameError> {
        Ok(StreamMessage {
            sequence: entry.sequence,
            at_ms: entry.at_ms,
            user: entry.user,
            publication: Publication::parse(entry.frame)?.0,
        })
    }
}
