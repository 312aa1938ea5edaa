//! Consecutive entries of one segment in memory, encoded as in the file.

use std::borrow::Cow;
use std::ops::{Deref, Range};

use bytes::Bytes;

use super::{ReadLimits, SegmentKey};
use crate::queues::Message;
use crate::streams::{Entry, Malformed};

/// The usual size of one write and of one read. A chunk with a large message is larger.
pub(super) const CHUNK_BYTES: usize = 128 << 10;
/// The estimated memory of a chunk without entries, with its places in lists.
const CHUNK_OVERHEAD_BYTES: usize = 256;

/// A message of a stream. It shares an allocation of about 128 KiB with its neighbours, so copy it to keep it long.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoredEntry {
    /// Its number in the stream.
    pub sequence: u64,
    /// When it arrived, in Unix milliseconds.
    pub at_ms: u64,
    /// The time in the file. It differs from `at_ms` after a repair of the times, which must change no id.
    pub written_ms: u64,
    /// The user name of the publisher; empty: none.
    pub user: UserName,
    /// The encoded publication.
    pub frame: Bytes,
}

/// A user name that needs no allocation of its own.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct UserName(Bytes);

impl Deref for UserName {
    type Target = str;

    fn deref(&self) -> &str {
        // The bytes always come from a `str`.
        str::from_utf8(&self.0).unwrap_or_default()
    }
}

impl From<&str> for UserName {
    fn from(name: &str) -> Self {
        Self(Bytes::copy_from_slice(name.as_bytes()))
    }
}

impl StoredEntry {
    /// Moves the message out of the allocation that it shares.
    pub fn detach(&mut self) {
        self.user = UserName::from(&*self.user);
        self.frame = Bytes::copy_from_slice(&self.frame);
    }
}

/// The entry that a reader looks for.
#[derive(Clone, Copy, Debug)]
pub(super) enum Wanted {
    Sequence(u64),
    /// The first entry at or after this time, in Unix milliseconds.
    Time(u64),
}

/// The place in a segment at which an entry begins.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Mark {
    pub(super) sequence: u64,
    pub(super) offset: u64,
    /// The time of the entry before it in the segment; 0: there is none.
    pub(super) previous_ms: u64,
}

impl Mark {
    pub(super) fn start_of(key: SegmentKey) -> Self {
        Self {
            sequence: key.first,
            offset: 0,
            previous_ms: 0,
        }
    }

    /// Whether the wanted entry begins here or later.
    pub(super) fn leads_to(&self, wanted: Wanted) -> bool {
        match wanted {
            Wanted::Sequence(sequence) => self.sequence <= sequence,
            Wanted::Time(at_ms) => self.previous_ms < at_ms,
        }
    }
}

/// Its entries are whole, and were encoded or verified by this process.
#[derive(Debug)]
pub(super) struct Chunk<B = Bytes> {
    pub(super) key: SegmentKey,
    pub(super) start: Mark,
    pub(super) end: Mark,
    /// The first entries, and usually all.
    pub(super) bytes: B,
    /// The other entries, each with its user name. They are encoded when they are written or read.
    shared: Vec<(Box<str>, Message)>,
    /// Where each entry ends, from the start of the chunk.
    ends: Vec<u32>,
}

impl Chunk<Vec<u8>> {
    pub(super) fn new(key: SegmentKey, start: Mark, bytes: Vec<u8>) -> Self {
        Self {
            key,
            start,
            end: start,
            bytes,
            shared: Vec::new(),
            ends: Vec::new(),
        }
    }

    pub(super) fn has_shared(&self) -> bool {
        !self.shared.is_empty()
    }

    /// Adds an entry without copying its frame. All later entries must be added so, too.
    pub(super) fn share(&mut self, user: &str, message: &Message) {
        self.shared.push((user.into(), message.clone()));
    }

    /// Counts the next `size` bytes as an entry.
    pub(super) fn accept(&mut self, size: u64, at_ms: u64) {
        self.end = Mark {
            sequence: self.end.sequence + 1,
            offset: self.end.offset + size,
            previous_ms: at_ms,
        };
        self.ends.push(self.size() as u32);
    }

    pub(super) fn seal(mut self) -> Chunk {
        self.bytes.truncate(self.size() as usize);
        self.ends.shrink_to_fit();
        Chunk {
            key: self.key,
            start: self.start,
            end: self.end,
            bytes: self.bytes.into_boxed_slice().into(),
            shared: self.shared,
            ends: self.ends,
        }
    }
}

impl<B: Deref<Target = [u8]>> Chunk<B> {
    /// The bytes of its entries.
    pub(super) fn size(&self) -> u64 {
        self.end.offset - self.start.offset
    }

