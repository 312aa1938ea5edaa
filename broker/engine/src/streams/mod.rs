//! Streams, as operators and readers see them.
//!
//! | module | concern |
//! | --- | --- |
//! | `operations` | the handle [`Streams`]: changes of definitions, messages and positions |
//! | `counts` | the messages that streams did not take |
//! | `storage` | the stream of `rmqtt-message-storage`, and its index |
//! | `error` | why an operation failed |
//! | `message` | a stored message, decoded |
//!
//! Messages enter a stream in `shard/publish`, and `queues/` has the leader's duties.

mod counts;
mod error;
mod message;
mod operations;
pub(crate) mod storage;

pub use crate::shard::connect::stream_login::{LoginError, StreamLogin, StreamRights};
pub use counts::StreamCounts;
pub(crate) use counts::Uncaptured;
pub use error::StreamError;
pub use message::StreamMessage;
pub use operations::Streams;

use raftmq_store::{
    queues::{Record, Records},
    streams::{Limits, StreamRecord, encode_connectors, encode_limits},
    table::Table,
};

/// Appends the records that give the table's streams and connectors to the group of the queues.
pub fn push_definitions(table: &Table, records: &mut Records) {
    let limits = table.streams().map(|(id, it)| (id, Limits::from(it)));
    records.push(&Record::Stream(StreamRecord::Defined {
        version: table.streams_version(),
        streams: &encode_limits(limits),
    }));
    if table.connectors_version() != 0 {
        records.push(&Record::Stream(StreamRecord::Connectors {
            version: table.streams_version(),
            connectors: &encode_connectors(table.connectors()),
        }));
    }
}
