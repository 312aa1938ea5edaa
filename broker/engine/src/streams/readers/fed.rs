//! Persistent sessions: feeds the replicated queue from the files.
//!
//! One record appends the deliveries and moves the position. So the queue's rules for packet identifiers, repeats and
//! QoS 2 hold for them, on every node. No limit of the queue drops a fed delivery, so a reader keeps to its allowance.

use super::{
    Feeder,
    select::Position,
    task::{POLL, Stop, Task},
};
use raftmq_mqtt::budget::Part;
use raftmq_net::connect_request::STREAM_BRIDGE_PREFIX;
use raftmq_store::{
    Batch, ReadLimits,
    queues::{ImportedDelivery, Options, Stage},
    streams::{Salts, StreamId, StreamRecord},
};
use std::{convert::Infallible, time::Duration};
use tokio::{
    sync::{OwnedSemaphorePermit, oneshot},
    time::{Instant, timeout, timeout_at},
};

/// The most that one record feeds.
const RECORD: ReadLimits = ReadLimits {
    messages: 1024,
    bytes: 256 << 10,
};
/// The most of a queue while the queues are full. Readers must go on, because a full stream may wait for them.
const BYTES_WHEN_FULL: u64 = 4 << 10;
/// The memory of a delivery beside its stored message, mostly for its user properties.
const DELIVERY_BYTES: usize = 192;
/// How often a reader looks for room while all is taken.
const ROOM_POLL: Duration = Duration::from_millis(250);
/// A record feeds one window of messages, and at least this many, so that a small window needs few commits.
const RECORD_MESSAGES_MIN: usize = 32;
/// The pause while the log of the queues is congested.
const CONGESTION_PAUSE: Duration = Duration::from_millis(10);

/// Whether the queue takes another record.
enum Room {
    /// It takes this many deliveries, and bytes.
    For(usize, usize),
    /// Staged records may change the answer.
    AfterRecords(oneshot::Receiver<()>),
    /// The client must acknowledge first.
    InUse,
    /// Other readers have all room, or the user's other queues.
    Taken,
}

/// The content of one record.
#[derive(Default)]
pub(super) struct Feed {
    deliveries: Vec<u8>,
    /// The sequence number of each delivery.
    pub sequences: Vec<u64>,
    /// See [`StreamRecord::Fed`].
    positions: Vec<u8>,
    /// Held until the record is applied.
    room: Option<OwnedSemaphorePermit>,
}

impl Task {
    pub(super) async fn read_into_queue(&self, stream: StreamId) -> Result<Infallible, Stop> {
        let interest = self.interest(stream);
        // `at` runs ahead of `from`, the replicated position, while all messages are skipped.
        let (mut from, mut at, mut fed_at) = (0, Position::at(0), Instant::now());
        loop {
            let Some(stored) = self.stored_position(stream) else {
                self.place_anew(stream).await?;
                continue;
            };
            if stored.next != from {
                from = stored.next;
                at = stored;
            }
            // A position before a gap lets the next connection tell of it.
            let has_passed_any = |at: &Position| at.next > from && at.next - from != at.gap;
            let wanted = interest.wanted_from(at.next);
            let has_message = self.has_message(stream, wanted)?;
            if !has_message && !has_passed_any(&at) {
                interest.changed().await;
                at.next = interest.wanted_from(at.next);
                continue;
            }
            if !has_message && fed_at.elapsed() < POLL {
                let _ = timeout_at(fed_at + POLL, interest.changed()).await;
                continue;
            }
            at.next = wanted;
            let _feeding = self.signals.feeding.lock().await;
            let feed = match has_message {
                true => self.next_feed(stream, &mut at).await?,
                false => Feed::default(),
            };
            if feed.sequences.is_empty() && (!has_passed_any(&at) || fed_at.elapsed() < POLL) {
                continue;
            }
            let (filter, passed) = (&*self.source.filter, from..at.next);
            let applied = self.turn(|feeder| {
                let applied = feeder.stage_feed(self, stream, filter, passed, &feed)?;
                feeder.stage_gap(self, stream, &at);
                Some(applied)
            })?;
            applied.await?;
            (from, fed_at) = (at.next, Instant::now());
        }
    }

