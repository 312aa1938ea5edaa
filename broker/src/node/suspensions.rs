//! Finds the suspended subscriptions to a topic or a stream, for the HTTP API. No route leads to them.

use super::queue_view::queue_of;
use raftmq_api::{node::ExplainedStream, streams::KnownReader};
use raftmq_api_types::ReaderKind;
use raftmq_engine::Engine;
use raftmq_mqtt::{stream_filter::StreamFilter, topic::matches};
use raftmq_proto::v1::{ExplainedSuspension, Subscription};
use raftmq_store::{queues::Queue, streams::StreamId};
use raftmq_telemetry::clock::on_calendar;
use std::{collections::HashMap, sync::Arc};

/// Sessions read per lock, so that the log does not wait for long.
const PIECE_SESSIONS: usize = 1_024;
/// The most subscriptions in an explanation.
const EXPLAINED_MAX: usize = 20;

/// Visits each suspended subscription, with its client and its end in Unix milliseconds.
fn visit_all(engine: &Engine, mut visit: impl FnMut(&str, &Subscription, u64)) {
    let mut after: Option<Arc<str>> = None;
    loop {
        let table = engine.store.table().read();
        let previous = after.take();
        for (client_id, suspension) in table
            .suspensions_after(previous.as_deref())
            .take(PIECE_SESSIONS)
        {
            for (subscription, until_ms) in suspension.deadlines() {
                visit(client_id, subscription, on_calendar(*until_ms));
            }
            after = Some(client_id.clone());
        }
        if after.is_none() {
            return;
        }
    }
}

/// The first suspended subscriptions that match a topic, directly or through one of its streams.
pub(super) fn of_topic(
    engine: &Engine,
    topic: &str,
    streams: &[ExplainedStream],
) -> Vec<ExplainedSuspension> {
    let is_match = |filter: &str| match StreamFilter::parse(filter) {
        Some(Ok(parts)) => {
            streams.iter().any(|stream| stream.name == parts.name)
                && parts.filter.is_none_or(|filter| matches(filter, topic))
        }
        _ => matches(filter, topic),
    };
    let mut found = Vec::new();
    visit_all(engine, |client_id, subscription, until_ms| {
        if found.len() < EXPLAINED_MAX && is_match(&subscription.filter) {
            found.push(ExplainedSuspension {
                client_id: client_id.to_owned(),
                filter: match subscription.share.as_str() {
                    "" => subscription.filter.clone(),
                    share => format!("$share/{share}/{}", subscription.filter),
                },
                until_ms,
                withheld_messages: 0,
            });
        }
    });
    let queues = engine.store.queues().read();
    let table = engine.store.table().read();
    for suspension in &mut found {
        let queue = queue_of(&queues, &table, &suspension.client_id);
        suspension.withheld_messages = queue.map_or(0, Queue::withheld_count) as u64;
    }
    found
}

/// Marks the suspended readers of a stream. A group is suspended if a member is, and no other one is connected.
pub(super) fn mark_readers(engine: &Engine, stream: StreamId, readers: &mut [KnownReader]) {
    let name = engine
        .store
        .table()
        .read()
        .stream_by_id(stream)
        .map(|stream| stream.name.clone());
    let mut by_name: HashMap<String, Vec<&mut KnownReader>> = HashMap::new();
    for reader in readers {
        by_name.entry(reader.name.clone()).or_default().push(reader);
    }
    visit_all(engine, |client_id, subscription, until_ms| {
        let parts = StreamFilter::parse(&subscription.filter).and_then(Result::ok);
        let Some(parts) = parts.filter(|parts| Some(parts.name) == name.as_deref()) else {
            return;
        };
        let (kind, owner, filter) = match subscription.share.as_str() {
            "" => (ReaderKind::Session, client_id, subscription.filter.as_str()),
            share => (ReaderKind::Group, share, parts.filter.unwrap_or_default()),
        };
        for reader in by_name.get_mut(owner).into_iter().flatten() {
            let has_other_member = kind == ReaderKind::Group && reader.is_connected;
            if reader.kind == kind && reader.filter == filter && !has_other_member {
                reader.suspended_until_ms = reader.suspended_until_ms.max(Some(until_ms));
            }
        }
    });
}
