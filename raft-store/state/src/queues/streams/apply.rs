//! The effect of each record of the streams.

use std::collections::BTreeMap;
use std::ops::Range;

use super::super::fields::{Fields, Malformed};
use super::super::messages::Slot;
use super::super::{Claim, Effects, Frame, Message, Queues, SessionId};
use super::{
    Applicant, BridgeLetters, Entry, GroupChange, Limits, Members, Reader, ReaderKey, SEQUENCE_MAX,
    Stream, StreamId, StreamRecord, Streams, When,
};
use crate::rules;

impl Streams {
    /// `None` if the stream has ended. One that is newer than the definitions is created.
    fn created(&mut self, id: StreamId) -> Option<&mut Stream> {
        match id.0 > self.version {
            true => Some(self.all.entry(id).or_insert_with(|| {
                Stream::with_salt(self.salt, self.rules.folds_message_ids().then_some(1))
            })),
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
    fn change_reader(
        &mut self,
        (id, key): (StreamId, ReaderKey<'_>),
        effects: &mut dyn Effects,
        change: impl FnOnce(&mut Stream) -> Option<bool>,
    ) {
        if self.change(id, change) == Some(true) {
            effects.reader_changed(id, key);
        }
    }

    fn change_bridge_letters(
        &mut self,
        id: StreamId,
        key: ReaderKey<'_>,
        change: impl FnOnce(&mut BridgeLetters),
    ) {
        if !rules::has_bridge_letters(self.salt) {
            return;
        }
        let gives_way = self.rules.drops_bridge_letters();
        self.change(id, |stream| {
            stream.readers.change(key, |reader| {
                let letters = reader.bridge_letters.get_or_insert_default();
                letters.are_kept = stream.limits.refuses && !gives_way;
                change(letters);
            })
        });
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
            let stream = self.all.entry(id).or_insert_with(|| {
                Stream::with_salt(self.salt, self.rules.folds_message_ids().then_some(1))
            });
            stream.limits = limits;
            stream.make_space(id, self.rules, effects);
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
        let offset_ms = self.calendar_offset_ms;
        let rules = self.rules;
        let Some(stream) = self.created(id) else {
            return Ok(());
        };
        while !entries.is_empty() {
            let (entry, size) = Entry::parse(id, entries)?.ok_or(Malformed)?;
            entries = &entries[size..];
            if (stream.next..=SEQUENCE_MAX).contains(&entry.sequence) {
                stream.skip_to(id, entry.sequence, effects);
                // An entry has the time of the calendar, and can be older than the steady time can tell.
                let at_ms = entry
                    .at_ms
                    .saturating_add_signed(offset_ms.saturating_neg());
                let offset_ms = entry.at_ms.wrapping_sub(at_ms).cast_signed();
                let frame = Frame::copy_of(entry.frame);
                stream.append(
                    id,
                    entry.user,
                    (&Message { frame, at_ms }, offset_ms),
                    rules,
                    effects,
                );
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
        moved.unwrap_or_else(|| self.readers.insert(Reader::new(key, next, start)))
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
        let message = (self.messages.get(slot), self.streams.calendar_offset_ms);
        let rules = self.streams.rules;
        if let Some(stream) = self.streams.created(id) {
            stream.append(id, user, message, rules, effects);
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
            StreamRecord::Retimed { at_ms } => {
                let latest_ms = at_ms.saturating_add_signed(self.streams.calendar_offset_ms);
                for (id, stream) in &mut self.streams.all {
                    if stream.retime(at_ms, latest_ms) {
                        effects.stream_retimed(*id, latest_ms);
                    }
                }
            }
            StreamRecord::Calendar { offset_ms } => {
                if std::mem::replace(&mut self.streams.calendar_offset_ms, offset_ms) != offset_ms {
                    self.streams.all.values_mut().for_each(Stream::end_segment);
                }
            }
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
            StreamRecord::ConnectorBookmarked {
                connector,
                revision,
                bookmarks,
            } => self.streams.set_bookmarks(connector, revision, bookmarks),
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
            } => self.set_reader((stream, reader), (next, start, when), None, effects),
            StreamRecord::Joined {
                reader: ReaderKey::Session { .. },
                ..
            } => {}
            StreamRecord::Joined {
                stream,
                reader,
                next,
                start,
                applicant,
            } => self.set_reader(
                (stream, reader),
                (next, start, When::New),
                Some(applicant),
                effects,
            ),
            StreamRecord::StandingSet {
                stream,
                reader,
                standing,
            } => _ = self.streams.set_standing(stream, reader, standing),
            StreamRecord::Budgeted => self.streams.rules.is_budgeted = true,
            StreamRecord::ReaderEnded { stream, reader } => {
                (self.streams).change_reader((stream, reader), effects, |it| {
                    Some(it.readers.remove(reader))
                });
            }
            StreamRecord::Fed {
                claim,
                stream,
                filter,
                from,
                next,
                deliveries,
                positions,
            } => {
                self.feed(
                    claim,
                    (stream, filter),
                    from..next,
                    (deliveries, positions),
                    effects,
                )?;
            }
            StreamRecord::Taken { claim, .. }
            | StreamRecord::GapPassed { claim, .. }
            | StreamRecord::Group {
                change:
                    GroupChange::TakenInOrder {
                        taker: super::Taker { claim, .. },
                        ..
                    },
                ..
            } if self.is_replaced(claim) => {}
            StreamRecord::GapPassed {
                claim: Claim { session, .. },
                stream,
                filter,
                next,
                gap,
            } => {
                let key = ReaderKey::Session { session, filter };
                self.streams.change(stream, |stream| {
                    stream.reader(key).filter(|reader| reader.next() == next)?;
                    stream
                        .readers
                        .change(key, |reader| reader.pending_gap = gap)
                });
            }
            StreamRecord::Taken {
                stream,
                reader,
                claim,
                count,
            } => self.change_group((stream, reader), effects, |group, available, most| {
                group.take(claim, count, available, most)
            }),
            StreamRecord::Finished {
                stream,
                reader,
                first,
                last,
            } => self.change_group((stream, reader), effects, |group, _, most| {
                group.finish(first, last, most)
            }),
            StreamRecord::Missed {
                stream,
                reader,
                first,
                last,
            } => self.change_group((stream, reader), effects, |group, _, most| {
                group.miss(first, last, most)
            }),
            StreamRecord::Returned {
                stream,
                reader,
                claim,
            } => {
                let counts_attempts = self.has_group_rules();
                self.change_group((stream, reader), effects, |group, _, _| {
                    if counts_attempts {
                        group.note_return(claim);
                    }
                    group.give_back(claim)
                });
            }
            StreamRecord::Limited {
                reader: ReaderKey::Session { .. },
                ..
            }
            | StreamRecord::Group {
                reader: ReaderKey::Session { .. },
                ..
            } => {}
            StreamRecord::Group {
                stream,
                reader,
                change,
            } => self.change_group((stream, reader), effects, |group, available, most| {
                group.change(change, available, most)
            }),
            StreamRecord::Limited {
                stream,
                reader,
                deliveries_max,
                dead_letters,
            } => self.change_group((stream, reader), effects, |group, _, _| {
                group.limit(deliveries_max, dead_letters.as_chunks().0);
                true
            }),
            StreamRecord::Extended { stream, bytes } => {
                if let Some(stream) = self.streams.all.get_mut(&stream) {
                    stream.extension_bytes = bytes;
                }
            }
            StreamRecord::Salted { salt } => {
                self.streams.salt = salt.max(1);
                for stream in self.streams.all.values_mut() {
                    stream
                        .salts
                        .renew(self.streams.salt, stream.first(), stream.next);
                }
            }
            StreamRecord::BridgeLetters {
                stream,
                reader,
                added,
                removed,
                executed,
            } => self
                .streams
                .change_bridge_letters(stream, reader, |letters| {
                    letters.change(added, removed, executed)
                }),
            StreamRecord::LettersOrdered {
                stream,
                reader: reader @ ReaderKey::Session { .. },
                order,
            } => self
                .streams
                .change_bridge_letters(stream, reader, |letters| letters.order(order)),
            StreamRecord::LettersOrdered {
                stream,
                reader,
                order,
            } => self.change_group((stream, reader), effects, |group, _, _| {
                match order {
                    super::LetterOrder::Resend => group.resend_dead_letters(),
                    super::LetterOrder::Discard => group.discard_dead_letters(),
                    super::LetterOrder::Skip => {}
                }
                true
            }),
        }
        Ok(())
    }

    fn is_replaced(&self, claim: Claim) -> bool {
        self.queue(claim.session)
            .is_some_and(|queue| queue.epoch() > claim.epoch)
    }

    /// Creates a reader, or moves it as `when` says. An applicant joins the group, if that takes it.
    fn set_reader(
        &mut self,
        (id, key): (StreamId, ReaderKey<'_>),
        (next, start, when): (u64, &str, When),
        applicant: Option<Applicant<'_>>,
        effects: &mut dyn Effects,
    ) {
        self.streams.created(id);
        let checked = self
            .stream(id)
            .map(|it| self.check_reader(it, key, applicant));
        if checked != Some(Ok(())) {
            return;
        }
        let lists_users = rules::lists_group_users(self.streams.salt);
        self.streams.change_reader((id, key), effects, |stream| {
            let has_moved = stream.set_reader(key, next, start, when);
            if let Some(applicant) = applicant {
                let mut members = Members::with(stream.reader(key)?.members(), applicant);
                if lists_users {
                    members.list(applicant.likeness);
                }
                stream.readers.set_members(key, members);
            }
            Some(has_moved)
        });
    }

    /// Changes a group. The closure gets the stream's numbers and the limit on spans, and returns whether to report it.
    fn change_group(
        &mut self,
        (id, key): (StreamId, ReaderKey<'_>),
        effects: &mut dyn Effects,
        change: impl FnOnce(&mut Reader, Range<u64>, usize) -> bool,
    ) {
        let most = self.stream(id).map_or(0, |it| self.spans_max(it));
        self.streams.change_reader((id, key), effects, |it| {
            let available = it.first()..it.next;
            it.readers
                .change(key, |group| change(group, available, most))
        });
    }
}
