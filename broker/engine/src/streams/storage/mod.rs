//! The stream of `rmqtt-message-storage`, and this node's index of it. `streams/storage/replay` sends its messages.
//!
//! A subscription has had all matching messages up to its end. So when it ends, its node appends a mark to the stream:
//! the client, the filter and the sequence number. Marks are replicated and dropped like the messages that they cover.

mod index;
mod replay;

use super::{StreamError, message::StreamMessage};
use crate::node::engine::Engine;
pub(crate) use index::Found;
use index::Index;
use raftmq_mqtt::{
    codec::QoS,
    consent::Consent,
    publication::{Origin, Publication},
    topic::FilterTree,
};
use raftmq_plugin_api::{Agreement, Fingerprint, MessageStorage, StorageCounts};
use raftmq_proto::v1;
use raftmq_store::{
    Batch, ReadLimits, StoredEntry, StreamReadError,
    streams::{Stream, StreamId},
};
use raftmq_telemetry::clock::steady_ms;
use std::{ops::Range, sync::Arc};
use tokio::sync::Mutex;

const STREAM_NAME: &str = "rmqtt-message-storage";
const MARK_TOPIC: &str = "$SYS/message-storage/had";
/// A mark takes no further filter at this size. The client can get the messages of the other filters again.
const MARK_BYTES: usize = 64 << 10;
/// The most marks of one client that a subscription reads.
const MARKS_MAX: usize = 64;
/// The index holds about a million messages in this memory.
const INDEX_BYTES_MAX: u64 = 160 << 20;
/// The index takes at most this fraction of the node's memory.
const INDEX_SHARE: u64 = 16;
const INDEX_STEP: ReadLimits = ReadLimits {
    messages: 1_024,
    bytes: 256 << 10,
};
const ONE: ReadLimits = ReadLimits {
    messages: 1,
    bytes: 0,
};

/// The node's part of the message storage.
#[derive(Default)]
pub(crate) struct Storage(Mutex<State>);

#[derive(Default)]
struct State {
    /// The settings that this node has last given to the stream.
    defined: Option<MessageStorage>,
    /// The stream and the settings of `index`.
    indexed: Option<(StreamId, MessageStorage)>,
    /// The first sequence number that `index` has not seen.
    next: u64,
    index: Index,
}

/// The topic filters of a client, each with the sequence number below which the client has had its messages.
#[derive(Default)]
pub(crate) struct Had(FilterTree<Arc<str>, u64>);

impl Had {
    pub fn add(&mut self, filter: &str, until: u64) {
        if let Ok((_, known)) = self.0.get_or_insert_with(filter, || (filter.into(), 0)) {
            *known = until.max(*known);
        }
    }

    pub fn covers(&self, (sequence, topic): &Found) -> bool {
        let mut is_covered = false;
        self.0
            .for_each_match(topic, |_, until| is_covered |= sequence < until);
        is_covered
    }
}

/// The payload of a mark: filters and decimal sequence numbers, each followed by NUL.
#[derive(Default)]
pub(crate) struct Mark(String);

impl Mark {
    pub fn add(&mut self, filter: &str, until: u64) {
        if self.0.len() < MARK_BYTES {
            self.0 += &format!("{filter}\0{until}\0");
        }
    }

    /// `None` if the mark has no filter.
    pub fn publication<'a>(&'a self, client_id: &'a str) -> Option<Publication<'a>> {
        (!self.0.is_empty()).then_some(Publication {
            topic: MARK_TOPIC,
            payload: self.0.as_bytes(),
            properties: &[],
            qos: QoS::AtMostOnce,
            retain: false,
            expiry: None,
            origin: Origin::System,
            publisher: client_id,
            target: None,
        })
    }

    fn read(payload: &[u8], had: &mut Had) {
        let mut fields = str::from_utf8(payload).unwrap_or_default().split('\0');
        while let (Some(filter), Some(Ok(until))) = (fields.next(), fields.next().map(str::parse)) {
            had.add(filter, until);
        }
    }
}

