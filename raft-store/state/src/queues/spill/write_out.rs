//! Frees memory by moving deliveries into the open file: those of tails, and the heads of offline clients.
//!
//! One step writes a *piece* of one queue: the bodies that the open file lacks, and a list. It is an effect of the record
//! that has made memory short, so it needs no flush of its own.

use super::super::messages::{DELIVERY_BYTES, Messages, Slot};
use super::super::{
    Delivery, DropPolicy, Effects, Frame, Message, Queue, Queues, SessionId, Stage,
};
use super::candidates::Key;
use super::entries::{Directory, Item, Kind, List, Owner};
use super::extent::{Address, Extent, Section};
use super::parts::{EXTENT_BYTES, SPILL_BYTES, Spill, SpillId};
use super::tally::Tally;

/// A piece has at most this part of a file, and so many deliveries. The next queue on its topic then finds the bodies in
/// the same file.
pub(super) const PIECES_PER_FILE: u64 = 8;
const PIECE_DELIVERIES_MAX: usize = 1_024;
/// One record writes at most this much, and visits at most so many queues and deliveries: a few milliseconds.
const WRITTEN_BYTES_MAX: u64 = 2 << 20;
const STEPS_MAX: usize = 16_384;
/// A write-out frees this part of the memory, so that the store gets large writes.
const FREED_PARTS: u64 = 64;
/// So many deliveries free more than a new spill takes, even if other queues keep their messages.
const PAYING_DELIVERIES: usize = ((SPILL_BYTES + EXTENT_BYTES) / DELIVERY_BYTES) as usize + 1;

/// A job must stay where the leader can give it to another member, and a reader knows its deliveries by their numbers.
fn can_leave_head(delivery: &Delivery) -> bool {
    !delivery.is_fed() && delivery.options().group.is_empty()
}

fn section_of(delivery: &Delivery) -> Section {
    match delivery.stage {
        Stage::Waiting => Section::Waiting,
        _ => Section::Begun,
    }
}

/// The deliveries at the end of the head that can be written, the last one first.
fn writable_head(queue: &Queue) -> impl Iterator<Item = &Delivery> {
    // The loader would fetch the head again for the jobs behind it. Doomed deliveries must stay the first on disk.
    let is_held = |spill: &Spill| spill.has_jobs() || spill.doomed() != [0; 2];
    let can_write = !queue.is_connected()
        && queue.epoch() != 0
        && !queue.has_own_spill()
        && !queue.spill().is_some_and(is_held);
    // After the death of a node, more than a window can count as begun. A full queue may then have to drop one of them.
    let limits = queue.limits();
    let drops_begun = move || {
        limits.policy == DropPolicy::Oldest
            && queue.has_own_limit()
            && queue.begun_with_spill() > usize::from(limits.window)
    };
    queue.last_first().take_while(move |delivery| {
        can_write
            && can_leave_head(delivery)
            && (delivery.stage == Stage::Waiting || !drops_begun())
    })
}

fn tail_of(queue: &Queue) -> impl Iterator<Item = &Delivery> {
    queue.spill().into_iter().flat_map(|it| it.tail_after(0))
}

impl Queues {
    /// The time by which the write-out orders this queue. `None`: it has nothing to write.
    pub(super) fn oldest_writable_ms(&self, queue: &Queue) -> Option<u64> {
        let of_head = writable_head(queue).next().and(queue.after(0).next());
        let oldest = of_head.or_else(|| tail_of(queue).next())?;
        Some(self.message(oldest).at_ms)
    }

    /// Whether the next record writes deliveries to disk. A [`Record::Room`](super::super::Record::Room) does that, too.
    #[inline]
    pub fn wants_write_out(&self) -> bool {
        self.uses_disk()
            && self.is_half_full()
            && self.message_bytes() >= self.spills.retry_bytes
            && !self.is_disk_full()
    }

    /// Notes that a head of this size may have become writable.
    pub(in crate::queues) fn note_writable(&mut self, bytes: u64) {
        self.spills.retry_bytes = self.spills.retry_bytes.saturating_sub(bytes);
    }

    /// Writes deliveries to disk if the messages take more than half of their memory.
    #[inline]
    pub(in crate::queues) fn write_out(&mut self, effects: &mut dyn Effects) {
        if self.spills.retry_bytes != 0 {
            let latest_bytes = self.message_bytes() + self.freed_bytes();
            self.spills.retry_bytes = self.spills.retry_bytes.min(latest_bytes);
        }
        if self.wants_write_out() {
            self.write_oldest(effects);
        } else {
            self.tend_candidates();
        }
    }

