//! Writes the queues of a backup as [blocks](super::block).
//!
//! Each queue must keep its order, and the queues that share a message should follow each other. So the export passes all
//! queues once for each of their sections: the heads, the own spills, the lists on disk, the tails, and the fronts. It
//! takes messages in memory by their time, and lists by their address, as the write-out has.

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

struct Exported<'q> {
    session: SessionId,
    queue: &'q Queue,
    next_place: u64,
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
    /// The export of the queues of these sessions.
    pub fn of(queues: &'q Queues, sessions: impl Iterator<Item = SessionId>) -> Export<'q> {
        let mut all = Vec::from_iter(sessions.filter_map(|session| {
            Some(Exported {
                session,
                queue: queues.queue(session)?,
                next_place: 1,
            })
        }));
        all.sort_unstable_by_key(|exported| exported.session);
        // The importing cluster must have the memory for a block, if it is like this one.
        let piece_bytes = Export::file_bytes(queues) / PIECES_PER_FILE;
        Export {
            queues,
            all,
            blocks: Blocks::new(piece_bytes.max(BLOCK_BYTES_MIN)),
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
        self.write_by_time(waiting, push)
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
        let tail = |queue: &'q Queue| queue.spill().into_iter().flat_map(|it| it.tail_after(0));
        self.write_by_time(tail, push)?;
        self.write_fronts(&mut files, push)?;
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
        section_of: impl Fn(&'q Queue) -> I,
        push: PushBlock<'_, E>,
    ) -> Result<(), E> {
        let queues = self.queues;
        let mut sorted = Vec::new();
        for (exported, index) in self.all.iter().zip(0_u32..) {
            // The clocks of the nodes differ, so the times in a queue need not ascend.
            let mut latest_ms = 0;
            for (delivery, position) in section_of(exported.queue).zip(0_u32..) {
                latest_ms = queues.message(delivery).at_ms.max(latest_ms);
                sorted.push((latest_ms, index, position, delivery));
            }
        }
        sorted.sort_unstable_by_key(|&(at_ms, index, position, _)| (at_ms, index, position));
        for (_, index, _, delivery) in sorted {
            let one = queues.in_memory(delivery, Stage::Waiting);
            self.write_waiting(index as usize, &[one], push)?;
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
            turns.extend(reader.next_list(files)?.map(|it| Reverse((it, position))));
        }
        Ok(())
    }

    fn write_fronts<F: ReadEntry>(
        &mut self,
        files: &mut F,
        push: PushBlock<'_, F::Error>,
    ) -> Result<(), F::Error> {
        let queues = self.queues;
        self.all.sort_by_cached_key(|Exported { queue, .. }| {
            let on_disk = queue
                .spill()
                .and_then(|it| it.extents_of(Section::Begun).first());
            let address = on_disk.map(|extent| (extent.at.file, extent.at.offset));
            (address, queues.oldest_ms(queue))
        });
        for Exported { session, queue, .. } in &self.all {
            let mut loads = Vec::new();
            if let Some(spill) = queue.spill() {
                let mut reader = queues.begun_reader(spill);
                while !reader.is_finished() {
                    loads.push(reader.load(Portion::List, files, &never_expired)?);
                }
            }
            let begun = queue.as_if_offline().filter(|it| it.1 != Stage::Waiting);
            let begun = begun.map(|(delivery, stage)| queues.in_memory(delivery, stage));
            let piece = Piece {
                session: *session,
                client_id: queue.client_id(),
                place: 0,
                unreleased: queue.unreleased().flat_map(u16::to_le_bytes).collect(),
                deliveries: &Vec::from_iter(begun.chain(loads.iter().flat_map(deliveries_of))),
            };
            self.blocks.add(piece).map_or(Ok(()), &mut *push)?;
        }
        Ok(())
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
