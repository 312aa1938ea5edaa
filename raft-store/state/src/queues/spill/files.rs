//! The files that the spills share. One of them is open, and takes all new entries.
//!
//! To the store, each file is a stream with one segment. Thinning replaces a file by one with a new id and the same
//! *number*, so the addresses in extents and directories stay valid.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Bound;
use std::sync::Arc;

use super::super::fields::{Fields, Malformed, put_u32, put_u64};
use super::super::messages::{Messages, Slot};
use super::super::streams::{Entry, Segment, StreamId};
use super::super::{Effects, Message, Queues, SegmentList};
use super::entries::Kind;
use super::extent::Address;

/// The memory that a file takes in the state, in the store, and in the notes of the leader's sweep.
const FILE_MEMORY_BYTES: u64 = 1 << 10;
/// Small files would otherwise count for more than they hold.
const BYTES_PER_MEMORY_BYTE: u64 = 32;

/// The ids of the files, by their numbers.
pub(super) type FileIds = Arc<BTreeMap<u32, StreamId>>;

/// One shared file, as far as the state has written it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SpillFile {
    /// Its name in the store.
    pub id: StreamId,
    /// Its size.
    pub bytes: u64,
    /// Whether it can still grow.
    pub is_open: bool,
}

#[derive(Clone, Debug)]
struct File {
    number: u32,
    /// Exactly one.
    segments: VecDeque<Segment>,
}

impl File {
    fn new(number: u32) -> File {
        let segment = Segment {
            first: 1,
            ..Segment::default()
        };
        File {
            number,
            segments: VecDeque::from([segment]),
        }
    }

    fn bytes(&self) -> u64 {
        self.segments[0].bytes
    }

    /// Returns the offset of the new entry.
    fn append(&mut self, id: StreamId, kind: Kind, of: &Message, effects: &mut dyn Effects) -> u32 {
        let segment = &mut self.segments[0];
        let offset = segment.bytes;
        effects.stream_appended(id, segment.first, offset, segment.end(), kind.label(), of);
        segment.count += 1;
        segment.bytes += kind.entry_bytes(of.frame.len());
        u32::try_from(offset).expect("a file closes long before 4 GiB")
    }
}

#[derive(Clone, Debug)]
struct OpenFile {
    id: StreamId,
    file: File,
    /// The messages that remember their offset in this file. A slot may hold a later message by now.
    written: Vec<Slot>,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Files {
    /// The latest id, less [`StreamId::SPILLS`]. It continues those of the own spills.
    last_id: u64,
    open: Option<OpenFile>,
    closed: Arc<BTreeMap<StreamId, File>>,
    ids: FileIds,
    bytes: u64,
    memory_bytes: u64,
}

/// The id that a file has until it is thinned.
pub(super) fn first_id_of(number: u32) -> StreamId {
    StreamId(StreamId::SPILLS.0 + u64::from(number))
}

impl Files {
    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    #[inline]
    pub fn memory_bytes(&self) -> u64 {
        self.memory_bytes
    }

    pub fn ids(&self) -> FileIds {
        Arc::clone(&self.ids)
    }

    pub fn last_id(&self) -> u64 {
        self.last_id
    }

    /// Leaves the ids up to this one to the own spills.
    pub fn continue_after(&mut self, last_id: u64) {
        self.last_id = self.last_id.max(last_id);
    }

    pub fn open_bytes(&self) -> u64 {
        self.open.as_ref().map_or(0, |open| open.file.bytes())
    }

    /// The files with ids above `after`, ascending.
    fn after(&self, after: StreamId) -> impl Iterator<Item = (StreamId, &File)> {
        let open = self.open.as_ref().filter(|open| open.id > after);
        let middle = open.map_or(after, |open| open.id);
        let earlier = (self.closed).range((Bound::Excluded(after), Bound::Included(middle)));
        let later = (self.closed).range((Bound::Excluded(middle), Bound::Unbounded));
        let open = open.map(|open| (&open.id, &open.file));
        let all = earlier.chain(open).chain(later);
        all.map(|(id, file)| (*id, file))
    }

    pub fn segment_lists(&self) -> impl Iterator<Item = SegmentList<'_>> {
        self.after(StreamId::SPILLS).map(|(id, file)| SegmentList {
            id,
            segments: &file.segments,
            next: file.segments[0].end(),
        })
    }

    fn next_id(&mut self) -> StreamId {
        self.last_id += 1;
        StreamId(StreamId::SPILLS.0 + self.last_id)
    }

    /// Appends an entry to the open file, which begins if there is none.
    pub fn append(&mut self, kind: Kind, content: &Message, effects: &mut dyn Effects) -> Address {
        if self.open.is_none() {
            let id = self.next_id();
            let number = u32::try_from(self.last_id).expect("fewer than 2^32 files");
            Arc::make_mut(&mut self.ids).insert(number, id);
            self.open = Some(OpenFile {
                id,
                file: File::new(number),
                written: Vec::new(),
            });
        }
        let open = self.open.as_mut().expect("it has just begun");
        self.bytes += kind.entry_bytes(content.frame.len());
        Address {
            file: open.file.number,
            offset: open.file.append(open.id, kind, content, effects),
        }
    }

