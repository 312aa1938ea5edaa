//! The effect of each record of the streams.

use std::collections::BTreeMap;
use std::ops::Range;

use super::super::messages::Slot;
use super::super::reader::{Malformed, Reader as Fields};
use super::super::{Claim, Effects, Frame, ImportedDelivery, Message, Options, Queues, SessionId};
use super::reader::spans_max;
use super::{
    Entry, Limits, Reader, ReaderKey, SEQUENCE_MAX, Stream, StreamId, StreamRecord, Streams, When,
};

impl Streams {
    /// `None` if the stream has ended. One that is newer than the definitions is created.
    fn created(&mut self, id: StreamId) -> Option<&mut Stream> {
        match id.0 > self.version {
            true => Some(self.all.entry(id).or_default()),
            false => self.all.get_mut(&id),
        }
    }

    /// Changes the readers of a stream, and keeps the sum of their memory right.
    pub(super) fn change<T>(
        &mut self,
        id: StreamId,
        change: impl FnOnce(&mut Stream) -> Option<T>,
    ) -> Option<T> {
        let stream = self.all.get_mut(&id)?;
        let before = stream.readers_bytes();
        let result = change(stream);
        self.readers_bytes = self.readers_bytes - before + stream.readers_bytes();
        result
    }

    /// Like `change`. Reports the change if the closure returns `Some(true)`.
    fn change_group(
        &mut self,
        id: StreamId,
        effects: &mut dyn Effects,
        change: impl FnOnce(&mut Stream) -> Option<bool>,
    ) {
        if self.change(id, change) == Some(true) {
            effects.group_changed(id);
        }
    }

    pub(in crate::queues) fn end_session(&mut self, session: SessionId) {
        for stream in self.all.values_mut() {
            self.readers_bytes -= stream.readers_bytes();
            stream.readers.remove_session(session);
            self.readers_bytes += stream.readers_bytes();
        }
    }

    fn define(
        &mut self,
        version: u64,
        encoded: &[u8],
        effects: &mut dyn Effects,
    ) -> Result<(), Malformed> {
        let (mut from, mut defined) = (Fields(encoded), BTreeMap::new());
        while !from.is_empty() {
            defined.insert(StreamId(from.u64()?), Limits::read(&mut from)?);
        }
        if version < self.version {
            return Ok(());
        }
        self.version = version;
        self.all.retain(|id, stream| {
            let stays = id.0 > version || defined.contains_key(id);
            if !stays {
                self.readers_bytes -= stream.readers_bytes();
                effects.stream_dropped(*id, u64::MAX);
            }
            stays
        });
        for (id, limits) in defined {
            let stream = self.all.entry(id).or_default();
            stream.limits = limits;
            stream.make_space(id, effects);
        }
        Ok(())
    }

    fn trim(&mut self, id: StreamId, before: u64, effects: &mut dyn Effects) {
        if let Some(stream) = self.all.get_mut(&id) {
            stream.trim(id, before, effects);
        }
    }

    fn restore(
        &mut self,
        id: StreamId,
        next: u64,
        mut entries: &[u8],
        effects: &mut dyn Effects,
    ) -> Result<(), Malformed> {
        let Some(stream) = self.created(id) else {
            return Ok(());
        };
        while !entries.is_empty() {
            let (entry, size) = Entry::parse(id, entries)?.ok_or(Malformed)?;
            entries = &entries[size..];
            if (stream.next..=SEQUENCE_MAX).contains(&entry.sequence) {
                stream.skip_to(id, entry.sequence, effects);
                let (frame, at_ms) = (Frame::copy_of(entry.frame), entry.at_ms);
                stream.append(id, entry.user, &Message { frame, at_ms }, effects);
            }
        }
        stream.skip_to(id, next.min(SEQUENCE_MAX), effects);
        Ok(())
    }
}

impl Stream {
    /// Returns whether the reader was created or moved.
    fn set_reader(&mut self, key: ReaderKey<'_>, next: u64, start: &str, when: When) -> bool {
        let next = next.clamp(1, self.next);
        let moved = self.readers.change(key, |reader| {
            let has_new_start =
                when == When::StartDiffers && !start.is_empty() && start != reader.start();
            if has_new_start {
                reader.start = start.into();
            }
            let moves = has_new_start || when == When::Always;
            if moves {
                reader.move_to(next);
            }
            moves
        });
        moved.unwrap_or_else(|| {
            self.readers.has_room_for(key) && self.readers.insert(Reader::new(key, next, start))
        })
    }
}

impl Queues {
    #[inline(never)]
    pub(in crate::queues) fn capture(
        &mut self,
        id: StreamId,
        user: &str,
        slot: Slot,
        effects: &mut dyn Effects,
    ) {
        if let Some(stream) = self.streams.created(id) {
            stream.append(id, user, self.messages.get(slot), effects);
        }
    }

