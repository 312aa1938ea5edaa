//! Passes a run's progress to the cluster, beside the batches: a target never waits for Raft, except for a dead letter.

use crate::{DeadLetter, Ledger, LedgerError, run::Setback, status::State};
use parking_lot::Mutex;
use raftmq_connector_api::Position;
use raftmq_store::streams::Progress;
use std::time::Duration;
use tokio::sync::Notify;

/// The least time between two records. A target without positions gets the batches of this time again after a crash.
const INTERVAL: Duration = Duration::from_millis(50);

struct Latest {
    progress: Progress,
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
        ledger.advance(progress, letters).await?;
        let mut latest = self.latest.lock();
        (latest.progress, latest.is_recorded) = (ledger.progress(), true);
        *place = Some(ledger);
        Ok(())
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
            let _ = tokio::time::timeout(INTERVAL, self.closed.notified()).await;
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
            ledger.advance(progress, &[]).await?;
            *place = Some(ledger);
        }
        Ok(())
    }
}
