//! The progress of the connectors. One record moves a connector and appends its dead letters, so neither happens alone.
//!
//! Each stream of a connector has a reader at its position. So a stream that refuses keeps the unsent messages.

use std::{collections::BTreeMap, sync::Arc};

use super::super::fields::{Fields, Malformed, put_bytes, put_u64};
use super::super::{Effects, Frame, Message};
use super::{Entry, Reader, ReaderKey, StreamId, Streams};

/// How far a connector has come.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Progress {
    /// Rises with each rewind.
    pub generation: u64,
    /// The sequence number of the next message. An inbound connector keeps the short bookmark of its source here; 1: none.
    pub next: u64,
    /// `next` at the last batch that the target has confirmed. The messages from here to `next` need no write.
    pub confirmed: u64,
    /// The number of the oldest dead letter that was neither sent again nor discarded.
    pub next_dead_letter: u64,
    /// The messages that have reached the other side.
    pub sent: u64,
    /// The dead letters that were ever stored.
    pub dead_letters: u64,
    /// The messages that the stream dropped before they were sent.
    pub missed: u64,
}

impl Progress {
    pub(super) fn append_to(&self, out: &mut Vec<u8>) {
        let places = [
            self.generation,
            self.next,
            self.confirmed,
            self.next_dead_letter,
        ];
        let counts = [self.sent, self.dead_letters, self.missed];
        for number in places.into_iter().chain(counts) {
            put_u64(out, number);
        }
    }

    pub(super) fn read(from: &mut Fields<'_>) -> Result<Progress, Malformed> {
        Ok(Progress {
            generation: from.u64()?,
            next: from.u64()?,
            confirmed: from.u64()?,
            next_dead_letter: from.u64()?,
            sent: from.u64()?,
            dead_letters: from.u64()?,
            missed: from.u64()?,
        })
    }
}

/// The replicated state of one connector.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ConnectorState {
    /// The highest epoch of a runner that has begun.
    pub epoch: u64,
    /// Rises with each change of this state.
    pub revision: u64,
    /// How far the connector has come.
    pub progress: Progress,
    /// The positions of an inbound connector in its source. Only the runner reads these bytes.
    pub bookmarks: Option<Arc<[u8]>>,
    /// The name of its readers.
    reader: Box<str>,
    /// 0: none.
    stream: StreamId,
    /// 0: none yet.
    dead_letters: StreamId,
}

impl ConnectorState {
    pub(super) fn append_to(&self, out: &mut Vec<u8>) {
        put_u64(out, self.epoch);
        put_u64(out, self.revision);
        self.progress.append_to(out);
        put_bytes(out, self.reader.as_bytes());
        put_u64(out, self.stream.0);
        put_u64(out, self.dead_letters.0);
    }

    pub(super) fn read(from: &mut Fields<'_>) -> Result<ConnectorState, Malformed> {
        Ok(ConnectorState {
            epoch: from.u64()?,
            revision: from.u64()?,
            progress: Progress::read(from)?,
            bookmarks: None,
            reader: from.text()?.into(),
            stream: StreamId(from.u64()?),
            dead_letters: StreamId(from.u64()?),
        })
    }

    fn key(&self) -> ReaderKey<'_> {
        ReaderKey::Group {
            name: &self.reader,
            filter: "",
        }
    }
}

/// The `connectors` of [`StreamRecord::Connectors`](super::StreamRecord::Connectors): the first state of each.
pub fn encode_connectors<'a>(
    connectors: impl Iterator<Item = &'a raftmq_proto::v1::TableConnector>,
) -> Vec<u8> {
    let mut out = Vec::new();
    for (stored, connector) in connectors.filter_map(|it| Some((it, it.connector.as_ref()?))) {
        let state = ConnectorState {
            progress: Progress {
                generation: connector.generation,
                next: connector.start,
                confirmed: connector.start,
                next_dead_letter: connector.discard_before,
                ..Progress::default()
            },
            reader: super::name_for_connector(&connector.name).into(),
            stream: StreamId(stored.stream_id),
            dead_letters: StreamId(stored.dead_letters_id),
            ..ConnectorState::default()
        };
        put_u64(&mut out, stored.id);
        state.append_to(&mut out);
    }
    out
}

