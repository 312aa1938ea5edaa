//! Moves the deliveries of spills from this node's files into the heads of their queues. Only the leader does this, but
//! each load counts once, so two leaders do no harm.
//!
//! A *round* takes the next queues that need a load, reads their files, and proposes one record for all of them.

use super::expiry::{QueueTime, QueueTimes};
use crate::node::engine::Engine;
use futures::future::join_all;
use raftmq_store::{
    RecordsLost, StreamReadError, Urgency,
    queues::{Loads, Portion, Queue, Queues, Record, Records, Rights, SessionId, SpillReader},
    table::{ShareMember, Table},
};
use raftmq_telemetry::{clock::steady_ms, log_limit::LogLimit};
use std::{
    sync::Arc,
    time::{Duration, Instant},
};

/// The loads of one round together. The log sends it in parts without waiting, so one round for each commit of 20 ms
/// keeps up with live traffic.
const ROUND_BYTES: u64 = 4 << 20;
/// The queues that one round looks at, and those that it loads.
const VISITS_MAX: usize = 4_096;
const LOADS_MAX: usize = 512;
/// So many reads wait for a cold disk at a time.
const PARALLEL_READS: usize = 16;
/// A thread of its own is worth so many loads.
const LOADS_PER_THREAD_MIN: usize = 4;
/// The longest wait for a commit. A file can also become readable without one, by its repair.
const PAUSE: Duration = Duration::from_millis(200);
/// After a pass that has found no work, the pause for each queue: about five times its visit.
const PAUSE_PER_VISIT: Duration = Duration::from_micros(1);
/// While heads that cannot be written fill the memory, so many empty heads at a time still get a small load. Otherwise
/// stalled clients would stop all others.
const SCARCE_LOADS_MAX: usize = 16;
/// Such a load has this part of the memory, and at least one delivery.
const SCARCE_PARTS: u64 = 256;
/// A client that has not taken that load after this time leaves its turn to another.
const SCARCE_TURN_MS: u64 = 10_000;

static UNREADABLE: LogLimit = LogLimit::new(1);

/// The next part of one spill.
pub(super) struct Wanted {
    pub reader: SpillReader,
    pub portion: Portion,
    pub queue_time: QueueTime,
}

/// Chooses the loads of each round. The queues take turns, by ascending session.
#[derive(Default)]
struct Planner {
    /// The last session that the present pass has visited. `None`: no pass runs.
    last: Option<SessionId>,
    visits: u32,
    /// The sessions that have got a load while memory was scarce, each with the end of its turn.
    scarce: Vec<(SessionId, u64)>,
    has_jobs: bool,
}

pub(super) fn rights_of(queue: &Queue, table: &Table) -> Rights {
    let client_id = queue.client_id();
    if table.suspension_of(client_id).is_some()
        && table.subscriptions_of(client_id).next().is_none()
    {
        Rights::Suspended
    } else {
        Rights::Some
    }
}

/// Whether a persistent member of one of the client's share groups is connected, and has nothing to do.
fn has_idle_partner(queue: &Queue, queues: &Queues, table: &Table) -> bool {
    /// Bounds the work for each queue.
    const EXAMINED_MAX: usize = 128;
    let is_idle = |member: ShareMember<'_>| {
        let session = table.session(member.client_id);
        let queue = session.and_then(|session| queues.queue(session.id));
        queue.is_some_and(|queue| queue.is_connected() && queues.counts_of(queue).deliveries() == 0)
    };
    table.subscriptions_of(queue.client_id()).any(|held| {
        held.share().is_some_and(|share| {
            let members = table.share_members(&held.filter, share);
            members.take(EXAMINED_MAX).any(is_idle)
        })
    })
}

