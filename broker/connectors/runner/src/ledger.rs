//! A runner's access to the replicated progress of its connector.
//!
//! Each record names the revision that it changes. So a runner that was replaced, rewound or restarted changes nothing,
//! however late its record arrives.

use crate::{
    Connector, DeadLetter, LastError,
    stored::{DEAD_LETTER_BYTES, limits_of},
};
use raftmq_connector_api::{Bookmarks, Position};
use raftmq_engine::{
    Engine,
    streams::{StreamError, push_definitions},
};
use raftmq_store::{
    queues::{Record, Records},
    streams::{ConnectorState, Progress, Stream, StreamId, StreamRecord},
};
use raftmq_telemetry::clock::steady_ms;
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// See [`is_full`].
const FEW_LETTERS: u64 = 1_000;

/// Why a ledger cannot be used any longer.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LedgerError {
    /// Another runner has begun, or an operator has moved or removed the connector.
    #[error("the connector was taken over, moved or removed")]
    Superseded,
    /// The cluster did not confirm the record. It may have taken effect.
    #[error("{0}")]
    Unavailable(String),
}

impl From<StreamError> for LedgerError {
    fn from(error: StreamError) -> LedgerError {
        LedgerError::Unavailable(error.to_string())
    }
}

/// The cluster's record of an inbound connector's source. It is stored as JSON, so a field is never renamed.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct SourceState {
    pub bookmarks: Bookmarks,
    /// The latest loss of a position, for the doctor.
    pub last_break: Option<LastError>,
}

impl SourceState {
    pub fn of(state: &ConnectorState) -> Result<SourceState, LedgerError> {
        let read = state.bookmarks.as_deref().map(serde_json::from_slice);
        Ok(read.transpose()?.unwrap_or_default())
    }
}

impl From<serde_json::Error> for LedgerError {
    fn from(error: serde_json::Error) -> LedgerError {
        LedgerError::Unavailable(format!("the connector's bookmarks are unusable: {error}"))
    }
}

/// The progress of one connector, for one connection to its target. After an error or a dropped call, begin anew.
pub struct Ledger {
    engine: Arc<Engine>,
    id: u64,
    start: u64,
    dead_letters: StreamId,
    max_bytes: u64,
    state: ConnectorState,
}

impl Ledger {
    /// Supersedes all earlier ledgers, and reads the progress. Call it before opening the target.
    ///
    /// # Errors
    /// [`LedgerError`].
    pub async fn begin(engine: Arc<Engine>, connector: &Connector) -> Result<Ledger, LedgerError> {
        let (id, epoch, mut records) = (connector.id, connector.epoch, Records::default());
        let store = &engine.store;
        push_definitions(&store.queues().read(), &store.table().read(), &mut records);
        records.push(&Record::Stream(StreamRecord::ConnectorBegun {
            connector: id,
            epoch,
        }));
        engine.streams().propose(records).await?;
        let state = engine.store.queues().read().connector(id).cloned();
        let state =
            state.filter(|it| it.epoch == epoch && it.progress.generation == connector.generation);
        let (state, dead_letters) = state
            .zip(connector.dead_letters)
            .ok_or(LedgerError::Superseded)?;
        Ok(Ledger {
            engine,
            id,
            start: connector.start,
            dead_letters,
            max_bytes: limits_of(&connector.definition).max_bytes,
            state,
        })
    }

    /// The progress that the cluster has stored.
    pub fn progress(&self) -> Progress {
        self.state.progress
    }

    pub(crate) fn source(&self) -> Result<SourceState, LedgerError> {
        SourceState::of(&self.state)
    }

    /// The position at which to continue with a sink that has `stored`. Below [`Progress::confirmed`], the target has
    /// forgotten batches.
    pub fn resume_at(&self, stored: Option<Position>) -> Position {
        resumed(self.progress(), self.start, stored)
    }

    /// Whether a further dead letter may be stored. One letter of any size fits a stream that is not full.
    pub fn has_room(&self) -> bool {
        let log = self.engine.store.queues();
        let first = self.state.progress.next_dead_letter;
        !log.lacks_disk_space_for_streams()
            && !log
                .read()
                .stream(self.dead_letters)
                .is_some_and(|letters| is_full(letters, first, self.max_bytes))
    }

    /// Stores the progress and appends the letters, in one step. The caller counts the new ones in the progress.
    ///
    /// # Errors
    /// [`LedgerError`].
    pub(crate) async fn advance(
        &mut self,
        mut progress: Progress,
        source: Option<SourceState>,
        letters: &[DeadLetter<'_>],
    ) -> Result<(), LedgerError> {
        progress.confirmed = progress.confirmed.min(progress.next).max(1);
        let (mut encoded, mut records) = (Vec::new(), Records::default());
        for letter in letters {
            letter.append_to(self.dead_letters, steady_ms(), &mut encoded);
        }
        if let Some(source) = source {
            records.push(&Record::Stream(StreamRecord::ConnectorBookmarked {
                connector: self.id,
                revision: self.state.revision,
                bookmarks: &serde_json::to_vec(&source)?,
            }));
        }
        records.push(&Record::Stream(StreamRecord::ConnectorAdvanced {
            connector: self.id,
            revision: self.state.revision,
            progress,
            dead_letters: &encoded,
        }));
        self.engine.streams().propose(records).await?;
        let state = self
            .engine
            .store
            .queues()
            .read()
            .connector(self.id)
            .cloned();
        let has_counted = |it: &ConnectorState| {
            (it.epoch, it.revision, it.progress)
                == (self.state.epoch, self.state.revision + 1, progress)
        };
        self.state = state.filter(has_counted).ok_or(LedgerError::Superseded)?;
        Ok(())
    }
}

/// Whether the dead letters from `first` on have reached the limit of their stream. A few large messages reach it soon,
/// so few letters may also take the connector's `max_bytes`.
pub(crate) fn is_full(letters: &Stream, first: u64, max_bytes: u64) -> bool {
    let is_few = letters.next().saturating_sub(first) < FEW_LETTERS;
    let has_room_for_few = max_bytes > DEAD_LETTER_BYTES && letters.bytes_from(first) < max_bytes;
    letters.refuses(0) && !(is_few && has_room_for_few)
}

fn resumed(progress: Progress, start: u64, stored: Option<Position>) -> Position {
    let written = match stored {
        None => progress.next,
        Some(stored) if stored.generation == progress.generation => stored.next,
        // The target has no batch of this generation.
        Some(_) => start,
    };
    Position {
        generation: progress.generation,
        next: match written >= progress.confirmed {
            true => written.max(progress.next),
            false => written,
        },
        next_dead_letter: progress
            .next_dead_letter
            .max(stored.map_or(0, |it| it.next_dead_letter)),
        ..Position::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_position_of_the_target_wins_except_over_dead_letters_and_rewinds() {
        let progress = Progress {
            generation: 2,
            confirmed: 10,
            next: 13,
            next_dead_letter: 4,
            ..Progress::default()
        };
        let at = |generation, next| {
            Some(Position {
                generation,
                next,
                next_dead_letter: 1,
                ..Position::default()
            })
        };
        for (stored, next) in [
            (None, 13),
            (at(2, 20), 20),
            (at(2, 10), 13),
            (at(2, 9), 9),
            (at(1, 50), 5),
        ] {
            let expected = Position {
                generation: 2,
                next,
                next_dead_letter: 4,
                ..Position::default()
            };
            assert_eq!(resumed(progress, 5, stored), expected, "{stored:?}");
        }
    }
}
