//! Executes the steps of the [rule](raftmq_connector_api::retry) while the position holds.
//!
//! A target with transactions gets a probe in a transaction that is rolled back, so the order stays. Any other target
//! keeps the probe that it accepts.

use super::delivery::{Delivery, LaneKind};
use crate::{calls::guarded, run::Setback, status::State};
use raftmq_connector_api::{
    Batch, Failure, Message, Rehearsal,
    retry::{Answer, Step, Triage},
};
use raftmq_store::{
    ReadLimits, StoredEntry,
    streams::{Stream, StreamId},
};
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// One read beside the batches.
const PIECE: ReadLimits = ReadLimits {
    messages: 256,
    bytes: 32 << 10,
};
/// A refusal is not reported while the pauses are shorter. A poison message is often just the latest one.
const QUIET_PAUSE: Duration = Duration::from_secs(1);
/// A single message that has failed gets the time for a line of this speed, up to the maximum.
const SLOW_BYTES_PER_SECOND: usize = 1 << 10;
const TRANSFER_SECONDS_MAX: usize = 256;
/// When this many messages behind the oldest have failed, a database gets the newest one as its probe.
const NEAR_PROBES: u64 = 8;
/// Fewer refused messages than this may just be bad ones at the end of a quiet stream. The second number applies to a
/// target that has never taken any.
const REFUSALS_OF_ALL: u32 = 100;
const FIRST_REFUSALS_OF_ALL: u32 = 10;

/// It outlives a connection.
#[derive(Default)]
pub(super) struct Probing {
    pub triage: Triage,
    /// The probe that a target without transactions has accepted, unless it must be sent again in its place.
    pub ahead: Option<u64>,
    /// The last such probe. It is no new message any more.
    kept: u64,
    /// The sequence numbers of the oldest message at its last failure, and of the highest probe that has failed since.
    oldest: u64,
    refused: u64,
    /// The different messages that have failed in this hold.
    refusals: u32,
}

impl Probing {
    pub fn failed(&mut self, sequence: u64, failure: &Failure) -> Step {
        if std::mem::replace(&mut self.oldest, sequence) != sequence {
            self.refused = sequence;
            self.refusals = 1;
        }
        self.triage
            .failed(sequence, failure.answer(), Instant::now().into_std())
    }

    /// `sent` counts the messages that the target has ever taken.
    fn setback(&self, failure: Failure, sent: u64) -> Setback {
        let many = if sent == 0 {
            FIRST_REFUSALS_OF_ALL
        } else {
            REFUSALS_OF_ALL
        };
        match failure.answer() {
            Answer::Refused if self.refusals >= many => Setback::Failed(
                State::Misconfigured,
                format!("the target refuses all messages: {failure}"),
            ),
            Answer::Refused => {
                let why = format!(
                    "the target refuses the next message, and has taken no other yet: {failure}"
                );
                Setback::Failed(State::Held, why)
            }
            Answer::Later | Answer::Failed => failure.into(),
        }
    }
}

