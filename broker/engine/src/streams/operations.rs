//! The operations of operators and of backups on streams.

use super::{Change, StreamError, counts::StreamCounts, message::StreamMessage, push_definitions};
use crate::node::engine::Engine;
use raftmq_mqtt::consent::{Consent, UnreadLoss};
use raftmq_proto::v1;
use raftmq_store::streams::LetterOrder;
use raftmq_store::{
    Urgency,
    queues::{Record, Records},
    streams::{self, Entry, ReaderKey, STREAMS_MAX, StreamId, StreamRecord, When},
    table::{Outcome, Refusal},
};
use raftmq_telemetry::clock::{calendar_offset_ms, steady_ms, wall_clock_ms};
use std::{sync::Arc, time::Duration};

/// How long an operation waits for a record. Proposals have no timeout of their own.
const RECORD_TIMEOUT: Duration = Duration::from_secs(30);
/// Of the changes that meet, one succeeds in each round. So this many can be made at once.
const CHANGE_ATTEMPTS_MAX: usize = 32;

/// Changes the streams of the cluster. Clones are handles to the same engine.
///
/// When an operation returns, a changed definition is in force on every serving node. A change of messages or
/// positions is committed, and this node has applied it; another node shows it once it has caught up.
#[derive(Clone)]
pub struct Streams(pub(super) Arc<Engine>);

impl Engine {
    /// The handle for changes of the streams.
    pub fn streams(self: &Arc<Self>) -> Streams {
        Streams(self.clone())
    }
}

impl Streams {
    /// Refuses the valid filters that no message can match, apart from the `earlier` ones.
    ///
    /// # Errors
    /// [`StreamError::Invalid`].
    pub fn check_filters(&self, filters: &[String], earlier: &[String]) -> Result<(), StreamError> {
        for filter in filters.iter().filter(|it| !earlier.contains(it)) {
            let why = match filter.split_once('/').map(|(first, _)| first) {
                Some("$queue" | "$exclusive" | "$limit") => {
                    "its first level is for subscriptions, so leave that prefix out"
                }
                Some("$delayed") => "a delayed message has its own topic when it is due",
                _ if !self.0.settings.allows_levels(filter.trim_end_matches("/#")) => {
                    "it has more levels than mqtt.max_topic_levels"
                }
                _ => continue,
            };
            let text = format!("no message can match the topic filter {filter:?}: {why}");
            return Err(StreamError::Invalid(text));
        }
        Ok(())
    }

    /// Adds a stream. It captures every message that a node receives from now on. A `created_at_ms` of 0 becomes the
    /// present time.
    ///
    /// # Errors
    /// [`StreamError`].
    pub async fn add(&self, mut stream: v1::Stream) -> Result<StreamId, StreamError> {
        streams::check(&stream).map_err(StreamError::Invalid)?;
        // The stream of a backup keeps the filters that its version took.
        if stream.created_at_ms == 0 {
            self.check_filters(&stream.filters, &[])?;
        }
        if stream.created_at_ms == 0 {
            stream.created_at_ms = wall_clock_ms();
        }
        let name = stream.name.clone();
        let set = v1::SetStream {
            stream: Some(stream),
            is_new: true,
            replaces: None,
        };
        self.define(&name, v1::op::Kind::SetStream(set), "added")
            .await
    }

    /// Lets `change` edit the filters and limits of a stream. If another change comes in between, `change` gets its
    /// result and edits that.
    ///
    /// # Errors
    /// [`StreamError::LosesUnread`] without consent, and others.
    pub async fn change(
        &self,
        name: &str,
        consent: Consent,
        change: impl Fn(&mut v1::Stream),
    ) -> Result<StreamId, StreamError> {
        for _ in 0..CHANGE_ATTEMPTS_MAX {
            let (id, read) = self.find(name).await?;
            let mut stream = read.clone();
            change(&mut stream);
            name.clone_into(&mut stream.name);
            streams::check(&stream).map_err(StreamError::Invalid)?;
            self.check_filters(&stream.filters, &read.filters)?;
            if consent == Consent::Withheld {
                let change = Change::Limits(id, (&stream).into());
                UnreadLoss::check(self.0.forecast(change).await?)?;
            }
            let kind = v1::op::Kind::SetStream(v1::SetStream {
                stream: Some(stream),
                is_new: false,
                replaces: Some(read),
            });
            match self.0.proposer.propose(v1::Op { kind: Some(kind) }).await? {
                Outcome::Refused(Refusal::StreamChanged) => {}
                outcome => return self.defined(name, outcome, "changed").await,
            }
        }
        let why = "other changes of the stream keep coming in between; try again";
        Err(StreamError::Full(why.to_owned()))
    }