    fn stored_position(&self, stream: StreamId) -> Option<Position> {
        let queues = self.engine.store.queues().read();
        let key = self.source.key(self.client.claim.session);
        let reader = queues.stream(stream)?.reader(key)?;
        Some(Position {
            gap: reader.pending_gap(),
            ..Position::at(reader.next())
        })
    }

    /// Waits for room in the queue, and selects the next deliveries. The caller holds `Signals::feeding`.
    pub(super) async fn next_feed(
        &self,
        stream: StreamId,
        at: &mut Position,
    ) -> Result<Feed, Stop> {
        let (count_max, bytes) = self.room_in_queue().await?;
        let mut limits = ReadLimits {
            messages: RECORD.messages.min(bytes / DELIVERY_BYTES),
            bytes: RECORD.bytes.min(bytes),
        };
        if self.source.topics.is_empty() && !at.is_sparse {
            limits.messages = limits
                .messages
                .min(count_max)
                .min((at.end - at.next).try_into().unwrap_or(usize::MAX));
        }
        let (batch, room) = self.read_within_room(stream, at.next, limits).await?;
        let from = at.next;
        // The queue stores the ids, so they outlast a new stream of this name. A connector's ids have the same form.
        let origin = (self.client.id.starts_with(STREAM_BRIDGE_PREFIX)).then(|| {
            (
                format!("{}-{stream}", self.engine.cluster_id()),
                self.engine.salts(stream),
            )
        });
        let (mut feed, is_whole) =
            self.turn(|feeder| feeder.encode(self, &batch, at, origin.as_ref(), count_max))?;
        drop(batch);
        feed.room = room.filter(|_| !feed.sequences.is_empty());
        match is_whole || at.next > from {
            true => self.next_turn().await,
            // The access rules deny the stream.
            false => tokio::time::sleep(POLL).await,
        }
        Ok(feed)
    }

    /// One message can wake thousands of readers. They take turns, and keep no message while they wait.
    async fn read_within_room(
        &self,
        stream: StreamId,
        from: u64,
        mut limits: ReadLimits,
    ) -> Result<(Batch, Option<OwnedSemaphorePermit>), Stop> {
        let batch = self.read(stream, from, limits).await?;
        let bytes = batch
            .entries
            .iter()
            .map(|it| it.frame.len() + DELIVERY_BYTES)
            .sum();
        if let Some(room) = self.engine.streaming.readers.try_feed(bytes) {
            return Ok((batch, Some(room)));
        }
        limits.messages = batch.entries.len();
        drop(batch);
        let room = self.engine.streaming.readers.feed(bytes).await;
        Ok((self.read(stream, from, limits).await?, room))
    }

    /// Returns the most deliveries and bytes for the next record.
    pub(super) async fn room_in_queue(&self) -> Result<(usize, usize), Stop> {
        let mut is_counted = false;
        loop {
            let room = self.signals.room.notified();
            match self.turn(|feeder| feeder.room_in_queue(self))? {
                Room::For(..) if self.engine.store.queues().is_congested() => {
                    tokio::time::sleep(CONGESTION_PAUSE).await;
                }
                Room::For(count, bytes) => return Ok((count, bytes)),
                Room::AfterRecords(applied) => applied.await?,
                // A purge of the queue sends no signal.
                Room::InUse => _ = timeout(POLL, room).await,
                Room::Taken => {
                    if !std::mem::replace(&mut is_counted, true) {
                        self.engine.budget.of(Part::Readers).count_limited();
                    }
                    let _ = timeout(ROOM_POLL, room).await;
                }
            }
        }
    }
}

