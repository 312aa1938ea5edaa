//! The task that makes the queues follow the table. Only the leader of their group works, but every record of this task
//! counts once, so two leaders do no harm. A new leader derives all open work from the two states.

use crate::{
    access::members::MemberRules,
    durable::{
        broadcasts,
        ends::Suspects,
        expiry::QueueTimes,
        forwarding,
        idle::Revision,
        limit_review::LimitReview,
        limits::room,
        observer::Observer,
        own_spill_loader,
        quotas::QuotaReview,
        spill_limits::{self, Eviction, Offer, Shortage},
        spill_loader, spill_sweep,
    },
    jobs::{
        heirs::ordinary_places,
        orphans,
        stale::{Rules, StaleSearch},
        withheld::WithheldJobs,
    },
    node::engine::Engine,
    streams::{
        connector_space::ConnectorSpace,
        leavers::{Holders, ReaderReview},
        limits::{self, Freeing},
    },
};
use raftmq_platform::clock::until_tick;
use raftmq_proto::{v1, versions::WITH_SHARED_SPILLS};
use raftmq_store::{
    RecordsLost, Urgency,
    queues::{Queues, Record, Records, Room},
    table::Table,
};
use raftmq_telemetry::clock::{calendar_offset_ms, steady_ms};
use std::{
    sync::{Arc, atomic::Ordering},
    time::{Duration, Instant},
};
use tokio::task::JoinHandle;

/// The longest pause between two rounds.
const PAUSE: Duration = Duration::from_millis(100);

/// The same while neither log grows. The other periodic tasks wake the thread this often anyway.
const IDLE_PAUSE: Duration = Duration::from_millis(200);

/// The pause between two attempts to get the queues below their mark without a new message.
const SHEDDING_PAUSE: Duration = Duration::from_secs(1);

/// The open work of a node while it leads.
#[derive(Default)]
struct Work {
    suspects: Suspects,
    /// The proposal of the latest ends. The next ones wait for it, or many slices would meet in one log entry.
    ending: Option<JoinHandle<()>>,
    search: StaleSearch,
    withheld_jobs: WithheldJobs,
    quotas: QuotaReview,
    limits: LimitReview,
    room_set_at: Option<Instant>,
    freeing: Freeing,
    eviction: Eviction,
    connectors: ConnectorSpace,
    holders: Holders,
    readers: ReaderReview,
    /// Whether this leader has proposed its own salt. Its data directory may be a copy.
    has_salted: bool,
}

/// The tasks for the spills. Each ends by itself when no spill is left, or this node no longer leads.
#[derive(Default)]
struct SpillTasks {
    loader: Option<JoinHandle<()>>,
    sweep: Option<JoinHandle<()>>,
    own_loader: Option<JoinHandle<()>>,
}

impl SpillTasks {
    fn start_missing(&mut self, engine: &Arc<Engine>) {
        let is_missing =
            |task: &Option<JoinHandle<()>>| task.as_ref().is_none_or(JoinHandle::is_finished);
        let queues = engine.store.queues().read();
        if !queues.own_spills().is_empty() && is_missing(&self.own_loader) {
            self.own_loader = Some(tokio::spawn(own_spill_loader::run(engine.clone())));
        }
        if queues.spill_limits().is_none() || !queues.has_spills() {
            return;
        }
        if is_missing(&self.loader) {
            self.loader = Some(tokio::spawn(spill_loader::run(engine.clone())));
        }
        if is_missing(&self.sweep) {
            self.sweep = Some(tokio::spawn(spill_sweep::run(engine.clone())));
        }
    }
}

impl Work {
    fn tend_streams(
        &mut self,
        engine: &Engine,
        (queues, table): (&Queues, &Table),
        records: &mut Records,
    ) {
        limits::follow_calendar(queues, calendar_offset_ms(), records);
        if table.streams_version() == 0 {
            return;
        }
        let (now, missing_bytes) = (
            Instant::now(),
            engine.store.queues().stream_shortfall_bytes(),
        );
        crate::streams::budget_readers(queues, records);
        if !self.has_salted {
            crate::streams::renew_salt(records);
            self.has_salted = true;
        }
        limits::enforce(queues, table, steady_ms(), records);
        // Spills give way first.
        let swept_bytes = *engine.queue_duties.evictable_spill_bytes.lock();
        let evictable_bytes = spill_limits::evictable_bytes(queues, swept_bytes);
        let yielded_bytes = Shortage::of(engine, queues).map_or(0, |it| it.of_spills);
        let missing_bytes = missing_bytes.saturating_sub(evictable_bytes.min(yielded_bytes));
        self.freeing.step(queues, missing_bytes, now, records);
        self.holders.check(queues, table, now, records);
        self.readers.advance(queues, table, now, records);
    }

