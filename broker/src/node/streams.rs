//! The streams of this node, as the HTTP API reads and changes them.

use super::{consumer_groups, retained, suspensions};
use futures::future::BoxFuture;
use raftmq_api::{
    node::PublishProperties,
    streams::{
        Backlog, GroupEdit, KnownReader, KnownStream, ReaderChoice, StreamChange, StreamEdit,
        StreamStorage, StreamsView, UserLogin,
    },
};
use raftmq_api_types::{ReaderKind, StreamGroup, StreamRefusedJobs};
use raftmq_engine::{Engine, HttpLogin, streams::StreamError};
use raftmq_mqtt::consent::Consent;
use raftmq_mqtt::stream_filter::{PREFIX, Start, StreamFilter};
use raftmq_plugin_api::LoginError;
use raftmq_proto::v1;
use raftmq_store::{
    Batch, ReadLimits, StreamReadError,
    queues::{Queues, SessionId},
    streams::{GroupRules, Reader, ReaderKey, Stream, StreamId},
    table::{Direction, Table},
};
use raftmq_telemetry::clock::wall_clock_ms;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::{net::IpAddr, sync::Arc, time::Duration};

/// A list of readers ends once its names and filters have this size.
const READER_TEXT_BYTES_MAX: usize = 4 << 20;
/// How long a change of a reader waits for this node's copy of the queues.
const CATCH_UP_TIME: Duration = Duration::from_secs(10);
/// Readers described per lock, so that neither log waits for long.
const PIECE_READERS: usize = 256;

/// Reads the store of this node.
pub(super) struct NodeStreams(pub Arc<Engine>);

impl NodeStreams {
    fn known(&self, (id, definition): (StreamId, v1::Stream)) -> KnownStream {
        let counts = self.0.streams().counts(id);
        // The record of a definition follows its command.
        let (queues, empty) = (self.0.store.queues().read(), Stream::default());
        KnownStream {
            refused: counts.refused,
            dropped: counts.dropped,
            ..KnownStream::new(id, definition, queues.stream(id).unwrap_or(&empty))
        }
    }

    async fn make(&self, name: &str, change: StreamChange) -> Result<(), StreamError> {
        let streams = self.0.streams();
        match change {
            StreamChange::Add(stream) => streams.add(stream).await.map(drop),
            StreamChange::Edit(edit, consent) => self.edit(name, &edit, consent).await,
            StreamChange::Empty => streams.empty(name).await,
            StreamChange::RepairTimes => streams.repair_times().await,
            StreamChange::Delete => streams.delete(name).await,
            StreamChange::Seek(choice, start) => {
                let stream = self.current(name).await?;
                let (session, filter) = self.chosen(stream, &choice)?;
                let end = self
                    .0
                    .store
                    .queues()
                    .read()
                    .stream(stream)
                    .map(Stream::next);
                let reached = start.check_reached(end.unwrap_or(1), wall_clock_ms());
                if !reached.map_err(StreamError::Invalid)? {
                    tracing::warn!(
                        stream = name,
                        end,
                        "a seek beyond the end of the stream skips all unread messages"
                    );
                }
                let next = self.resolve(stream, start).await;
                let next = next.map_err(|error| StreamError::Full(error.to_string()))?;
                streams
                    .seek(name, key(&choice, session, &filter), next)
                    .await
            }
            StreamChange::Group(group, edit) => self.configure(name, &group, &edit).await,
            StreamChange::Letters(choice, order) => {
                let reader = self.chosen(self.current(name).await?, &choice)?;
                streams
                    .order_letters(name, key(&choice, reader.0, &reader.1), order)
                    .await
            }
            StreamChange::Forget(choice) => {
                let (session, filter) = self.chosen(self.current(name).await?, &choice)?;
                streams.forget(name, key(&choice, session, &filter)).await
            }
        }
    }

