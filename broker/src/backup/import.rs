//! Imports a backup file: each session into the table first, then its queue.
//!
//! Between the two steps, the session collects new messages and its client must wait, as in the import of a journal. So
//! a repeated import completes an interrupted one.

use super::{audit::add_to_audit_log, queues::add_to_queues, streams::add_to_streams};
use raftmq_api::{
    BackupFile, ImportError, ImportOptions, ImportReport, RemovedAccounts, SessionExpiry,
    SkipReason,
};
use raftmq_engine::Engine;
use raftmq_proto::{
    v1::{self, backup_item::Kind},
    versions::WITH_PLUGIN_LOADS,
};
use raftmq_store::table::{Outcome, Refusal, Restored, is_default_expiry};
use raftmq_telemetry::clock::{calendar_offset_ms, steady_ms};
use raftmq_tools::backup::{file, name_of, opening_warning, remove_openings, shift_times};
use std::io::{self, BufReader};
use std::sync::Arc;

/// A step of the import takes no further item once it has this size.
const BYTES_AT_ONCE: usize = 1 << 20;
/// An item may take this fraction of the memory, as much as all queues by default. It is read whole.
const ITEM_SHARE: u64 = 4;
/// Each step waits for the disks. The store has 1,024 places for commands beside those of `cluster.proposal_queue`, and
/// a node runs one import at a time.
const ITEMS_AT_ONCE: usize = 512;

pub(super) fn refused(why: impl std::fmt::Display) -> ImportError {
    ImportError::Refused(why.to_string())
}

pub async fn import(
    engine: &Arc<Engine>,
    upload: BackupFile,
    options: ImportOptions,
) -> Result<ImportReport, ImportError> {
    let item_bytes_max = engine.budget.total_bytes() / ITEM_SHARE;
    let checking = tokio::task::spawn_blocking(move || checked(upload, item_bytes_max));
    let upload = checking.await.map_err(refused)?;
    let (upload, protocol) = upload.map_err(|error| ImportError::Invalid(error.to_string()))?;
    if let Some(version) = protocol {
        let raised = engine.store.use_protocol(version).await;
        raised.map_err(|why| {
            refused(format!(
                "the backup is of a cluster with protocol {version}, but {why}"
            ))
        })?;
    }
    let mut reader = file::Decoder::open(BufReader::new(upload)).map_err(refused)?;
    let (mut report, mut items) = (ImportReport::default(), Vec::new());
    let (mut has_more, mut bytes) = (true, 0);
    while has_more {
        let mut item = reader.item().map_err(refused)?;
        if let Some(item) = &mut item {
            shift_times(item, -calendar_offset_ms()).map_err(refused)?;
        }
        has_more = item.is_some();
        items.extend(item);
        bytes += items.last().map_or(0, Kind::encoded_len);
        if items.len() == ITEMS_AT_ONCE || bytes >= BYTES_AT_ONCE || !has_more {
            add_to_audit_log(engine, &items, &mut report).await?;
            add_to_table(engine, &items, options, &mut report).await?;
            add_to_queues(engine, &items, &mut report).await?;
            add_to_streams(engine, &items, &mut report).await?;
            add_plugin_loads(engine, &items, &mut report).await?;
            items.clear();
            bytes = 0;
        }
    }
    Ok(report)
}

/// Checks the whole file, and rewinds it. Also returns the protocol version that the backup needs, if not any will do.
///
/// The file may be the first piece of a backup. So its format decides, and a refusal comes before the first change.
fn checked(mut upload: BackupFile, item_bytes_max: u64) -> io::Result<(BackupFile, Option<u32>)> {
    upload.rewind()?;
    let mut reader = file::Decoder::open(BufReader::new(&mut upload))?;
    reader.item_bytes_max = usize::try_from(item_bytes_max).unwrap_or(usize::MAX);
    let mut has_only_audit = true;
    while let Some(item) = reader.item()? {
        has_only_audit &= matches!(item, Kind::Audit(_));
    }
    let is_new = reader.format() >= file::Format::WithPluginLoads && !has_only_audit;
    upload.rewind()?;
    Ok((upload, is_new.then_some(WITH_PLUGIN_LOADS)))
}

/// A session gets a raised default as if it had been in the table at the node's start.
fn extend(session: &mut v1::BackupSession, default_seconds: u32) {
    let level = session
        .attributes
        .as_ref()
        .map(|saved| saved.protocol_version);
    if level.is_some_and(|level| is_default_expiry(level, session.expiry_seconds)) {
        session.expiry_seconds = session.expiry_seconds.max(default_seconds);
    }
}