    /// The number of unread messages that [`Streams::change`] would drop.
    ///
    /// # Errors
    /// [`StreamError`].
    pub async fn forecast(
        &self,
        name: &str,
        change: impl FnOnce(&mut v1::Stream),
    ) -> Result<u64, StreamError> {
        let (id, mut stream) = self.find(name).await?;
        change(&mut stream);
        self.0.forecast(Change::Limits(id, (&stream).into())).await
    }

    /// Gives the present time to each message whose time is in the future, in all streams. Further messages then get their
    /// true times again.
    ///
    /// # Errors
    /// [`StreamError`].
    pub async fn repair_times(&self) -> Result<(), StreamError> {
        // Only a node that has served has the cluster's time.
        let health = self.0.store.health();
        if !health.state.is_current() {
            return Err(StreamError::Unavailable(format!(
                "this node does not serve: {health}"
            )));
        }
        // The leader of the queues may not have recorded the last jump of the calendar yet.
        let (mut records, offset_ms) = (Records::default(), calendar_offset_ms());
        let repair = StreamRecord::Retimed { at_ms: steady_ms() };
        for record in [StreamRecord::Calendar { offset_ms }, repair] {
            records.push(&Record::Stream(record));
        }
        self.propose(records).await?;
        tracing::info!("the times of the streams are repaired");
        Ok(())
    }

    /// Removes a stream with its messages and readers.
    ///
    /// # Errors
    /// [`StreamError`].
    pub async fn delete(&self, name: &str) -> Result<(), StreamError> {
        self.find(name).await?;
        let delete = v1::DeleteStream { name: name.into() };
        let kind = v1::op::Kind::DeleteStream(delete);
        self.define(name, kind, "deleted").await.map(drop)
    }

    /// Drops all messages of a stream. The sequence numbers go on, and the readers stay.
    ///
    /// # Errors
    /// [`StreamError`].
    pub async fn empty(&self, name: &str) -> Result<(), StreamError> {
        let (stream, _) = self.find(name).await?;
        self.record(StreamRecord::Emptied { stream }).await?;
        tracing::info!(stream = name, "stream emptied");
        Ok(())
    }

    /// Moves a durable reader to `next`, or to the end of the stream if that is lower. A group is created if necessary.
    ///
    /// # Errors
    /// [`StreamError::NoReader`] for a session that does not read the stream with this filter, and others.
    pub async fn seek(
        &self,
        name: &str,
        reader: ReaderKey<'_>,
        next: u64,
    ) -> Result<(), StreamError> {
        check_is_of_clients(reader)?;
        let stream = self.current(name).await?;
        if matches!(reader, ReaderKey::Session { .. }) && self.position(stream, reader).is_none() {
            return Err(StreamError::NoReader);
        }
        // A position below the oldest message would count the dropped ones as missed.
        let first = self
            .0
            .store
            .queues()
            .read()
            .stream(stream)
            .map_or(1, |it| it.first());
        self.set_reader(stream, reader, next.max(first), "", When::Always)
            .await
    }

    /// Sends all dead letters of a group or a bridge again, or discards them.
    ///
    /// # Errors
    /// As for [`Streams::limit`].
    pub async fn order_letters(
        &self,
        name: &str,
        reader: ReaderKey<'_>,
        order: LetterOrder,
    ) -> Result<(), StreamError> {
        let stream = self.with_group(name, reader).await?;
        let record = StreamRecord::LettersOrdered {
            stream,
            reader,
            order,
        };
        match reader {
            ReaderKey::Group { .. } => self.record(record).await,
            ReaderKey::Session { .. } => self.record_for_bridge(record).await,
        }
    }

