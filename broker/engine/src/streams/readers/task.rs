//! The life of a reader's task: its start, its turns, and a stream that is deleted.

use super::{Feeder, Wanted};
use crate::{
    node::engine::Engine,
    session::{
        connection::ConnectionId,
        entries::SessionKey,
        stream_readers::{RunningReader, Signals, Source},
    },
    shard::{Shard, ShardRef},
    streams::interests::Interest,
};
use futures::FutureExt;
use raftmq_mqtt::{codec::ReasonCode, stream_filter::Start};
use raftmq_store::{
    Batch, ReadLimits, StreamFiles, StreamReadError,
    queues::{Claim, Record},
    streams::{StreamId, StreamRecord},
};
use raftmq_telemetry::log_limit::LogLimit;
use std::{sync::Arc, time::Duration};
use tokio::sync::oneshot;

/// How often a waiting task looks for changes that do not wake it: a repaired file, a new stream, new rights.
pub(super) const POLL: Duration = Duration::from_secs(1);

static UNREADABLE: LogLimit = LogLimit::new(10);

/// The connection that a task serves.
#[derive(Clone)]
pub(super) struct Client {
    pub key: SessionKey,
    pub id: Arc<str>,
    pub connection: ConnectionId,
    pub claim: Claim,
    pub is_persistent: bool,
}

/// Why a task stops reading its stream.
pub(super) enum Stop {
    /// The connection or the subscription has ended.
    Gone,
    /// The stream has been deleted.
    Deleted,
    /// The connection must be closed.
    Failed(ReasonCode, &'static str),
}

impl From<StreamReadError> for Stop {
    fn from(error: StreamReadError) -> Stop {
        let why = "this node cannot read the start of the stream at present";
        match error {
            StreamReadError::Ended => Stop::Deleted,
            StreamReadError::Unavailable(_) => Stop::Failed(ReasonCode::ServerBusy, why),
        }
    }
}

/// The shard closes all connections when its records are lost.
impl From<oneshot::error::RecvError> for Stop {
    fn from(_: oneshot::error::RecvError) -> Stop {
        Stop::Gone
    }
}

/// One subscription of one connection.
pub(super) struct Task {
    shard: ShardRef,
    pub engine: Arc<Engine>,
    pub client: Client,
    pub source: Arc<Source>,
    pub signals: Arc<Signals>,
    /// See [`Wanted::start`].
    pub start: String,
}

impl Task {
    /// The caller must not hold the lock of the shard.
    pub fn new(shard: ShardRef, client: Client, wanted: &Wanted, signals: Arc<Signals>) -> Task {
        let engine = shard.lock().engine.clone();
        Task {
            shard,
            engine,
            client,
            source: wanted.source.clone(),
            signals,
            start: wanted.start.clone(),
        }
    }

    /// Reads until the connection or the subscription ends. A subscription outlives its stream, and reads the next
    /// stream of that name from its beginning.
    pub async fn run(&self, placed: Option<(StreamId, u64)>) {
        let mut stop = match (placed, self.stream()) {
            (Some((stream, next)), _) => self.read_stream(stream, Some(next)).await,
            (None, Some(stream)) => match Box::pin(self.await_start(stream)).await {
                Ok(()) => self.read_stream(stream, None).await,
                Err(stop) => stop,
            },
            (None, None) => Stop::Deleted,
        };
        while matches!(stop, Stop::Deleted) {
            tokio::time::sleep(POLL).await;
            if let Some(stream) = self.stream() {
                stop = match self.place_when_possible(stream, Start::Earliest).await {
                    Ok(next) => self.read_stream(stream, Some(next)).await,
                    Err(stop) => stop,
                };
            }
        }
        self.close_if_failed(&stop);
    }

    async fn read_stream(&self, stream: StreamId, next: Option<u64>) -> Stop {
        // Boxed, so that a task has only the size of its own kind.
        let Err(stop) = match (self.source.group(), self.client.is_persistent) {
            (Some(_), _) => Box::pin(self.read_as_member(stream)).await,
            (None, true) => Box::pin(self.read_into_queue(stream)).await,
            (None, false) => Box::pin(self.read_directly(stream, next)).await,
        };
        stop
    }

