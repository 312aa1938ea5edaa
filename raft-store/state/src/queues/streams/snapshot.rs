//! The streams as items of the snapshot: their version, then each stream, followed by its readers, then the connectors.

use std::io;

use super::super::fields::{Fields, Malformed, put_bytes, put_u64};
use super::{
    BridgeLetters, ConnectorState, Limits, Members, Reader, ReaderKey, Salts, Segment, Standing,
    Stream, StreamId, Streams,
};

const VERSION: u8 = 1;
const STREAM: u8 = 2;
const READER: u8 = 3;
const CONNECTOR: u8 = 4;
/// These two stand only where an offset is not 0.
const CALENDAR: u8 = 5;
const SEGMENT_OFFSETS: u8 = 6;
/// Follows a group that has a limit on deliveries, or dead letters.
const DELIVERY_LIMIT: u8 = 7;
const BUDGETED: u8 = 8;
/// Follows a group that knows its members.
const MEMBERS: u8 = 9;
const SALT: u8 = 10;
/// Follows a stream.
const STREAM_SALTS: u8 = 11;
/// Follows the reader of a bridge.
const BRIDGE_LETTERS: u8 = 12;
/// Follows the reader of a session.
const PENDING_GAP: u8 = 13;
/// Follows a reader with [`Standing::Suspended`].
const SUSPENDED: u8 = 14;
/// Follows a stream that may exceed its limit.
const EXTENSION: u8 = 15;
/// Follows a group that has rules, refusals, or notes on its jobs.
const GROUP_NOTES: u8 = 16;
/// Follows a stream and its salts.
const FOLDED_IDS: u8 = 50;
/// Follows an inbound connector.
const BOOKMARKS: u8 = 60;

impl Streams {
    /// Passes each item to `write`.
    pub(in crate::queues) fn write_items(
        &self,
        mut write: impl FnMut(&[u8]) -> io::Result<()>,
    ) -> io::Result<()> {
        let mut bytes = Vec::new();
        let mut item = |tag: u8, fill: &dyn Fn(&mut Vec<u8>)| {
            bytes.clear();
            bytes.push(tag);
            fill(&mut bytes);
            write(&bytes)
        };
        item(VERSION, &|out| put_u64(out, self.version))?;
        if self.rules.is_budgeted {
            item(BUDGETED, &|_| {})?;
        }
        if self.salt != 0 {
            item(SALT, &|out| put_u64(out, self.salt))?;
        }
        if self.calendar_offset_ms != 0 {
            item(CALENDAR, &|out| {
                put_u64(out, self.calendar_offset_ms.cast_unsigned())
            })?;
        }
        for (id, stream) in &self.all {
            item(STREAM, &|out| put_stream(out, *id, stream))?;
            if !stream.salts.is_empty() {
                item(STREAM_SALTS, &|out| stream.salts.append_to(out))?;
            }
            if let Some(first) = stream.salts.folded_from {
                item(FOLDED_IDS, &|out| put_u64(out, first))?;
            }
            if stream.extension_bytes > 0 {
                item(EXTENSION, &|out| put_u64(out, stream.extension_bytes))?;
            }
            if stream.has_offsets() {
                item(SEGMENT_OFFSETS, &|out| {
                    for segment in &stream.segments {
                        put_u64(out, segment.offset_ms.cast_unsigned());
                    }
                })?;
            }
            for reader in stream.readers.iter() {
                item(READER, &|out| reader.append_to(out))?;
                if reader.has_limit_or_letters() {
                    item(DELIVERY_LIMIT, &|out| {
                        reader.key().append_to(out);
                        reader.append_limit_to(out);
                    })?;
                }
                if reader.has_notes() {
                    item(GROUP_NOTES, &|out| {
                        reader.key().append_to(out);
                        reader.append_notes_to(out);
                    })?;
                }
                if let Some(letters) = reader.bridge_letters() {
                    item(BRIDGE_LETTERS, &|out| {
                        reader.key().append_to(out);
                        letters.append_to(out);
                    })?;
                }
                if reader.standing == Standing::Suspended {
                    item(SUSPENDED, &|out| reader.key().append_to(out))?;
                }
                if reader.pending_gap > 0 {
                    item(PENDING_GAP, &|out| {
                        reader.key().append_to(out);
                        put_u64(out, reader.pending_gap);
                    })?;
                }
                if let Some(members) = reader.members() {
                    item(MEMBERS, &|out| {
                        reader.key().append_to(out);
                        members.append_to(out);
                    })?;
                }
            }
        }
        for (id, state) in &self.connectors {
            item(CONNECTOR, &|out| {
                put_u64(out, *id);
                state.append_to(out);
            })?;
            if let Some(bookmarks) = &state.bookmarks {
                item(BOOKMARKS, &|out| put_bytes(out, bookmarks))?;
            }
        }
        Ok(())
    }

