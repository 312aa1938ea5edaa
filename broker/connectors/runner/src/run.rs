//! Runs one version of one connector under one claim: connects, and tries again after each failure.

use crate::{
    Connector, Ledger, LedgerError, calls, inbound::Inbound, outbound::Outbound,
    recorder::Recorder, report::Report, secrets, status::State, turns::Turns,
};
use raftmq_connector_api::{Direction, Failure, Room, Setup, Target};
use raftmq_engine::Engine;
use raftmq_mqtt::text::shell_word;
use raftmq_store::{ReadLimits, StreamReadError, streams::StreamId};
use std::{convert::Infallible, sync::Arc, time::Duration};
use tokio::{sync::watch, time::sleep};

/// The default of `batch_messages`. With fewer, the commits of a database take much of its time.
const DEFAULT_BATCH_MESSAGES: u32 = 10_000;
/// The most bytes of a batch, as the stream stores them. The allocator keeps freed copies of a batch for a second, so a
/// fast target costs a multiple of this.
const BATCH_BYTES_MAX: usize = 2 << 20;
/// The same for one batch of each run of a node together.
const NODE_BATCH_BYTES_MAX: usize = 8 << 20;
/// A smaller message counts as this size, because its description in memory does not shrink with it.
const MESSAGE_BYTES_MIN: usize = 128;
/// The first pause after a failure. It doubles with each further one.
const PAUSE_MIN: Duration = Duration::from_millis(100);
const PAUSE_MAX: Duration = Duration::from_secs(3);
/// The longest pause that a target can ask for. A wrong header must not stop a connector for a day.
pub(crate) const ASKED_PAUSE_MAX: Duration = Duration::from_secs(300);
/// How long a run that must stop waits for the answer to its last batch. Without the answer, the batch is sent again.
pub(crate) const STOP_GRACE: Duration = Duration::from_secs(1);
/// How often a run looks for the lease, or for room in the log, while it has none.
pub(crate) const POLL: Duration = Duration::from_millis(10);

/// The end of an attempt.
#[derive(Debug)]
pub(crate) enum Setback {
    /// The run is over.
    Stop,
    /// Another node or an operator has changed the position.
    Superseded,
    /// The target belongs to another runner: a later one of this cluster, or one of a [copy](crate::fork).
    Displaced,
    /// The run tries again, and shows this state and cause meanwhile.
    Failed(State, String),
    /// The target has asked for a pause of at least this time, for this cause.
    Throttled(Duration, String),
}

impl From<Failure> for Setback {
    fn from(failure: Failure) -> Setback {
        let state = match failure {
            Failure::Busy { wait, reason } => return Setback::Throttled(wait, reason),
            Failure::Superseded => return Setback::Displaced,
            Failure::Unavailable(_) | Failure::Unreachable(_) => State::Retrying,
            Failure::Misconfigured(_)
            | Failure::Denied(_)
            | Failure::BadMessage { .. }
            | Failure::Unfit { .. } => State::Misconfigured,
        };
        Setback::Failed(state, failure.to_string())
    }
}

impl From<LedgerError> for Setback {
    fn from(error: LedgerError) -> Setback {
        match error {
            LedgerError::Superseded => Setback::Superseded,
            LedgerError::Unavailable(why) => Setback::Failed(State::Retrying, why),
        }
    }
}

impl From<StreamReadError> for Setback {
    fn from(error: StreamReadError) -> Setback {
        let state = match error {
            StreamReadError::Ended => State::Misconfigured,
            StreamReadError::Unavailable(_) => State::Retrying,
        };
        Setback::Failed(state, error.to_string())
    }
}

pub(crate) struct Run {
    pub engine: Arc<Engine>,
    pub target: Arc<dyn Target>,
    pub connector: Connector,
    pub report: Arc<Report>,
    pub room: Room,
    pub turns: Turns,
    pub stop: watch::Receiver<bool>,
}

impl Run {
    /// Returns when the run was asked to stop, or the table has another version or claim.
    pub async fn run(self) {
        let (mut outbound, mut pause) = (Outbound::new(self.batch_messages()), PAUSE_MIN);
        let mut inbound = Inbound::default();
        loop {
            let Err(setback) = Box::pin(self.attempt(&mut outbound, &mut inbound)).await;
            if self.report.state() == Some(State::Running) {
                pause = PAUSE_MIN;
            }
            let mut asked = Duration::ZERO;
            match setback {
                Setback::Stop => return,
                Setback::Throttled(wait, why) => {
                    asked = wait.min(ASKED_PAUSE_MAX);
                    self.report.throttled(why);
                }
                Setback::Failed(state, why) => self.report.failed(state, why),
                Setback::Displaced => {
                    outbound.is_displaced = true;
                    self.report
                        .failed(State::Retrying, Failure::Superseded.to_string());
                }
                // The table usually explains it within moments.
                Setback::Superseded if pause < PAUSE_MAX => {}
                Setback::Superseded => {
                    let why = "the cluster does not accept this node's position of the connector";
                    self.report.failed(State::Retrying, why.to_owned());
                }
            }
            if self.unless_stopped(sleep(pause.max(asked))).await.is_err() {
                return;
            }
            pause = (pause * 2).min(PAUSE_MAX);
        }
    }