    #[inline(never)]
    pub(in crate::queues) fn apply_to_streams(
        &mut self,
        record: StreamRecord<'_>,
        effects: &mut dyn Effects,
    ) -> Result<(), Malformed> {
        match record {
            StreamRecord::Defined { version, streams } => {
                self.streams.define(version, streams, effects)?
            }
            StreamRecord::Trimmed { stream, before } => self.streams.trim(stream, before, effects),
            StreamRecord::Emptied { stream } => self.streams.trim(stream, u64::MAX, effects),
            StreamRecord::Restored {
                stream,
                next,
                entries,
            } => self.streams.restore(stream, next, entries, effects)?,
            StreamRecord::Connectors {
                version,
                connectors,
            } => self.streams.define_connectors(version, connectors)?,
            StreamRecord::ConnectorBegun { connector, epoch } => {
                self.streams.begin_connector(connector, epoch)
            }
            StreamRecord::ConnectorAdvanced {
                connector,
                revision,
                progress,
                dead_letters,
            } => self.streams.advance_connector(
                connector,
                revision,
                progress,
                dead_letters,
                effects,
            )?,
            // No record would ever end the reader of a session that has ended.
            StreamRecord::ReaderSet {
                reader: ReaderKey::Session { session, .. },
                ..
            } if self.queue(session).is_none() => {}
            StreamRecord::ReaderSet {
                stream,
                reader,
                next,
                start,
                when,
            } => {
                self.streams.created(stream);
                self.streams.change_group(stream, effects, |it| {
                    Some(it.set_reader(reader, next, start, when))
                });
            }
            StreamRecord::ReaderEnded { stream, reader } => {
                self.streams
                    .change_group(stream, effects, |it| Some(it.readers.remove(reader)));
            }
            StreamRecord::Fed {
                claim,
                stream,
                filter,
                from,
                next,
                deliveries,
            } => {
                self.feed(claim, stream, filter, from..next, deliveries, effects)?;
            }
            StreamRecord::Taken { claim, .. } if self.is_replaced(claim) => {}
            StreamRecord::Taken {
                stream,
                reader,
                claim,
                count,
            } => self.streams.change_group(stream, effects, |it| {
                let (available, most) = (it.first()..it.next, spans_max(it));
                it.readers
                    .change(reader, |group| group.take(claim, count, available, most))
            }),
            StreamRecord::Finished {
                stream,
                reader,
                first,
                last,
            } => self.streams.change_group(stream, effects, |it| {
                let most = spans_max(it);
                it.readers
                    .change(reader, |group| group.finish(first, last, most))
            }),
            StreamRecord::Missed {
                stream,
                reader,
                first,
                last,
            } => self.streams.change_group(stream, effects, |it| {
                let most = spans_max(it);
                it.readers
                    .change(reader, |group| group.miss(first, last, most))
            }),
            StreamRecord::Returned {
                stream,
                reader,
                claim,
            } => self.streams.change_group(stream, effects, |it| {
                it.readers.change(reader, |group| group.give_back(claim))
            }),
        }
        Ok(())
    }

    fn is_replaced(&self, claim: Claim) -> bool {
        self.queue(claim.session)
            .is_some_and(|queue| queue.epoch() > claim.epoch)
    }

    fn feed(
        &mut self,
        claim: Claim,
        id: StreamId,
        filter: &str,
        numbers: Range<u64>,
        deliveries: &[u8],
        effects: &mut dyn Effects,
    ) -> Result<(), Malformed> {
        let (mut from, mut all) = (Fields(deliveries), Vec::new());
        while !from.is_empty() {
            all.push(ImportedDelivery::read(&mut from)?);
        }
        let session = claim.session;
        let Some(queue) = self
            .sessions
            .get_mut(&session)
            .filter(|queue| queue.epoch() == claim.epoch)
        else {
            return Ok(());
        };
        let has_moved = self.streams.change(id, |stream| {
            let (key, first) = (ReaderKey::Session { session, filter }, stream.first());
            let is_next = stream.reader(key)?.next() == numbers.start;
            if !is_next || !(numbers.start..=stream.next).contains(&numbers.end) {
                return None;
            }
            stream.readers.change(key, |reader| {
                reader.feed(numbers.end, all.len() as u64, first)
            })
        });
        if has_moved.is_none() && !filter.is_empty() {
            return Ok(());
        }
        for fed in &all {
            // No other member may get the delivery when the session ends.
            let options = Options {
                group: "",
                ..fed.options
            };
            let slot = self.messages.insert(fed.frame, fed.at_ms);
            let delivery = self.messages.delivery(slot, options);
            self.messages.release(slot);
            self.sums
                .change(queue, |queue| queue.push_fed(delivery, &self.messages));
            effects.queued(queue, self.messages.get(slot), options);
        }
        queue.assign_ids(self.id_space);
        if queue.is_connected() {
            effects.sendable(session, queue);
        }
        Ok(())
    }
}
