//! Writes the queues of a backup as [blocks](super::block).
//!
//! Each queue must keep its order, and the queues that share a message should follow each other. So the export passes all
//! queues once for each of their sections: the heads, the own spills, the lists on disk, and the tails. It takes
//! messages in memory by their time, and lists by their address, as the write-out has.
//!
//! The front of a queue opens its session, so it comes as early as possible: right behind the last waiting delivery. A
//! front with deliveries in flight may share them, and waits for the end of that pass.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use raftmq_proto::v1::BackupBlock;
use rustc_hash::FxHashMap;

use super::super::streams::StreamId;
use super::super::{Delivery, ImportedDelivery, Queue, Queues, SessionId, Stage};
use super::block::{Blocks, BodyId, Piece};
use super::extent::Section;
use super::write_out::PIECES_PER_FILE;
use super::{FileEntry, Load, Portion, ReadEntry, SpillLimits};

/// A smaller block would not be worth the commit of its import.
const BLOCK_BYTES_MIN: u64 = 16 << 10;
/// The export keeps the entries that it has read up to the size of so many files.
const CACHED_FILES: u64 = 2;
/// The memory of a kept entry beside its content.
const CACHED_ENTRY_BYTES: u64 = 96;

/// Takes each block of an [`Export`].
pub type PushBlock<'p, E> = &'p mut dyn FnMut(BackupBlock) -> Result<(), E>;

/// One pass over all queues. That of the lists includes the own spills.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Pass {
    Heads,
    Lists,
    Tails,
}

struct Exported<'q> {
    session: SessionId,
    queue: &'q Queue,
    next_place: u64,
    /// The pass that has its last waiting delivery. `None`: its front is written.
    last_pass: Option<Pass>,
}

impl Exported<'_> {
    fn has_begun(&self) -> bool {
        let first = self.queue.as_if_offline().next();
        first.is_some_and(|(_, stage)| stage != Stage::Waiting) || self.queue.has_begun_on_disk()
    }
}

fn last_pass_of(queue: &Queue) -> Pass {
    if queue.spill().is_some_and(|it| it.tail_after(0).len() > 0) {
        Pass::Tails
    } else if queue.has_spill() {
        Pass::Lists
    } else {
        Pass::Heads
    }
}

/// The export of some queues. Call [`Export::write_heads`], then [`Export::write_own`] for the own spills, and then
/// [`Export::finish`].
pub struct Export<'q> {
    queues: &'q Queues,
    /// By ascending session.
    all: Vec<Exported<'q>>,
    blocks: Blocks,
}

/// The importing cluster judges the expiry by its own time.
fn never_expired(_: u64, _: &[u8]) -> bool {
    false
}

fn deliveries_of(load: &Load) -> impl Iterator<Item = (BodyId, ImportedDelivery<'_>)> {
    let ids = load
        .bodies
        .iter()
        .map(|it| BodyId::OnDisk(it.place.0, it.place.1));
    ids.zip(load.deliveries())
}

impl Queues {
    /// Whether the queue of a session has a message that a backup must keep.
    pub fn has_messages(&self, session: SessionId) -> bool {
        let queue = self.queue(session);
        queue.is_some_and(|it| it.has_spill() || it.as_if_offline().next().is_some())
    }

    fn in_memory<'q>(
        &'q self,
        delivery: &'q Delivery,
        stage: Stage,
    ) -> (BodyId, ImportedDelivery<'q>) {
        let imported = self.imported(delivery, stage);
        let id = BodyId::InMemory(imported.frame.as_ptr().addr(), imported.at_ms);
        (id, imported)
    }
}

