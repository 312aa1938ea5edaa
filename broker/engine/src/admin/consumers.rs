//! The traffic and the progress of the shard's clients, as far as no replicated state has them.

use super::Inspector;
use crate::session::{connection::Connection, entries::SessionEntry};
use raftmq_proto::v1::{ClientTraffic, OldestMessage};
use raftmq_store::streams::StreamId;
use raftmq_telemetry::clock::{on_calendar, steady_ms};
use std::sync::Arc;

/// A connected client for which messages wait.
#[derive(Clone, Debug, Default)]
pub struct Consumer {
    /// Client identifier.
    pub client_id: Arc<str>,
    /// The stream in which they wait, with the subscribed filter. `None`: they wait in its ordinary session.
    pub stream: Option<(StreamId, String)>,
    /// Changes when the oldest one is done. In a stream, its sequence number.
    pub front: u64,
    /// Grows by one with each message that is done.
    pub done: u64,
    /// Their number.
    pub waiting: u64,
    /// The oldest one that the session keeps.
    pub oldest: Option<OldestMessage>,
    /// Whether the client has stopped reading from its socket.
    pub is_blocked: bool,
    /// Whether the reader of a stream waits at a message that it may not read.
    pub is_denied: bool,
}

impl Inspector<'_> {
    /// The counts of each of these clients.
    pub fn traffic(&self, client_ids: Vec<Arc<str>>) -> Vec<(Arc<str>, ClientTraffic)> {
        let of = |client_id: Arc<str>| {
            let entry = self.sessions.of_client(&client_id);
            let connection = entry.and_then(|it| it.connection.as_deref());
            let (messages_in, messages_out) = connection.map_or((0, 0), Connection::messages);
            let denials = self
                .history
                .get(&client_id)
                .and_then(|record| record.denials.as_ref());
            let denials = denials
                .map(|denials| denials.of_last_hour(&client_id, steady_ms()))
                .unwrap_or_default();
            (
                client_id,
                ClientTraffic {
                    messages_in,
                    messages_out,
                    denials,
                },
            )
        };
        client_ids.into_iter().map(of).collect()
    }

    /// The first `count` ordinary sessions and readers of streams for which messages wait.
    pub fn consumers(&self, count: usize) -> Vec<Consumer> {
        let mut found = Vec::new();
        for (_, entry) in self.sessions.iter() {
            let Some(connection) = entry.connection.as_deref().filter(|_| found.len() < count)
            else {
                continue;
            };
            found.extend(of_session(entry, connection));
            self.add_readers(entry, connection, &mut found);
        }
        found
    }

    fn add_readers(
        &self,
        entry: &SessionEntry,
        connection: &Connection,
        found: &mut Vec<Consumer>,
    ) {
        for (source, sent, is_denied) in entry
            .stream_readers
            .iter()
            .flat_map(|readers| readers.own())
        {
            let stream = self
                .engine
                .store
                .table()
                .read()
                .stream_read_by(&source.filter);
            let queues = self.engine.store.queues().read();
            let Some((id, stream)) = stream.and_then(|id| Some((id, queues.stream(id)?))) else {
                continue;
            };
            let durable = entry
                .cursor
                .as_ref()
                .and_then(|it| stream.reader(source.key(it.claim.session)));
            let next = durable.map_or(sent, |reader| reader.position());
            if (1..stream.next()).contains(&next) {
                found.push(Consumer {
                    client_id: entry.client_id.clone(),
                    stream: Some((id, source.filter.clone())),
                    front: next,
                    done: next,
                    waiting: stream.next() - next.max(stream.first()),
                    oldest: None,
                    is_blocked: connection.blocked,
                    is_denied,
                });
            }
        }
    }
}

/// Every node sees the queue of a persistent session, so only its socket counts here.
fn of_session(entry: &SessionEntry, connection: &Connection) -> Option<Consumer> {
    let outbound = &entry.session.outbound;
    let in_flight = outbound.inflight_len() as u64;
    let waiting = (in_flight + outbound.queue_len() as u64).max(connection.blocked.into());
    if waiting == 0 || (entry.cursor.is_some() && in_flight > 0) {
        return None;
    }
    let done = connection.messages().1.saturating_sub(in_flight);
    let oldest = outbound.unacknowledged().chain(outbound.queue()).next();
    Some(Consumer {
        client_id: entry.client_id.clone(),
        stream: None,
        front: outbound
            .packet_ids_in_flight()
            .next()
            .map_or(done, u64::from),
        done,
        waiting,
        oldest: oldest.map(|it| OldestMessage {
            topic: it.message().publication().topic.to_owned(),
            sequence: 0,
            at_ms: on_calendar(it.message().kept_at_ms()),
        }),
        is_blocked: connection.blocked,
        is_denied: false,
    })
}