    fn freed_bytes(&self) -> u64 {
        (self.memory_for_messages() / FREED_PARTS).clamp(1, WRITTEN_BYTES_MAX)
    }

    #[cold]
    fn write_oldest(&mut self, effects: &mut dyn Effects) {
        let end_bytes = self.spills.files.bytes() + WRITTEN_BYTES_MAX;
        let mut steps = 0;
        self.spills.retry_bytes = 0;
        while self.message_bytes() + self.freed_bytes() > self.memory_for_messages() / 2
            && self.spills.files.bytes() < end_bytes
            && steps < STEPS_MAX
            && !self.is_disk_full()
        {
            let Some((at_ms, session)) = self.candidate_from(self.spills.hand) else {
                // The queues before the hand have their turn first. They were passed, or have come later.
                self.spills.hand = Key::default();
                self.spills.has_turned = !self.spills.has_turned;
                if !self.spills.has_turned {
                    self.spills.retry_bytes = self.message_bytes() + self.freed_bytes();
                    return;
                }
                continue;
            };
            let written = self.write_piece(session, effects);
            steps += 1 + written;
            self.spills.hand = if written == 0 {
                (at_ms, SessionId(session.0 + 1))
            } else {
                self.spills.has_turned = false;
                (at_ms, session)
            };
        }
    }

