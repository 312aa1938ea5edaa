//! Streams in memory. The cluster tests have the real files, the changes and the logins.

use std::net::IpAddr;
use std::sync::{Arc, Mutex};

use futures::future::{BoxFuture, pending, ready};
use raftmq_api::node::PublishProperties;
use raftmq_api::streams::{
    Backlog, KnownReader, KnownStream, StreamChange, StreamStorage, StreamsView, UserLogin,
};
use raftmq_api_types::ReaderKind;
use raftmq_mqtt::codec::QoS;
use raftmq_mqtt::publication::{Origin, Publication};
use raftmq_mqtt::stream_filter::Start;
use raftmq_plugin_api::LoginError;
use raftmq_proto::v1;
use raftmq_store::StreamError;
use raftmq_store::stream_files::DiskSpace;
use raftmq_store::streams::{Stream, StreamId};
use raftmq_store::{
    Batch, ReadLimits, StoredEntry, StreamCopyProgress, StreamReadError, StreamRepairs,
};

use crate::world::CONNECTED_AT_MS;

/// All streams have the same messages: number N is on the topic `t/N`, and has the time [`time_of`].
#[derive(Default)]
pub struct Streams {
    pub all: Mutex<Vec<KnownStream>>,
    pub payload: Vec<u8>,
    /// The number from which the files cannot be read.
    pub damaged_from: Option<u64>,
    pub copies: Vec<StreamCopyProgress>,
}

fn time_of(sequence: u64) -> u64 {
    CONNECTED_AT_MS + sequence * 1_000
}

impl Streams {
    /// The stream `telemetry` with the numbers from `first` to `last`, and a group at the oldest one.
    pub fn telemetry(first: u64, last: u64) -> Streams {
        let (messages, bytes) = (last + 1 - first, 100 * (last + 1 - first));
        let definition = v1::Stream {
            name: "telemetry".into(),
            filters: vec!["t/#".into()],
            max_bytes: 1 << 30,
            created_at_ms: CONNECTED_AT_MS,
            ..v1::Stream::default()
        };
        let stream = KnownStream {
            first,
            next: last + 1,
            bytes,
            period_ms: Some((time_of(first), time_of(last))),
            readers: 1,
            backlog: Backlog {
                position: first,
                messages,
                bytes,
                oldest_ms: Some(time_of(last)),
            },
            ..KnownStream::new(StreamId(1), definition, &Stream::default())
        };
        Streams {
            all: Mutex::new(vec![stream]),
            payload: b"21.5".into(),
            ..Streams::default()
        }
    }

    fn get(&self, id: StreamId) -> Result<KnownStream, StreamReadError> {
        self.all()
            .into_iter()
            .find(|it| it.id == id)
            .ok_or(StreamReadError::Ended)
    }

    pub fn entry(&self, sequence: u64) -> StoredEntry {
        let mut frame = Vec::new();
        let publication = Publication {
            topic: &format!("t/{sequence}"),
            payload: &self.payload,
            properties: &[],
            qos: QoS::AtLeastOnce,
            retain: false,
            expiry: None,
            origin: Origin::Client,
            publisher: "sensor-1",
            target: None,
        };
        publication.append_to(&mut frame);
        StoredEntry {
            sequence,
            at_ms: time_of(sequence),
            written_ms: time_of(sequence),
            user: "ada".into(),
            frame: frame.into(),
        }
    }

    fn batch(&self, id: StreamId, from: u64, limits: ReadLimits) -> Result<Batch, StreamReadError> {
        let stream = self.get(id)?;
        let (first, damaged) = (
            from.max(stream.first),
            self.damaged_from.unwrap_or(u64::MAX),
        );
        if first >= damaged {
            return Err(StreamReadError::Unavailable("a checksum differs".into()));
        }
        let count = limits.messages.min(limits.bytes / self.payload.len() + 1);
        let entries: Vec<_> = (first..stream.next.min(damaged))
            .take(count)
            .map(|it| self.entry(it))
            .collect();
        let next = first + entries.len() as u64;
        Ok(Batch {
            entries,
            next,
            gap: first - from,
            at_end: next >= stream.next,
        })
    }

    fn make(&self, name: &str, change: StreamChange) -> Result<(), StreamError> {
        let mut all = self.all.lock().unwrap();
        match (change, all.iter().position(|it| it.definition.name == name)) {
            (StreamChange::Add(_), Some(_)) => return Err(StreamError::Exists(name.to_owned())),
            (StreamChange::Add(new), None) => {
                all.push(KnownStream::new(StreamId(2), new, &Stream::default()))
            }
            (StreamChange::RepairTimes, _) => {}
            (_, None) => return Err(StreamError::NoStream(name.to_owned())),
            (StreamChange::Edit(edit, _), Some(at)) => edit.apply_to(&mut all[at].definition),
            (StreamChange::Delete, Some(at)) => drop(all.remove(at)),
            _ => {}
        }
        Ok(())
    }
}