    /// Proposes a record about the dead letters of a bridge.
    ///
    /// # Errors
    /// [`StreamError`].
    pub async fn record_for_bridge(&self, record: StreamRecord<'_>) -> Result<(), StreamError> {
        if !self.0.store.queues().read().are_streams_salted() {
            self.record_definitions().await?;
        }
        self.record(record).await
    }

    /// The stream, if it has this group.
    pub(super) async fn with_group(
        &self,
        name: &str,
        group: ReaderKey<'_>,
    ) -> Result<StreamId, StreamError> {
        check_is_of_clients(group)?;
        let stream = self.current(name).await?;
        self.position(stream, group).ok_or(StreamError::NoReader)?;
        Ok(stream)
    }

    /// The messages that a stream has captured, and those that it did not take from this node. Locks the queues.
    pub fn counts(&self, stream: StreamId) -> StreamCounts {
        let next = self
            .0
            .store
            .queues()
            .read()
            .stream(stream)
            .map_or(1, |it| it.next());
        StreamCounts {
            captured: next - 1,
            ..self.0.streaming.uncaptured.of(stream)
        }
    }

    /// Removes the position of a durable reader.
    ///
    /// # Errors
    /// [`StreamError::NoReader`], and others.
    pub async fn forget(&self, name: &str, reader: ReaderKey<'_>) -> Result<(), StreamError> {
        check_is_of_clients(reader)?;
        let stream = self.current(name).await?;
        if self.position(stream, reader).is_none() {
            return Err(StreamError::NoReader);
        }
        self.record(StreamRecord::ReaderEnded { stream, reader })
            .await
    }