impl Streams {
    pub(super) fn define_connectors(
        &mut self,
        version: u64,
        encoded: &[u8],
    ) -> Result<(), Malformed> {
        let (mut from, mut defined) = (Fields(encoded), BTreeMap::new());
        while !from.is_empty() {
            defined.insert(from.u64()?, ConnectorState::read(&mut from)?);
        }
        if version < self.version {
            return Ok(());
        }
        // A new connector can have the name of a removed one, so the old readers go first.
        for (id, state) in std::mem::take(&mut self.connectors) {
            match defined.contains_key(&id) {
                true => _ = self.connectors.insert(id, state),
                false => _ = self.change(state.stream, |it| Some(it.readers.remove(state.key()))),
            }
        }
        for (id, wanted) in defined {
            let mut state = self
                .connectors
                .remove(&id)
                .unwrap_or_else(|| wanted.clone());
            let (before, first) = (state.progress, wanted.progress);
            let progress = &mut state.progress;
            if first.generation > progress.generation {
                progress.generation = first.generation;
                (progress.next, progress.confirmed) = (first.next, first.next);
            }
            progress.next_dead_letter = progress.next_dead_letter.max(first.next_dead_letter);
            state.revision += u64::from(state.progress != before);
            state.dead_letters = wanted.dead_letters;
            self.keep_connector(id, state);
        }
        Ok(())
    }

    pub(super) fn begin_connector(&mut self, id: u64, epoch: u64) {
        if let Some(state) = self.connectors.get_mut(&id).filter(|it| it.epoch <= epoch) {
            (state.epoch, state.revision) = (epoch, state.revision + 1);
        }
    }

    pub(super) fn set_bookmarks(&mut self, id: u64, revision: u64, bookmarks: &[u8]) {
        if let Some(state) = self.connectors.get_mut(&id)
            && state.revision == revision
        {
            state.bookmarks = Some(bookmarks.into());
        }
    }

    pub(super) fn advance_connector(
        &mut self,
        id: u64,
        revision: u64,
        progress: Progress,
        mut letters: &[u8],
        effects: &mut dyn Effects,
    ) -> Result<(), Malformed> {
        let known = self
            .connectors
            .get(&id)
            .filter(|it| it.revision == revision);
        let Some(mut state) = known.cloned() else {
            return Ok(());
        };
        while !letters.is_empty() {
            let (entry, size) = Entry::parse(state.dead_letters, letters)?.ok_or(Malformed)?;
            letters = &letters[size..];
            if let Some(stream) = self.all.get_mut(&state.dead_letters) {
                let (frame, at_ms) = (Frame::copy_of(entry.frame), entry.at_ms);
                stream.append(
                    state.dead_letters,
                    entry.user,
                    (&Message { frame, at_ms }, self.calendar_offset_ms),
                    self.rules,
                    effects,
                );
            }
        }
        (state.progress, state.revision) = (progress, revision + 1);
        self.keep_connector(id, state);
        Ok(())
    }

    /// Stores the state, and puts the readers at its positions.
    fn keep_connector(&mut self, id: u64, mut state: ConnectorState) {
        let next = match state.stream {
            StreamId(0) => state.progress.next.max(1),
            stream => self.place_reader(stream, state.key(), state.progress.next),
        };
        let letter = state.progress.next_dead_letter;
        state.progress.next_dead_letter =
            self.place_reader(state.dead_letters, state.key(), letter);
        state.progress.next = next;
        state.progress.confirmed = state.progress.confirmed.clamp(1, next);
        self.connectors.insert(id, state);
    }

    /// Returns the position, which never lies beyond the end. The limits on the readers of clients do not apply.
    fn place_reader(&mut self, id: StreamId, key: ReaderKey<'_>, next: u64) -> u64 {
        let placed = self.change(id, |stream| {
            let next = next.clamp(1, stream.next);
            if stream.readers.change(key, |it| it.move_to(next)).is_none() {
                stream.readers.insert(Reader::new(key, next, ""));
            }
            Some(next)
        });
        placed.unwrap_or(1)
    }
}
