//! Imports the queues of the sessions that await theirs. It writes no faster than the messages move to disk.

use super::import::refused;
use raftmq_api::{ImportError, ImportReport, SkipReason};
use raftmq_engine::{Engine, inherited};
use raftmq_mqtt::budget::Part;
use raftmq_proto::v1::backup_item::Kind;
use raftmq_store::{
    Urgency,
    queues::{Block, Claim, Owner, Record, Records, SpillRecord},
};
use std::time::{Duration, Instant};

/// A new cluster gets its limit for the disks about a second after its first leader.
const LIMITS_WAIT_MAX: Duration = Duration::from_secs(5);
const LIMITS_POLL: Duration = Duration::from_millis(50);

pub(super) async fn add_to_queues(
    engine: &Engine,
    items: &[Kind],
    report: &mut ImportReport,
) -> Result<(), ImportError> {
    if items.iter().any(|item| matches!(item, Kind::Block(_))) {
        await_limits(engine).await;
    }
    note_missed(engine, items, report);
    let records = records_for(engine, items)?;
    if records.is_empty() {
        return Ok(());
    }
    check_space(engine, records.as_bytes().len() as u64)?;
    propose(engine, records).await?;
    // One record writes only a part of a large block to disk.
    let log = engine.store.queues();
    let limit_bytes = engine.budget.of(Part::Queues).limit_bytes();
    while log.bytes() > limit_bytes / 4 * 3 && log.read().wants_write_out() {
        let before = log.bytes();
        let mut records = Records::default();
        records.push(&Record::Spill(SpillRecord::Restored {
            backup_id: 0,
            bodies: &[],
            parts: &[],
        }));
        propose(engine, records).await?;
        if log.bytes() >= before {
            break;
        }
    }
    Ok(())
}

/// Counts the sessions that an interrupted import of another backup has begun.
fn note_missed(engine: &Engine, items: &[Kind], report: &mut ImportReport) {
    let queues = engine.store.queues().read();
    let table = engine.store.table().read();
    for item in items {
        let Kind::Block(block) = item else { continue };
        for front in block.parts.iter().filter(|part| part.place == 0) {
            let session = table.session(&front.client_id);
            if session.is_some_and(|it| queues.awaits_other_backup(it.id, block.backup_id)) {
                report
                    .sessions
                    .skip(SkipReason::Missed, 1, &front.client_id);
            }
        }
    }
}

/// Without the limits, the messages would stay in memory.
async fn await_limits(engine: &Engine) {
    let deadline = Instant::now() + LIMITS_WAIT_MAX;
    while engine.store.queues().read().spill_limits().is_none() && Instant::now() < deadline {
        tokio::time::sleep(LIMITS_POLL).await;
    }
}

async fn propose(engine: &Engine, records: Records) -> Result<(), ImportError> {
    let proposer = engine.store.queues().proposer();
    let applied = proposer.propose(records, Urgency::Awaited).await;
    applied.map(drop).map_err(refused)
}

fn check_space(engine: &Engine, bytes: u64) -> Result<(), ImportError> {
    let log = engine.store.queues();
    if log.lacks_disk_space() {
        return Err(refused("the disk has no space for the queues"));
    }
    if !log.read().has_disk_to_restore(bytes) {
        return Err(refused(
            "the limit for backlogs on disk, mqtt.max_queued_disk, is reached",
        ));
    }
    if log.bytes() + bytes > engine.budget.of(Part::Queues).limit_bytes() {
        return Err(refused("the limit for all queues together is reached"));
    }
    Ok(())
}

fn records_for<'i>(engine: &Engine, items: &'i [Kind]) -> Result<Records, ImportError> {
    let owner_of = |client_id: &'i str| {
        let queues = engine.store.queues().read();
        let table = engine.store.table().read();
        let session = table.session(client_id)?;
        let is_awaited = session.is_restored && inherited::awaits_import(session, &table, &queues);
        is_awaited.then(|| Owner {
            claim: Claim {
                session: session.id,
                epoch: session.epoch.0,
            },
            client_id,
            node: session.node.0,
            limits: inherited::limits_of_import(engine, &table, session),
        })
    };
    let mut records = Records::default();
    for item in items {
        if let Kind::Block(saved) = item {
            records.restore_block(&Block::parse(saved).map_err(refused)?, owner_of);
        } else if let Kind::Queue(part) = item
            && let Some(owner) = owner_of(&part.client_id)
        {
            records.restore(owner, part).map_err(refused)?;
        }
    }
    Ok(records)
}