    async fn edit(
        &self,
        name: &str,
        edit: &StreamEdit,
        consent: Consent,
    ) -> Result<(), StreamError> {
        let is_overtaken = AtomicBool::new(false);
        let apply = |stream: &mut v1::Stream| {
            if edit.replaces.as_ref().is_some_and(|old| old != stream) {
                is_overtaken.store(true, Relaxed);
            } else {
                edit.apply_to(stream);
            }
        };
        self.0.streams().change(name, consent, apply).await?;
        if is_overtaken.load(Relaxed) {
            return Err(StreamError::Overtaken);
        }
        Ok(())
    }

    async fn configure(
        &self,
        name: &str,
        group: &ReaderChoice,
        edit: &GroupEdit,
    ) -> Result<(), StreamError> {
        let streams = self.0.streams();
        let key = group_key(group);
        streams.check_group_rules(edit.applied_to(GroupRules::default()))?;
        if let Some(start) = edit.start {
            let stream = self.current(name).await?;
            let next = self.resolve(stream, start).await;
            let next = next.map_err(|error| StreamError::Full(error.to_string()))?;
            streams.restore_reader(stream, key, next, "").await?;
        }
        streams
            .configure(name, key, |rules| edit.applied_to(rules))
            .await?;
        if let Some(most) = edit.deliveries_max {
            streams.limit(name, key, most, &[]).await?;
        }
        Ok(())
    }

    /// The stream of this name, once this node has all that was committed before the call.
    async fn current(&self, name: &str) -> Result<StreamId, StreamError> {
        let store = &self.0.store;
        store.read_barrier().await?;
        let caught_up = tokio::time::timeout(CATCH_UP_TIME, store.queues().caught_up()).await;
        caught_up
            .map_err(|_| StreamError::Unavailable("this node has not caught up".to_owned()))?;
        let found = store.table().read().stream(name).map(|(id, _)| id);
        found.ok_or_else(|| StreamError::NoStream(name.to_owned()))
    }

    /// The session, if the reader has one, and the filter. Only a group need not exist.
    fn chosen(
        &self,
        stream: StreamId,
        choice: &ReaderChoice,
    ) -> Result<(Option<SessionId>, String), StreamError> {
        if choice.kind == ReaderKind::Group {
            return Ok((None, choice.filter.clone().unwrap_or_default()));
        }
        let session = self
            .0
            .store
            .table()
            .read()
            .session(&choice.name)
            .map(|it| it.id);
        let session = session.ok_or(StreamError::NoReader)?;
        let queues = self.0.store.queues().read();
        let readers = queues
            .stream(stream)
            .into_iter()
            .flat_map(|it| it.readers_of(session));
        let mut filters = readers.map(|(key, _)| filter_of(key)).filter(|filter| {
            choice
                .filter
                .as_deref()
                .is_none_or(|wanted| wanted == *filter)
        });
        match (filters.next(), filters.next()) {
            (None, _) => Err(StreamError::NoReader),
            (Some(filter), None) => Ok((Some(session), filter.to_owned())),
            _ => Err(StreamError::Invalid(
                "the session has several readers, so name the filter".to_owned(),
            )),
        }
    }
}

fn key<'a>(choice: &'a ReaderChoice, session: Option<SessionId>, filter: &'a str) -> ReaderKey<'a> {
    match session {
        Some(session) => ReaderKey::Session { session, filter },
        None => ReaderKey::Group {
            name: &choice.name,
            filter,
        },
    }
}

fn group_key(group: &ReaderChoice) -> ReaderKey<'_> {
    key(group, None, group.filter.as_deref().unwrap_or_default())
}

fn filter_of(key: ReaderKey<'_>) -> &str {
    let (ReaderKey::Session { filter, .. } | ReaderKey::Group { filter, .. }) = key;
    filter
}

/// The filters that clients have for a stream, each with its part behind the stream's name.
fn subscribed_filters(table: &Table, stream: StreamId) -> Vec<(Arc<str>, String)> {
    let Some(name) = table.stream_by_id(stream).map(|it| it.name.as_str()) else {
        return Vec::new();
    };
    let prefix = format!("{PREFIX}{name}");
    let routes = table.routes_from(Direction::Ascending, Some((&prefix, 0.into())));
    let filters = routes
        .map(|(filter, _)| filter)
        .take_while(|filter| filter.starts_with(&prefix));
    let of_stream = filters.filter_map(|whole| {
        let parts = StreamFilter::parse(whole)?
            .ok()
            .filter(|parts| parts.name == name)?;
        Some((whole.clone(), parts.filter.unwrap_or_default().to_owned()))
    });
    of_stream.collect()
}

