//! The part of a stream that a bridge has yet to read, from the replicated state.

use raftmq_api::streams::Backlog;
use raftmq_engine::Engine;
use raftmq_plugin_api::KnownStream;
use raftmq_store::streams::StreamId;
use raftmq_telemetry::clock::steady_ms;

pub(super) struct Unread {
    pub stream: StreamId,
    /// The sequence number that enters the queue next.
    pub position: u64,
    /// The messages before the position that the client has not acknowledged.
    pub queued: u64,
    pub known: KnownStream,
}

/// `None`: the stream does not exist. A client without a position has the whole stream before it.
pub(super) fn of(engine: &Engine, name: &str, client_id: &str) -> Option<Unread> {
    let queues = engine.store.queues().read();
    let table = engine.store.table().read();
    let (stream, definition) = table.stream(name)?;
    let state = queues.stream(stream)?;
    let session = table.session(client_id).map(|it| it.id);
    let reader = session.and_then(|it| state.readers_of(it).next());
    let position = reader.map_or(state.first(), |(_, it)| it.position());
    let queue = session.and_then(|it| queues.queue(it));
    let backlog = Backlog::behind(state, position);
    let letter = reader.and_then(|(_, reader)| reader.dead_letters_from(state, 0).next());
    let reached_in_seconds = |position| Some(state.outlook(position, steady_ms())?.in_ms / 1_000);
    Some(Unread {
        stream,
        position,
        queued: queue.map_or(0, |it| it.fed().count as u64),
        known: KnownStream {
            filters: definition.filters.clone(),
            lag: backlog.messages,
            full_in_seconds: reached_in_seconds(position),
            letters_end_in_seconds: letter.and_then(reached_in_seconds),
        },
    })
}
