//! Streams: the messages that enter them, their readers, and the operations of operators. The store has their state and
//! their files.
//!
//! | module | concern |
//! | --- | --- |
//! | `capture`, `counts` | the messages that enter streams, and those that a stream did not take |
//! | `subscribe`, `access` | the filters of a SUBSCRIBE that read a stream, and their access rules |
//! | `readers` | the task of each such subscription |
//! | `paced` | sends the messages of a stream as fast as the client takes them |
//! | `node_readers`, `interests` | the memory of this node's readers, and which of them a message wakes |
//! | `workers`, `lines`, `joined_groups` | the members of a consumer group: their rights, their turns, their recent joins |
//! | `failed_jobs` | the jobs that a member refuses, or leaves unanswered |
//! | `group_settings` | the operations that set the limit, the order and the deadline of a group |
//! | `storage` | the stream of `rmqtt-message-storage`, its index, and its replay |
//! | `operations` | the handle [`Streams`]: changes of definitions, messages and positions |
//! | `forecast` | the unread messages that a change of settings would lose |
//! | `message` | a stored message, decoded |
//! | `limits` | on the leader: follows the definitions, and drops segments for age or disk space |
//! | `connector_space` | on the leader: shares the disk between connectors and backlogs |
//! | `leavers` | on the leader: finds the bookings and readers whose connection or subscription has ended |
//!
//! # Invariants
//!
//! - A stream is one more target in the record of a message, so queues and streams get the message together or not at all.
//! - A reader keeps no message while it waits, and reads files outside the shard's lock.
//! - The index of `storage` is in the order of the stream. `Index::add` asserts it.

mod access;
mod capture;
pub(crate) mod connector_space;
mod counts;
mod failed_jobs;
mod forecast;
mod group_settings;
pub(crate) mod interests;
mod joined_groups;
pub(crate) mod leavers;
pub(crate) mod limits;
pub(crate) mod lines;
mod message;
pub(crate) mod node_readers;
mod operations;
mod paced;
pub(crate) mod readers;
pub(crate) mod storage;
pub(crate) mod subscribe;
mod workers;

pub use counts::StreamCounts;
pub(crate) use counts::Uncaptured;
pub use forecast::{Change, Skips};
pub use joined_groups::JoinedGroups;
pub use message::StreamMessage;
pub(crate) use node_readers::Readers;
pub use operations::Streams;
pub use raftmq_store::StreamError;

use raftmq_store::{
    queues::{Queues, Record, Records},
    streams::{Limits, Salts, StreamId, StreamRecord, When, encode_connectors, encode_limits},
    table::Table,
};

/// This node's own state of the streams. Their definitions and positions are replicated.
pub struct Streaming {
    /// The index of `rmqtt-message-storage`.
    pub(crate) storage: storage::Storage,
    /// Counts messages that streams did not take.
    pub(crate) uncaptured: Uncaptured,
    /// Shared by the readers of streams.
    pub(crate) readers: Readers,
    /// The groups of streams that a member has joined lately.
    pub joined_groups: JoinedGroups,
}

impl crate::node::engine::Engine {
    /// The salts for the ids of a stream's messages. Call it after reading them. Locks the queues.
    pub fn salts(&self, stream: StreamId) -> Salts {
        let queues = self.store.queues().read();
        queues
            .stream(stream)
            .map(|state| state.salts().clone())
            .unwrap_or_default()
    }
}

/// The only topic filter of a stream whose import is not complete.
pub const INCOMPLETE: &str = "$SYS/import-in-progress";

/// Appends the records that give the table's streams and connectors to the group of the queues.
///
/// A subscription outlives its stream, and reads a new stream of that name from the beginning. So its reader comes with the
/// definition, whether or not its client is connected. An imported stream gets the positions of its backup instead.
pub fn push_definitions(queues: &Queues, table: &Table, records: &mut Records) {
    budget_readers(queues, records);
    if !queues.are_streams_salted() {
        // Without this, the first messages of a new cluster could get the long ids of old logs.
        records.push(&Record::LiveFirst);
        renew_salt(records);
    }
    let limits = table.streams().map(|(id, it)| (id, Limits::from(it)));
    records.push(&Record::Stream(StreamRecord::Defined {
        version: table.streams_version(),
        streams: &encode_limits(limits),
    }));
    for (stream, new) in table
        .streams()
        .filter(|(id, it)| id.0 > queues.streams_version() && it.filters != [INCOMPLETE])
    {
        table.for_each_durable_reader(&new.name, |reader, start| {
            records.push(&Record::Stream(StreamRecord::ReaderSet {
                stream,
                reader,
                next: 1,
                start,
                when: When::New,
            }));
        });
    }
    if table.connectors_version() != 0 {
        records.push(&Record::Stream(StreamRecord::Connectors {
            version: table.streams_version(),
            connectors: &encode_connectors(table.connectors()),
        }));
    }
}

/// Gives the readers a room of their own, unless they have it.
pub(crate) fn budget_readers(queues: &Queues, records: &mut Records) {
    if !queues.are_readers_budgeted() {
        records.push(&Record::Stream(StreamRecord::Budgeted));
    }
}

/// Gives the further messages of all streams a new salt for their ids.
pub(crate) fn renew_salt(records: &mut Records) {
    let salt = rand::random();
    records.push(&Record::Stream(StreamRecord::Salted { salt }));
}
