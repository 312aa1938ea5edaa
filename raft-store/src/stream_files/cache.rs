//! The blocks that readers have loaded, and a sparse index of the segments that were written or read last.
//!
//! The content of a segment never changes, so nothing here can become wrong. The oldest items make room for new ones.

use std::collections::{BTreeMap, VecDeque};
use std::fs::File;
use std::io;
use std::ops::Range;
use std::sync::Arc;

use parking_lot::Mutex;

use super::SegmentKey;
use super::blocks::Blocks;
use super::chunk::{CHUNK_BYTES, Chunk, Mark, Wanted};
use super::folder::Folder;
use super::resync::next_intact;

/// The least distance between two marks. A full segment has at most 1,024 marks, which take 24 KiB.
const MARK_DISTANCE_BYTES: u64 = CHUNK_BYTES as u64 / 2;
/// The index covers one segment for this much of the limit for blocks, so it takes less memory than they do.
const BYTES_PER_INDEXED_SEGMENT: u64 = 32 << 10;

pub(super) struct Cache {
    /// By segment and first sequence number.
    blocks: BTreeMap<(SegmentKey, u64), Arc<Chunk>>,
    block_order: VecDeque<Arc<Chunk>>,
    bytes: u64,
    bytes_max: u64,
    marks: BTreeMap<SegmentKey, Vec<Mark>>,
    mark_order: VecDeque<SegmentKey>,
}

impl Cache {
    pub(super) fn new(bytes_max: u64) -> Self {
        Self {
            blocks: BTreeMap::new(),
            block_order: VecDeque::new(),
            bytes: 0,
            bytes_max,
            marks: BTreeMap::new(),
            mark_order: VecDeque::new(),
        }
    }

    pub(super) fn block(&self, key: SegmentKey, wanted: Wanted) -> Option<Arc<Chunk>> {
        let block = self.nearest_block(key, wanted)?;
        block.contains(wanted).then(|| Arc::clone(block))
    }

    /// The last block that does not begin behind the wanted entry.
    fn nearest_block(&self, key: SegmentKey, wanted: Wanted) -> Option<&Arc<Chunk>> {
        let mut latest_first = self.blocks.range((key, 0)..=(key, u64::MAX)).rev();
        let (_, block) = match wanted {
            Wanted::Sequence(sequence) => self.blocks.range((key, 0)..=(key, sequence)).next_back(),
            Wanted::Time(_) => latest_first.find(|(_, block)| block.start.leads_to(wanted)),
        }?;
        Some(block)
    }

    fn keep(&mut self, block: &Arc<Chunk>) {
        let place = |block: &Chunk| (block.key, block.start.sequence);
        self.blocks.insert(place(block), Arc::clone(block));
        self.block_order.push_back(Arc::clone(block));
        self.bytes += block.memory_bytes();
        while self.bytes > self.bytes_max
            && let Some(oldest) = self.block_order.pop_front()
        {
            self.bytes -= oldest.memory_bytes();
            let kept = self.blocks.get(&place(&oldest));
            if kept.is_some_and(|kept| Arc::ptr_eq(kept, &oldest)) {
                self.blocks.remove(&place(&oldest));
            }
        }
    }

    /// Adds a mark to the index, unless another is near.
    pub(super) fn mark(&mut self, key: SegmentKey, mark: Mark) {
        if mark.offset < MARK_DISTANCE_BYTES {
            return;
        }
        let marks = self.marks.entry(key).or_insert_with(|| {
            self.mark_order.push_back(key);
            Vec::new()
        });
        let place = marks.partition_point(|it| it.offset + MARK_DISTANCE_BYTES <= mark.offset);
        if marks
            .get(place)
            .is_none_or(|it| mark.offset + MARK_DISTANCE_BYTES <= it.offset)
        {
            marks.insert(place, mark);
        }
        if self.mark_order.len() as u64 > (self.bytes_max / BYTES_PER_INDEXED_SEGMENT).max(1)
            && let Some(oldest) = self.mark_order.pop_front()
        {
            self.marks.remove(&oldest);
        }
    }

    /// The nearest known place from which a read reaches the wanted entry.
    fn start_for(&self, key: SegmentKey, wanted: Wanted) -> Mark {
        let marks = self.marks.get(&key).map_or(&[][..], Vec::as_slice);
        let before = &marks[..marks.partition_point(|mark| mark.leads_to(wanted))];
        // A reader that goes through the file continues behind its last block, and so reads no byte twice.
        let behind_block = self.nearest_block(key, wanted).map(|block| block.end);
        let places = before.last().copied().into_iter();
        places
            .chain(behind_block.filter(|end| end.leads_to(wanted)))
            .max_by_key(|place| place.offset)
            .unwrap_or(Mark::start_of(key))
    }
}

/// Why a block cannot be loaded.
pub(super) struct Fault {
    pub(super) error: io::Error,
    /// The numbers of the damaged messages around the wanted one. They end at `u64::MAX` if no intact message follows.
    /// `None` if the file cannot be read at all.
    pub(super) damaged: Option<Range<u64>>,
}

impl From<io::Error> for Fault {
    fn from(error: io::Error) -> Fault {
        Fault {
            error,
            damaged: None,
        }
    }
}

/// The block with the wanted entry, which lies in the first `bytes` of the file. Passes earlier damage. Blocks.
pub(super) fn load(
    cache: &Mutex<Cache>,
    folder: &Folder,
    key: SegmentKey,
    bytes: u64,
    wanted: Wanted,
) -> Result<Arc<Chunk>, Fault> {
    // Another reader may have loaded it while this one waited for its turn.
    if let Some(block) = cache.lock().block(key, wanted) {
        return Ok(block);
    }
    let path = folder.file(key);
    let mut at = cache.lock().start_for(key, wanted);
    let mut blocks = Blocks::open(&path, key, at, bytes)?;
    while let Some(block) = blocks.next() {
        match block.map(Arc::new) {
            Ok(block) => {
                at = block.end;
                let mut cache = cache.lock();
                cache.mark(key, at);
                if block.contains(wanted) {
                    cache.keep(&block);
                    return Ok(block);
                }
            }
            Err(error) if error.kind() == io::ErrorKind::InvalidData => {
                let intact = next_intact(&File::open(&path)?, key, at, bytes)?;
                let damaged = Some(at.sequence..intact.map_or(u64::MAX, |intact| intact.sequence));
                at = intact
                    .filter(|intact| intact.leads_to(wanted))
                    .ok_or(Fault { error, damaged })?;
                blocks = Blocks::open(&path, key, at, bytes)?;
            }
            Err(error) => return Err(error.into()),
        }
    }
    let text = "the file has other messages than the state names";
    Err(io::Error::new(io::ErrorKind::InvalidData, text).into())
}