    /// Whether writing these deliveries frees more memory than their extent takes.
    fn pays<'d>(&self, queue: &Queue, all: impl Iterator<Item = &'d Delivery>) -> bool {
        let freed = all.take(PAYING_DELIVERIES);
        let freed_bytes: u64 = freed.map(|it| self.messages.share_of(it)).sum();
        match queue.spill() {
            Some(_) => freed_bytes > EXTENT_BYTES,
            None => freed_bytes > EXTENT_BYTES + SPILL_BYTES,
        }
    }

    /// How many of these deliveries make one piece.
    fn piece_len<'d>(&self, all: impl Iterator<Item = &'d Delivery>) -> usize {
        let bytes_max = self.spills.limits.unwrap_or_default().file_bytes() / PIECES_PER_FILE;
        let mut bytes = 0;
        let fits = |delivery: &&Delivery| {
            let has_room = bytes < bytes_max;
            bytes += self.message(delivery).frame.len() as u64;
            has_room
        };
        all.take(PIECE_DELIVERIES_MAX).take_while(fits).count()
    }

    /// Returns the number of the written deliveries.
    fn write_piece(&mut self, session: SessionId, effects: &mut dyn Effects) -> usize {
        let queue = self.queue(session).expect("a candidate has a queue");
        let may_begin = self.spills.limits.is_some_and(|limits| limits.may_begin);
        if !may_begin && !queue.has_spill() {
            return 0;
        }
        let last = writable_head(queue).next();
        let Some(last) = last.filter(|_| self.pays(queue, writable_head(queue))) else {
            let pays = self.pays(queue, tail_of(queue));
            return if pays {
                self.write_tail(session, effects)
            } else {
                0
            };
        };
        let section = section_of(last);
        let of_section = writable_head(queue).take_while(|it| section_of(it) == section);
        let is_all_in_memory = queue.spill().is_none_or(|it| it.extents().is_empty());
        if section == Section::Waiting && is_all_in_memory {
            // From the tail, the oldest deliveries go first, and their extents can fold.
            let count = of_section.count();
            self.change_spill(session, |queue, messages| {
                let deliveries = queue.take_last(count, messages);
                queue.spill_mut().put_before_tail(deliveries, messages);
            });
            return self.write_tail(session, effects);
        }
        let count = self.piece_len(of_section);
        let deliveries = self.change_spill(session, |queue, all| queue.take_last(count, all));
        let owner = self.owner_of(session, Spill::next_front_place);
        let extent = self.write_list(owner, section, &deliveries, effects);
        self.change_spill(session, |queue, messages| {
            queue.spill_mut().push_front(extent, &deliveries, messages);
        });
        self.finish_all(deliveries);
        count
    }

    fn write_tail(&mut self, session: SessionId, effects: &mut dyn Effects) -> usize {
        let count = self.piece_len(self.queue(session).into_iter().flat_map(tail_of));
        let deliveries = self.change_spill(session, |queue, messages| {
            queue.spill_mut().take_from_tail(0..count, messages)
        });
        let mut tally = Tally::default();
        for delivery in &deliveries {
            tally.add(Tally::of_delivery(delivery, &self.messages));
        }
        let owner = self.owner_of(session, Spill::next_back_place);
        let extent = self.write_list(owner, Section::Waiting, &deliveries, effects);
        self.finish_all(deliveries);
        let mut foldable = self.change_spill(session, |queue, _| {
            queue.spill_mut().push_back(extent, tally);
            queue.spill_mut().foldable()
        });
        while let Some(extents) = foldable {
            let directory = Directory {
                owner: Owner {
                    first_place: extents[0].first,
                    ..owner
                },
                extents: extents.into(),
            };
            let at = self.append_index(Kind::Directory, &directory.encode(), effects);
            foldable = self.change_spill(session, |queue, _| {
                queue.spill_mut().fold(at);
                queue.spill_mut().foldable()
            });
        }
        count
    }

    fn owner_of(&self, session: SessionId, first_place: fn(&Spill) -> u64) -> Owner {
        let spill = self.queue(session).and_then(Queue::spill);
        let spill = spill.expect("the queue has a spill");
        Owner {
            session,
            spill: spill.id(),
            first_place: first_place(spill),
        }
    }

    fn write_list(
        &mut self,
        owner: Owner,
        section: Section,
        deliveries: &[Delivery],
        effects: &mut dyn Effects,
    ) -> Extent {
        // A full file still takes the lists of further subscribers, or each of them would write a large body again.
        let file_bytes = self.spills.limits.unwrap_or_default().file_bytes();
        let open_bytes = self.spills.files.open_bytes();
        let is_written = |it: &Delivery| self.messages.written_at(it.slot).is_some();
        let bodies = deliveries
            .iter()
            .map(|it| self.message(it).frame.len() as u64);
        let bytes_max = if deliveries.iter().all(is_written) {
            2 * (file_bytes + bodies.sum::<u64>())
        } else {
            file_bytes
        };
        if open_bytes >= bytes_max {
            self.spills.files.close(&mut self.messages);
        }
        let items = deliveries.iter().map(|delivery| {
            Some(Item {
                stage: delivery.stage,
                packet_id: delivery.packet_id,
                options: delivery.options(),
                body: self.write_body(delivery.slot, effects),
                body_bytes: self.message(delivery).frame.len() as u32,
            })
        });
        let items = items.collect();
        Extent {
            at: self.append_index(Kind::List, &List { owner, items }.encode(), effects),
            first: owner.first_place,
            count: deliveries.len() as u32,
            level: 0,
            section,
        }
    }

    /// The offset of the message in the open file. Writes it, unless another queue has.
    fn write_body(&mut self, slot: Slot, effects: &mut dyn Effects) -> u32 {
        if let Some(offset) = self.messages.written_at(slot) {
            return offset;
        }
        let files = &mut self.spills.files;
        let at = files.append(Kind::Body, self.messages.get(slot), effects);
        if self.messages.is_shared(slot) {
            files.remember(slot, at.offset, &mut self.messages);
        }
        at.offset
    }

    fn append_index(&mut self, kind: Kind, content: &[u8], effects: &mut dyn Effects) -> Address {
        let content = Message {
            frame: Frame::copy_of(content),
            at_ms: 0,
        };
        self.spills.files.append(kind, &content, effects)
    }

    pub(super) fn finish_all(&mut self, deliveries: Vec<Delivery>) {
        for delivery in deliveries {
            self.messages.finish(delivery);
        }
    }

    /// Changes a queue and its spill, which begins if there is none. A spill that can become empty needs
    /// [`Queues::settle`] afterwards.
    pub(super) fn change_spill<T>(
        &mut self,
        session: SessionId,
        change: impl FnOnce(&mut Queue, &mut Messages) -> T,
    ) -> T {
        let queue = self.sessions.get_mut(&session).expect("a queue");
        self.sums.change(queue, |queue| {
            if queue.spill().is_none() {
                self.spills.last_id = SpillId(self.spills.last_id.0 + 1);
                queue.set_spill(Some(Spill::new(self.spills.last_id, session)));
            }
            change(queue, &mut self.messages)
        })
    }
}
