//! One queue as parts of a backup, and the records that restore those parts. Each record counts once.
//!
//! These parts have a copy of each message. From protocol version 19 on, only an empty queue is written so, and the others
//! as [blocks](super::Block).

use std::ops::Range;

use raftmq_proto::v1::BackupQueue;

use super::enqueue::Audience;
use super::fields::{Fields, Malformed};
use super::streams::{Entry, StreamId};
use super::{
    Delivery, ImportedDelivery, Owner, Path, Queue, Queues, Record, Records, SessionId, Source,
    Stage, Target,
};

/// A part ends with the first message beyond this size.
const PART_BYTES: usize = 256 << 10;
/// Added to a session's id, this is the `log` of [`Source::Carried`] for the parts behind the front.
const BACKUP_LOGS: u64 = 0xBA << 56;

/// The messages of a spill have the places from this one on. No head is that long.
const SPILLED_PLACES: u64 = 1 << 40;

/// `None` for a message that comes from no backup.
#[inline(always)]
pub(super) fn restored(source: Source) -> Option<Audience> {
    match source {
        Source::Carried { log, place } if log >> 56 == BACKUP_LOGS >> 56 => Some(match place {
            ..SPILLED_PLACES => Audience::RestoredHead,
            _ => Audience::RestoredSpill,
        }),
        _ => None,
    }
}

/// Makes the parts for the own spill of a queue. They belong before its front, and behind its other parts.
#[derive(Debug)]
pub struct SpilledParts<'q> {
    /// The files of the own spill.
    pub id: StreamId,
    /// Its sequence numbers that no part has yet.
    pub numbers: Range<u64>,
    queue: &'q Queue,
    place: u64,
    /// The import sorts by time.
    at_ms: u64,
}

impl SpilledParts<'_> {
    /// The part with the next entries of the own spill.
    ///
    /// # Errors
    /// An entry is not of a spill.
    pub fn part<'e>(
        &mut self,
        entries: impl Iterator<Item = Entry<'e>>,
    ) -> Result<BackupQueue, Malformed> {
        let (place, mut deliveries) = (self.place, Vec::new());
        for entry in entries.take_while(|entry| entry.sequence < self.numbers.end) {
            (self.place, self.at_ms) = (self.place + 1, self.at_ms.max(entry.at_ms));
            ImportedDelivery::append_spilled(entry.user, self.at_ms, entry.frame, &mut deliveries)?;
        }
        Ok(BackupQueue {
            client_id: self.queue.client_id().to_string(),
            place,
            deliveries: deliveries.into(),
            ..Default::default()
        })
    }
}

impl Queues {
    /// `None` if the session's queue has no own spill.
    pub fn spilled_parts(&self, session: SessionId) -> Option<SpilledParts<'_>> {
        let queue = self.queue(session)?;
        let own = self.own_spill_of(queue)?;
        let last = self.head_by_time(queue).last();
        Some(SpilledParts {
            id: own.id(),
            numbers: own.numbers(),
            queue,
            place: SPILLED_PLACES,
            at_ms: last.map_or(0, |delivery| delivery.at_ms),
        })
    }

    /// The parts of the head of a queue, with the front last.
    pub fn backup(&self, session: SessionId, client_id: &str) -> impl Iterator<Item = BackupQueue> {
        let queue = self.queue(session);
        let all = queue
            .into_iter()
            .flat_map(move |queue| self.head_by_time(queue));
        let mut all = all.zip(0..).peekable();
        let part = move |place: u64, deliveries: Vec<u8>| BackupQueue {
            client_id: client_id.to_owned(),
            place,
            deliveries: deliveries.into(),
            ..Default::default()
        };
        let mut parts = std::iter::from_fn(move || {
            let (place, mut bytes) = (all.peek()?.1, Vec::new());
            while let Some((delivery, _)) =
                all.next_if(|(next, _)| bytes.len() < PART_BYTES || next.stage != Stage::Waiting)
            {
                delivery.append_to(&mut bytes);
            }
            Some(part(place, bytes))
        });
        let mut front = parts.next().unwrap_or_else(|| part(0, Vec::new()));
        let unreleased = queue.into_iter().flat_map(Queue::unreleased);
        front.unreleased = unreleased.flat_map(u16::to_le_bytes).collect();
        parts.chain([front])
    }

    /// A delivery of this state as a backup has it.
    pub fn imported<'a>(&'a self, delivery: &'a Delivery, stage: Stage) -> ImportedDelivery<'a> {
        let message = self.message(delivery);
        ImportedDelivery {
            stage,
            packet_id: delivery.packet_id,
            options: delivery.options(),
            at_ms: message.at_ms,
            frame: &message.frame,
        }
    }

    /// The import of parts sorts by time, and the clocks of nodes differ. So no delivery is older than the one before.
    fn head_by_time<'a>(&'a self, queue: &'a Queue) -> impl Iterator<Item = ImportedDelivery<'a>> {
        let mut at_ms = 0;
        queue.as_if_offline().map(move |(delivery, stage)| {
            let imported = self.imported(delivery, stage);
            at_ms = imported.at_ms.max(at_ms);
            ImportedDelivery { at_ms, ..imported }
        })
    }
}