    /// Appends messages of a backup under their own numbers, which must ascend, and makes the stream continue at `next`
    /// or above. Numbers that the stream has used are skipped, so a restore can be repeated. A jump to a higher number
    /// drops all earlier messages. One call is one record: pass about a megabyte.
    ///
    /// # Errors
    /// [`StreamError::Invalid`] if a frame is damaged, [`StreamError::Full`] if the disks are, and others.
    pub async fn restore(
        &self,
        stream: StreamId,
        entries: &[Entry<'_>],
        next: u64,
    ) -> Result<(), StreamError> {
        self.check_exists(stream)?;
        if !entries.is_empty() && self.0.store.queues().lacks_disk_space_for_streams() {
            return Err(StreamError::Full("the disks are nearly full".to_owned()));
        }
        let mut encoded = Vec::new();
        for entry in entries {
            StreamMessage::try_from(*entry).map_err(|error| {
                StreamError::Invalid(format!("message {} is damaged: {error}", entry.sequence))
            })?;
            entry.append_to(stream, &mut encoded);
        }
        let restored = StreamRecord::Restored {
            stream,
            next,
            entries: &encoded,
        };
        self.record(restored).await
    }

    /// Creates a durable reader of a backup at `next`, unless it exists. Call it after [`Streams::restore`], because no
    /// position lies beyond the end. `start` is the start that the reader's subscription named.
    ///
    /// # Errors
    /// [`StreamError::NoReader`] if the session has no queue, and others.
    pub async fn restore_reader(
        &self,
        stream: StreamId,
        reader: ReaderKey<'_>,
        next: u64,
        start: &str,
    ) -> Result<(), StreamError> {
        check_is_of_clients(reader)?;
        self.check_exists(stream)?;
        self.set_reader(stream, reader, next, start, When::New)
            .await
    }

    async fn set_reader(
        &self,
        stream: StreamId,
        reader: ReaderKey<'_>,
        next: u64,
        start: &str,
        when: When,
    ) -> Result<(), StreamError> {
        let set = StreamRecord::ReaderSet {
            stream,
            reader,
            next,
            start,
            when,
        };
        self.record(set).await?;
        let queues = self.0.store.queues().read();
        match queues.stream(stream) {
            Some(state) if state.reader(reader).is_some() => Ok(()),
            Some(state) if queues.check_reader(state, reader, None).is_err() => Err(
                StreamError::Full("the streams have as many readers as they may have".to_owned()),
            ),
            _ => Err(StreamError::NoReader),
        }
    }

    fn position(&self, stream: StreamId, reader: ReaderKey<'_>) -> Option<u64> {
        let queues = self.0.store.queues().read();
        Some(queues.stream(stream)?.reader(reader)?.position())
    }

    fn check_exists(&self, stream: StreamId) -> Result<(), StreamError> {
        match self.0.store.table().read().stream_by_id(stream) {
            Some(_) => Ok(()),
            None => Err(StreamError::NoStream(stream.to_string())),
        }
    }

    /// The definition that the cluster has now.
    async fn find(&self, name: &str) -> Result<(StreamId, v1::Stream), StreamError> {
        self.0.store.read_barrier().await?;
        let table = self.0.store.table().read();
        let found = table.stream(name).map(|(id, stream)| (id, stream.clone()));
        found.ok_or_else(|| StreamError::NoStream(name.to_owned()))
    }

    /// Like `find`. Afterwards this node has applied all records that were committed before the call.
    async fn current(&self, name: &str) -> Result<StreamId, StreamError> {
        let (id, _) = self.find(name).await?;
        self.record_definitions().await?;
        Ok(id)
    }

    /// Changes the table, and passes the result on without waiting for the leader's duties.
    async fn define(
        &self,
        name: &str,
        kind: v1::op::Kind,
        verb: &str,
    ) -> Result<StreamId, StreamError> {
        let outcome = self.0.proposer.propose(v1::Op { kind: Some(kind) }).await?;
        self.defined(name, outcome, verb).await
    }

    async fn defined(
        &self,
        name: &str,
        outcome: Outcome,
        verb: &str,
    ) -> Result<StreamId, StreamError> {
        let id = match outcome {
            Outcome::StreamSet(id) | Outcome::StreamDeleted(id) => id,
            Outcome::Refused(Refusal::StreamExists) => {
                return Err(StreamError::Exists(name.into()));
            }
            Outcome::Refused(Refusal::NoStream) => return Err(StreamError::NoStream(name.into())),
            Outcome::Refused(Refusal::StreamInUse) => return Err(self.in_use(name)),
            Outcome::Refused(Refusal::TooMany) => {
                let why = format!("a cluster has at most {STREAMS_MAX} streams");
                return Err(StreamError::Full(why));
            }
            _ => return Err(StreamError::Unavailable("this node is not up".to_owned())),
        };
        tracing::info!(stream = name, "stream {verb}");
        self.record_definitions().await?;
        Ok(id)
    }

    fn in_use(&self, name: &str) -> StreamError {
        let table = self.0.store.table().read();
        let readers = table
            .stream(name)
            .map(|(id, _)| table.connectors_reading(id));
        let names = Vec::from_iter(readers.into_iter().flatten()).join(", ");
        StreamError::Invalid(format!(
            "connectors read the stream, so remove them first: {names}"
        ))
    }

    /// Gives the table's streams and connectors to the group of the queues. Afterwards this node has applied all records
    /// that were committed before the call.
    ///
    /// # Errors
    /// [`StreamError::Unavailable`].
    pub async fn record_definitions(&self) -> Result<(), StreamError> {
        let mut records = Records::default();
        let store = &self.0.store;
        push_definitions(&store.queues().read(), &store.table().read(), &mut records);
        self.propose(records).await
    }

    pub(super) async fn record(&self, record: StreamRecord<'_>) -> Result<(), StreamError> {
        let mut records = Records::default();
        records.push(&Record::Stream(record));
        self.propose(records).await
    }

    /// Proposes records, and waits for a limited time until this node has applied them.
    ///
    /// # Errors
    /// [`StreamError::Unavailable`].
    pub async fn propose(&self, records: Records) -> Result<(), StreamError> {
        let proposer = self.0.store.queues().proposer();
        let proposal = proposer.propose(records, Urgency::Awaited);
        let late =
            |_| StreamError::Unavailable("no quorum confirmed the change in time".to_owned());
        let applied = tokio::time::timeout(RECORD_TIMEOUT, proposal).await;
        applied.map_err(late)??;
        Ok(())
    }
}

fn check_is_of_clients(reader: ReaderKey<'_>) -> Result<(), StreamError> {
    let why = "this reader belongs to a connector; rewind or remove the connector";
    match reader.is_of_connector() {
        true => Err(StreamError::Invalid(why.to_owned())),
        false => Ok(()),
    }
}
