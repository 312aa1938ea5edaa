//! Imports the streams of a backup: definition, messages, end, and then the positions of the readers.
//!
//! A stream gets its topic filters only at its end. Until then it captures nothing, so no live message takes the number
//! of a stored one, and the import never drops a message that the cluster has acknowledged.

use super::{connectors, import::refused};
use futures::future::join_all;
use raftmq_api::{ImportError, ImportReport, SkipReason};
use raftmq_engine::{
    Engine,
    streams::{INCOMPLETE, StreamError},
};
use raftmq_mqtt::consent::Consent;
use raftmq_proto::v1::{self, backup_item::Kind, backup_stream::Part};
use raftmq_store::streams::{DEFAULT_DEADLINE_SECONDS, GroupRules, KeyOrder};
use raftmq_store::{
    streams::{ReaderKey, Stream, StreamId, StreamRecord, connector_of},
    table::Restored,
};
use raftmq_tools::backup::file::entries_in;
use std::sync::Arc;

pub(super) async fn add_to_streams(
    engine: &Arc<Engine>,
    items: &[Kind],
    report: &mut ImportReport,
) -> Result<(), ImportError> {
    let about =
        |saved: &v1::BackupStream, error| refused(format!("stream {}: {error}", saved.name));
    let mut readers = Vec::new();
    for item in items {
        if let Kind::Connector(saved) = item
            && let Some(connector) = &saved.connector
        {
            let added = connectors::add(engine, saved, connector, report).await;
            added.map_err(|error| refused(format!("connector {}: {error}", connector.name)))?;
        }
        let Kind::Stream(saved) = item else { continue };
        let added = match &saved.part {
            Some(Part::Start(stream)) => start(engine, stream).await,
            Some(Part::Entries(entries)) => add_messages(engine, saved, entries, report).await,
            Some(Part::End(last)) => end(engine, saved, last, report).await,
            Some(Part::Reader(reader)) => {
                readers
                    .push(async move { (saved, reader, add_reader(engine, saved, reader).await) });
                Ok(())
            }
            None => Ok(()),
        };
        added.map_err(|error| about(saved, error))?;
    }
    for (saved, reader, added) in join_all(readers).await {
        let counts = &mut report.stream_readers;
        let who = if reader.group.is_empty() {
            &reader.client_id
        } else {
            &reader.group
        };
        let name = format!("{who} in {}", saved.name);
        match added.map_err(|error| about(saved, error))? {
            Restored::Added => counts.imported += 1,
            Restored::Existing => counts.skip(SkipReason::Existing, 1, &name),
            Restored::Expired => counts.skip(SkipReason::Expired, 1, &name),
        }
    }
    Ok(())
}

/// The cluster's stream of this name, unless it has another history.
fn same_stream(engine: &Engine, saved: &v1::BackupStream) -> Option<(StreamId, v1::Stream)> {
    let table = engine.store.table().read();
    let (id, stream) = table.stream(&saved.name)?;
    (stream.created_at_ms == saved.created_at_ms).then(|| (id, stream.clone()))
}

/// Whether the cluster's stream or connector of this name is the one that the backup has saved.
fn has_same_history(engine: &Engine, saved: &v1::BackupStream) -> bool {
    let Some(name) = connector_of(&saved.name) else {
        return same_stream(engine, saved).is_some();
    };
    let table = engine.store.table().read();
    let present = table.connector(name).and_then(|it| it.connector.as_ref());
    present.is_some_and(|it| it.created_at_ms == saved.created_at_ms)
}

fn incomplete_stream(engine: &Engine, saved: &v1::BackupStream) -> Option<StreamId> {
    if let Some(connector) = connector_of(&saved.name) {
        connectors::importing(engine, connector, saved.created_at_ms)?;
        return Some(engine.store.table().read().any_stream(&saved.name)?.0);
    }
    let (id, stream) = same_stream(engine, saved)?;
    (stream.filters == [INCOMPLETE]).then_some(id)
}

