//! Counts the items of a backup.

use super::file;
use raftmq_proto::v1::{backup_item::Kind, backup_stream::Part};
use raftmq_store::queues::{Block, ImportedDelivery};
use serde::Serialize;
use std::{
    fmt,
    fs::File,
    io::{self, BufReader, Read, Seek},
};

/// The number of items of each kind.
#[derive(Debug, Default, PartialEq, Serialize)]
pub struct Contents {
    /// Persistent sessions.
    pub sessions: u64,
    /// A message for several sessions counts once for each.
    pub queued_messages: u64,
    /// Retained messages.
    pub retained_messages: u64,
    /// Delayed messages that are not due yet.
    pub delayed_messages: u64,
    /// Bans.
    pub bans: u64,
    /// Users, groups, roles, tokens, names of removed users, and the policy.
    pub accounts: u64,
    /// Streams.
    pub streams: u64,
    /// Positions of persistent sessions and share groups in streams.
    pub stream_readers: u64,
    /// Messages of streams.
    pub stream_messages: u64,
    /// Connectors. Their own streams count only in `stream_messages`.
    #[serde(skip_serializing_if = "is_zero")]
    pub connectors: u64,
    /// Commands to load or unload a plugin. A command counts once for each node.
    #[serde(skip_serializing_if = "is_zero")]
    pub plugin_loads: u64,
    /// Entries of the audit log.
    #[serde(skip_serializing_if = "is_zero")]
    pub audit_entries: u64,
}

fn is_zero(count: &u64) -> bool {
    *count == 0
}

impl Contents {
    /// Checks the whole file, and leaves it at its start.
    pub fn of(mut input: &File) -> io::Result<Self> {
        input.rewind()?;
        let contents = Self::read(input)?;
        input.rewind()?;
        Ok(contents)
    }

    /// Checks a backup to its end, with one item in memory at a time.
    pub fn read(input: impl Read) -> io::Result<Self> {
        let mut contents = Self::default();
        file::read(BufReader::new(input), |kind| contents.add(&kind))?;
        Ok(contents)
    }

    /// Whether an import would restore nothing.
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// Counts one item.
    pub fn add(&mut self, kind: &Kind) {
        match kind {
            Kind::Session(_) => self.sessions += 1,
            Kind::Retained(_) => self.retained_messages += 1,
            Kind::Delayed(_) => self.delayed_messages += 1,
            Kind::Audit(_) => self.audit_entries += 1,
            Kind::Ban(_) => self.bans += 1,
            Kind::Account(_) | Kind::RemovedUser(_) => self.accounts += 1,
            Kind::Stream(saved) => match &saved.part {
                Some(Part::Start(_)) => self.streams += 1,
                Some(Part::Reader(_)) => self.stream_readers += 1,
                Some(Part::Entries(encoded)) => {
                    let entries = file::entries_in(encoded);
                    self.stream_messages += entries.map_or(0, |all| all.len() as u64);
                }
                Some(Part::End(_)) | None => {}
            },
            Kind::Connector(saved) => self.connectors += u64::from(saved.is_end),
            Kind::PluginLoads(saved) => self.plugin_loads += saved.count(),
            Kind::Block(saved) => {
                self.queued_messages += Block::parse(saved).map_or(0, |it| it.delivery_count());
            }
            Kind::Queue(part) => {
                let deliveries = ImportedDelivery::all_in(part);
                self.queued_messages += deliveries.map_or(0, |all| all.len() as u64);
            }
        }
    }
}

impl fmt::Display for Contents {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "sessions: {}", self.sessions)?;
        writeln!(f, "queued messages: {}", self.queued_messages)?;
        writeln!(f, "retained messages: {}", self.retained_messages)?;
        writeln!(f, "delayed messages: {}", self.delayed_messages)?;
        writeln!(f, "bans: {}", self.bans)?;
        writeln!(f, "accounts: {}", self.accounts)?;
        if self.audit_entries > 0 {
            writeln!(f, "audit entries: {}", self.audit_entries)?;
        }
        if self.plugin_loads > 0 {
            writeln!(f, "plugin loads: {}", self.plugin_loads)?;
        }
        if self.connectors > 0 {
            writeln!(f, "connectors: {}", self.connectors)?;
        }
        if self.streams + self.connectors > 0 {
            writeln!(f, "streams: {}", self.streams)?;
            writeln!(f, "stream readers: {}", self.stream_readers)?;
            writeln!(f, "stream messages: {}", self.stream_messages)?;
        }
        Ok(())
    }
}