    pub(super) fn memory_bytes(&self) -> u64 {
        self.size() + (CHUNK_OVERHEAD_BYTES + size_of_val(&self.ends[..])) as u64
    }

    pub(super) fn contains(&self, wanted: Wanted) -> bool {
        self.start.leads_to(wanted) && !self.end.leads_to(wanted)
    }

    /// The entry that begins at this offset of the file, if the chunk has it.
    pub(super) fn entry_at(&self, offset: u64) -> Option<Wanted> {
        let begin = offset
            .checked_sub(self.start.offset)
            .filter(|it| *it < self.size())?;
        let index = self.ends.partition_point(|end| u64::from(*end) <= begin);
        Some(Wanted::Sequence(self.start.sequence + index as u64))
    }

    /// All entries, as in the file.
    pub(super) fn encoded(&self) -> Cow<'_, [u8]> {
        match self.shared.is_empty() {
            true => Cow::Borrowed(&self.bytes),
            false => Cow::Owned(self.encode(0..self.ends.len())),
        }
    }

    /// A copy of the entries that [`Chunk::slice`] returns.
    pub(super) fn copy(&self, wanted: Wanted, limits: ReadLimits) -> Bytes {
        self.encode(self.part(wanted, limits)).into()
    }

    fn encode(&self, indexes: Range<usize>) -> Vec<u8> {
        let (begin, end) = (self.begin_of(indexes.start), self.begin_of(indexes.end));
        let mut bytes = Vec::with_capacity(end - begin);
        bytes.extend_from_slice(
            self.bytes
                .get(begin..end.min(self.bytes.len()))
                .unwrap_or_default(),
        );
        for index in indexes.start.max(self.first_shared())..indexes.end {
            let (user, message) = &self.shared[index - self.first_shared()];
            let entry = Entry {
                sequence: self.start.sequence + index as u64,
                at_ms: message.at_ms,
                user,
                frame: &message.frame,
            };
            entry.append_to(self.key.stream, &mut bytes);
        }
        bytes
    }

    /// The indexes of the entries from the wanted one on: as many as the limits allow, and at least one.
    fn part(&self, wanted: Wanted, limits: ReadLimits) -> Range<usize> {
        let skipped = match wanted {
            Wanted::Sequence(sequence) => (sequence - self.start.sequence) as usize,
            Wanted::Time(at_ms) => {
                let is_earlier = |index: &usize| self.time_of(*index).is_some_and(|it| it < at_ms);
                (0..self.ends.len() - 1).take_while(is_earlier).count()
            }
        };
        let (begin, ends) = (self.begin_of(skipped), &self.ends[skipped..]);
        let fitting = ends.partition_point(|end| *end as usize - begin <= limits.bytes);
        skipped..skipped + fitting.min(limits.messages).max(1)
    }

    fn time_of(&self, index: usize) -> Option<u64> {
        if let Some(at) = index.checked_sub(self.first_shared()) {
            return Some(self.shared[at].1.at_ms);
        }
        let entry = &self.bytes[self.begin_of(index)..self.ends[index] as usize];
        Some(Entry::of_verified(entry).ok()?.at_ms)
    }

    fn first_shared(&self) -> usize {
        self.ends.len() - self.shared.len()
    }

    fn begin_of(&self, index: usize) -> usize {
        index.checked_sub(1).map_or(0, |it| self.ends[it] as usize)
    }
}

impl Chunk {
    /// The entries from the wanted one on, which the chunk must contain: as many as the limits allow, and at least one.
    pub(super) fn slice(&self, wanted: Wanted, limits: ReadLimits) -> Bytes {
        match self.part(wanted, limits) {
            part if part.end > self.first_shared() => self.encode(part).into(),
            part => self
                .bytes
                .slice(self.begin_of(part.start)..self.begin_of(part.end)),
        }
    }
}

/// Appends the entries of a part of a chunk to `entries`.
pub(super) fn decode(part: &Bytes, entries: &mut Vec<StoredEntry>) -> Result<(), Malformed> {
    let mut rest = &part[..];
    while let Some(size) = Entry::stated_bytes(rest)? {
        let (whole, later) = rest.split_at_checked(size).ok_or(Malformed)?;
        let entry = Entry::of_verified(whole)?;
        entries.push(StoredEntry {
            sequence: entry.sequence,
            at_ms: entry.at_ms,
            written_ms: entry.at_ms,
            user: UserName(part.slice_ref(entry.user.as_bytes())),
            frame: part.slice_ref(entry.frame),
        });
        rest = later;
    }
    Ok(())
}
