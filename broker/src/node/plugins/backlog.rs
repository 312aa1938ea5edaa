//! The [`Backlog`] of a bridge on a real node: its replicated queue, its stream and its dead letters.

use futures::future::BoxFuture;
use raftmq_engine::Engine;
use raftmq_mqtt::{
    codec::{OutgoingPublish, PACKET_SIZE_MAX, PacketId, QoS, Version},
    publication::Publication,
    stream_filter::{BridgeStamp, Stamps},
};
use raftmq_plugin_api::{Backlog, LetterChange, LetterState, StoredPublish};
use raftmq_store::{
    ReadLimits, StoredEntry,
    streams::{LetterOrder, Reader, ReaderKey, Stream, StreamId, StreamRecord, encode_letters},
};
use raftmq_telemetry::clock::steady_ms;
use std::sync::{Arc, Weak};

/// The most bytes that one call copies, beside one message.
const READ_BYTES: usize = 256 << 10;
/// The most messages that one call copies while it holds the lock of the queues.
const PEEK_MESSAGES: usize = 256;
const NO_READER: &str = "the bridge has no position in its stream";

pub(super) struct BridgeBacklog {
    /// A plugin must not keep the engine alive.
    pub engine: Weak<Engine>,
    pub client_id: String,
    /// Empty: the bridge has none.
    pub stream: String,
}

impl BridgeBacklog {
    fn engine(&self) -> Result<Arc<Engine>, String> {
        Ok(self.engine.upgrade().ok_or("the node does not run")?)
    }

    fn with_reader<T>(
        &self,
        read: impl FnOnce(StreamId, &Stream, &Reader) -> Option<T>,
    ) -> Option<T> {
        let engine = self.engine.upgrade()?;
        let queues = engine.store.queues().read();
        let table = engine.store.table().read();
        let id = table.stream(&self.stream)?.0;
        let session = table.session(&self.client_id)?.id;
        drop(table);
        let stream = queues.stream(id)?;
        let reader = stream.readers_of(session).next()?.1;
        read(id, stream, reader)
    }

    fn queued(&self, packet_id: u16, skipped: usize) -> Option<Vec<Vec<u8>>> {
        let engine = self.engine.upgrade()?;
        let session = engine.store.table().read().session(&self.client_id)?.id;
        let queues = engine.store.queues().read();
        let queue = queues.queue(session)?;
        let mut sent = queue
            .after(0)
            .take_while(|delivery| delivery.packet_id != 0 || delivery.options().qos == 0);
        let last = sent.find(|delivery| delivery.packet_id == packet_id)?;
        let mut packets = Vec::new();
        let mut bytes = 0;
        for delivery in queue
            .after(last.number + skipped as u64)
            .take(PEEK_MESSAGES)
        {
            let frame = &queues.message(delivery).frame;
            let message = Publication::parse(frame).ok();
            packets.push(
                message
                    .and_then(|(message, _)| packet_of(&message))
                    .unwrap_or_default(),
            );
            bytes += frame.len();
            if bytes >= READ_BYTES {
                break;
            }
        }
        Some(packets)
    }
}

/// `None`: the message has expired, or is too large for a packet.
fn packet_of(message: &Publication<'_>) -> Option<Vec<u8>> {
    let mut packet = OutgoingPublish::new(message.topic, message.payload);
    packet.qos = QoS::AtLeastOnce;
    packet.packet_id = Some(PacketId::MIN);
    packet.retain = message.retain;
    packet.forwardable = message.properties;
    if let Some(expiry) = message.expiry {
        packet.message_expiry_interval = Some(expiry.remaining_seconds(steady_ms())?);
    }
    let mut bytes = Vec::new();
    packet
        .encode(Version::V5, PACKET_SIZE_MAX, &mut bytes)
        .ok()?;
    Some(bytes)
}

impl Backlog for BridgeBacklog {
    fn peek_queue(&self, packet_id: u16, skipped: usize) -> Vec<Vec<u8>> {
        self.queued(packet_id, skipped).unwrap_or_default()
    }

    fn read_stream(
        &self,
        from: u64,
        count: usize,
    ) -> BoxFuture<'_, Result<Vec<StoredPublish>, String>> {
        Box::pin(async move {
            let engine = self.engine()?;
            let stream = self.with_reader(|id, _, _| Some(id)).ok_or(NO_READER)?;
            let limits = ReadLimits {
                messages: count,
                bytes: READ_BYTES,
            };
            let read = engine
                .store
                .queues()
                .streams()
                .read(stream, from, limits)
                .await;
            let batch = read.map_err(|error| error.to_string())?;
            let origin = format!("{}-{stream}", engine.cluster_id());
            let salts = engine.salts(stream);
            let mut stamps = Stamps::default();
            let mut stamped = |entry: &StoredEntry| {
                let message = Publication::parse(&entry.frame).ok()?.0;
                // The bridge subscribes with No Local.
                if message.publisher == self.client_id {
                    return None;
                }
                let stamp = BridgeStamp {
                    origin: &origin,
                    sequence: entry.sequence,
                    salt: salts.of(entry.sequence, entry.written_ms),
                    at_ms: entry.at_ms,
                    user: &entry.user,
                    gap: 0,
                };
                let properties = stamps.add_for_bridge(&message, stamp);
                packet_of(&Publication {
                    properties,
                    ..message
                })
            };
            let all = batch.entries.iter().map(|entry| StoredPublish {
                sequence: entry.sequence,
                packet: stamped(entry).unwrap_or_default(),
            });
            Ok(all.collect())
        })
    }

    fn letters(&self) -> LetterState {
        let state = self.with_reader(|id, stream, reader| {
            let none = Default::default();
            let letters = reader.bridge_letters().unwrap_or(&none);
            Some(LetterState {
                stream_id: id.0,
                count: letters.count_from(stream.first()),
                end: letters.end(),
                must_resend: letters.has_order(LetterOrder::Resend),
                must_skip: letters.has_order(LetterOrder::Skip),
            })
        });
        state.unwrap_or_default()
    }

    fn letters_from(&self, from: u64, count: usize) -> Vec<u64> {
        let numbers = self.with_reader(|_, stream, reader| {
            Some(reader.dead_letters_from(stream, from).take(count).collect())
        });
        numbers.unwrap_or_default()
    }

    fn change_letters<'a>(&'a self, change: &'a LetterChange) -> BoxFuture<'a, Result<(), String>> {
        Box::pin(async move {
            let found = self.with_reader(|id, stream, reader| {
                let ReaderKey::Session { session, filter } = reader.key() else {
                    return None;
                };
                let is_full = reader
                    .bridge_letters()
                    .is_some_and(|letters| letters.is_full(stream.first()));
                Some((id, session, filter.to_owned(), is_full))
            });
            let Some((stream, session, filter, is_full)) = found else {
                return Err(NO_READER.to_owned());
            };
            if is_full && !change.added.is_empty() && change.removed.is_empty() {
                return Err("the dead letters are full, so resend or discard them".to_owned());
            }
            let orders = [
                (LetterOrder::Resend, change.has_resent),
                (LetterOrder::Skip, change.has_skipped),
            ];
            let executed = orders.iter().filter(|(_, is_done)| *is_done);
            let record = StreamRecord::BridgeLetters {
                stream,
                reader: ReaderKey::Session {
                    session,
                    filter: &filter,
                },
                added: &encode_letters(&change.added),
                removed: &encode_letters(&change.removed),
                executed: executed.map(|(order, _)| order.bit()).sum(),
            };
            let recorded = self.engine()?.streams().record_for_bridge(record).await;
            recorded.map_err(|error| error.to_string())
        })
    }
}
