//! One watch over all that consumes messages. It tells the log, and keeps its result for doctor, dashboard and metrics.
//!
//! | module | concern |
//! | --- | --- |
//! | `readings` | the progress of sessions, readers, groups, connectors, bridges and web hooks |
//! | `watch` | which of them stand still or fall behind |
//! | `retained` | retained messages that can block a subscriber |

mod readings;
mod retained;
mod watch;

use super::local::LocalNode;
use parking_lot::Mutex;
use raftmq_engine::Engine;
use raftmq_mqtt::text::{Keep, shortened};
use raftmq_mqtt::{publication::Publication, questionable::is_questionable};
use raftmq_proto::v1::{OldestMessage, QuestionableRetained, Stall, Stalls};
use raftmq_store::ReadLimits;
use retained::RetainedScan;
use std::{
    cmp::Reverse,
    collections::HashSet,
    sync::Arc,
    time::{Duration, Instant},
};
use watch::{Name, Oldest, Reading, Watch};

/// The rounds within `node.stall_after`, and the longest pause between two.
const ROUNDS: u32 = 12;
const INTERVAL_MAX: Duration = Duration::from_secs(5);
/// A node names this many consumers. It counts the others.
const NAMED_MAX: usize = 32;
/// Names and topics can have 64 KiB.
const TEXT_BYTES_MAX: usize = 256;
/// The time for reading the oldest message of a consumer.
const READ_TIME: Duration = Duration::from_millis(200);

/// The results of the last round.
#[derive(Default)]
pub(super) struct Progress {
    stalls: Mutex<Stalls>,
    /// The clients whose queues do not shrink.
    backlogged: Mutex<HashSet<String>>,
    retained: Mutex<QuestionableRetained>,
}

impl Progress {
    pub fn is_backlogged(&self, client_id: &str) -> bool {
        self.backlogged.lock().contains(client_id)
    }

    pub fn stalls(&self) -> Stalls {
        self.stalls.lock().clone()
    }

    pub fn questionable_retained(&self) -> QuestionableRetained {
        self.retained.lock().clone()
    }
}

/// Runs until the node ends.
pub(super) async fn run(node: Arc<LocalNode>, patience: Duration) {
    let (engine, interval) = (&*node.engine, (patience / ROUNDS).min(INTERVAL_MAX));
    let (mut watch, mut scan) = (Watch::new(patience), RetainedScan::default());
    let (mut ended, mut logged, mut read_at) =
        (engine.ended.clone(), HashSet::new(), Instant::now());
    while tokio::time::timeout(interval, ended.wait_for(|it| *it))
        .await
        .is_err()
    {
        let since = std::mem::replace(&mut read_at, Instant::now()).elapsed();
        // Without a lease nobody advances, and the doctor has a better finding.
        let readings = match engine.lease.is_held() {
            true => readings::all(&node, since).await,
            false => Vec::new(),
        };
        let (count, worst) = worst(watch.round(readings, Instant::now()));
        let backlogged = watch.not_shrinking(Instant::now());
        let sessions = backlogged.filter(|(kind, ..)| *kind == "session");
        *node.progress.backlogged.lock() = sessions.map(|(_, name, ..)| name.clone()).collect();
        let mut stalls = Stalls {
            count,
            worst: Vec::new(),
        };
        let before: HashSet<Name> = std::mem::take(&mut logged);
        for (stall, reading) in worst {
            let stall = completed(engine, stall, reading.oldest).await;
            if reading.is_own && !before.contains(&reading.name) {
                log(&stall);
            }
            if reading.is_own || before.contains(&reading.name) {
                logged.insert(reading.name);
            }
            stalls.worst.push(stall);
        }
        if count == 0 && !before.is_empty() {
            tracing::info!("no consumer is stalled any more");
        }
        *node.progress.stalls.lock() = stalls;
        if let Some(found) = scan.advance(engine.store.table()).await {
            *node.progress.retained.lock() = found;
        }
    }
}

/// The number of all, and those to name. A session that is stuck explains its readers, and clients come last because
/// there can be thousands.
fn worst(mut stalled: Vec<(Stall, Reading)>) -> (u64, Vec<(Stall, Reading)>) {
    let sessions = stalled
        .iter()
        .filter(|(it, _)| it.kind == "session" && !it.is_falling_behind);
    let stuck: HashSet<String> = sessions.map(|(it, _)| it.name.clone()).collect();
    stalled.retain(|(it, _)| it.kind != "stream_reader" || !stuck.contains(&it.name));
    stalled.sort_by(|(one, _), (other, _)| {
        let rank = |it: &Stall| (it.kind == "session", Reverse(it.seconds));
        rank(one)
            .cmp(&rank(other))
            .then_with(|| one.name.cmp(&other.name))
    });
    let count = stalled.len() as u64;
    stalled.truncate(NAMED_MAX);
    (count, stalled)
}

fn cut(text: &str) -> String {
    shortened(text, Keep::Bytes(TEXT_BYTES_MAX), "")
}

async fn completed(engine: &Engine, mut stall: Stall, oldest: Oldest) -> Stall {
    let oldest = match oldest {
        Oldest::Unknown => None,
        Oldest::Known(message) => Some(message),
        Oldest::Stored(stream, from) => {
            let one = ReadLimits {
                messages: 1,
                bytes: 0,
            };
            let reading = engine.store.queues().streams().read(stream, from, one);
            let batch = tokio::time::timeout(READ_TIME, reading)
                .await
                .ok()
                .and_then(Result::ok);
            batch.and_then(|batch| {
                let entry = batch.entries.first()?;
                Some(OldestMessage {
                    topic: Publication::parse(&entry.frame).ok()?.0.topic.to_owned(),
                    sequence: entry.sequence,
                    at_ms: entry.at_ms,
                })
            })
        }
    };
    if oldest.as_ref().is_some_and(|it| is_questionable(&it.topic)) {
        stall.cause +=
            "; the control character in the topic makes some clients close their connection";
    }
    Stall {
        name: cut(&stall.name),
        source: cut(&stall.source),
        oldest: oldest.map(|it| OldestMessage {
            topic: cut(&it.topic),
            ..it
        }),
        ..stall
    }
}

fn log(stall: &Stall) {
    let oldest = stall.oldest.as_ref();
    tracing::warn!(
        kind = stall.kind,
        name = stall.name,
        source = Some(&stall.source).filter(|it| !it.is_empty()),
        waiting = stall.waiting,
        oldest_topic = oldest.map(|it| &it.topic),
        oldest_sequence = oldest.map(|it| it.sequence).filter(|it| *it > 0),
        cause = stall.cause,
        "{}",
        match stall.is_falling_behind {
            true => "a consumer falls ever further behind",
            false => "a consumer does not advance, although messages wait",
        }
    );
}
