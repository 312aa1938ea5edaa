//! The part of a stream that a bridge has yet to read, from the replicated state.

use raftmq_api::streams::Backlog;
use raftmq_engine::Engine;
use raftmq_plugin_api::KnownStream;
use raftmq_store::streams::{Segment, Stream, StreamId};
use raftmq_telemetry::clock::steady_ms;

/// The rate of a stream is taken from this many of its latest segments. The last one alone can be seconds old.
const RECENT_SEGMENTS: usize = 2;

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
    let letters_end_in_ms =
        letter.and_then(|oldest| full_in_ms(state, &Backlog::behind(state, oldest)));
    Some(Unread {
        stream,
        position,
        queued: queue.map_or(0, |it| it.fed().count as u64),
        known: KnownStream {
            filters: definition.filters.clone(),
            lag: backlog.messages,
            full_in_seconds: full_in_ms(state, &backlog).map(|ms| ms / 1_000),
            letters_end_in_seconds: letters_end_in_ms.map(|ms| ms / 1_000),
        },
    })
}

/// The time until the nearer limit reaches the backlog.
fn full_in_ms(state: &Stream, backlog: &Backlog) -> Option<u64> {
    let (oldest, limits, now_ms) = (
        state.segment_of(backlog.position)?,
        state.limits(),
        steady_ms(),
    );
    let by_age = (oldest.last_steady_ms().saturating_add(limits.max_age_ms)).saturating_sub(now_ms);
    let recent = state.segments().iter().rev().take(RECENT_SEGMENTS);
    let by_size = filled_in_ms(
        limits.max_bytes.saturating_sub(backlog.bytes),
        recent,
        now_ms,
    );
    Some(match limits.max_age_ms {
        0 => by_size,
        _ => by_size.min(by_age),
    })
}

/// The time in which `free_bytes` arrive, at the rate since the beginning of these segments.
fn filled_in_ms<'s>(
    free_bytes: u64,
    segments: impl Iterator<Item = &'s Segment>,
    now_ms: u64,
) -> u64 {
    let (bytes, since_ms) = segments.fold((0, now_ms), |(bytes, since_ms), it| {
        (bytes + it.bytes, since_ms.min(it.steady_ms(it.first_ms)))
    });
    let ms = u128::from(free_bytes) * u128::from(now_ms - since_ms) / u128::from(bytes.max(1));
    ms.try_into().unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_free_bytes_last_as_long_as_the_recent_rate_says() {
        let segment = |first_ms, bytes| Segment {
            first_ms,
            bytes,
            offset_ms: 500,
            ..Segment::default()
        };
        let recent = [segment(9_500, 1_000), segment(1_500, 9_000)];
        assert_eq!(filled_in_ms(60_000, recent.iter(), 11_000), 60_000);
        assert_eq!(filled_in_ms(0, recent.iter(), 11_000), 0);
        assert_eq!(filled_in_ms(u64::MAX, recent.iter(), 21_000), u64::MAX);
    }
}
