//! The life of a reader's task: its start, its turns, and a stream that is deleted.

use super::{
    Feeder, Wanted,
    state::{Reader, Signals, Source},
};
use crate::{
    engine::Engine,
    shard::{Shard, ShardRef, connection::state::ConnectionId, sessions::SessionKey},
};
use raftmq_mqtt::{codec::ReasonCode, stream_filter::Start};
use raftmq_store::{
    Batch, ReadLimits, StreamFiles, StreamReadError,
    queues::{Claim, Record},
    streams::{StreamId, StreamRecord, When},
};
use raftmq_telemetry::log_limit::LogLimit;
use std::{sync::Arc, time::Duration};
use tokio::{sync::oneshot, time::timeout};

/// How often an idle task looks for changes that do not wake it: a moved position, a repaired file, a new stream.
pub(super) const POLL: Duration = Duration::from_secs(1);
/// How long a new reader waits until this node has all messages that were acknowledged before it.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a resumed subscription without a position waits for the client to repeat its SUBSCRIBE.
const REPEAT_WAIT: Duration = Duration::from_secs(3);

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
    start: String,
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
                stop = match self.place(stream, Start::Earliest, When::New).await {
                    Ok(next) => self.read_stream(stream, Some(next)).await,
                    Err(stop) => stop,
                };
            }
        }
        self.close_if_failed(&stop);
    }

    /// A connection that ends before SUBACK can leave a subscription without a position, and the table does not keep
    /// the property `stream-offset`. So the client gets time to name its start again, before the reader begins at the
    /// messages that have arrived since the session resumed.
    async fn await_start(&self, stream: StreamId) -> Result<(), Stop> {
        let has_position = {
            let queues = self.engine.store.queues().read();
            let reader = self.source.key(self.client.claim.session);
            queues
                .stream(stream)
                .is_some_and(|it| it.reader(reader).is_some())
        };
        if has_position || !self.client.is_persistent || !self.start.is_empty() {
            return Ok(());
        }
        let next = self.files().resolve(stream, Start::Latest, 0).await?;
        tokio::time::sleep(REPEAT_WAIT).await;
        self.place(stream, Start::Sequence(next), When::New)
            .await
            .map(drop)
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

    fn stream(&self) -> Option<StreamId> {
        let table = self.engine.store.table().read();
        table.stream_read_by(&self.source.filter)
    }

    fn close_if_failed(&self, stop: &Stop) {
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

    fn named_start(&self) -> Start {
        Start::parse(&self.start).unwrap_or(Start::Latest)
    }

    /// The start of a new member does not move its group, because the other members depend on that position.
    pub async fn place_for_suback(&self) -> Option<(StreamId, u64)> {
        let stream = self.stream()?;
        let when = match self.source.group() {
            Some(_) => When::New,
            None => When::StartDiffers,
        };
        let placed = self.place(stream, self.named_start(), when).await;
        let next = placed.map_err(|stop| self.close_if_failed(&stop)).ok()?;
        Some((stream, next))
    }

    /// Gives a reader without a position the start of its subscription.
    pub async fn place_anew(&self, stream: StreamId) -> Result<u64, Stop> {
        self.place(stream, self.named_start(), When::New).await
    }

    /// Finds the sequence number of the start. For a durable reader, also sets the position in the replicated state.
    async fn place(&self, stream: StreamId, start: Start, when: When) -> Result<u64, Stop> {
        let queues = self.engine.store.queues();
        let why = "this node could not catch up with the stream in time";
        let caught_up = timeout(CATCH_UP_TIMEOUT, Box::pin(queues.caught_up())).await;
        caught_up.map_err(|_| Stop::Failed(ReasonCode::ServerBusy, why))?;
        let now_ms = self.turn(|feeder| Some(feeder.deliverer.clock.unix_ms()))?;
        let next = self.files().resolve(stream, start, now_ms).await?;
        if !self.client.is_persistent && self.source.group().is_none() {
            return Ok(next);
        }
        let reader = self.source.key(self.client.claim.session);
        let applied = self.turn(|feeder| {
            let set = StreamRecord::ReaderSet {
                stream,
                reader,
                next,
                start: &self.start,
                when,
            };
            let is_subscribed = feeder.is_subscribed(&self.client, &self.source);
            is_subscribed.then(|| feeder.stage(set))
        })?;
        applied.await?;
        let has_room = queues
            .read()
            .stream(stream)
            .map(|it| it.has_room_for(reader));
        let why = "the stream has as many readers as it may have";
        match has_room {
            Some(true) => Ok(next),
            Some(false) => Err(Stop::Failed(ReasonCode::QuotaExceeded, why)),
            None => Err(Stop::Deleted),
        }
    }

    pub fn files(&self) -> &StreamFiles {
        self.engine.store.queues().streams()
    }

    /// Waits for a file that is damaged, because the node repairs it.
    pub async fn read(
        &self,
        stream: StreamId,
        from: u64,
        limits: ReadLimits,
    ) -> Result<Batch, Stop> {
        loop {
            match self.files().read(stream, from, limits).await {
                Err(StreamReadError::Unavailable(why)) => {
                    if UNREADABLE.admit(std::time::Instant::now()).is_some() {
                        let (client_id, stream) = (&*self.client.id, &*self.source.name);
                        tracing::warn!(client_id, stream, why, "a reader waits for its stream");
                    }
                    tokio::time::sleep(POLL).await;
                }
                read => return Ok(read?),
            }
        }
    }

    /// Runs `work` in a turn of the shard. [`Stop::Gone`] if the connection has ended, or `work` returns `None`.
    pub fn turn<T>(&self, work: impl FnOnce(&mut Feeder<'_>) -> Option<T>) -> Result<T, Stop> {
        let (mut shard, client) = (Shard::enter(&self.shard), &self.client);
        let connection = shard.sessions.connection_of(client.key, client.connection);
        connection.ok_or(Stop::Gone)?;
        work(&mut shard.feeder()).ok_or(Stop::Gone)
    }
}

impl Feeder<'_> {
    pub(super) fn reader_of(&mut self, task: &Task) -> Option<&mut Reader> {
        let entry = self.deliverer.sessions.get_mut(task.client.key)?;
        entry.stream_readers.as_mut()?.find(&task.source)
    }

    /// The result resolves when the record is applied.
    pub(super) fn stage(&mut self, record: StreamRecord<'_>) -> oneshot::Receiver<()> {
        self.deliverer.records.push(&Record::Stream(record));
        self.deliverer.records.barrier()
    }
}
