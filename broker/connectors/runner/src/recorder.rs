//! Passes a run's progress to the cluster, beside the batches: a target never waits for Raft, except for a dead letter.

use crate::{
    Connector, DeadLetter, Fate, Ledger, LedgerError, ledger::SourceState, run::Setback,
    status::State,
};
use parking_lot::Mutex;
use raftmq_connector_api::Position;
use raftmq_store::{StoredEntry, streams::Progress};
use std::time::Duration;
use tokio::sync::Notify;

/// The least time between two records. A target without positions gets the batches of this time again after a crash.
const INTERVAL: Duration = Duration::from_millis(50);
/// Each record has all bookmarks. This many partitions, about 4 kB, add one [`INTERVAL`], which bounds the load on the log.
const PARTITIONS_PER_INTERVAL: usize = 100;

struct Latest {
    progress: Progress,
    /// `None`: the cluster has the latest state.
    source: Option<SourceState>,
    interval: Duration,
    is_recorded: bool,
    is_closed: bool,
}

pub(crate) struct Recorder {
    /// `None` once a record has failed or was abandoned: its result is unknown, so no other may follow.
    ledger: tokio::sync::Mutex<Option<Ledger>>,
    latest: Mutex<Latest>,
    changed: Notify,
    closed: Notify,
}

impl Recorder {
    pub fn new(ledger: Ledger) -> Recorder {
        Recorder {
            latest: Mutex::new(Latest {
                progress: ledger.progress(),
                source: None,
                interval: INTERVAL,
                is_recorded: true,
                is_closed: false,
            }),
            ledger: tokio::sync::Mutex::new(Some(ledger)),
            changed: Notify::new(),
            closed: Notify::new(),
        }
    }

    /// The progress, whether or not the cluster has it yet.
    pub fn progress(&self) -> Progress {
        self.latest.lock().progress
    }

    /// See [`Ledger::resume_at`].
    pub async fn resume_at(&self, stored: Option<Position>) -> Result<Position, Setback> {
        let ledger = self.ledger.lock().await;
        Ok(ledger
            .as_ref()
            .ok_or(Setback::Superseded)?
            .resume_at(stored))
    }

    /// Changes the progress. [`Recorder::follow`] records it soon.
    pub fn note(&self, change: impl FnOnce(&mut Progress)) {
        let mut latest = self.latest.lock();
        change(&mut latest.progress);
        latest.is_recorded = false;
        self.changed.notify_one();
    }

    /// Like [`Recorder::note`], for the state of a source.
    pub fn note_source(&self, source: SourceState) {
        let partitions: usize = source.bookmarks.values().map(|log| log.places.len()).sum();
        let mut latest = self.latest.lock();
        latest.interval = INTERVAL * (1 + partitions / PARTITIONS_PER_INTERVAL) as u32;
        latest.source = Some(source);
        latest.is_recorded = false;
        self.changed.notify_one();
    }

    /// Holds the connector while the dead letters are full. A resent letter needs no room: it replaces its earlier copy.
    pub async fn check_room(&self, reason: &str) -> Result<(), Setback> {
        if self
            .ledger
            .lock()
            .await
            .as_ref()
            .is_none_or(Ledger::has_room)
        {
            return Ok(());
        }
        let why = format!(
            "the dead letters are full, so resend or discard them; the next one waits: {reason}"
        );
        Err(Setback::Failed(State::Held, why))
    }

    /// Stores dead letters and the progress behind them in one record.
    pub async fn store(
        &self,
        letters: &[DeadLetter<'_>],
        change: impl FnOnce(&mut Progress),
    ) -> Result<(), Setback> {
        let mut place = self.ledger.lock().await;
        let mut ledger = place.take().ok_or(Setback::Superseded)?;
        let mut progress = self.progress();
        change(&mut progress);
        let source = self.latest.lock().source.take();
        ledger.advance(progress, source, letters).await?;
        let mut latest = self.latest.lock();
        (latest.progress, latest.is_recorded) = (ledger.progress(), true);
        *place = Some(ledger);
        Ok(())
    }

    /// Passes the first dead letters of `entries` if they are not to be sent again, and moves the kept ones to the end.
    /// Returns how many it has passed, or else how many of the first are to be sent. `has_successor` names letters that
    /// are at the end already.
    pub async fn pass_unchosen(
        &self,
        connector: &Connector,
        entries: &[StoredEntry],
        has_successor: impl Fn(u64) -> bool,
    ) -> Result<(usize, usize), Setback> {
        let fate = |entry: &StoredEntry| match connector.fate_of(entry.sequence) {
            Fate::Resent if entry.sequence >= connector.resend_before => Fate::Kept,
            fate => fate,
        };
        let is_resent = |entry: &&StoredEntry| fate(entry) == Fate::Resent;
        let passed = &entries[..entries.iter().take_while(|it| !is_resent(it)).count()];
        let Some(last) = passed.last() else {
            return Ok((0, entries.iter().take_while(is_resent).count()));
        };
        let mut kept = Vec::new();
        for entry in passed {
            if fate(entry) == Fate::Kept && !has_successor(entry.sequence) {
                let letter = DeadLetter::parse(entry);
                let letter = letter.map_err(|why| Setback::Failed(State::Misconfigured, why))?;
                kept.push(DeadLetter {
                    is_resent: true,
                    ..letter
                });
            }
        }
        let pass = |progress: &mut Progress| progress.next_dead_letter = last.sequence + 1;
        self.store(&kept, pass).await?;
        Ok((passed.len(), 0))
    }

    /// Lets [`Recorder::follow`] record the last progress, and return.
    pub fn close(&self) {
        self.latest.lock().is_closed = true;
        self.changed.notify_one();
        self.closed.notify_one();
    }

    pub async fn follow(&self) -> Result<(), LedgerError> {
        loop {
            self.changed.notified().await;
            let is_closed = self.latest.lock().is_closed;
            self.record().await?;
            if is_closed {
                return Ok(());
            }
            let interval = self.latest.lock().interval;
            let _ = tokio::time::timeout(interval, self.closed.notified()).await;
        }
    }

    async fn record(&self) -> Result<(), LedgerError> {
        let mut place = self.ledger.lock().await;
        let unrecorded = {
            let mut latest = self.latest.lock();
            (!std::mem::replace(&mut latest.is_recorded, true)).then_some(latest.progress)
        };
        if let Some(progress) = unrecorded
            && let Some(mut ledger) = place.take()
        {
            let source = self.latest.lock().source.take();
            ledger.advance(progress, source, &[]).await?;
            *place = Some(ledger);
        }
        Ok(())
    }
}