/// A test whether a member of the group with this name and filter is connected.
pub(super) fn connected_groups(table: &Table, stream: StreamId) -> impl Fn(&str, &str) -> bool {
    let subscribed = subscribed_filters(table, stream);
    move |name, filter| {
        let mut filters = subscribed.iter().filter(|(_, part)| part == filter);
        filters.any(|(whole, _)| table.share_candidates(whole, name) > 0)
    }
}

/// `None`: the session has ended meanwhile.
fn described(queues: &Queues, state: &Stream, reader: &Reader) -> Option<KnownReader> {
    let (kind, name, is_connected, in_flight) = match reader.key() {
        ReaderKey::Session { session, .. } => {
            let queue = queues.queue(session)?;
            // The position lies behind these messages, whether or not the client was sent them.
            let in_flight = queue.fed().count as u64;
            (
                ReaderKind::Session,
                queue.client_id().to_string(),
                queue.is_connected(),
                in_flight,
            )
        }
        ReaderKey::Group { name, .. } => {
            let booked = reader
                .bookings()
                .map(|booking| booking.last - booking.first + 1);
            (ReaderKind::Group, name.to_owned(), false, booked.sum())
        }
    };
    Some(KnownReader {
        kind,
        name,
        filter: filter_of(reader.key()).to_owned(),
        backlog: Backlog::behind(state, reader.position()),
        user: reader.members().map_or("", |it| it.user()).to_owned(),
        missed: reader.missed_in(state),
        in_flight,
        is_connected,
        suspended_until_ms: None,
        deliveries_max: reader.deliveries_max(),
        dead_letters: reader.dead_letter_count(state),
        refused: reader.refused_count(),
        rules: (kind == ReaderKind::Group).then(|| reader.rules()),
    })
}

impl StreamsView for NodeStreams {
    fn all(&self) -> Vec<KnownStream> {
        let table = self.0.store.table().read();
        let ordinary = table
            .streams()
            .filter(|(_, it)| raftmq_store::streams::connector_of(&it.name).is_none());
        let defined: Vec<_> = ordinary.map(|(id, it)| (id, it.clone())).collect();
        drop(table);
        defined.into_iter().map(|it| self.known(it)).collect()
    }

    fn named(&self, name: &str) -> Option<KnownStream> {
        let defined = self
            .0
            .store
            .table()
            .read()
            .stream(name)
            .map(|(id, it)| (id, it.clone()));
        Some(self.known(defined?))
    }

    fn slowest_readers(&self, stream: StreamId, count: usize) -> Vec<KnownReader> {
        // The copy shares its readers with the state, and is searched without the lock.
        let state = self
            .0
            .store
            .queues()
            .read()
            .stream(stream)
            .cloned()
            .unwrap_or_default();
        let mut readers: Vec<_> = state
            .readers()
            .map(|(key, reader)| (reader.position(), key, reader))
            .collect();
        if count < readers.len() {
            readers.select_nth_unstable_by_key(count, |(position, key, _)| (*position, *key));
            readers.truncate(count);
        }
        readers.sort_unstable_by_key(|(position, key, _)| (*position, *key));
        let (mut found, mut bytes) = (Vec::new(), 0);
        for piece in readers.chunks(PIECE_READERS) {
            let queues = self.0.store.queues().read();
            let known = piece
                .iter()
                .filter_map(|(.., reader)| described(&queues, &state, reader));
            found.extend(known.take_while(|reader| {
                bytes += reader.name.len() + reader.filter.len();
                bytes <= READER_TEXT_BYTES_MAX
            }));
        }
        if found.iter().any(|reader| reader.kind == ReaderKind::Group) {
            let table = self.0.store.table().read();
            let is_connected = connected_groups(&table, stream);
            for group in found
                .iter_mut()
                .filter(|reader| reader.kind == ReaderKind::Group)
            {
                group.is_connected = is_connected(&group.name, &group.filter);
            }
        }
        suspensions::mark_readers(&self.0, stream, &mut found);
        found
    }