/// `None` for a damaged frame.
pub(crate) fn message_of(stored: &StoredEntry) -> Option<StreamMessage<'_>> {
    Some(StreamMessage {
        sequence: stored.sequence,
        at_ms: stored.at_ms,
        user: &stored.user,
        publication: Publication::parse(&stored.frame).ok()?.0,
    })
}

/// The steady time at which a message leaves the storage.
pub(crate) fn expires_ms(message: &StreamMessage<'_>, settings: MessageStorage) -> u64 {
    let own = message.publication.expiry.map(|it| u64::from(it.seconds));
    let seconds = own.unwrap_or(settings.default_expiry_seconds);
    let lifetime_ms = seconds
        .min(settings.max_expiry_seconds)
        .saturating_mul(1_000);
    message.at_ms.saturating_add(lifetime_ms)
}

fn set_limits(stream: &mut v1::Stream, settings: MessageStorage) {
    stream.max_bytes = settings.max_bytes;
    stream.max_age_seconds = settings.max_expiry_seconds;
}

impl Engine {
    /// The number of unread messages that the stream of `rmqtt-message-storage` would drop under these settings.
    ///
    /// # Errors
    /// [`StreamError::Unavailable`].
    pub async fn forecast_message_storage(
        self: &Arc<Self>,
        settings: MessageStorage,
    ) -> Result<u64, StreamError> {
        let is_changed = self.extensions.current().message_storage != Some(settings);
        if !is_changed || self.storage_stream().is_none() {
            return Ok(0);
        }
        let limit = |stream: &mut v1::Stream| set_limits(stream, settings);
        self.streams().forecast(STREAM_NAME, limit).await
    }

    /// Adds the stream of `rmqtt-message-storage` if it is missing, and updates the index. Frees the index if the plugin
    /// is inactive. The plugin calls this every second.
    ///
    /// # Errors
    /// The stream cannot be added, changed or read.
    pub async fn keep_message_storage(
        self: &Arc<Self>,
        consent: Consent,
    ) -> Result<StorageCounts, StreamError> {
        let Some(settings) = self.extensions.current().message_storage else {
            *self.streaming.storage.0.lock().await = State::default();
            return Ok(StorageCounts::default());
        };
        let limit = |stream: &mut v1::Stream| set_limits(stream, settings);
        let known = self
            .store
            .table()
            .read()
            .stream(STREAM_NAME)
            .map(|it| it.1.clone());
        let mut stream = known.clone().unwrap_or_else(|| v1::Stream {
            name: STREAM_NAME.to_owned(),
            filters: vec!["#".to_owned()],
            ..Default::default()
        });
        limit(&mut stream);
        // Each node sets its limits only once, so an operator's later change of the stream stays.
        let is_defined = self.streaming.storage.0.lock().await.defined == Some(settings);
        let agreement = self.agreement(Fingerprint::MESSAGE_STORAGE, Some(settings.fingerprint()));
        let mut refusal = None;
        let has_own_limits = match known {
            None => match self.streams().add(stream).await {
                Ok(_) => true,
                Err(StreamError::Exists(_)) => false,
                Err(error) => return Err(error),
            },
            Some(_) if agreement != Agreement::Majority => false,
            Some(known) if known == stream || is_defined => true,
            Some(_) => {
                refusal = self
                    .streams()
                    .change(STREAM_NAME, consent, limit)
                    .await
                    .err();
                refusal.is_none()
            }
        };
        self.streaming.storage.0.lock().await.defined = has_own_limits.then_some(settings);
        if let Some((stream, _)) = self.storage_stream() {
            let indexed = self.index_storage(stream, settings).await;
            indexed.map_err(|error| StreamError::Unavailable(error.to_string()))?;
        }
        let index = &mut self.streaming.storage.0.lock().await.index;
        index.remove_expired(steady_ms());
        if let Some(refusal) = refusal {
            return Err(refusal);
        }
        Ok(StorageCounts {
            messages: index.messages,
            displaced: index.displaced,
        })
    }