    /// Has a message remember its offset in the open file, so that other queues need not write it again.
    pub fn remember(&mut self, slot: Slot, offset: u32, messages: &mut Messages) {
        if let Some(open) = &mut self.open {
            messages.set_written_at(slot, Some(offset));
            open.written.push(slot);
        }
    }

    pub fn close(&mut self, messages: &mut Messages) {
        if let Some(open) = self.open.take() {
            for slot in open.written {
                messages.set_written_at(slot, None);
            }
            self.insert_closed(open.id, open.file);
        }
    }

    fn insert_closed(&mut self, id: StreamId, file: File) {
        self.memory_bytes += memory_of(&file);
        Arc::make_mut(&mut self.closed).insert(id, file);
    }

    /// Replaces a file by one with these entries, or by none. Returns `false` unless the file has exactly `bytes`.
    pub fn replace(
        &mut self,
        (id, bytes): (StreamId, u64),
        entries: &[(Kind, Message)],
        messages: &mut Messages,
        effects: &mut dyn Effects,
    ) -> bool {
        let found = self.after(StreamId(id.0.saturating_sub(1))).next();
        if !found.is_some_and(|(found, file)| found == id && file.bytes() == bytes) {
            return false;
        }
        if self.open.as_ref().is_some_and(|open| open.id == id) {
            self.close(messages);
        }
        let old = Arc::make_mut(&mut self.closed).remove(&id);
        let old = old.expect("it was just found");
        self.bytes -= bytes;
        self.memory_bytes -= memory_of(&old);
        if entries.is_empty() {
            Arc::make_mut(&mut self.ids).remove(&old.number);
        } else {
            let new_id = self.next_id();
            let mut new = File::new(old.number);
            for (kind, content) in entries {
                new.append(new_id, *kind, content, effects);
            }
            self.bytes += new.bytes();
            Arc::make_mut(&mut self.ids).insert(old.number, new_id);
            self.insert_closed(new_id, new);
        }
        effects.stream_dropped(id, u64::MAX);
        true
    }

    pub fn remove_all(&mut self, messages: &mut Messages, effects: &mut dyn Effects) {
        self.close(messages);
        for id in self.closed.keys() {
            effects.stream_dropped(*id, u64::MAX);
        }
        *self = Files {
            last_id: self.last_id,
            ..Files::default()
        };
    }

    /// Appends the latest id and all files.
    pub fn append_to(&self, out: &mut Vec<u8>) {
        put_u64(out, self.last_id);
        put_u64(out, self.open.as_ref().map_or(0, |open| open.id.0));
        for (id, file) in self.after(StreamId::SPILLS) {
            put_u64(out, id.0);
            put_u32(out, file.number);
            put_u64(out, file.segments[0].count);
            put_u64(out, file.bytes());
        }
    }

    pub fn read(from: &mut Fields<'_>) -> Result<Files, Malformed> {
        let mut files = Files {
            last_id: from.u64()?,
            ..Files::default()
        };
        let open_id = StreamId(from.u64()?);
        let last_number = u32::try_from(files.last_id).map_err(|_| Malformed)?;
        let mut previous = StreamId::SPILLS;
        while !from.is_empty() {
            let id = StreamId(from.u64()?);
            let mut file = File::new(from.u32()?);
            file.segments[0].count = from.counter()?;
            file.segments[0].bytes = from.u64()?;
            let has_id = previous < id && id <= first_id_of(last_number);
            let has_size = (Entry::OVERHEAD_BYTES..u64::from(u32::MAX / 2)).contains(&file.bytes());
            let earlier = Arc::make_mut(&mut files.ids).insert(file.number, id);
            if !has_id || !has_size || earlier.is_some() {
                return Err(Malformed);
            }
            previous = id;
            files.bytes += file.bytes();
            if id == open_id {
                let written = Vec::new();
                files.open = Some(OpenFile { id, file, written });
            } else {
                files.insert_closed(id, file);
            }
        }
        Ok(files)
    }
}

fn memory_of(file: &File) -> u64 {
    FILE_MEMORY_BYTES.min(file.bytes() / BYTES_PER_MEMORY_BYTE)
}

impl Queues {
    /// The id of the latest shared file. It may be gone.
    pub fn last_spill_file(&self) -> StreamId {
        StreamId(StreamId::SPILLS.0 + self.spills.files.last_id)
    }

    /// The shared files with ids above `after`, ascending.
    pub fn spill_files(&self, after: StreamId) -> impl Iterator<Item = SpillFile> {
        let files = &self.spills.files;
        files.after(after).map(|(id, file)| SpillFile {
            id,
            bytes: file.bytes(),
            is_open: files.open.as_ref().is_some_and(|open| open.id == id),
        })
    }
}