impl<'q> Export<'q> {
    /// The export of the queues of these sessions. `backup_id` tells it from other exports.
    pub fn of(
        queues: &'q Queues,
        sessions: impl Iterator<Item = SessionId>,
        backup_id: u64,
    ) -> Export<'q> {
        let mut all = Vec::from_iter(sessions.filter_map(|session| {
            let queue = queues.queue(session)?;
            Some(Exported {
                session,
                queue,
                next_place: 1,
                last_pass: Some(last_pass_of(queue)),
            })
        }));
        all.sort_unstable_by_key(|exported| exported.session);
        // The importing cluster must have the memory for a block, if it is like this one.
        let piece_bytes = Export::file_bytes(queues) / PIECES_PER_FILE;
        Export {
            queues,
            all,
            blocks: Blocks::new(backup_id, piece_bytes.max(BLOCK_BYTES_MIN)),
        }
    }

    fn file_bytes(queues: &Queues) -> u64 {
        let limits = queues.spill_limits().unwrap_or(SpillLimits {
            memory_bytes: queues.bytes(),
            ..SpillLimits::default()
        });
        limits.file_bytes()
    }

    /// Writes the waiting deliveries of the heads.
    ///
    /// # Errors
    /// Those of `push`.
    pub fn write_heads<E>(&mut self, push: PushBlock<'_, E>) -> Result<(), E> {
        let waiting = |queue: &'q Queue| {
            let all = queue.as_if_offline();
            all.filter_map(|(delivery, stage)| (stage == Stage::Waiting).then_some(delivery))
        };
        self.write_by_time(Pass::Heads, waiting, push)?;
        for index in self.complete_after(Pass::Heads) {
            self.write_front(index, &[], push)?;
        }
        Ok(())
    }

    /// Writes the next deliveries of a session's own spill.
    ///
    /// # Errors
    /// Those of `push`.
    pub fn write_own<E>(
        &mut self,
        session: SessionId,
        deliveries: Vec<ImportedDelivery<'_>>,
        push: PushBlock<'_, E>,
    ) -> Result<(), E> {
        let Ok(index) = self.all.binary_search_by_key(&session, |it| it.session) else {
            return Ok(());
        };
        for delivery in deliveries {
            let id = BodyId::Own(session, self.all[index].next_place);
            self.write_waiting(index, &[(id, delivery)], push)?;
        }
        Ok(())
    }

    /// Writes the rest. It leaves out only the messages that no member has intact.
    ///
    /// # Errors
    /// Those of `files` and `push`.
    pub fn finish<F: ReadEntry>(
        mut self,
        files: &mut F,
        push: PushBlock<'_, F::Error>,
    ) -> Result<(), F::Error> {
        let mut files = Cached {
            files,
            entries: FxHashMap::default(),
            bytes: 0,
            bytes_max: CACHED_FILES * Export::file_bytes(self.queues),
        };
        self.write_lists(&mut files, push)?;
        self.write_fronts(Pass::Lists, &mut files, push)?;
        let tail = |queue: &'q Queue| queue.spill().into_iter().flat_map(|it| it.tail_after(0));
        self.write_by_time(Pass::Tails, tail, push)?;
        self.write_fronts(Pass::Tails, &mut files, push)?;
        self.blocks.close().map_or(Ok(()), push)
    }

    fn write_waiting<E>(
        &mut self,
        index: usize,
        deliveries: &[(BodyId, ImportedDelivery<'_>)],
        push: PushBlock<'_, E>,
    ) -> Result<(), E> {
        if deliveries.is_empty() {
            return Ok(());
        }
        let exported = &mut self.all[index];
        let piece = Piece {
            session: exported.session,
            client_id: exported.queue.client_id(),
            place: exported.next_place,
            unreleased: Vec::new(),
            deliveries,
        };
        exported.next_place += deliveries.len() as u64;
        self.blocks.add(piece).map_or(Ok(()), push)
    }

    fn write_by_time<I: Iterator<Item = &'q Delivery>, E>(
        &mut self,
        pass: Pass,
        section_of: impl Fn(&'q Queue) -> I,
        push: PushBlock<'_, E>,
    ) -> Result<(), E> {
        let queues = self.queues;
        let mut sorted = Vec::new();
        let mut counts = vec![0; self.all.len()];
        for (exported, index) in self.all.iter().zip(0_u32..) {
            // The clocks of the nodes differ, so the times in a queue need not ascend.
            let mut latest_ms = 0;
            for (delivery, position) in section_of(exported.queue).zip(0_u32..) {
                latest_ms = queues.message(delivery).at_ms.max(latest_ms);
                sorted.push((latest_ms, index, position, delivery));
                counts[index as usize] += 1;
            }
        }
        sorted.sort_unstable_by_key(|&(at_ms, index, position, _)| (at_ms, index, position));
        for (_, index, position, delivery) in sorted {
            let index = index as usize;
            let one = queues.in_memory(delivery, Stage::Waiting);
            self.write_waiting(index, &[one], push)?;
            if position + 1 == counts[index] {
                self.end_pass_of(index, pass, push)?;
            }
        }
        Ok(())
    }

    fn write_lists<F: ReadEntry>(
        &mut self,
        files: &mut F,
        push: PushBlock<'_, F::Error>,
    ) -> Result<(), F::Error> {
        let spills = self.all.iter().enumerate();
        let spills = spills.filter_map(|(index, it)| Some((index, it.queue.spill()?)));
        let readers = spills.map(|(index, spill)| (index, self.queues.waiting_reader(spill)));
        let mut readers = Vec::from_iter(readers);
        let mut turns = BinaryHeap::new();
        for (position, (_, reader)) in readers.iter_mut().enumerate() {
            turns.extend(reader.next_list(files)?.map(|it| Reverse((it, position))));
        }
        while let Some(Reverse((_, position))) = turns.pop() {
            let (index, reader) = &mut readers[position];
            let load = reader.load(Portion::List, files, &never_expired)?;
            self.write_waiting(*index, &Vec::from_iter(deliveries_of(&load)), push)?;
            match reader.next_list(files)? {
                Some(rank) => turns.push(Reverse((rank, position))),
                None => self.end_pass_of(*index, Pass::Lists, push)?,
            }
        }
        Ok(())
    }

    /// Writes the front of a queue that is complete, unless it has deliveries in flight.
    fn end_pass_of<E>(
        &mut self,
        index: usize,
        pass: Pass,
        push: PushBlock<'_, E>,
    ) -> Result<(), E> {
        let exported = &self.all[index];
        if exported.last_pass == Some(pass) && !exported.has_begun() {
            self.write_front(index, &[], push)?;
        }
        Ok(())
    }

    /// The queues that lack only their front after this pass. Queues that share messages in flight follow each other.
    fn complete_after(&self, pass: Pass) -> Vec<usize> {
        let is_complete = |index: &usize| self.all[*index].last_pass == Some(pass);
        let mut complete = Vec::from_iter((0..self.all.len()).filter(is_complete));
        complete.sort_by_cached_key(|index| {
            let queue = self.all[*index].queue;
            let on_disk = queue
                .spill()
                .and_then(|it| it.extents_of(Section::Begun).first());
            let address = on_disk.map(|extent| (extent.at.file, extent.at.offset));
            (address, self.queues.oldest_ms(queue))
        });
        complete
    }

    fn write_fronts<F: ReadEntry>(
        &mut self,
        pass: Pass,
        files: &mut F,
        push: PushBlock<'_, F::Error>,
    ) -> Result<(), F::Error> {
        for index in self.complete_after(pass) {
            let mut loads = Vec::new();
            if let Some(spill) = self.all[index].queue.spill() {
                let mut reader = self.queues.begun_reader(spill);
                while !reader.is_finished() {
                    loads.push(reader.load(Portion::List, files, &never_expired)?);
                }
            }
            self.write_front(index, &loads, push)?;
        }
        Ok(())
    }

    /// `loads` have the deliveries in flight that are on disk.
    fn write_front<E>(
        &mut self,
        index: usize,
        loads: &[Load],
        push: PushBlock<'_, E>,
    ) -> Result<(), E> {
        let queues = self.queues;
        let exported = &mut self.all[index];
        exported.last_pass = None;
        let queue = exported.queue;
        let begun = queue.as_if_offline().filter(|it| it.1 != Stage::Waiting);
        let begun = begun.map(|(delivery, stage)| queues.in_memory(delivery, stage));
        let piece = Piece {
            session: exported.session,
            client_id: queue.client_id(),
            place: 0,
            unreleased: queue.unreleased().flat_map(u16::to_le_bytes).collect(),
            deliveries: &Vec::from_iter(begun.chain(loads.iter().flat_map(deliveries_of))),
        };
        self.blocks.add(piece).map_or(Ok(()), push)
    }
}

/// Reads a message once for all the lists of its file that name it.
struct Cached<'f, F> {
    files: &'f mut F,
    entries: FxHashMap<(StreamId, u64), FileEntry>,
    bytes: u64,
    bytes_max: u64,
}

impl<F: ReadEntry> ReadEntry for Cached<'_, F> {
    type Error = F::Error;

    fn entry_at(
        &mut self,
        file: StreamId,
        offset: u64,
        until: u64,
    ) -> Result<Option<FileEntry>, F::Error> {
        if let Some(entry) = self.entries.get(&(file, offset)) {
            return Ok(Some(entry.clone()));
        }
        let Some(mut entry) = self.files.entry_at(file, offset, until)? else {
            return Ok(None);
        };
        if self.bytes >= self.bytes_max {
            self.entries.clear();
            self.bytes = 0;
        }
        // A slice would keep all that its read has fetched.
        entry.content = bytes::Bytes::copy_from_slice(&entry.content);
        self.bytes += CACHED_ENTRY_BYTES + entry.content.len() as u64;
        self.entries.insert((file, offset), entry.clone());
        Ok(Some(entry))
    }
}
