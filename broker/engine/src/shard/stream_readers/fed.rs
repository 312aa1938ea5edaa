//! Persistent sessions: feeds the replicated queue from the files.
//!
//! One record appends the deliveries and moves the position. So the queue's rules for packet identifiers, repeats and
//! QoS 2 hold for them, on every node. No limit of the queue drops a fed delivery, so this module bounds them.

use super::{
    Feeder,
    select::Position,
    task::{POLL, Stop, Task},
};
use crate::scheduler;
use raftmq_store::{
    Batch, ReadLimits,
    queues::{ImportedDelivery, Options, Stage},
    streams::{StreamId, StreamRecord},
};
use std::{convert::Infallible, time::Duration};
use tokio::{
    sync::oneshot,
    time::{Instant, timeout},
};

/// A queue with this many bytes from streams gets no more.
const FED_BYTES_MAX: u64 = 1 << 20;
/// The most that one record feeds.
const RECORD: ReadLimits = ReadLimits {
    messages: 1024,
    bytes: 256 << 10,
};
/// The same while the queues are full. Readers must go on, because a full stream may wait for them.
const RECORD_WHEN_FULL: ReadLimits = ReadLimits {
    messages: 16,
    bytes: 4 << 10,
};
/// A record feeds one window of messages, and at least this many, so that a small window needs few commits.
const RECORD_MESSAGES_MIN: usize = 32;
/// The pause while the log of the queues is congested.
const CONGESTION_PAUSE: Duration = Duration::from_millis(10);

/// Whether the queue takes another record.
enum Room {
    /// It takes this many deliveries.
    For(usize),
    /// Staged records may change the answer.
    AfterRecords(oneshot::Receiver<()>),
    None,
}

/// The content of one record.
#[derive(Default)]
pub(super) struct Feed {
    deliveries: Vec<u8>,
    /// The sequence number of each delivery.
    pub sequences: Vec<u64>,
}

impl Task {
    pub(super) async fn read_into_queue(&self, stream: StreamId) -> Result<Infallible, Stop> {
        // `at` runs ahead of `from`, the replicated position, while all messages are skipped.
        let (mut from, mut at, mut fed_at) = (0, Position::at(0), Instant::now());
        loop {
            let Some(stored) = self.stored_position(stream) else {
                self.place_anew(stream).await?;
                continue;
            };
            if stored != from {
                (from, at) = (stored, Position::at(stored));
            }
            let grown = timeout(POLL, self.files().wait_for(stream, at.next)).await;
            if grown.ok().transpose()?.is_none() && at.next == from {
                continue;
            }
            let _feeding = self.signals.feeding.lock().await;
            let feed = self.next_feed(stream, &mut at).await?;
            // A position before a gap lets the next connection tell of it.
            let has_passed_any = at.next > from && at.next - from != at.gap;
            if feed.sequences.is_empty() && (!has_passed_any || fed_at.elapsed() < POLL) {
                continue;
            }
            let (filter, passed) = (&*self.source.filter, from..at.next);
            let applied = self.turn(|it| it.stage_feed(self, stream, filter, passed, &feed))?;
            applied.await?;
            (from, fed_at) = (at.next, Instant::now());
        }
    }

    fn stored_position(&self, stream: StreamId) -> Option<u64> {
        let queues = self.engine.store.queues().read();
        let key = self.source.key(self.client.claim.session);
        Some(queues.stream(stream)?.reader(key)?.next())
    }

    /// Waits for room in the queue, and selects the next deliveries. The caller holds `Signals::feeding`.
    pub(super) async fn next_feed(
        &self,
        stream: StreamId,
        at: &mut Position,
    ) -> Result<Feed, Stop> {
        let count_max = self.room_in_queue().await?;
        let mut limits = match self.engine.are_queues_full() {
            true => RECORD_WHEN_FULL,
            false => RECORD,
        };
        if self.source.topics.is_empty() {
            limits.messages = limits.messages.min(count_max);
        }
        let (from, batch) = (at.next, self.read(stream, at.next, limits).await?);
        let (feed, is_whole) = self.turn(|feeder| feeder.encode(self, &batch, at, count_max))?;
        drop(batch);
        match is_whole || at.next > from {
            true => scheduler::yield_now().await,
            // The access rules deny the stream.
            false => tokio::time::sleep(POLL).await,
        }
        Ok(feed)
    }

    async fn room_in_queue(&self) -> Result<usize, Stop> {
        loop {
            let room = self.signals.room.notified();
            match self.turn(|feeder| feeder.room_in_queue(self))? {
                Room::For(_) if self.engine.store.queues().is_congested() => {
                    tokio::time::sleep(CONGESTION_PAUSE).await;
                }
                Room::For(count) => return Ok(count),
                Room::AfterRecords(applied) => applied.await?,
                // A purge of the queue sends no signal.
                Room::None => _ = timeout(POLL, room).await,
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
        let applied = self.stage(StreamRecord::Fed {
            claim: task.client.claim,
            stream,
            filter,
            from: sequences.start,
            next: sequences.end,
            deliveries: &feed.deliveries,
        });
        let entry = self.deliverer.sessions.get_mut(task.client.key)?;
        entry.stream_readers.as_mut()?.fed_in = self.deliverer.records.position();
        Some(applied)
    }

    /// The queue has room when the connection has sent all fed deliveries, and few bytes of them are left.
    fn room_in_queue(&mut self, task: &Task) -> Option<Room> {
        let deliverer = &mut self.deliverer;
        let entry = deliverer.sessions.get(task.client.key)?;
        let (cursor, window) = (entry.cursor.as_ref()?, entry.connection.as_ref()?.window);
        // A reader that was stopped has not waited for its last record.
        if entry.stream_readers.as_ref()?.fed_in > deliverer.records.applied() {
            return Some(Room::AfterRecords(deliverer.records.barrier()));
        }
        let bytes_max = match deliverer.engine.are_queues_full() {
            true => 0,
            false => FED_BYTES_MAX,
        };
        let queues = deliverer.engine.store.queues().read();
        let Some(queue) = queues.served(cursor.claim) else {
            return Some(Room::None);
        };
        let fed = queue.fed();
        let has_sent_all = fed.last_number <= cursor.read_upto;
        if fed.count == 0 || (has_sent_all && fed.bytes < bytes_max) {
            return Some(Room::For(usize::from(window).max(RECORD_MESSAGES_MIN)));
        }
        let sent = queue.after(0).len() - queue.after(cursor.read_upto).len();
        let awaits_records = has_sent_all
            && sent > entry.session.outbound.inflight_len()
            && deliverer.records.position() > deliverer.records.applied();
        Some(match awaits_records {
            true => Room::AfterRecords(deliverer.records.barrier()),
            false => Room::None,
        })
    }

    /// Returns up to `count_max` deliveries, and whether the position has moved past the whole batch.
    fn encode(
        &mut self,
        task: &Task,
        batch: &Batch,
        at: &mut Position,
        count_max: usize,
    ) -> Option<(Feed, bool)> {
        let (mut feed, mut frame) = (Feed::default(), Vec::new());
        let is_whole = self.select(task, batch, at, |deliverer, it| {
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
                at_ms: deliverer.clock.unix_ms(),
                frame: &frame,
            };
            delivery.append_to(&mut feed.deliveries);
            feed.sequences.push(it.sequence);
            true
        })?;
        Some((feed, is_whole))
    }
}
