//! The largest publishers and backlogs of this node, and the publishers whose messages fill a backlog.

use super::sampling::Sampler;
use raftmq_api::{Backlogged, Filler, node::TrafficReply};
use raftmq_engine::{Engine, stored_name};
use raftmq_mqtt::publication::Publication;
use raftmq_store::{ReadLimits, queues::Delivery, streams::StreamId};
use raftmq_telemetry::clock::wall_clock_ms;
use std::{cmp::Reverse, collections::HashMap};

/// A sample has runs of messages from this many places of a backlog. Single ones could keep missing a publisher that
/// takes turns with others.
const PLACES: u64 = 16;
const RUN: ReadLimits = ReadLimits {
    messages: 32,
    bytes: 64 << 10,
};
/// A publisher is named from this part of the sample on.
const PERCENT_MIN: u64 = 10;
const FILLERS_MAX: usize = 3;

pub(super) fn report(engine: &Engine, sampler: &Sampler) -> TrafficReply {
    let now_ms = wall_clock_ms();
    let backlog = sampler.backlog();
    TrafficReply {
        recent: Some(engine.events.traffic.recent(now_ms)),
        days: Some(engine.events.traffic.days(now_ms)),
        backlogs: backlog.largest,
        role_backlogs: backlog.roles,
    }
}

/// The bytes of each publisher, and the user name that a stream has kept with them.
#[derive(Default)]
struct Sample(HashMap<String, (u64, String)>);

impl Sample {
    fn add(&mut self, frame: &[u8], user: &str) {
        if let Ok((publication, _)) = Publication::parse(frame) {
            let (bytes, known_user) = self.0.entry(publication.publisher.to_owned()).or_default();
            *bytes += frame.len() as u64;
            user.clone_into(known_user);
        }
    }
}

/// The publishers that have a large part of a backlog, the largest first. The messages themselves name them, so the answer
/// also holds long after a flood.
pub(super) async fn fillers(engine: &Engine, backlogged: Backlogged<'_>) -> Vec<Filler> {
    let sample = match backlogged {
        Backlogged::Session(client_id) => of_queue(engine, client_id),
        Backlogged::Stream(name) => {
            let stream = engine.store.table().read().stream(name).map(|(id, _)| id);
            of_stream(engine, stream).await
        }
        Backlogged::Connector(name) => {
            let row = engine.store.table().read().connector(name).cloned();
            of_stream(engine, row.map(|row| StreamId(row.stream_id))).await
        }
    };
    let mut all = Vec::from_iter(sample.unwrap_or_default().0);
    let all_bytes: u64 = all.iter().map(|(_, (bytes, _))| bytes).sum();
    all.retain(|(client_id, (bytes, _))| {
        !client_id.is_empty() && bytes * 100 >= all_bytes * PERCENT_MIN
    });
    all.sort_by_key(|(_, (bytes, _))| Reverse(*bytes));
    all.truncate(FILLERS_MAX);
    let table = engine.store.table().read();
    let filler = |(client_id, (bytes, user)): (String, (u64, String))| {
        let username = if user.is_empty() {
            table.session(&client_id).map(|session| session.user_name())
        } else {
            Some(user.as_str())
        };
        Filler {
            username: username.map(stored_name),
            client_id: stored_name(&client_id),
            percent: bytes * 100 / all_bytes,
        }
    };
    all.into_iter().map(filler).collect()
}

/// Samples the messages of a queue that are in memory.
fn of_queue(engine: &Engine, client_id: &str) -> Option<Sample> {
    let queues = engine.store.queues().read();
    let session = engine.store.table().read().session(client_id)?.id;
    let queue = queues.queue(session)?;
    let mut deliveries = spread(|number| queue.after(number));
    if let Some(spill) = queue.spill() {
        let of_tail = spread(|number| spill.tail_after(number));
        // The head has only the oldest few.
        if !of_tail.is_empty() {
            deliveries = of_tail;
        }
    }
    let mut sample = Sample::default();
    for delivery in deliveries {
        sample.add(&queues.message(delivery).frame, "");
    }
    Some(sample)
}

/// Runs from evenly spaced places. `after` gives the deliveries that have a higher number.
fn spread<'q, I>(after: impl Fn(u64) -> I) -> Vec<&'q Delivery>
where
    I: ExactSizeIterator<Item = &'q Delivery>,
{
    let Some(first) = after(0).next() else {
        return Vec::new();
    };
    let step = (after(0).len() as u64).div_ceil(PLACES);
    let run = RUN.messages.min(step as usize);
    let starts = (0..PLACES).map(|place| first.number - 1 + place * step);
    starts.flat_map(|start| after(start).take(run)).collect()
}

/// Samples the messages that the slowest reader has not read.
async fn of_stream(engine: &Engine, stream: Option<StreamId>) -> Option<Sample> {
    let id = stream?;
    let log = engine.store.queues();
    let unread = log.read().stream(id).map(|stream| {
        let position = stream.lowest_position().unwrap_or(0);
        position.max(stream.first())..stream.next()
    })?;
    let step = unread
        .end
        .saturating_sub(unread.start)
        .div_ceil(PLACES)
        .max(1) as usize;
    let run = ReadLimits {
        messages: RUN.messages.min(step),
        ..RUN
    };
    let mut sample = Sample::default();
    for from in unread.step_by(step) {
        for entry in &log.streams().read(id, from, run).await.ok()?.entries {
            sample.add(&entry.frame, &entry.user);
        }
    }
    Some(sample)
}
