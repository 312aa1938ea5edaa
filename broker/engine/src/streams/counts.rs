//! Counts the messages that streams did not take from this node.

use parking_lot::Mutex;
use raftmq_store::{streams::StreamId, table::Table};
use std::collections::BTreeMap;

/// The fate of the messages that matched one stream.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct StreamCounts {
    /// The messages that the stream has taken from all nodes, which is its last sequence number.
    pub captured: u64,
    /// The QoS 0 messages and wills that this node left out since its start: the stream or the disks were full, or the
    /// log was congested.
    pub dropped: u64,
    /// The QoS 1 and 2 messages that this node refused since its start, because the stream or the disks were full.
    pub refused: u64,
}

/// The counts of the streams that have dropped or refused a message. A captured message does not take the lock.
#[derive(Default)]
pub(crate) struct Uncaptured(Mutex<BTreeMap<StreamId, StreamCounts>>);

impl Uncaptured {
    pub fn add_dropped(&self, streams: &[StreamId]) {
        let mut all = self.0.lock();
        for id in streams {
            all.entry(*id).or_default().dropped += 1;
        }
    }

    pub fn add_refused(&self, streams: &[StreamId]) {
        let mut all = self.0.lock();
        for id in streams {
            all.entry(*id).or_default().refused += 1;
        }
    }

    pub fn of(&self, stream: StreamId) -> StreamCounts {
        self.0.lock().get(&stream).copied().unwrap_or_default()
    }

    /// Forgets the streams that have been deleted.
    pub fn follow(&self, table: &Table) {
        let mut all = self.0.lock();
        all.retain(|id, _| table.stream_by_id(*id).is_some());
    }
}
