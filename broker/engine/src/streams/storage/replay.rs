//! Sends the messages of `rmqtt-message-storage` to new subscriptions, and marks the ones that a client has had.
//!
//! One task serves the new subscriptions of a connection in turn, as fast as the client receives. Live messages do not
//! wait for it.

use super::{Had, Mark, expires_ms, message_of};
use crate::{
    node::engine::Engine,
    scheduler,
    session::{
        connection::{
            ConnectionId,
            stored_replay::{StoredReplay, Wanted},
        },
        entries::SessionKey,
        output::turn_budget::SHARE_COST,
        records::Wait,
    },
    shard::{Shard, ShardRef, deliver::Deliverer},
};
use bytes::Bytes;
use raftmq_mqtt::{
    codec::{RetainHandling, SubscriptionIdentifier, SubscriptionOptions},
    publication::Publication,
};
use raftmq_net::connect_request::is_reserved;
use raftmq_plugin_api::MessageStorage;
use raftmq_store::{
    StoredEntry, StreamReadError, Urgency,
    queues::{Records, Source, Target},
    streams::StreamId,
};
use std::{
    collections::{BTreeSet, VecDeque},
    sync::Arc,
    time::Duration,
};

/// The most messages that are offered to a session at once. Its queue holds those that the socket does not take.
const PIECE_MESSAGES: usize = 64;
/// A piece takes no further message at this size.
const PIECE_BYTES: usize = 256 << 10;
/// The pause between two looks at a busy session doubles up to this.
const PAUSE_MAX: Duration = Duration::from_millis(128);
/// The pause after the stream could not be read.
const RETRY: Duration = Duration::from_secs(1);

impl Deliverer<'_> {
    /// Queues a new subscription without a share group. The plugin is active.
    pub(crate) fn replay_stored(
        &mut self,
        key: SessionKey,
        filter: &str,
        options: SubscriptionOptions,
        identifier: Option<SubscriptionIdentifier>,
    ) {
        // A bridge forwards messages as they are published.
        let entry = self
            .sessions
            .get_mut(key)
            .filter(|it| !is_reserved(&it.client_id));
        let connection = entry.and_then(|entry| entry.connection.as_deref_mut());
        let (Some(connection), Some((stream, end))) = (connection, self.engine.storage_stream())
        else {
            return;
        };
        let (id, replay) = (
            connection.id,
            connection.extras().stored.get_or_insert_default(),
        );
        replay.waiting.push_back(Wanted {
            filter: filter.into(),
            options,
            identifier,
            from: 1,
            end,
            subscribed_ms: self.clock.steady_ms(),
        });
        replay.needs_barrier = true;
        if !std::mem::replace(&mut replay.is_running, true) {
            self.me.spawn(move |shard| async move {
                let engine = Shard::enter(&shard).engine.clone();
                let task = Task {
                    shard,
                    engine,
                    key,
                    id,
                    stream,
                };
                task.run().await;
            });
        }
    }

    /// Ends the replay for the subscriptions that are about to end, and marks the messages that they have had.
    #[inline]
    pub(crate) fn end_stored(&mut self, key: SessionKey, ends: impl Fn(&str) -> bool) {
        if self.extensions.message_storage.is_some() {
            self.stage_mark(key, &ends);
        }
    }

    #[cold]
    fn stage_mark(&mut self, key: SessionKey, ends: &dyn Fn(&str) -> bool) -> Option<()> {
        let (stream, next) = self.engine.storage_stream()?;
        let mut mark = Mark::default();
        let served = self.served_filters(key);
        served
            .iter()
            .filter(|it| ends(it))
            .for_each(|filter| mark.add(filter, next));
        let entry = self.sessions.get_mut(key)?;
        if let Some(replay) = entry.connection.as_deref_mut()?.stored_mut() {
            let ending = replay.waiting.iter().filter(|it| ends(&it.filter));
            ending.for_each(|wanted| mark.add(&wanted.filter, wanted.from));
            replay.waiting.retain(|it| !ends(&it.filter));
            replay.served.retain(|filter| !ends(filter));
        }
        // Without its mark, the client gets messages again.
        let queues = self.engine.store.queues();
        let has_room = !queues.is_congested() && !queues.lacks_disk_space_for_streams();
        let publication = mark.publication(&entry.client_id).filter(|_| has_room)?;
        let mut draft = self.records.draft(&publication);
        draft.add_target(Target::stream(stream, ""));
        draft.stage(Source::Unchecked, self.clock.steady_ms());
        self.output.wake();
        Some(())
    }

    /// The filters of a connected client that have had all their messages.
    fn served_filters(&self, key: SessionKey) -> BTreeSet<Arc<str>> {
        let entry = self.sessions.get(key);
        let Some((entry, connection)) = entry.and_then(|it| Some((it, it.connection.as_deref()?)))
        else {
            return BTreeSet::new();
        };
        let (mut served, table) = (BTreeSet::new(), self.engine.store.table().read());
        // The table can have the filters of a SUBSCRIBE in flight, or of a later connection.
        if let Some(session) = table.session(&entry.client_id)
            && session.epoch.0 == entry.ownership.epoch()
            && connection.requests == 0
        {
            let own = session
                .subscriptions()
                .iter()
                .filter(|it| it.share().is_none());
            served.extend(own.map(|it| it.filter.clone()));
        }
        if let Some(replay) = connection.stored() {
            served.extend(replay.served.iter().cloned());
            for wanted in &replay.waiting {
                served.remove(&wanted.filter);
            }
        }
        served
    }

    /// The number of messages that the session can take now. Queued and retained messages go first.
    fn room_for_stored(&mut self, key: SessionKey) -> Option<usize> {
        self.send_pending(key);
        let has_memory = self.has_room_for(0);
        let entry = self.sessions.get_mut(key)?;
        let has_unread = entry.cursor.as_ref().is_some_and(|cursor| cursor.has_more);
        let has_earlier =
            has_unread || entry.session.outbound.has_waiting() || entry.replay.is_some();
        let is_busy = has_earlier || self.engine.has_account_news(self.id);
        let connection = entry.connection.as_deref_mut()?;
        let room = usize::from(connection.window.size())
            .saturating_sub(entry.session.outbound.inflight_len());
        let must_wait =
            is_busy || !has_memory || connection.requests > 0 || connection.wire().is_congested();
        Some(if must_wait {
            0
        } else {
            room.min(PIECE_MESSAGES)
        })
    }

    fn deliver_stored(
        &mut self,
        key: SessionKey,
        wanted: &Wanted,
        stored: &StoredEntry,
    ) -> Option<()> {
        let (message, settings) = (message_of(stored)?, self.extensions.message_storage?);
        let (publication, options) = (message.publication, wanted.options);
        let is_own =
            options.no_local && publication.publisher == &*self.sessions.get(key)?.client_id;
        let was_sent_as_retained =
            publication.retain && options.retain_handling != RetainHandling::DoNotSend && {
                let table = self.engine.store.table().read();
                let retained = table.retained(publication.topic);
                retained.is_some_and(|it| {
                    it.payload == publication.payload && it.received_at_ms <= message.at_ms
                })
            };
        if is_own
            || was_sent_as_retained
            || expires_ms(&message, settings) <= self.clock.steady_ms()
        {
            return None;
        }
        let publication = Publication {
            retain: publication.retain && options.retain_as_published,
            ..publication
        };
        self.deliver_retained(key, &publication, options.qos, wanted.identifier.as_slice());
        Some(())
    }
}