    async fn attempt(
        &self,
        outbound: &mut Outbound,
        inbound: &mut Inbound,
    ) -> Result<Infallible, Setback> {
        self.permission().await?;
        let mut setup = self.unless_stopped(self.setup()).await??;
        let ledger = Ledger::begin(self.engine.clone(), &self.connector);
        let ledger = self.unless_stopped(ledger).await??;
        setup.bookmarks = inbound.begin(ledger.source()?);
        setup.carryover = outbound.carryover.clone();
        let recorder = Recorder::new(ledger);
        // A later runner of this cluster begins its ledger before it opens the target, so this one would have failed.
        if outbound.is_displaced {
            return Err(self.unless_stopped(Box::pin(self.fork())).await?);
        }
        setup.next = recorder.progress().next.max(self.connector.forked_at);
        let ending = async {
            let working = async {
                match self.connector.definition.direction {
                    Direction::Out => outbound.send(self, &setup, &recorder).await,
                    Direction::In => inbound.receive(self, &setup, &recorder).await,
                }
            };
            let Err(setback) = tokio::select! {
                biased;
                ended = working => ended,
                () = self.grace_has_passed() => Err(Setback::Stop),
            };
            inbound.end(&recorder);
            recorder.close();
            Ok(setback)
        };
        let (setback, ()) = futures::future::try_join(ending, recorder.follow()).await?;
        Err(setback)
    }

    /// Reads the secrets anew for each connection, so that a rotated password needs no command.
    async fn setup(&self) -> Result<Setup, Failure> {
        let definition = &self.connector.definition;
        let (copy, timeout) = (definition.clone(), calls::timeout_of(definition));
        let reading = raftmq_platform::spawn_blocking(move || secrets::resolve(&copy));
        let Ok(Ok(secrets)) = tokio::time::timeout(timeout, reading).await else {
            return Err(Failure::Misconfigured(
                "reading the secrets did not end in time".to_owned(),
            ));
        };
        Ok(Setup {
            definition: definition.clone(),
            former_settings: self.connector.former_settings.clone(),
            secrets: secrets?,
            id: self.connector.target_id(&self.engine.cluster_id()),
            epoch: self.connector.epoch,
            timeout,
            room: self.room.clone(),
            ..Setup::default()
        })
    }

    /// The setback for a read from `sequence` on that has failed. Messages that no node has need an operator.
    pub fn unreadable(&self, stream: StreamId, sequence: u64, error: StreamReadError) -> Setback {
        let Some(end) = self.engine.store.queues().lost_until(stream, sequence) else {
            return error.into();
        };
        let (name, last) = (&self.connector.definition.name, end - 1);
        let why = match self.connector.dead_letters == Some(stream) {
            true => format!(
                "no node has the dead letters {sequence} to {last} intact; to give up all waiting dead letters: raftmq ctl \
                 connector discard {name}",
                name = shell_word(&name)
            ),
            false => format!(
                "no node has the messages {sequence} to {last} intact; to go on without them: raftmq ctl connector \
                 rewind {name} --to {end}",
                name = shell_word(&name)
            ),
        };
        Setback::Failed(State::Held, why)
    }

    pub fn batch_limits(&self) -> ReadLimits {
        limits_in(&self.room, self.batch_messages())
    }

    fn batch_messages(&self) -> usize {
        let wanted = self.connector.definition.batch_messages;
        wanted.unwrap_or(DEFAULT_BATCH_MESSAGES).max(1) as usize
    }

    /// Waits for the lease. Every batch asks, so none begins after a pause or a takeover has returned.
    pub async fn permission(&self) -> Result<(), Setback> {
        loop {
            let has_lease = self.engine.lease.is_held();
            if *self.stop.borrow() || !self.is_current() {
                return Err(Setback::Stop);
            }
            if has_lease {
                return Ok(());
            }
            sleep(POLL).await;
        }
    }

    fn is_current(&self) -> bool {
        let (table, own) = (self.engine.store.table().read(), &self.connector);
        let row = table.connector_by_id(own.id);
        row.is_some_and(|row| (row.version, row.epoch) == (own.version, own.epoch))
    }

    /// For waits that can end at any time without a repeated message.
    pub async fn unless_stopped<T>(&self, wait: impl Future<Output = T>) -> Result<T, Setback> {
        tokio::select! {
            biased;
            () = self.stopped() => Err(Setback::Stop),
            result = wait => Ok(result),
        }
    }

    async fn stopped(&self) {
        let _ = self.stop.clone().wait_for(|stop| *stop).await;
    }

    async fn grace_has_passed(&self) {
        self.stopped().await;
        sleep(STOP_GRACE).await;
    }
}

fn limits_in(room: &Room, batch_messages: usize) -> ReadLimits {
    let useful = (NODE_BATCH_BYTES_MAX / room.connectors()).min(BATCH_BYTES_MAX);
    let bytes = useful.min(room.batch_bytes()).max(MESSAGE_BYTES_MIN);
    ReadLimits {
        messages: batch_messages.min(bytes / MESSAGE_BYTES_MIN),
        bytes,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn many_runs_share_the_memory_for_batches() {
        let limits = [0, 4, 64].map(|runs| {
            let room = Room::default();
            room.divide_among(runs);
            limits_in(&room, 10_000)
        });
        let expected = [(10_000, 2 << 20), (10_000, 2 << 20), (1_024, 128 << 10)];
        assert_eq!(limits.map(|it| (it.messages, it.bytes)), expected);
    }
}