impl Queue {
    /// The deliveries of the head, each with the stage that it would have if the client's node died now.
    pub fn as_if_offline(&self) -> impl Iterator<Item = (&Delivery, Stage)> {
        let reach = if self.is_connected() { self.reach() } else { 0 };
        // Withheld deliveries are older than the unsent ones. The rules of the importing cluster judge them anew.
        let begun = reach.max(self.begun());
        let withheld = self.withheld().map(|withheld| &withheld.delivery);
        let all = self.after(0).take(begun).chain(withheld);
        let all = all.chain(self.after(0).skip(begun)).enumerate();
        let all = all.map(move |(at, delivery)| match delivery.stage {
            Stage::Waiting if at < reach => (delivery, Stage::MaybeSent),
            stage => (delivery, stage),
        });
        all.filter(|(delivery, stage)| {
            (delivery.qos > 0 || *stage == Stage::Waiting) && !self.is_lent_job(delivery)
        })
    }
}

impl<'a> ImportedDelivery<'a> {
    /// The deliveries of a part.
    pub fn all_in(part: &'a BackupQueue) -> Result<Vec<Self>, Malformed> {
        let (mut from, mut all) = (Fields(&part.deliveries), Vec::new());
        while !from.is_empty() {
            all.push(Self::read(&mut from)?);
        }
        Ok(all)
    }
}

impl Records {
    /// Appends the records that restore a part.
    pub fn restore(&mut self, owner: Owner<'_>, part: &BackupQueue) -> Result<(), Malformed> {
        // Also for the front, because a malformed record would stop every node.
        let deliveries = ImportedDelivery::all_in(part)?;
        if part.place == 0 {
            self.push(&Record::Imported {
                owner,
                unreleased: part.unreleased.as_chunks().0,
                deliveries: &part.deliveries,
            });
            return Ok(());
        }
        let (session, path) = (owner.claim.session, Path::InheritedQueue(owner.client_id));
        let log = BACKUP_LOGS | session.0;
        for (delivery, place) in deliveries.iter().zip(part.place..u64::MAX) {
            let mut targets = Vec::new();
            let target = Target {
                session,
                path,
                options: delivery.options,
            };
            target.append_to(&mut targets);
            self.push(&Record::Published {
                source: Source::Carried { log, place },
                at_ms: delivery.at_ms,
                frame: delivery.frame,
                targets: &targets,
            });
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::super::{Claim, Options};
    use super::*;

    const SESSION: SessionId = SessionId(1);

    fn publish(queues: &mut Queues, number: u8, at_ms: u64) {
        let (mut records, mut targets) = (Records::default(), Vec::new());
        let target = Target {
            session: SESSION,
            path: Path::InheritedQueue("a"),
            options: Options {
                qos: 1,
                ..Options::default()
            },
        };
        target.append_to(&mut targets);
        let frame = vec![number; PART_BYTES];
        records.push(&Record::Published {
            source: Source::Unchecked,
            at_ms,
            frame: &frame,
            targets: &targets,
        });
        queues.apply(records.as_bytes(), &mut ()).expect("records");
    }

    fn restore(queues: &mut Queues, parts: &[BackupQueue]) {
        let owner = Owner {
            claim: Claim {
                session: SESSION,
                epoch: 1,
            },
            client_id: "a",
            node: 1,
            limits: Queue::unclaimed("a").limits(),
        };
        let mut records = Records::default();
        for part in parts {
            records.restore(owner, part).expect("a part");
        }
        queues.apply(records.as_bytes(), &mut ()).expect("records");
    }

    #[test]
    fn an_interrupted_and_repeated_import_keeps_each_message_once_and_in_order() {
        let (mut old, mut new) = (Queues::default(), Queues::default());
        for (number, at_ms) in [(0, 10), (1, 30), (2, 20)] {
            publish(&mut old, number, at_ms);
        }
        let parts: Vec<_> = old.backup(SESSION, "a").collect();
        assert_eq!(parts.len(), 3);
        restore(&mut new, &parts[..1]);
        publish(&mut new, 3, 100);
        restore(&mut new, &parts);
        restore(&mut new, &parts);
        let deliveries = new.queue(SESSION).expect("a queue").after(0);
        let numbers: Vec<_> = deliveries.map(|d| new.message(d).frame[0]).collect();
        assert_eq!(numbers, [0, 1, 2, 3]);
    }
}