/// Why the replay of a subscription stops early.
enum Stop {
    /// The subscription or its connection has ended.
    Unsubscribed,
    /// The stream cannot be read at present.
    Unavailable,
    /// The stream is deleted, or the plugin is inactive.
    NoStorage,
}

impl From<StreamReadError> for Stop {
    fn from(error: StreamReadError) -> Stop {
        match error {
            StreamReadError::Ended => Stop::NoStorage,
            StreamReadError::Unavailable(_) => Stop::Unavailable,
        }
    }
}

struct Task {
    shard: ShardRef,
    engine: Arc<Engine>,
    key: SessionKey,
    id: ConnectionId,
    stream: StreamId,
}

impl Task {
    /// `None` if the connection has ended.
    fn with_replay<T>(&self, work: impl FnOnce(&mut StoredReplay) -> Option<T>) -> Option<T> {
        let mut shard = Shard::enter(&self.shard);
        work(
            shard
                .sessions
                .connection_of(self.key, self.id)?
                .stored_mut()?,
        )
    }

    /// Runs `work` if `wanted` is still the subscription whose turn it is.
    fn serving<T>(
        &self,
        wanted: &Wanted,
        work: impl FnOnce(&mut Deliverer<'_>) -> Option<T>,
    ) -> Result<T, Stop> {
        let mut shard = Shard::enter(&self.shard);
        let connection = shard.sessions.connection_of(self.key, self.id);
        let first = connection.and_then(|it| it.stored()?.waiting.front());
        let has_turn = first.is_some_and(|first| Arc::ptr_eq(&first.filter, &wanted.filter));
        let client_id = shard.sessions.get(self.key).map(|entry| &entry.client_id);
        let is_subscribed = client_id.is_some_and(|client_id| {
            let table = self.engine.store.table().read();
            table
                .session(client_id)
                .is_some_and(|it| it.is_subscribed(&wanted.filter, None))
        });
        let result = (has_turn && is_subscribed).then(|| work(&mut shard.deliverer()));
        result.flatten().ok_or(Stop::Unsubscribed)
    }

    async fn run(self) {
        let next = |replay: &mut StoredReplay| {
            replay.is_running = !replay.waiting.is_empty();
            Some((
                replay.waiting.front()?.clone(),
                std::mem::take(&mut replay.needs_barrier),
            ))
        };
        while let Some((wanted, needs_barrier)) = self.with_replay(next) {
            if needs_barrier {
                // Afterwards this node has every message that was acknowledged before the SUBSCRIBE. If the node
                // stops serving, the connection ends.
                let proposer = self.engine.store.queues().proposer();
                let _ = proposer.propose(Records::default(), Urgency::Awaited).await;
            }
            let settings = self.engine.extensions.current().message_storage;
            let replayed = match settings {
                Some(settings) => self.replay(&wanted, settings).await,
                None => Err(Stop::NoStorage),
            };
            if matches!(replayed, Err(Stop::Unavailable)) {
                tokio::time::sleep(RETRY).await;
                continue;
            }
            self.with_replay(|replay| {
                replay
                    .waiting
                    .front()
                    .filter(|first| Arc::ptr_eq(&first.filter, &wanted.filter))?;
                replay.waiting.pop_front();
                replayed
                    .is_ok()
                    .then(|| replay.served.insert(wanted.filter.clone()))
            });
            scheduler::yield_now().await;
        }
    }

    async fn replay(&self, wanted: &Wanted, settings: MessageStorage) -> Result<(), Stop> {
        let mut numbers = wanted.from..self.engine.index_storage(self.stream, settings).await?;
        let mut had = None;
        while !numbers.is_empty() {
            self.serving(wanted, |_| Some(()))?;
            let (mut found, next) = self
                .engine
                .find_stored(&wanted.filter, numbers.clone())
                .await;
            if had.is_none() && !found.is_empty() {
                had = Some(self.had(wanted).await?);
            }
            found.retain(|it| had.as_ref().is_some_and(|had| !had.covers(it)));
            let mut lacking = VecDeque::from_iter(found.into_iter().map(|(sequence, _)| sequence));
            while !lacking.is_empty() {
                self.send_piece(wanted, &mut lacking).await?;
            }
            numbers.start = next;
            self.serving(wanted, |deliverer| {
                deliverer.output.turn.charge(SHARE_COST);
                Some(deliverer.output.turn.next_turn())
            })?
            .await;
        }
        Ok(())
    }

    /// The messages that the client has had through its ended and its other subscriptions.
    async fn had(&self, wanted: &Wanted) -> Result<Had, Stop> {
        self.room(wanted).await?;
        let (client_id, served) = self.serving(wanted, |deliverer| {
            let client_id = deliverer.sessions.get(self.key)?.client_id.clone();
            Some((client_id, deliverer.served_filters(self.key)))
        })?;
        let mut had = self.engine.had_by(self.stream, &client_id).await?;
        served.iter().for_each(|filter| had.add(filter, u64::MAX));
        Ok(had)
    }

    /// Waits until the session can take messages. Returns their number.
    async fn room(&self, wanted: &Wanted) -> Result<usize, Stop> {
        let mut pause = Duration::from_millis(1);
        loop {
            match self.serving(wanted, |deliverer| deliverer.room_for_stored(self.key))? {
                0 => tokio::time::sleep(pause).await,
                room => return Ok(room),
            }
            pause = PAUSE_MAX.min(2 * pause);
        }
    }

    /// Takes sequence numbers from the front of `lacking`, and sends their messages.
    async fn send_piece(&self, wanted: &Wanted, lacking: &mut VecDeque<u64>) -> Result<(), Stop> {
        let room = self.room(wanted).await?;
        let (mut piece, mut bytes) = (Vec::new(), 0);
        while piece.len() < room
            && bytes < PIECE_BYTES
            && let Some(sequence) = lacking.pop_front()
        {
            match self.engine.read_stored(self.stream, sequence).await? {
                // The subscription gets this message and all later ones live.
                Some(stored) if sequence >= wanted.end && stored.at_ms >= wanted.subscribed_ms => {
                    lacking.clear()
                }
                Some(stored) => {
                    bytes += stored.frame.len();
                    // The copy frees the block of the file.
                    let (frame, user) = (Bytes::copy_from_slice(&stored.frame), Default::default());
                    piece.push(StoredEntry {
                        frame,
                        user,
                        ..stored
                    });
                }
                None => {}
            }
        }
        let queued = self.serving(wanted, |deliverer| {
            for stored in &piece {
                deliverer.deliver_stored(self.key, wanted, stored);
            }
            let entry = deliverer.sessions.get_mut(self.key)?;
            let first = entry
                .connection
                .as_deref_mut()?
                .stored_mut()?
                .waiting
                .front_mut()?;
            first.from = piece.last().map_or(first.from, |last| last.sequence + 1);
            let records = &mut *deliverer.records;
            let is_proposed = entry.cursor.is_some() && records.position() > records.applied();
            deliverer.output.wake();
            Some(is_proposed.then(|| {
                records.wait(Wait::Serve(self.key));
                records.barrier()
            }))
        })?;
        // A persistent session gets its messages through its replicated queue.
        if let Some(queued) = queued {
            let _ = queued.await;
        }
        Ok(())
    }
}