    /// The stream of the storage and its next sequence number. The caller must hold no lock of the store.
    pub(crate) fn storage_stream(&self) -> Option<(StreamId, u64)> {
        let id = self.store.table().read().stream(STREAM_NAME)?.0;
        let next = self
            .store
            .queues()
            .read()
            .stream(id)
            .map_or(1, Stream::next);
        Some((id, next))
    }

    /// Adds the messages that this node has applied to the index. Returns the sequence number behind them.
    pub(crate) async fn index_storage(
        &self,
        stream: StreamId,
        settings: MessageStorage,
    ) -> Result<u64, StreamReadError> {
        let numbers =
            (self.store.queues().read().stream(stream)).map_or(1..1, |it| it.first()..it.next());
        let bytes_max = INDEX_BYTES_MAX.min(self.budget.total_bytes() / INDEX_SHARE);
        let mut state = self.streaming.storage.0.lock().await;
        if state.indexed != Some((stream, settings)) {
            (state.indexed, state.next) = (Some((stream, settings)), 1);
            state.index = Index::default();
        }
        loop {
            let now_ms = steady_ms();
            (state.index).shrink(numbers.start, settings.messages_max, bytes_max, now_ms);
            if state.next >= numbers.end {
                return Ok(state.next);
            }
            let batch = self.read_storage(stream, state.next, INDEX_STEP).await?;
            if batch.next <= state.next {
                return Ok(state.next);
            }
            for message in batch.entries.iter().filter_map(message_of) {
                let (publication, expires_ms) =
                    (message.publication, expires_ms(&message, settings));
                if publication.origin == Origin::System && publication.topic == MARK_TOPIC {
                    state
                        .index
                        .add_mark(message.sequence, publication.publisher);
                } else if expires_ms > now_ms && publication.target.is_none() {
                    state
                        .index
                        .add_message(message.sequence, publication.topic, expires_ms);
                }
            }
            state.next = batch.next;
            tokio::task::yield_now().await;
        }
    }

    /// The entries have the steady time, because their expiry counts from it.
    async fn read_storage(
        &self,
        stream: StreamId,
        from: u64,
        limits: ReadLimits,
    ) -> Result<Batch, StreamReadError> {
        let log = self.store.queues();
        let mut batch = log.streams().read(stream, from, limits).await?;
        if let Some(state) = log.read().stream(stream) {
            for entry in &mut batch.entries {
                let segment = state.segment_of(entry.sequence);
                entry.at_ms = segment.map_or(entry.at_ms, |it| it.steady_ms(entry.at_ms));
            }
        }
        Ok(batch)
    }

    /// The first stored messages of a filter among `numbers`, and the number at which the search continues.
    pub(crate) async fn find_stored(&self, filter: &str, numbers: Range<u64>) -> (Vec<Found>, u64) {
        self.streaming
            .storage
            .0
            .lock()
            .await
            .index
            .find(filter, numbers)
    }

    /// `None` if the stream has dropped the message.
    pub(crate) async fn read_stored(
        &self,
        stream: StreamId,
        sequence: u64,
    ) -> Result<Option<StoredEntry>, StreamReadError> {
        let mut batch = self.read_storage(stream, sequence, ONE).await?;
        Ok(batch.entries.pop().filter(|it| it.sequence == sequence))
    }

    /// Reads the marks of a client's ended subscriptions.
    pub(crate) async fn had_by(
        &self,
        stream: StreamId,
        client_id: &str,
    ) -> Result<Had, StreamReadError> {
        let state = self.streaming.storage.0.lock().await;
        let marks = Vec::from_iter(state.index.marks(client_id).take(MARKS_MAX));
        drop(state);
        let mut had = Had::default();
        for sequence in marks {
            let stored = self.read_stored(stream, sequence).await?;
            if let Some(mark) = stored.as_ref().and_then(message_of) {
                Mark::read(mark.publication.payload, &mut had);
            }
        }
        Ok(had)
    }
}
