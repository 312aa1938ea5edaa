//! The steps of one node: announce the journal, check the capacity, carry the journal, open the sessions.
//!
//! After each of the first three steps, the node waits for the other nodes that run. The group stores the progress, so
//! any node may die at any moment.

use super::{
    POLL, aside,
    capacity::{Capacity, mib},
    journal::State,
    opening::{Awaiting, SLICE_SESSIONS},
    plan::Plan,
    progress::{self, Progress},
};
use raftmq_engine::Engine;
use raftmq_store::{
    RecordsLost, Urgency,
    queues::{Queues, Records, SessionId},
    table::Table,
};
use std::{
    path::Path,
    time::{Duration, Instant},
};

/// The size of one proposal. The messages of clients pass between two of them.
const PIECE_BYTES: usize = 512 << 10;
/// How long the import waits for a node that is not up. A later node's messages for open sessions follow newer ones.
const LATE_AFTER: Duration = Duration::from_secs(2);
const CAPACITY_POLL: Duration = Duration::from_millis(500);
/// Interval of log lines about a wait that needs an operator.
pub(super) const REMINDER: Duration = Duration::from_secs(60);

/// Runs until no session awaits its import. Takes the `journal` when it is put aside.
///
/// # Errors
/// The node's life has ended.
pub(super) async fn attempt(
    engine: &Engine,
    data_dir: &Path,
    journal: &mut Option<Plan>,
) -> Result<(), RecordsLost> {
    let mut awaiting = Awaiting::find(engine).await;
    if journal.is_none() && awaiting.is_over() {
        return Ok(());
    }
    let (empty, late_at) = (Plan::default(), Instant::now() + LATE_AFTER);
    let plan = journal.as_ref().unwrap_or(&empty);
    // After this proposal, none of an earlier life counts. So the replica shows this node's exact progress.
    propose(engine, progress::announcement(engine.node_id, plan)).await?;
    let begun = Progress::Carrying { done: 0 };
    if progress_of(engine, engine.node_id) < begun {
        wait_for_others(engine, Progress::Announced, late_at, &mut awaiting).await;
        wait_for_capacity(engine, data_dir).await;
        let mut records = Records::default();
        records.push(&begun.record(engine.node_id));
        propose(engine, records).await?;
    }
    wait_for_others(engine, begun, late_at, &mut awaiting).await;
    carry(engine, plan).await?;
    wait_for_others(engine, Progress::Carried, late_at, &mut awaiting).await;
    awaiting.open_own(plan).await?;
    if let Some(plan) = journal.take() {
        report(engine, &plan);
        let data_dir = data_dir.to_owned();
        // Freeing a large plan takes too long for a thread that also sends heartbeats.
        raftmq_platform::spawn_blocking(move || {
            aside::put(&data_dir);
            drop(plan);
        });
    }
    awaiting.open_abandoned().await
}

/// Returns when a majority of the disks has the records, and this node has applied them.
pub(super) async fn propose(engine: &Engine, records: Records) -> Result<(), RecordsLost> {
    let proposer = engine.store.queues().proposer();
    proposer.propose(records, Urgency::Awaited).await.map(drop)
}

pub(super) fn progress_of(engine: &Engine, node: u64) -> Progress {
    Progress::of(&engine.store.queues().read(), node)
}

/// Does not wait if all sessions are open, because a node without a journal reports no progress then.
async fn wait_for_others(
    engine: &Engine,
    wanted: Progress,
    late_at: Instant,
    awaiting: &mut Awaiting<'_>,
) {
    let is_awaited = |node: u64| {
        let is_up = engine.store.table().read().is_node_up(node.into());
        (is_up || Instant::now() < late_at) && progress_of(engine, node) < wanted
    };
    while !awaiting.is_over() && engine.store.members().into_keys().any(is_awaited) {
        tokio::time::sleep(POLL).await;
    }
}

async fn wait_for_capacity(engine: &Engine, data_dir: &Path) {
    let mut remind_at = Instant::now();
    loop {
        let members = engine.store.members().into_keys();
        let bytes = members
            .map(|node| progress::bytes_to_come(&engine.store.queues().read(), node))
            .sum();
        let Some(lack) = Capacity::of(data_dir).lack(bytes) else {
            return;
        };
        if remind_at <= Instant::now() {
            tracing::error!("the import of the journals waits: {lack}");
            remind_at += REMINDER;
        }
        tokio::time::sleep(CAPACITY_POLL).await;
    }
}

async fn carry(engine: &Engine, plan: &Plan) -> Result<(), RecordsLost> {
    let (node, mut sessions) = (engine.node_id, Vec::new());
    for states in plan.states.chunks(SLICE_SESSIONS) {
        tokio::task::yield_now().await;
        let queues = engine.store.queues().read();
        let table = engine.store.table().read();
        sessions.extend(
            states
                .iter()
                .map(|state| session_of(state, node, &table, &queues)),
        );
    }
    if let Progress::Carrying { done: done @ 1.. } = progress_of(engine, node) {
        tracing::info!(
            done,
            "the import of the journal continues where it was interrupted"
        );
    }
    while let Progress::Carrying { done } = progress_of(engine, node) {
        propose(engine, plan.piece(node, &sessions, done, PIECE_BYTES)).await?;
    }
    Ok(())
}

/// The session that a state in the journal of `node` belongs to. `None`: the state is obsolete.
pub(super) fn session_of(
    state: &State,
    node: u64,
    table: &Table,
    queues: &Queues,
) -> Option<SessionId> {
    let session = table.session(&state.client_id)?;
    let is_new = table
        .queues_formed()
        .is_some_and(|formed| session.id.0 > formed.epoch.0);
    let is_same = !is_new && [0, session.created_at_ms].contains(&state.created_at_ms);
    // The node stopped recording the state when the client resumed the session in memory.
    let is_in_memory = session.in_memory && session.node.0 == node;
    let is_stale = state
        .epoch
        .is_some_and(|epoch| is_in_memory || progress::is_fetched(queues, epoch));
    (session.is_persistent && is_same && !is_stale).then_some(session.id)
}

fn report(engine: &Engine, plan: &Plan) {
    let (bytes, bytes_max) = (
        engine.store.queues().bytes(),
        engine
            .budget
            .of(raftmq_mqtt::budget::Part::Queues)
            .limit_bytes(),
    );
    tracing::info!(deliveries = plan.deliveries(), "the journal is imported");
    if bytes >= bytes_max {
        tracing::warn!(
            queued_mib = mib(bytes),
            limit_mib = mib(bytes_max),
            "the imported queues exceed the limit for all queues: new messages for persistent sessions are refused \
             until clients fetch theirs, or the limit is raised"
        );
    }
}
