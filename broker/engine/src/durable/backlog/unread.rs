//! Counts the messages of streams that a persistent session has yet to read.

use raftmq_mqtt::{stream_filter::StreamFilter, topic};
use raftmq_store::{
    queues::{Queues, SessionId},
    streams::{Reader, ReaderKey, Standing, Stream, StreamId},
    table::{Session, Table},
};
use std::ops::RangeInclusive;

/// The messages behind the positions of readers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Unread {
    /// Those of readers that take all messages of their stream.
    pub certain: u64,
    /// Those of readers with a narrower topic filter. Only the files know whether it matches any. For a device that reads
    /// its own topic from the stream of a fleet, it mostly does not.
    pub possible: u64,
}

impl Unread {
    /// A suspended reader has none, because it may not read them.
    pub fn of_reader(table: &Table, (id, stream): (StreamId, &Stream), reader: &Reader) -> Unread {
        let (ReaderKey::Session { filter, .. }, Standing::Live, Some(definition)) =
            (reader.key(), reader.standing(), table.stream_by_id(id))
        else {
            return Unread::default();
        };
        let topics = StreamFilter::parse(filter).and_then(|parsed| parsed.ok()?.filter);
        let takes_all = topics.is_none_or(|topics| {
            let mut captured = definition.filters.iter();
            captured.all(|captured| topic::covers(topics, captured))
        });
        let count = reader.unleased(stream);
        Unread {
            certain: if takes_all { count } else { 0 },
            possible: if takes_all { 0 } else { count },
        }
    }

    pub(super) fn of_session(queues: &Queues, table: &Table, session: SessionId) -> Unread {
        readers_of(queues, session).fold(Unread::default(), |sum, (stream, reader)| {
            let unread = Unread::of_reader(table, stream, reader);
            Unread {
                certain: sum.certain + unread.certain,
                possible: sum.possible + unread.possible,
            }
        })
    }
}

/// The least and the most messages that wait for a persistent session. Only the most includes those in flight, the withheld
/// ones, and those of streams that its filters may not match. `None`: it has no complete queue.
pub fn backlog_length(
    queues: &Queues,
    table: &Table,
    client_id: &str,
) -> Option<RangeInclusive<u64>> {
    let session = table.session(client_id)?;
    let queue = queues.queue(session.id).filter(|queue| queue.epoch() > 0)?;
    let counts = queues.counts_of(queue);
    let unread = Unread::of_session(queues, table, session.id);
    let doubtful = counts.in_flight + queue.withheld_count() as u64 + unread.possible;
    let least = counts.waiting + unread.certain;
    Some(least..=least + doubtful)
}

/// The positions of a session in all streams.
pub(super) fn readers_of(
    queues: &Queues,
    session: SessionId,
) -> impl Iterator<Item = ((StreamId, &Stream), &Reader)> {
    queues.streams().flat_map(move |(id, stream)| {
        let readers = stream.readers_of(session);
        readers.map(move |(_, reader)| ((id, stream), reader))
    })
}

/// Whether a session subscribes to a stream. It is cheaper than a search in each stream.
pub(super) fn reads_stream(session: &Session) -> bool {
    let filters = session.subscriptions().iter().map(|known| &*known.filter);
    // They are sorted, and `$` precedes letters and digits.
    let mut candidates = filters.take_while(|filter| filter.bytes().next() <= Some(b'$'));
    candidates.any(StreamFilter::is_one)
}