impl StreamsView for Streams {
    fn all(&self) -> Vec<KnownStream> {
        self.all.lock().unwrap().clone()
    }
    fn named(&self, name: &str) -> Option<KnownStream> {
        self.all().into_iter().find(|it| it.definition.name == name)
    }
    fn slowest_readers(&self, id: StreamId, count: usize) -> Vec<KnownReader> {
        let stream = self.get(id).unwrap();
        let group = |number| KnownReader {
            user: String::new(),
            deliveries_max: 0,
            dead_letters: 0,
            refused: 0,
            rules: Some(Default::default()),
            kind: ReaderKind::Group,
            name: format!("workers-{number}"),
            filter: String::new(),
            backlog: stream.backlog,
            missed: 0,
            in_flight: 1,
            is_connected: true,
            suspended_until_ms: None,
        };
        (1..=stream.readers).take(count).map(group).collect()
    }
    fn dead_letters(
        &self,
        _: StreamId,
        group: &raftmq_api::streams::ReaderChoice,
        from: u64,
        _: usize,
    ) -> Option<(u64, Vec<u64>)> {
        (group.name == "workers").then(|| (1, Vec::from_iter(from.max(4)..5)))
    }
    fn groups(&self, _: StreamId) -> Vec<raftmq_api_types::StreamGroup> {
        let body = serde_json::json!({"group": "workers", "order": "2"});
        vec![raftmq_api::check_stream_group(&body).unwrap()]
    }
    fn refused_jobs(
        &self,
        _: StreamId,
        group: &raftmq_api::streams::ReaderChoice,
    ) -> Option<raftmq_api_types::StreamRefusedJobs> {
        let items = vec![raftmq_api_types::StreamRefusedJob {
            sequence: 4,
            reason_code: 0x97,
            readable: true,
        }];
        (group.name == "workers").then_some(raftmq_api_types::StreamRefusedJobs { count: 1, items })
    }
    fn storage(&self) -> StreamStorage {
        StreamStorage {
            latest_times_ms: Vec::new(),
            disk: DiskSpace {
                total_bytes: 8 << 30,
                free_bytes: 5 << 30,
                usable_bytes: 4 << 30,
            },
            lacks_space: false,
            copies: self.copies.clone(),
            repairs: StreamRepairs::default(),
        }
    }
    fn change<'a>(
        &'a self,
        name: &'a str,
        change: StreamChange,
    ) -> BoxFuture<'a, Result<(), StreamError>> {
        Box::pin(ready(self.make(name, change)))
    }
    fn forecast<'a>(
        &'a self,
        name: &'a str,
        _: raftmq_api::streams::StreamEdit,
    ) -> BoxFuture<'a, Result<u64, StreamError>> {
        let unread = self.named(name).map(|stream| stream.backlog.messages);
        Box::pin(ready(
            unread.ok_or_else(|| StreamError::NoStream(name.to_owned())),
        ))
    }
    fn caught_up(&self) -> BoxFuture<'_, ()> {
        Box::pin(ready(()))
    }
    fn resolve(&self, id: StreamId, start: Start) -> BoxFuture<'_, Result<u64, StreamReadError>> {
        let resolved = self.get(id).map(|stream| match start {
            Start::Earliest => stream.first,
            Start::Sequence(sequence) => sequence.min(stream.next),
            Start::UnixMs(at_ms) => (stream.first..stream.next)
                .find(|it| time_of(*it) >= at_ms)
                .unwrap_or(stream.next),
            Start::Latest | Start::AgoMs(_) => stream.next,
        });
        Box::pin(ready(resolved))
    }
    fn read(
        &self,
        id: StreamId,
        from: u64,
        limits: ReadLimits,
    ) -> BoxFuture<'_, Result<Batch, StreamReadError>> {
        Box::pin(ready(self.batch(id, from, limits)))
    }
    fn wait_for(&self, id: StreamId, sequence: u64) -> BoxFuture<'_, Result<(), StreamReadError>> {
        match self.get(id) {
            Ok(stream) if sequence >= stream.next => Box::pin(pending()),
            found => Box::pin(ready(found.map(drop))),
        }
    }
    fn properties(&self, _: &[u8]) -> PublishProperties {
        PublishProperties::default()
    }
    fn log_in(
        &self,
        _: String,
        _: Vec<u8>,
        _: IpAddr,
    ) -> BoxFuture<'_, Result<Arc<dyn UserLogin>, LoginError>> {
        Box::pin(ready(Err(LoginError::Wrong("there are no users".into()))))
    }
}