impl Planner {
    fn plan(
        &mut self,
        (queues, table): (&Queues, &Table),
        times: &QueueTimes,
        now_ms: u64,
    ) -> Vec<Wanted> {
        let has_unsent = |queue: &Queue| queue.after(0).len() > queue.fed().count;
        self.scarce.retain(|(session, end_ms)| {
            now_ms < *end_ms && queues.queue(*session).is_some_and(has_unsent)
        });
        let is_scarce = queues.memory_for_loads() == 0;
        let mut left_bytes = queues.memory_for_loads().min(ROUND_BYTES);
        let scarce_bytes = queues.spill_limits().unwrap_or_default().memory_bytes / SCARCE_PARTS;
        let mut all = Vec::new();
        let readers = queues.spill_readers(self.last.take().unwrap_or_default());
        for (visited, (session, queue)) in readers.enumerate() {
            self.visits += 1;
            let for_idle_members = || {
                let load = queues.load_beyond_window(queue);
                load.filter(|_| !is_scarce && has_idle_partner(queue, queues, table))
            };
            let wanted = queues.wanted_load(queue, rights_of(queue, table));
            if let Some((reader, mut portion)) = wanted.or_else(for_idle_members) {
                if let Portion::Deliveries(bytes) = &mut portion {
                    if is_scarce {
                        // A job that nobody takes must not use up a turn, but those of an ended session must move.
                        let known = table.session(queue.client_id());
                        let is_awaited =
                            queue.is_connected() || known.is_none_or(|it| it.id != session);
                        let is_starved = !has_unsent(queue) || !queue.is_connected();
                        if !is_awaited || !is_starved || self.scarce.len() >= SCARCE_LOADS_MAX {
                            continue;
                        }
                        self.scarce.push((session, now_ms + SCARCE_TURN_MS));
                    }
                    let most_bytes = if is_scarce {
                        scarce_bytes.min(ROUND_BYTES / SCARCE_LOADS_MAX as u64)
                    } else {
                        left_bytes
                    };
                    *bytes = (*bytes).min(most_bytes).max(1);
                    left_bytes = left_bytes.saturating_sub((*bytes).min(queues.bytes_of(queue)));
                    self.has_jobs |= queues.has_spilled_jobs(queue);
                }
                all.push(Wanted {
                    reader,
                    portion,
                    queue_time: times.of_client(queue.client_id(), table),
                });
            }
            if (left_bytes == 0 && !is_scarce) || visited >= VISITS_MAX || all.len() >= LOADS_MAX {
                self.last = Some(session);
                break;
            }
        }
        all
    }
}

/// Runs while this node leads and there is a spill.
pub(crate) async fn run(engine: Arc<Engine>) {
    let log = engine.store.queues();
    let mut planner = Planner::default();
    // The index at which the present pass began, as long as it has loaded nothing.
    let mut idle_since = None;
    while log.leads() && engine.lease.is_held() && log.read().has_spills() {
        if planner.last.is_none() {
            planner.visits = 0;
            idle_since = Some(log.applied_index());
        }
        let wanted = {
            let queues = log.read();
            let table = engine.store.table().read();
            let times = QueueTimes::of(engine.common_settings(&table));
            planner.plan((&queues, &table), &times, steady_ms())
        };
        match load(&engine, wanted).await {
            Err(RecordsLost) => return,
            Ok(Round::Loaded) => idle_since = None,
            Ok(Round::Unreadable) => tokio::time::sleep(PAUSE).await,
            Ok(Round::Empty) => tokio::task::yield_now().await,
        }
        if std::mem::take(&mut planner.has_jobs) {
            engine.queue_duties.note_loaded_jobs();
        }
        if let Some(applied) = idle_since.filter(|_| planner.last.is_none()) {
            if planner.visits as usize > VISITS_MAX {
                tokio::time::sleep(PAUSE_PER_VISIT * planner.visits).await;
            }
            let _ = tokio::time::timeout(PAUSE, log.reached(applied + 1)).await;
        }
    }
}

/// The result of [`load`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Round {
    Loaded,
    Empty,
    /// Nothing is loaded, and a file awaits its repair.
    Unreadable,
}

/// Reads these parts, and waits until their record is applied.
pub(super) async fn load(engine: &Engine, mut all: Vec<Wanted>) -> Result<Round, RecordsLost> {
    let log = engine.store.queues();
    let per_thread = all.len().div_ceil(PARALLEL_READS).max(LOADS_PER_THREAD_MIN);
    let mut reads = Vec::new();
    while !all.is_empty() {
        let part = all.split_off(all.len().saturating_sub(per_thread));
        let streams = log.streams().clone();
        let now_ms = steady_ms();
        reads.push(raftmq_platform::spawn_blocking(move || {
            let mut files = streams.spill_files();
            let read = |mut wanted: Wanted| {
                let has_expired = |at_ms, frame: &[u8]| {
                    let expiry_ms = wanted.queue_time.expiry_of_frame(at_ms, frame);
                    expiry_ms.is_some_and(|expiry_ms| expiry_ms <= now_ms)
                };
                wanted.reader.load(wanted.portion, &mut files, &has_expired)
            };
            Vec::from_iter(part.into_iter().map(read))
        }));
    }
    let mut loads = Loads::default();
    let mut round = Round::Empty;
    for part in join_all(reads).await {
        // A thread fails only while the node stops.
        for read in part.map_err(|_| RecordsLost)? {
            match read {
                Ok(load) => loads.push(&load),
                Err(StreamReadError::Ended) => {}
                Err(error) => {
                    round = Round::Unreadable;
                    warn_unreadable(&error);
                }
            }
        }
    }
    let Some(record) = loads.record() else {
        return Ok(round);
    };
    let mut records = Records::default();
    records.push(&Record::Spill(record));
    drop(loads);
    log.proposer().propose(records, Urgency::Awaited).await?;
    Ok(Round::Loaded)
}

pub(super) fn warn_unreadable(error: &StreamReadError) {
    if UNREADABLE.admit(Instant::now()).is_some() {
        tracing::warn!(%error, "a backlog on disk waits for the repair of its file");
    }
}