impl Delivery<'_> {
    pub async fn check_position(&mut self) -> Result<(), Failure> {
        let checking = async { self.sink.check_position().await };
        guarded(self.setup, self.setup.timeout, "a test", checking).await
    }

    /// Makes the sink usable after a failure, unless the target needs a pause.
    pub async fn recover_from(&mut self, failure: &Failure) -> Result<(), Setback> {
        match failure.answer() {
            Answer::Later => Err(failure.clone().into()),
            Answer::Refused => Ok(()),
            Answer::Failed => self.renew_sink().await,
        }
    }

    /// Executes the steps that follow a failure of the oldest message. `Ok`: that message is to be sent again now.
    pub async fn hold(&mut self, mut step: Step, failure: Failure) -> Result<(), Setback> {
        // The further attempts can each take the whole timeout.
        if step == Step::Retry(Duration::ZERO)
            && let Setback::Failed(state, why) = failure.clone().into()
        {
            self.run.report.failed(state, why);
        }
        let mut unrecovered = Some(&failure);
        let mut may_jump = self.sink.is_transactional() && failure.is_of_message();
        while let Step::Probe(from) = step {
            if let Some(failure) = unrecovered.take() {
                self.recover_from(failure).await?;
            }
            if from > self.probing.oldest + NEAR_PROBES
                && std::mem::take(&mut may_jump)
                && self.probe_newest(from).await?
            {
                return Ok(());
            }
            step = self.probe(from, failure.answer()).await?;
            // The first probes have no time limit, and each can need a lookup.
            let is_early = matches!(step, Step::Probe(_))
                && from < self.probing.oldest + PIECE.messages as u64;
            if is_early && self.is_write_ahead_due() {
                return Ok(());
            }
        }
        match (step, unrecovered) {
            (Step::Retry(Duration::ZERO), Some(failure)) => self.recover_from(failure).await,
            (Step::Retry(Duration::ZERO), None) => Ok(()),
            (Step::Retry(pause), _) if pause < QUIET_PAUSE && failure.is_of_message() => {
                self.order.just_failed.clear();
                self.run.unless_stopped(sleep(pause)).await
            }
            // The run pauses, and reads the secrets anew.
            _ => Err(self.probing.setback(failure, self.recorder.progress().sent)),
        }
    }

    /// Rehearses the connector's newest message, unless it is below `lowest`. Returns whether the target would take it.
    /// Other targets would keep that probe, far ahead of its place.
    async fn probe_newest(&mut self, lowest: u64) -> Result<bool, Setback> {
        let stream = self.run.connector.stream.unwrap_or_default();
        let end = self
            .run
            .engine
            .store
            .queues()
            .read()
            .stream(stream)
            .map_or(1, Stream::next);
        // The last entries of a named stream can have other topics.
        for back in [1, PIECE.messages as u64] {
            let entries = self
                .read_piece(stream, end.saturating_sub(back).max(lowest))
                .await?;
            let mut letters = Vec::new();
            let selected = self.select(LaneKind::Messages, &entries, &mut letters)?;
            if let Some(message) = selected.messages.last() {
                let answer = self.offer(message, Rehearsal::Probe).await?;
                match &answer {
                    Ok(()) => self.probing.triage.probe_accepted(message.sequence),
                    Err(failure) => self.recover_from(failure).await?,
                }
                return Ok(answer.is_ok());
            }
        }
        Ok(false)
    }

    /// Sends the connector's first message from this number on. `answer` is that to the oldest message.
    async fn probe(&mut self, mut from: u64, answer: Answer) -> Result<Step, Setback> {
        let stream = self.run.connector.stream.unwrap_or_default();
        loop {
            let entries = self.read_piece(stream, from).await?;
            let Some(last) = entries.last() else {
                return Ok(self.probing.triage.no_probe(Instant::now().into_std()));
            };
            from = last.sequence + 1;
            let mut letters = Vec::new();
            let messages = self
                .select(LaneKind::Messages, &entries, &mut letters)?
                .messages;
            let Some(message) = messages.iter().find(|message| {
                // A confirmation from before an outage does not show that the target works.
                let is_stale = answer != Answer::Refused && self.is_confirmed(message.sequence);
                message.sequence != self.probing.kept && !is_stale
            }) else {
                continue;
            };
            let sequence = message.sequence;
            if !self.sink.is_transactional() {
                Box::pin(self.retry_before([message.place()])).await?;
            }
            let Err(failure) = self.offer(message, Rehearsal::Probe).await? else {
                self.probing.triage.probe_accepted(sequence);
                if !self.sink.is_transactional() {
                    self.probing.ahead = Some(sequence);
                    self.probing.kept = sequence;
                    self.order.open.probed(message.place());
                }
                return Ok(Step::Retry(Duration::ZERO));
            };
            if !matches!(failure, Failure::Unfit { .. }) && sequence > self.probing.refused {
                self.probing.refusals = self.probing.refusals.saturating_add(1);
                self.probing.refused = sequence;
            }
            self.recover_from(&failure).await?;
            let now = Instant::now().into_std();
            return Ok(self
                .probing
                .triage
                .probe_failed(sequence, failure.answer(), now));
        }
    }

    /// Some entries from this number on; none at the end of the stream. It passes those that no node has intact.
    pub fn read_piece(
        &self,
        stream: StreamId,
        mut from: u64,
    ) -> impl Future<Output = Result<Vec<StoredEntry>, Setback>> {
        let run = self.run;
        async move {
            tokio::task::yield_now().await;
            run.permission().await?;
            let log = run.engine.store.queues();
            loop {
                match log.streams().read(stream, from, PIECE).await {
                    Ok(batch) => return Ok(batch.entries),
                    Err(error) => from = log.lost_until(stream, from).ok_or(error)?,
                }
            }
        }
    }

    /// The time limit for a single message that may have failed because its bytes were still on their way.
    pub fn time_for(&self, message: &Message<'_>) -> Duration {
        let seconds = message.publication.frame_len() / SLOW_BYTES_PER_SECOND;
        self.setup.timeout + Duration::from_secs(seconds.min(TRANSFER_SECONDS_MAX) as u64)
    }

    /// Sends a message out of its turn, or rehearses it. The position stays.
    pub async fn offer(
        &mut self,
        message: &Message<'_>,
        question: Rehearsal,
    ) -> Result<Result<(), Failure>, Setback> {
        let run = self.run;
        let messages = std::slice::from_ref(message);
        let bytes = message.publication.frame_len() + self.sink.memory_for(messages);
        let mut turn = None;
        if bytes > run.room.own_bytes() {
            turn = run.unless_stopped(run.turns.take(bytes)).await?;
        }
        let _counted = run.room.hold(bytes);
        run.permission().await?;
        let position = self.position_behind(LaneKind::Messages, self.recorder.progress().next);
        let limit = self.time_for(message);
        let answer = if self.sink.is_transactional() {
            let rehearsing = async { self.sink.rehearse(*message, question).await };
            guarded(self.setup, limit, "a batch", rehearsing).await
        } else if self.is_confirmed(message.sequence) {
            // It has arrived in its order, and stays confirmed. A repeat could follow newer values.
            Ok(())
        } else {
            self.write(limit, Batch { messages, position }).await
        };
        if turn.is_some() && self.sink.keeps_buffers() {
            self.renew_sink().await?;
        }
        Ok(answer)
    }
}
