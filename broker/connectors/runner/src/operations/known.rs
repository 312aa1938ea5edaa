//! The part of a connector's status that every node knows.

use crate::{
    Connector, LastError,
    ledger::{SourceState, is_full},
    stored::limits_of,
};
use raftmq_connector_api::Definition;
use raftmq_proto::v1;
use raftmq_store::{
    queues::Queues,
    streams::{Progress, Stream, StreamId},
};

/// A connector with its replicated state.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Known {
    /// The connector. If this version cannot read the definition, that has only the name.
    pub connector: Connector,
    /// Changes with each order of an operator, but not with a claim.
    pub version: u64,
    /// Its position, and its counts since it was added.
    pub progress: Progress,
    /// The messages of its stream from its position on, whether they match its topics or not.
    pub lag: u64,
    /// An estimate of their size.
    pub lag_bytes: u64,
    /// The dead letters that were neither sent again nor discarded.
    pub dead_letters_waiting: u64,
    /// Those of them that are to be sent again.
    pub dead_letters_to_resend: u64,
    /// The number that the next dead letter gets.
    pub dead_letters_end: u64,
    /// The size of its stream, with the messages that were sent.
    pub stream_bytes: u64,
    /// The limit of its stream; 0: it has no stream.
    pub stream_max_bytes: u64,
    /// Whether its stream refuses publishers.
    pub is_full: bool,
    /// Whether the next bad message holds the connector.
    pub dead_letters_are_full: bool,
    /// Inbound: the latest loss of its position.
    pub last_break: Option<LastError>,
}

/// A stream whose refusals have begun has less room than a usual message needs.
const MESSAGE_BYTES: u64 = 1024;

impl Known {
    pub(super) fn new(stored: &v1::TableConnector, queues: &Queues) -> Known {
        let connector = Connector::read(stored).unwrap_or_else(|_| {
            let name = stored
                .connector
                .as_ref()
                .map(|it| it.name.clone())
                .unwrap_or_default();
            Connector::with(
                Definition {
                    name,
                    ..Definition::default()
                },
                stored,
            )
        });
        // The record of a definition follows its command.
        let first = Progress {
            generation: connector.generation,
            next: connector.start,
            next_dead_letter: 1,
            ..Progress::default()
        };
        let progress = queues.connector(stored.id).map_or(first, |it| it.progress);
        let state = |id: Option<StreamId>| queues.stream(id?);
        let (stream, letters) = (state(connector.stream), state(connector.dead_letters));
        let (first, end) = (progress.next_dead_letter, connector.resend_before);
        let between = |numbers: &[u64], end| {
            let within = numbers.iter().filter(|it| (first..end).contains(*it));
            within.count() as u64
        };
        let waiting = letters
            .map_or(0, |it| unread(it, first))
            .saturating_sub(between(&connector.discarded_letters, u64::MAX));
        let to_resend = match connector.chosen_letters.is_empty() {
            true => end.saturating_sub(first) - between(&connector.discarded_letters, end),
            false => between(&connector.chosen_letters, end),
        };
        let max_bytes = limits_of(&connector.definition).max_bytes;
        // The runner reports bookmarks that it cannot read.
        let source = queues.connector(stored.id).map(SourceState::of);
        Known {
            version: stored.version,
            dead_letters_end: letters.map_or(first, Stream::next),
            last_break: source.and_then(|source| source.ok()?.last_break),
            lag: stream.map_or(0, |it| unread(it, progress.next)),
            lag_bytes: stream.map_or(0, |it| it.bytes_from(progress.next)),
            dead_letters_waiting: waiting,
            dead_letters_to_resend: to_resend.min(waiting),
            stream_bytes: stream.map_or(0, Stream::bytes),
            stream_max_bytes: stream.map_or(0, |it| it.capacity_bytes()),
            is_full: stream.is_some_and(|it| it.refuses(MESSAGE_BYTES)),
            dead_letters_are_full: letters
                .is_some_and(|letters| is_full(letters, first, max_bytes)),
            progress: Progress {
                // The runner counts a gap only when it passes it, and it passes none while its target is down.
                missed: progress.missed
                    + stream.map_or(0, |it| it.first().saturating_sub(progress.next)),
                ..progress
            },
            connector,
        }
    }
}

fn unread(stream: &Stream, position: u64) -> u64 {
    stream.next().saturating_sub(position.max(stream.first()))
}