async fn add_to_table(
    engine: &Engine,
    items: &[Kind],
    options: ImportOptions,
    report: &mut ImportReport,
) -> Result<(), ImportError> {
    let accounts = Vec::from_iter(items.iter().filter_map(|item| match item {
        Kind::Account(change) => Some(change),
        _ => None,
    }));
    let has_accounts = !accounts.is_empty();
    let raised = crate::node::use_protocol_for(engine, accounts).await;
    raised.map_err(refused)?;
    if has_accounts {
        // This node may not know yet of a removal that another one has confirmed.
        engine.store.read_barrier().await.map_err(refused)?;
    }
    let (now_ms, mut proposals) = (steady_ms(), Vec::new());
    for saved in items {
        if let Kind::Account(object) = saved
            && options.removed == RemovedAccounts::StayRemoved
            && engine.store.table().read().accounts().would_revive(object)
        {
            report
                .accounts
                .skip(SkipReason::Removed, 1, &name_of(saved));
        } else if !matches!(
            saved,
            Kind::Queue(_)
                | Kind::Block(_)
                | Kind::Audit(_)
                | Kind::Stream(_)
                | Kind::Connector(_)
                | Kind::PluginLoads(_)
        ) {
            let mut kind = saved.clone();
            if let Kind::Session(session) = &mut kind {
                extend(session, engine.settings.session_expiry_default_seconds);
                if options.expiry == SessionExpiry::Restarts {
                    session.disconnected_at_ms = now_ms;
                }
            }
            let item = Some(v1::BackupItem { kind: Some(kind) });
            let kind = Some(v1::op::Kind::Restore(v1::Restore { item, now_ms }));
            proposals.push((saved, engine.store.propose(v1::Op { kind })));
        }
    }
    for (saved, proposal) in proposals {
        let counts = match saved {
            Kind::Retained(_) => &mut report.retained_messages,
            Kind::Delayed(_) => &mut report.delayed_messages,
            Kind::Ban(_) => &mut report.bans,
            Kind::Audit(_) => &mut report.audit_entries,
            Kind::Account(_) | Kind::RemovedUser(_) => &mut report.accounts,
            Kind::Session(_) | Kind::Queue(_) | Kind::Block(_) => &mut report.sessions,
            Kind::Stream(_) => &mut report.streams,
            Kind::Connector(_) => &mut report.connectors,
            Kind::PluginLoads(_) => &mut report.plugin_loads,
        };
        match proposal.await.map_err(refused)? {
            Outcome::Restored(Restored::Added) => counts.imported += 1,
            Outcome::Restored(restored) => {
                counts.skip(reason_for(engine, saved, restored), 1, &name_of(saved));
            }
            Outcome::Refused(Refusal::TooMany) => {
                let kind = if matches!(saved, Kind::Ban(_)) {
                    "bans"
                } else {
                    "roles, groups or tokens"
                };
                return Err(refused(format!("there are too many {kind}")));
            }
            other => return Err(refused(format!("the cluster state answered {other:?}"))),
        }
    }
    Ok(())
}

/// Why the table has not added an item.
fn reason_for(engine: &Engine, saved: &Kind, restored: Restored) -> SkipReason {
    let is_existing = restored == Restored::Existing;
    if let Kind::Session(saved) = saved {
        let table = engine.store.table().read();
        let present = table.session(&saved.client_id);
        // A client that has come before the import has begun a session of its own.
        if saved.has_messages && present.is_some_and(|it| it.created_at_ms != saved.created_at_ms) {
            return SkipReason::Missed;
        }
        let user = saved.attributes.as_ref().filter(|it| it.is_table_user);
        if !is_existing && user.is_some_and(|it| table.accounts().login(&it.username).is_none()) {
            return SkipReason::Removed;
        }
    }
    if is_existing {
        SkipReason::Existing
    } else {
        SkipReason::Expired
    }
}

async fn add_plugin_loads(
    engine: &Engine,
    items: &[Kind],
    report: &mut ImportReport,
) -> Result<(), ImportError> {
    for item in items {
        let Kind::PluginLoads(saved) = item else {
            continue;
        };
        let mut saved = saved.clone();
        for plugin in remove_openings(&mut saved) {
            tracing::warn!("{}", opening_warning(&plugin));
        }
        let count = saved.count();
        if count == 0 {
            continue;
        }
        let kind = Some(Kind::PluginLoads(saved));
        let kind = Some(v1::op::Kind::Restore(v1::Restore {
            item: Some(v1::BackupItem { kind }),
            now_ms: steady_ms(),
        }));
        let outcome = engine.store.propose(v1::Op { kind }).await;
        match outcome.map_err(refused)? {
            Outcome::Restored(Restored::Added) => {
                report.plugin_loads.imported += count;
                // The operator may admit clients as soon as the import has ended.
                tokio::time::sleep(crate::node::PLUGIN_LOADS_APPLIED_AFTER).await;
            }
            Outcome::Restored(_) => report.plugin_loads.existing += count,
            other => return Err(refused(format!("the cluster state answered {other:?}"))),
        }
    }
    Ok(())
}