    fn dead_letters(
        &self,
        stream: StreamId,
        choice: &ReaderChoice,
        from: u64,
        count: usize,
    ) -> Option<(u64, Vec<u64>)> {
        let chosen = self.chosen(stream, choice).ok()?;
        let queues = self.0.store.queues().read();
        let state = queues.stream(stream)?;
        let reader = state.reader(key(choice, chosen.0, &chosen.1))?;
        let numbers = reader.dead_letters_from(state, from).take(count).collect();
        Some((reader.dead_letter_count(state), numbers))
    }

    fn groups(&self, stream: StreamId) -> Vec<StreamGroup> {
        let queues = self.0.store.queues().read();
        queues
            .stream(stream)
            .map(consumer_groups::settings)
            .unwrap_or_default()
    }

    fn refused_jobs(&self, stream: StreamId, group: &ReaderChoice) -> Option<StreamRefusedJobs> {
        let queues = self.0.store.queues().read();
        consumer_groups::refused_jobs(queues.stream(stream)?, group_key(group))
    }

    fn storage(&self) -> StreamStorage {
        let log = self.0.store.queues();
        let latest_times_ms = {
            let (queues, table) = (log.read(), self.0.store.table().read());
            let time_of = |id| queues.stream(id).map_or(0, Stream::last_ms);
            Vec::from_iter(
                table
                    .streams()
                    .map(|(id, it)| (it.name.clone(), time_of(id))),
            )
        };
        StreamStorage {
            latest_times_ms,
            disk: log.streams().disk_space(),
            lacks_space: log.lacks_disk_space_for_streams(),
            copies: log.stream_copies(),
            repairs: log.stream_repairs(),
        }
    }

    fn change<'a>(
        &'a self,
        name: &'a str,
        change: StreamChange,
    ) -> BoxFuture<'a, Result<(), StreamError>> {
        Box::pin(self.make(name, change))
    }

    fn forecast<'a>(
        &'a self,
        name: &'a str,
        edit: StreamEdit,
    ) -> BoxFuture<'a, Result<u64, StreamError>> {
        Box::pin(async move {
            let streams = self.0.streams();
            streams.forecast(name, |stream| edit.apply_to(stream)).await
        })
    }

    fn caught_up(&self) -> BoxFuture<'_, ()> {
        Box::pin(self.0.store.queues().caught_up())
    }

    fn resolve(
        &self,
        stream: StreamId,
        start: Start,
    ) -> BoxFuture<'_, Result<u64, StreamReadError>> {
        Box::pin(
            self.0
                .store
                .queues()
                .streams()
                .resolve(stream, start, wall_clock_ms()),
        )
    }

    fn read(
        &self,
        stream: StreamId,
        from: u64,
        limits: ReadLimits,
    ) -> BoxFuture<'_, Result<Batch, StreamReadError>> {
        Box::pin(self.0.store.queues().streams().read(stream, from, limits))
    }

    fn wait_for(
        &self,
        stream: StreamId,
        sequence: u64,
    ) -> BoxFuture<'_, Result<(), StreamReadError>> {
        Box::pin(self.0.store.queues().streams().wait_for(stream, sequence))
    }

    fn properties(&self, encoded: &[u8]) -> PublishProperties {
        retained::properties(encoded)
    }

    fn log_in(
        &self,
        user: String,
        password: Vec<u8>,
        from: IpAddr,
    ) -> BoxFuture<'_, Result<Arc<dyn UserLogin>, LoginError>> {
        Box::pin(async move {
            let login = HttpLogin::new(self.0.clone(), user, password, from).await;
            Ok(Arc::new(super::user_login::Login(login?)) as Arc<dyn UserLogin>)
        })
    }
}