    pub fn stream(&self) -> Option<StreamId> {
        let table = self.engine.store.table().read();
        table.stream_read_by(&self.source.filter)
    }

    pub fn close_if_failed(&self, stop: &Stop) {
        let Stop::Failed(reason, why) = *stop else {
            return;
        };
        let (mut shard, client) = (Shard::enter(&self.shard), &self.client);
        let sessions = &mut shard.sessions;
        if sessions
            .connection_of(client.key, client.connection)
            .is_some()
        {
            shard.disconnector().close(client.key, reason, why);
        }
    }

    pub fn files(&self) -> &StreamFiles {
        self.engine.store.queues().streams()
    }

    /// Whether this node has the message with this number, or has dropped it.
    pub fn has_message(&self, stream: StreamId, sequence: u64) -> Result<bool, Stop> {
        let arrived = self.files().wait_for(stream, sequence).now_or_never();
        Ok(arrived.transpose()?.is_some())
    }

    /// Has the node wake this task for the messages of its filter. It is not for members of groups.
    pub fn interest(&self, stream: StreamId) -> Interest {
        let key = self.source.key(self.client.claim.session);
        let key = self.client.is_persistent.then_some(key);
        let queues = self.engine.store.queues().read();
        (self.engine.streaming.readers.interests).add(&queues, stream, &self.source.topics, key)
    }

    /// Waits for a file that is damaged, because the node repairs it. A reader outside a group then gets an empty batch,
    /// so that it notices if an operator has moved its position.
    pub async fn read(
        &self,
        stream: StreamId,
        from: u64,
        limits: ReadLimits,
    ) -> Result<Batch, Stop> {
        loop {
            match self.files().read(stream, from, limits).await {
                Err(StreamReadError::Unavailable(why)) => {
                    self.warn_unreadable(&why);
                    tokio::time::sleep(POLL).await;
                    if self.source.group().is_none() {
                        return Ok(Batch {
                            next: from,
                            ..Batch::default()
                        });
                    }
                    if !self.has_booked(stream, from) {
                        let why =
                            "the group was moved while this worker waited at a damaged message";
                        return Err(Stop::Failed(ReasonCode::ServerBusy, why));
                    }
                }
                read => return Ok(read?),
            }
        }
    }

    pub fn warn_unreadable(&self, why: &str) {
        if UNREADABLE.admit(std::time::Instant::now()).is_some() {
            let client_id = &*self.client.id;
            let stream = &*self.source.name;
            tracing::warn!(client_id, stream, why, "a reader waits for its stream");
        }
    }

    fn has_booked(&self, stream: StreamId, sequence: u64) -> bool {
        let queues = self.engine.store.queues().read();
        let key = self.source.key(self.client.claim.session);
        let group = queues.stream(stream).and_then(|stream| stream.reader(key));
        let mut bookings = group.into_iter().flat_map(|group| group.bookings());
        bookings.any(|booking| (booking.first..=booking.last).contains(&sequence))
    }

    /// Runs `work` in a turn of the shard. [`Stop::Gone`] if the connection has ended, or `work` returns `None`.
    pub fn turn<T>(&self, work: impl FnOnce(&mut Feeder<'_>) -> Option<T>) -> Result<T, Stop> {
        let (mut shard, client) = (Shard::enter(&self.shard), &self.client);
        let connection = shard.sessions.connection_of(client.key, client.connection);
        connection.ok_or(Stop::Gone)?;
        work(&mut shard.feeder()).ok_or(Stop::Gone)
    }

    /// Lets the other tasks run. Readers share the budget of a turn, however many they are.
    pub fn next_turn(&self) -> impl Future<Output = ()> + use<> {
        self.shard.lock().output.turn.next_turn()
    }
}

impl Feeder<'_> {
    pub(super) fn reader_of(&mut self, task: &Task) -> Option<&mut RunningReader> {
        let entry = self.deliverer.sessions.get_mut(task.client.key)?;
        entry.stream_readers.as_mut()?.find(&task.source)
    }

    /// The result resolves when the record is applied.
    pub(super) fn stage(&mut self, record: StreamRecord<'_>) -> oneshot::Receiver<()> {
        self.deliverer.records.push(&Record::Stream(record));
        self.deliverer.records.barrier()
    }
}