    fn tend_spills(
        &mut self,
        engine: &Engine,
        queues: &Queues,
        offer: &Offer<'_>,
        records: &mut Records,
    ) {
        spill_limits::follow_disks(queues, offer, records);
        self.tend_connectors(engine, queues, offer, records);
        if queues.own_spills().is_empty() {
            return;
        }
        if let Some(shortage) = Shortage::of(engine, queues) {
            self.eviction
                .step(queues, shortage, Instant::now(), records);
        }
    }

    fn tend_connectors(
        &self,
        engine: &Engine,
        queues: &Queues,
        offer: &Offer<'_>,
        records: &mut Records,
    ) {
        // The nodes of protocol version 18 know no extension.
        if queues.spill_limits().is_none() {
            return;
        }
        let spilled_bytes = queues.spilled_file_bytes();
        if let Some(bytes) = offer.bytes_for_connectors(spilled_bytes) {
            self.connectors.extend(queues, bytes, records);
        }
        let is_short = engine.store.queues().spill_shortfall_bytes() > 0;
        if spilled_bytes > 0 && (is_short || offer.wants_space(spilled_bytes)) {
            self.connectors.drop_sent(queues, records);
        }
        let unsent_bytes = self.connectors.unsent_bytes(queues);
        (engine.queue_duties.unsent_bytes).store(unsent_bytes, Ordering::Relaxed);
    }

    fn set_room(&mut self, room: Room, queues: &Queues, records: &mut Records) {
        let has_paused = self
            .room_set_at
            .is_none_or(|at| at.elapsed() >= SHEDDING_PAUSE);
        if queues.room() != Some(room)
            || queues.must_evict()
            || queues.wants_write_out()
            || (has_paused && queues.is_beyond_mark())
        {
            self.room_set_at = Some(Instant::now());
            records.push(&Record::Room {
                room,
                at_ms: steady_ms(),
            });
        }
    }
}

fn search_rules(engine: &Engine, room: Room) -> Rules {
    Rules {
        pins: room.pins,
        ordinary_places: ordinary_places(engine),
    }
}

/// Runs until the node has ended.
pub(super) async fn run(engine: Arc<Engine>) {
    let duties = &engine.queue_duties;
    // `None` while this node is not on duty.
    let mut on_duty: Option<Work> = None;
    let mut spill_tasks = SpillTasks::default();
    let mut revision = Revision::default();
    while !*engine.ended.borrow() {
        let earlier = std::mem::replace(&mut revision, Revision::of(&engine));
        let pause = if earlier == revision {
            IDLE_PAUSE
        } else {
            PAUSE
        };
        let _ = tokio::time::timeout(until_tick(pause), duties.wake.notified()).await;
        let (mut hints, earlier) = (std::mem::take(&mut *duties.hints.lock()), on_duty.take());
        engine
            .streaming
            .uncaptured
            .follow(&engine.store.table().read());
        if !engine.store.queues().leads() || !engine.lease.is_held() {
            continue;
        }
        spill_tasks.start_missing(&engine);
        let examines_all = hints.all || earlier.is_none();
        let mut work = earlier.unwrap_or_default();
        work.suspects.needs_walk |= examines_all;
        work.quotas.sessions.extend_from_slice(&hints.sessions);
        work.quotas.sessions.append(&mut hints.quota_sessions);
        work.quotas.users.append(&mut hints.quota_users);
        work.quotas.needs_pass |= hints.all_quotas || examines_all;
        work.search.is_hurried |= hints.has_loaded_jobs;
        work.suspects.add(hints.sessions, Instant::now());
        on_duty = round(&engine, &mut work).await.is_ok().then_some(work);
    }
}

