//! Backups and their import.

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
}

/// Whether a backup has the messages of the streams, beside their definitions and positions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BackupExtent {
    /// A restored stream is empty, and continues with the next sequence number.
    WithoutMessages,
    /// The file is as large as the streams.
    WithMessages,
}

/// From when the expiry interval of an imported session runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SessionExpiry {
    /// From the end of its last connection. A session whose time is over is skipped.
    Continues,
    /// From the import.
    Restarts,
}