async fn start(engine: &Arc<Engine>, saved: &v1::Stream) -> Result<(), StreamError> {
    let stream = v1::Stream {
        filters: vec![INCOMPLETE.to_owned()],
        ..saved.clone()
    };
    match engine.streams().add(stream).await {
        Ok(_) | Err(StreamError::Exists(_)) => Ok(()),
        Err(error) => Err(error),
    }
}

async fn add_messages(
    engine: &Arc<Engine>,
    saved: &v1::BackupStream,
    encoded: &[u8],
    report: &mut ImportReport,
) -> Result<(), StreamError> {
    let entries = entries_in(encoded).map_err(|error| StreamError::Invalid(error.to_string()))?;
    let mut lacking = &entries[..0];
    if let Some(id) = incomplete_stream(engine, saved) {
        let next = (engine.store.queues().read().stream(id)).map_or(1, Stream::next);
        lacking = &entries[entries.partition_point(|entry| entry.sequence < next)..];
        if !lacking.is_empty() {
            engine.streams().restore(id, lacking, 0).await?;
        }
    }
    report.stream_messages.imported += lacking.len() as u64;
    let reason = if has_same_history(engine, saved) {
        SkipReason::Existing
    } else {
        SkipReason::Missed
    };
    let count = (entries.len() - lacking.len()) as u64;
    report.stream_messages.skip(reason, count, &saved.name);
    Ok(())
}

async fn end(
    engine: &Arc<Engine>,
    saved: &v1::BackupStream,
    last: &v1::BackupStreamEnd,
    report: &mut ImportReport,
) -> Result<(), StreamError> {
    let is_ordinary = connector_of(&saved.name).is_none();
    let Some(id) = incomplete_stream(engine, saved) else {
        report
            .streams
            .skip(SkipReason::Existing, is_ordinary.into(), &saved.name);
        return Ok(());
    };
    let streams = engine.streams();
    streams.restore(id, &[], last.next).await?;
    if is_ordinary {
        let open = |stream: &mut v1::Stream| stream.filters.clone_from(&last.filters);
        streams.change(&saved.name, Consent::Withheld, open).await?;
        report.streams.imported += 1;
    }
    Ok(())
}

async fn add_reader(
    engine: &Arc<Engine>,
    saved: &v1::BackupStream,
    reader: &v1::BackupReader,
) -> Result<Restored, StreamError> {
    let Some((id, _)) = same_stream(engine, saved) else {
        return Ok(Restored::Existing);
    };
    let (name, filter) = (reader.group.as_str(), reader.filter.as_str());
    let key = match name {
        "" => match engine.store.table().read().session(&reader.client_id) {
            Some(session) if session.is_restored => ReaderKey::Session {
                session: session.id,
                filter,
            },
            Some(_) => return Ok(Restored::Existing),
            None => return Ok(Restored::Expired),
        },
        _ => ReaderKey::Group { name, filter },
    };
    if (engine.store.queues().read().stream(id)).is_some_and(|it| it.reader(key).is_some()) {
        return Ok(Restored::Existing);
    }
    let streams = engine.streams();
    let rules = GroupRules {
        order: KeyOrder(reader.order_levels),
        deadline_seconds: reader.deadline_seconds.unwrap_or(DEFAULT_DEADLINE_SECONDS),
    };
    streams.check_group_rules(rules)?;
    let restoring = streams.restore_reader(id, key, reader.next, &reader.start);
    let mut restored = restoring.await;
    if restored.is_ok() && rules != GroupRules::default() {
        restored = streams.configure(&saved.name, key, |_| rules).await;
    }
    if restored.is_ok() && (reader.deliveries_max > 0 || !reader.dead_letters.is_empty()) {
        restored = streams
            .limit(
                &saved.name,
                key,
                reader.deliveries_max,
                &reader.dead_letters,
            )
            .await;
    }
    if restored.is_ok() && !reader.bridge_letters.is_empty() {
        let record = StreamRecord::BridgeLetters {
            stream: id,
            reader: key,
            added: &reader.bridge_letters,
            removed: &[],
            executed: 0,
        };
        restored = streams.record_for_bridge(record).await;
    }
    match restored {
        Ok(()) => Ok(Restored::Added),
        Err(StreamError::NoReader) => Ok(Restored::Expired),
        Err(error) => Err(error),
    }
}
