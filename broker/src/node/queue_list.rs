//! Lists the messages of a queue for the HTTP API: its head, and the first ones behind that.

use raftmq_api::{CleanupError, KnownQueued, QueuePiece};
use raftmq_engine::Engine;
use raftmq_mqtt::publication::Publication;
use raftmq_store::{
    SpillFiles, StreamReadError,
    queues::{Delivery, Frame, Message, Portion, Queue, Queues, SpillReader, Stage},
};
use raftmq_telemetry::clock::on_calendar;

use super::cleanup::not_replicated;

/// Memory of a message in the answer, beside its frame.
const ITEM_BYTES: usize = 256;
/// The list has this much of the messages behind the head. Each page reads them from the first one on.
const SPILLED_BYTES_MAX: usize = 4 << 20;

struct Item {
    qos: u8,
    is_in_flight: bool,
    message: Message,
}

impl Item {
    fn of(delivery: &Delivery, is_in_flight: bool, queues: &Queues) -> Item {
        Item {
            qos: delivery.options().qos,
            is_in_flight,
            message: queues.message(delivery).clone(),
        }
    }

    fn bytes(&self) -> usize {
        self.message.frame.len() + ITEM_BYTES
    }

    fn into_known(self, number: u64) -> Result<KnownQueued, CleanupError> {
        let mut known = KnownQueued {
            number,
            qos: self.qos,
            queued_at_ms: on_calendar(self.message.at_ms),
            in_flight: self.is_in_flight,
            ..KnownQueued::default()
        };
        // An imported QoS 2 message that awaits only its PUBCOMP has no frame.
        if !self.message.frame.is_empty() {
            let (publication, _) =
                Publication::parse(&self.message.frame).map_err(|_| CleanupError::Damaged)?;
            known.topic = publication.topic.to_owned();
            known.payload = publication.payload.to_vec();
            known.client_id = publication.publisher.to_owned();
        }
        Ok(known)
    }
}

/// The way to the messages behind a head.
struct Spilled {
    readers: [SpillReader; 2],
    tail: Vec<Item>,
}

impl Spilled {
    /// `None`: there is no spill, or the files of protocol version 18 come before it.
    fn of(queue: &Queue, queues: &Queues) -> Option<Spilled> {
        let spill = queue
            .spill()
            .filter(|it| it.count() == queues.spilled(queue))?;
        let tail = spill.tail_after(0).take(SPILLED_BYTES_MAX / ITEM_BYTES);
        Some(Spilled {
            readers: [queues.begun_reader(spill), queues.waiting_reader(spill)],
            tail: Vec::from_iter(tail.map(|it| Item::of(it, false, queues))),
        })
    }

    /// Blocks. A file that is being replaced or repaired ends the list early.
    fn read(self, files: &mut SpillFiles<'_>) -> Vec<Item> {
        let mut items = Vec::new();
        let _: Result<(), StreamReadError> = self.read_into(&mut items, files);
        items
    }

    fn read_into(
        self,
        items: &mut Vec<Item>,
        files: &mut SpillFiles<'_>,
    ) -> Result<(), StreamReadError> {
        let mut left_bytes = SPILLED_BYTES_MAX;
        for mut reader in self.readers {
            while !reader.is_finished() {
                if left_bytes == 0 {
                    return Ok(());
                }
                let load =
                    reader.load(Portion::Deliveries(left_bytes as u64), files, &|_, _| false)?;
                for delivery in load.deliveries() {
                    let item = Item {
                        qos: delivery.options.qos,
                        is_in_flight: delivery.stage != Stage::Waiting,
                        message: Message {
                            frame: Frame::copy_of(delivery.frame),
                            at_ms: delivery.at_ms,
                        },
                    };
                    left_bytes = left_bytes.saturating_sub(item.bytes());
                    items.push(item);
                }
            }
        }
        items.extend(self.tail);
        Ok(())
    }
}

/// The messages behind the head have the numbers that they would get in it now.
pub(super) async fn after(
    engine: &Engine,
    client_id: &str,
    after: u64,
    count: usize,
    bytes_max: usize,
) -> Result<QueuePiece, CleanupError> {
    let session = {
        let table = engine.store.table().read();
        let session = table.session(client_id).filter(|it| it.is_persistent);
        session.ok_or(CleanupError::NoQueue)?.id
    };
    // The frames are shared, so they are copied after the lock is released.
    let (mut piece, mut items, last_number, spilled) = {
        let queues = engine.store.queues().read();
        // The first record of a session can follow its claim.
        let Some(queue) = queues.queue(session) else {
            return Ok(QueuePiece::default());
        };
        let passed = queue.after(0).len() - queue.after(after).len();
        let in_flight = (queue.counts().in_flight as usize).saturating_sub(passed);
        let head = queue.after(after).take(count + 1).enumerate();
        let items = head.map(|(at, it)| (it.number, Item::of(it, at < in_flight, &queues)));
        let piece = QueuePiece {
            count: queues.counts_of(queue).deliveries(),
            bytes: queues.bytes_of(queue),
            on_disk: queues.spilled(queue),
            denied: queue.denied().count,
            withheld: queue.withheld_count() as u64,
            withheld_until_ms: queue.withheld_until_ms().map(on_calendar),
            ..QueuePiece::default()
        };
        (
            piece,
            Vec::from_iter(items),
            queue.last_number(),
            Spilled::of(queue, &queues),
        )
    };
    if let Some(spilled) = spilled {
        let streams = engine.store.queues().streams().clone();
        let reading = tokio::task::spawn_blocking(move || spilled.read(&mut streams.spill_files()));
        let read = reading.await.map_err(not_replicated)?;
        piece.on_disk = piece.on_disk.saturating_sub(read.len() as u64);
        items.extend(
            (last_number + 1..)
                .zip(read)
                .filter(|(number, _)| *number > after),
        );
    }
    let mut bytes = 0;
    for (number, item) in items {
        if piece.found.len() == count || bytes >= bytes_max {
            piece.has_more = true;
            break;
        }
        bytes += item.bytes();
        piece.found.push(item.into_known(number)?);
    }
    Ok(piece)
}