async fn round(engine: &Arc<Engine>, work: &mut Work) -> Result<(), RecordsLost> {
    let (mut records, mut ends) = (Records::default(), Records::default());
    let room = room(engine);
    let revision = Revision::of(engine);
    let disks = engine.store.queues().disks();
    let (unwanted, uncaptured) = {
        let queues = engine.store.queues().read();
        let table = engine.store.table().read();
        if work.ending.as_ref().is_none_or(JoinHandle::is_finished)
            && work
                .suspects
                .examine(&queues, &table, Instant::now(), &mut ends)
        {
            engine.queue_duties.wake();
        }
        if !queues.is_live_first() {
            records.push(&Record::LiveFirst);
        }
        if let Some(room) = room {
            work.set_room(room, &queues, &mut records);
            work.connectors.follow(&table);
            let offer = Offer {
                is_importing: queues.is_importing(),
                setting: engine.settings.max_queued_disk_bytes,
                disks: &disks,
                borrowed_bytes: work.connectors.borrowed_bytes(&queues),
                room_bytes: room.bytes,
                memory_bytes: engine
                    .store
                    .queues()
                    .spill_memory_bytes
                    .unwrap_or(room.bytes),
                may_share_files: table.protocol_in_use() >= WITH_SHARED_SPILLS,
            };
            work.tend_spills(engine, &queues, &offer, &mut records);
        }
        if work.quotas.advance(&queues, &table, &mut records) {
            engine.queue_duties.wake();
        }
        let common = engine.common_settings(&table);
        if work
            .limits
            .advance((&queues, &table), common, Instant::now(), &mut records)
        {
            engine.queue_duties.wake();
        }
        work.tend_streams(engine, (&queues, &table), &mut records);
        let uncaptured = forwarding::carry(&queues, &table, &mut records);
        let members = MemberRules::new(engine, &table);
        let unwanted = orphans::hand_on(&queues, &table, &members, &mut records);
        work.search.follow(QueueTimes::of(common));
        // After the orphans, because they would be dropped if a move took their places.
        if let Some(rules) = room.map(|room| search_rules(engine, room))
            && work.search.round(
                (&queues, &table),
                revision,
                &members,
                rules,
                steady_ms(),
                &mut records,
            )
        {
            engine.queue_duties.wake();
        }
        if work.withheld_jobs.round(
            (&queues, &table),
            revision,
            &members,
            ordinary_places(engine),
            steady_ms(),
            &mut records,
        ) {
            engine.queue_duties.wake();
        }
        (unwanted, uncaptured)
    };
    if !ends.is_empty() {
        work.ending = Some(tokio::spawn(propose_ends(engine.clone(), ends)));
    }
    if !records.is_empty() {
        engine
            .store
            .queues()
            .proposer()
            .propose(records, Urgency::Awaited)
            .await?;
        orphans::report_unwanted(engine, unwanted);
        engine.streaming.uncaptured.add_dropped(&uncaptured);
        engine.queue_duties.wake();
    }
    forwarding::forget_carried(engine);
    tokio::task::yield_now().await;
    Ok(())
}

/// Waits until every serving node knows that the sessions have ended. Otherwise a node that is behind could claim an
/// ended queue anew, and take a repeated QoS 2 message for a new one.
async fn propose_ends(engine: Arc<Engine>, ends: Records) {
    // This command changes nothing, but its outcome passes the fence.
    let kind = Some(v1::op::Kind::ForgetOutgoing(v1::ForgetOutgoing { upto: 0 }));
    let is_fenced = engine.store.propose(v1::Op { kind }).await.is_ok();
    let proposer = engine.store.queues().proposer();
    if !is_fenced || proposer.propose(ends, Urgency::Awaited).await.is_err() {
        engine.queue_duties.examine_all();
    } else {
        engine.queue_duties.wake();
    }
}

/// Starts to observe the queues, and spawns the tasks for the leader's duties.
pub fn start(engine: &Arc<Engine>) {
    let begun = Arc::new(tokio::sync::Notify::new());
    engine
        .store
        .queues()
        .observe(Box::new(Observer::new(engine, begun.clone())));
    tokio::spawn(crate::node::fatal::permanent(
        "the distribution of broadcasts",
        &engine.stopping,
        broadcasts::run(engine.clone(), begun),
    ));
    tokio::spawn(crate::node::fatal::permanent(
        "the end of idempotency keys",
        &engine.stopping,
        crate::durable::keyed::forget_ended_keys(engine.clone()),
    ));
    let duties = run(engine.clone());
    tokio::spawn(crate::node::fatal::permanent(
        "the leader's duties",
        &engine.stopping,
        duties,
    ));
}