impl Feeder<'_> {
    /// Appends the deliveries, and moves the reader with this `filter` through `sequences`.
    pub(super) fn stage_feed(
        &mut self,
        task: &Task,
        stream: StreamId,
        filter: &str,
        sequences: std::ops::Range<u64>,
        feed: &Feed,
    ) -> Option<oneshot::Receiver<()>> {
        let is_budgeted = self
            .deliverer
            .engine
            .store
            .queues()
            .read()
            .are_readers_budgeted();
        let applied = self.stage(StreamRecord::Fed {
            claim: task.client.claim,
            stream,
            filter,
            from: sequences.start,
            next: sequences.end,
            deliveries: &feed.deliveries,
            positions: if is_budgeted { &feed.positions } else { &[] },
        });
        let entry = self.deliverer.sessions.get_mut(task.client.key)?;
        entry.stream_readers.as_mut()?.fed_in = self.deliverer.records.position();
        Some(applied)
    }

    /// Keeps a gap that no delivery has told of for the next connection.
    fn stage_gap(&mut self, task: &Task, stream: StreamId, at: &Position) {
        if at.gap > 0 && task.engine.store.queues().read().are_streams_salted() {
            drop(self.stage(StreamRecord::GapPassed {
                claim: task.client.claim,
                stream,
                filter: &task.source.filter,
                next: at.next,
                gap: at.gap,
            }));
        }
    }

    /// The queue has room when the connection has sent all fed deliveries, and few bytes of them are left.
    fn room_in_queue(&mut self, task: &Task) -> Option<Room> {
        let deliverer = &mut self.deliverer;
        let entry = deliverer.sessions.get(task.client.key)?;
        let cursor = entry.cursor.as_ref()?;
        let window = entry.connection.as_ref()?.window.max();
        // A reader that was stopped has not waited for its last record.
        if entry.stream_readers.as_ref()?.fed_in > deliverer.records.applied() {
            return Some(Room::AfterRecords(deliverer.records.barrier()));
        }
        let are_full = deliverer.engine.are_queues_full();
        let queues = deliverer.engine.store.queues().read();
        let Some(queue) = queues.served(cursor.claim) else {
            return Some(Room::InUse);
        };
        let fed = queue.fed();
        let has_sent_all = fed.last_number <= cursor.read_upto;
        // The client cannot acknowledge a delivery that it has not got, so a reserved one holds up no reader.
        let is_settled = fed.count == cursor.reserved_fed_count(queue);
        let bytes_max = match queues.fed_allowance(queue) {
            0 if is_settled => return Some(Room::Taken),
            allowance if are_full => allowance.min(BYTES_WHEN_FULL),
            allowance => allowance,
        };
        if is_settled || (has_sent_all && fed.bytes < bytes_max && !are_full) {
            let count = usize::from(window).max(RECORD_MESSAGES_MIN);
            return Some(Room::For(count, bytes_max as usize));
        }
        let sent = queue.after(0).len() - queue.after(cursor.read_upto).len();
        let awaits_records = has_sent_all
            && sent > entry.session.outbound.inflight_len()
            && deliverer.records.position() > deliverer.records.applied();
        Some(match awaits_records {
            true => Room::AfterRecords(deliverer.records.barrier()),
            false => Room::InUse,
        })
    }

    /// Returns up to `count_max` deliveries, and whether the position has moved past the whole batch.
    fn encode(
        &mut self,
        task: &Task,
        batch: &Batch,
        at: &mut Position,
        bridged_from: Option<&(String, Salts)>,
        count_max: usize,
    ) -> Option<(Feed, bool)> {
        let (mut feed, mut frame) = (Feed::default(), Vec::new());
        let is_whole = self.select(task, batch, at, bridged_from, |deliverer, it| {
            if feed.sequences.len() >= count_max {
                return false;
            }
            let id = it.delivery.subscription_ids.first();
            let packed_id = id.map(|id| id.get().to_le_bytes());
            frame.clear();
            it.publication.append_to(&mut frame);
            let delivery = ImportedDelivery {
                stage: Stage::Waiting,
                packet_id: 0,
                options: Options {
                    qos: it.delivery.qos.number(),
                    retain: it.delivery.retain,
                    packed_ids: packed_id.as_slice(),
                    group: "",
                },
                at_ms: deliverer.clock.steady_ms(),
                frame: &frame,
            };
            delivery.append_to(&mut feed.deliveries);
            feed.sequences.push(it.sequence);
            // The notice of a gap would not come again.
            let position = if it.tells_gap { 0 } else { it.sequence };
            feed.positions.extend(position.to_le_bytes());
            true
        })?;
        Some((feed, is_whole))
    }
}