    pub(in crate::queues) fn read_item(&mut self, from: &mut Fields<'_>) -> Result<(), Malformed> {
        match from.u8()? {
            VERSION => self.version = from.u64()?,
            STREAM => {
                let id = StreamId(from.u64()?);
                if self
                    .all
                    .last_key_value()
                    .is_some_and(|(previous, _)| *previous >= id)
                {
                    return Err(Malformed);
                }
                self.all.insert(id, read_stream(from)?);
            }
            CALENDAR => self.calendar_offset_ms = from.u64()?.cast_signed(),
            SEGMENT_OFFSETS => {
                let stream = self.all.values_mut().next_back().ok_or(Malformed)?;
                for segment in &mut stream.segments {
                    segment.offset_ms = from.u64()?.cast_signed();
                }
            }
            READER => {
                let stream = self.all.values_mut().next_back().ok_or(Malformed)?;
                let reader = Reader::read(from)?;
                self.readers_bytes += reader.bytes();
                if !(1..=stream.next).contains(&reader.next()) || !stream.readers.insert(reader) {
                    return Err(Malformed);
                }
            }
            DELIVERY_LIMIT => {
                let stream = self.all.values_mut().next_back().ok_or(Malformed)?;
                let (key, before) = (ReaderKey::read(from)?, stream.readers_bytes());
                let read = stream.readers.change(key, |group| group.read_limit(from));
                read.ok_or(Malformed)??;
                self.readers_bytes = self.readers_bytes - before + stream.readers_bytes();
            }
            GROUP_NOTES => {
                let id = *self.all.keys().next_back().ok_or(Malformed)?;
                let key = ReaderKey::read(from)?;
                let read = self.change(id, |stream| {
                    stream.readers.change(key, |group| group.read_notes(from))
                });
                read.ok_or(Malformed)??;
            }
            PENDING_GAP => {
                let stream = self.all.values_mut().next_back().ok_or(Malformed)?;
                let key = ReaderKey::read(from)?;
                let gap = from.u64()?;
                stream
                    .readers
                    .change(key, |reader| reader.pending_gap = gap)
                    .ok_or(Malformed)?;
            }
            SUSPENDED => {
                let id = *self.all.keys().next_back().ok_or(Malformed)?;
                self.set_standing(id, ReaderKey::read(from)?, Standing::Suspended)
                    .ok_or(Malformed)?;
            }
            BUDGETED => self.rules.is_budgeted = true,
            SALT => self.salt = from.u64()?,
            STREAM_SALTS => {
                self.all.values_mut().next_back().ok_or(Malformed)?.salts = Salts::read(from)?
            }
            EXTENSION => {
                let stream = self.all.values_mut().next_back().ok_or(Malformed)?;
                stream.extension_bytes = from.u64()?;
            }
            FOLDED_IDS => {
                let stream = self.all.values_mut().next_back().ok_or(Malformed)?;
                stream.salts.folded_from = Some(from.u64()?);
            }
            BRIDGE_LETTERS => {
                let id = *self.all.keys().next_back().ok_or(Malformed)?;
                let key = ReaderKey::read(from)?;
                let letters = Some(Box::new(BridgeLetters::read(from)?));
                let set = self.change(id, |stream| {
                    stream
                        .readers
                        .change(key, |reader| reader.bridge_letters = letters)
                });
                set.ok_or(Malformed)?;
            }
            MEMBERS => {
                let id = *self.all.keys().next_back().ok_or(Malformed)?;
                let (key, members) = (ReaderKey::read(from)?, Members::read(from)?);
                let set = self.change(id, |stream| {
                    stream.reader(key).filter(|it| it.members().is_none())?;
                    stream.readers.set_members(key, members);
                    Some(())
                });
                set.ok_or(Malformed)?;
            }
            BOOKMARKS => {
                let state = self.connectors.values_mut().next_back().ok_or(Malformed)?;
                state.bookmarks = Some(from.bytes()?.into());
            }
            CONNECTOR => {
                _ = self
                    .connectors
                    .insert(from.u64()?, ConnectorState::read(from)?)
            }
            _ => return Err(Malformed),
        }
        Ok(())
    }
}

fn put_stream(out: &mut Vec<u8>, id: StreamId, stream: &Stream) {
    put_u64(out, id.0);
    stream.limits.append_to(out);
    for number in [stream.first(), stream.last_ms, stream.lost_unread] {
        put_u64(out, number);
    }
    for segment in &stream.segments {
        for number in [
            segment.count,
            segment.bytes,
            segment.first_ms,
            segment.last_ms,
        ] {
            put_u64(out, number);
        }
    }
}

/// Refuses zero, and a sum so high that counting on could overflow.
fn add(sum: u64, more: u64) -> Result<u64, Malformed> {
    let sum = sum
        .checked_add(more)
        .filter(|sum| more > 0 && *sum <= u64::MAX / 2);
    sum.ok_or(Malformed)
}

fn read_stream(from: &mut Fields<'_>) -> Result<Stream, Malformed> {
    let mut stream = Stream {
        limits: Limits::read(from)?,
        next: add(0, from.u64()?)?,
        last_ms: from.u64()?,
        lost_unread: from.u64()?,
        ..Stream::default()
    };
    if stream.lost_unread >= stream.next {
        return Err(Malformed);
    }
    while !from.is_empty() {
        let segment = Segment {
            first: stream.next,
            count: from.u64()?,
            bytes: from.u64()?,
            first_ms: from.u64()?,
            last_ms: from.u64()?,
            offset_ms: 0,
        };
        let previous_ms = stream
            .segments
            .back()
            .map_or(0, |previous| previous.last_ms);
        if ![
            previous_ms,
            segment.first_ms,
            segment.last_ms,
            stream.last_ms,
        ]
        .is_sorted()
        {
            return Err(Malformed);
        }
        stream.next = add(stream.next, segment.count)?;
        stream.bytes = add(stream.bytes, segment.bytes)?;
        stream.segments.push_back(segment);
    }
    Ok(stream)
}
