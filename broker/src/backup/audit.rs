//! Imports the audit log of the cluster that a restore replaces.
//!
//! Only a cluster without accounts takes the entries. Otherwise an import could push the true ones out of the log.

use super::import::refused;
use raftmq_api::{ImportError, ImportReport};
use raftmq_engine::Engine;
use raftmq_proto::v1::{self, AuditEntry, backup_item::Kind};
use raftmq_store::table::Outcome;
use std::collections::HashSet;

/// An entry gets a new number.
fn key_of(entry: &AuditEntry) -> (u64, &str, &str) {
    (entry.at_ms, &entry.by, &entry.action)
}

pub(super) async fn add_to_audit_log(
    engine: &Engine,
    items: &[Kind],
    report: &mut ImportReport,
) -> Result<(), ImportError> {
    let entries = Vec::from_iter(items.iter().filter_map(|item| match item {
        Kind::Audit(entry) => Some(entry),
        _ => None,
    }));
    if entries.is_empty() {
        return Ok(());
    }
    let accounts = engine.store.table().read().accounts().clone();
    let known: HashSet<_> = accounts.audit().map(key_of).collect();
    let mut proposals = Vec::new();
    for entry in entries {
        if !accounts.is_empty() || known.contains(&key_of(entry)) {
            report.audit_entries.existing += 1;
            continue;
        }
        let kind = Some(v1::op::Kind::ChangeAccounts(v1::ChangeAccounts {
            changes: Vec::new(),
            audit: Some(entry.clone()),
        }));
        proposals.push(engine.store.propose(v1::Op { kind }));
    }
    for proposal in proposals {
        match proposal.await.map_err(refused)? {
            Outcome::AccountsChanged => report.audit_entries.imported += 1,
            other => return Err(refused(format!("the cluster state answered {other:?}"))),
        }
    }
    Ok(())
}
