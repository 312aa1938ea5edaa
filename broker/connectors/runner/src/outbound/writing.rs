//! Passes a batch to the sink, and keeps the [`Carryover`](raftmq_connector_api::Carryover) of the sinks.

use super::delivery::{Delivery, Lane, LaneKind};
use crate::{calls::guarded, run::Setback};
use raftmq_connector_api::{Batch, Failure};
use std::{pin::pin, time::Duration};
use tokio::time::Instant;

/// The least time between two writes ahead. Each goes through up to a full batch.
const AHEAD_INTERVAL: Duration = Duration::from_millis(250);

impl Delivery<'_> {
    /// Writes a batch, and names a quota that makes it take longer than `limit`.
    pub async fn write(&mut self, limit: Duration, batch: Batch<'_>) -> Result<(), Failure> {
        let carryover = &self.setup.carryover;
        let quota_waits = carryover.lock().quota_waits;
        let writing = async { self.sink.write(batch).await };
        let mut writing = pin!(guarded(self.setup, limit, "a batch", writing));
        loop {
            if let Ok(written) = tokio::time::timeout(limit, &mut writing).await {
                break written?;
            }
            if carryover.lock().quota_waits > quota_waits {
                let why = "a quota of the target slows the connector down";
                self.run.report.throttled(why.to_owned());
            }
        }
        let confirmed = &mut carryover.lock().confirmed;
        for message in batch.messages {
            confirmed.remove(&message.sequence);
        }
        Ok(())
    }

    pub fn is_confirmed(&self, sequence: u64) -> bool {
        self.setup.carryover.lock().confirmed.contains(&sequence)
    }

    pub fn is_write_ahead_due(&self) -> bool {
        self.setup.carryover.lock().gave_up_at > self.writes_ahead_from
    }

    /// Offers the sink all messages that are read ahead, if missing destinations have cut the next batch down to `length`.
    /// Each dead letter takes a commit of the cluster, and the good messages behind it must not wait for that.
    pub async fn write_ahead(&mut self, lane: &Lane<'_>, length: u64) -> Result<(), Setback> {
        // Nothing must overtake a probe that may have to be repeated in its place.
        let is_in_order = self
            .probing
            .ahead
            .is_none_or(|probe| self.is_confirmed(probe));
        if !self.is_write_ahead_due() || !is_in_order || lane.kind != LaneKind::Messages {
            return Ok(());
        }
        let fitting = self.fitting_batch(lane, u64::MAX)?;
        let Some((most, needed)) = fitting.filter(|(most, _)| *most > length) else {
            return Ok(());
        };
        let _counted = self.run.room.hold(lane.window.bytes() + needed);
        self.run.permission().await?;
        let mut letters = Vec::new();
        let messages = self
            .select(lane.kind, lane.window.batch(most), &mut letters)?
            .messages;
        let mut held = messages.clone();
        held.retain(|message| self.order.open.has_before(message.place()));
        let writing = async { self.sink.write_ahead(&messages, &held).await };
        let written = guarded(self.setup, self.setup.timeout, "a batch", writing).await;
        self.writes_ahead_from = Some(Instant::now().into_std() + AHEAD_INTERVAL);
        match written {
            Err(failure) => self.recover_from(&failure).await,
            Ok(()) => Ok(()),
        }
    }
}
