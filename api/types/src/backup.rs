//! Backups and their import.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The effect of an import.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default)]
pub struct ImportReport {
    /// Retained messages.
    pub retained_messages: ImportCounts,
    /// Delayed messages.
    pub delayed_messages: ImportCounts,
    /// Bans.
    pub bans: ImportCounts,
    /// Sessions, each with its subscriptions and its queue.
    pub sessions: ImportCounts,
    /// Users, groups, roles, tokens, names of removed users, and the policy.
    pub accounts: ImportCounts,
    /// Streams.
    pub streams: ImportCounts,
    /// Positions of persistent sessions and share groups in streams.
    pub stream_readers: ImportCounts,
    /// Messages of streams.
    pub stream_messages: ImportCounts,
    /// Connectors. An imported one is paused, and lacks the secrets that its cluster had stored.
    pub connectors: ImportCounts,
    /// Commands to load or unload a plugin, one for each node. An unload of access rules or of logins is left out.
    pub plugin_loads: ImportCounts,
    /// Entries of the audit log. Only a cluster without accounts takes them.
    pub audit_entries: ImportCounts,
}

/// The items of one kind in a backup.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default)]
pub struct ImportCounts {
    /// Added to the cluster.
    pub imported: u64,
    /// Skipped, because the cluster keeps its own.
    pub existing: u64,
    /// Skipped, because their time is over.
    pub expired: u64,
    /// Skipped, because the cluster has removed this user or token. A session is skipped with its user. Absent: none.
    #[serde(skip_serializing_if = "is_zero")]
    pub removed: u64,
    /// Skipped, although the cluster lacks their messages: it has another session, stream or connector of that name.
    /// Absent: none.
    #[serde(skip_serializing_if = "is_zero")]
    pub missed: u64,
    /// The names of the first 100 items that were skipped for each of these reasons.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub names: BTreeMap<SkipReason, Vec<String>>,
}

/// The length of each list in [`ImportCounts::names`].
const NAMES_MAX: usize = 100;

#[expect(
    clippy::trivially_copy_pass_by_ref,
    reason = "serde passes a reference"
)]
fn is_zero(count: &u64) -> bool {
    *count == 0
}

/// Why an import has skipped an item. Each reason is a field of the counts.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "snake_case")]
#[allow(missing_docs, reason = "the fields of the counts describe them")]
pub enum SkipReason {
    Existing,
    Expired,
    Removed,
    Missed,
}

impl SkipReason {
    /// All reasons.
    pub const ALL: [SkipReason; 4] = [
        SkipReason::Existing,
        SkipReason::Expired,
        SkipReason::Removed,
        SkipReason::Missed,
    ];
}

impl ImportCounts {
    /// The number of the items that were skipped for this reason.
    #[must_use]
    pub fn skipped(&self, reason: SkipReason) -> u64 {
        match reason {
            SkipReason::Existing => self.existing,
            SkipReason::Expired => self.expired,
            SkipReason::Removed => self.removed,
            SkipReason::Missed => self.missed,
        }
    }

    /// Counts skipped items that have one name, such as the messages of a stream.
    pub fn skip(&mut self, reason: SkipReason, count: u64, name: &str) {
        if count > 0 {
            *self.skipped_mut(reason) += count;
            self.add_name(reason, name);
        }
    }

    /// Adds the counts of a later request of the same import.
    pub fn add(&mut self, other: &ImportCounts) {
        self.imported += other.imported;
        for reason in SkipReason::ALL {
            *self.skipped_mut(reason) += other.skipped(reason);
        }
        for (reason, names) in &other.names {
            for name in names {
                self.add_name(*reason, name);
            }
        }
    }

    fn skipped_mut(&mut self, reason: SkipReason) -> &mut u64 {
        match reason {
            SkipReason::Existing => &mut self.existing,
            SkipReason::Expired => &mut self.expired,
            SkipReason::Removed => &mut self.removed,
            SkipReason::Missed => &mut self.missed,
        }
    }

    fn add_name(&mut self, reason: SkipReason, name: &str) {
        let names = self.names.entry(reason).or_default();
        if names.len() < NAMES_MAX && names.last().is_none_or(|last| last != name) {
            names.push(name.to_owned());
        }
    }
}

/// The content of a backup.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BackupExtent {
    /// A restored stream is empty, and continues with the next sequence number.
    WithoutMessages,
    /// The file is as large as the streams.
    WithMessages,
    /// It has only accounts, bans and the audit log, and needs no quorum.
    OnlyAccounts,
}

/// From when the expiry interval of an imported session runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SessionExpiry {
    /// From the end of its last connection. A session whose time is over is skipped.
    Continues,
    /// From the import.
    Restarts,
}

/// The fate of a backup's user or token that the cluster has removed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RemovedAccounts {
    /// It is skipped.
    StayRemoved,
    /// It returns, with its old password or secret.
    Return,
}

/// The choices of an import.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ImportOptions {
    /// For each session.
    pub expiry: SessionExpiry,
    /// For each user and token.
    pub removed: RemovedAccounts,
}
