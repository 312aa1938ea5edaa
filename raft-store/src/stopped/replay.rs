//! Rebuilds the table and the queues from the snapshots and the logs of a data directory. Only reads.

use std::io;
use std::path::Path;

use bytes::Bytes;
use openraft::EntryPayload;
use raftmq_proto::v1::op::Kind;
use raftmq_proto::versions::{Spoken, needed_for};

use super::{StoppedError, io_error};
use crate::commands::applied::Followers;
use crate::commands::batcher::decode_entry;
use crate::queue_log::offline::State;
use crate::queue_log::replica::Replica;
use crate::queues::{Effects, Message, Options, Queue, Queues};
use crate::storage::identity::Identity;
use crate::storage::log::offline::{self, Commit};
use crate::storage::segments::Owner;
use crate::storage::snapshot;
use crate::stream_files::OfflineStreams;
use crate::table::Table;
use crate::types::replicated::Replicated;
use crate::types::{LogEntry, LogId, Membership, QUEUES_GROUP, TABLE_GROUP, log_id};

pub(super) const SNAPSHOT_DIR: &str = "snapshots";

/// How recent a node's copy of a state is. Of two copies, the one with the higher term is later, then the one with the
/// higher index.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LogEnd {
    /// The term of the last entry.
    pub term: u64,
    /// The index of the last entry.
    pub index: u64,
    /// The time of the latest change that carries one, Unix milliseconds; 0: unknown.
    pub changed_at_ms: u64,
    /// The number of entries that the node has acknowledged, and that its log has lost since.
    pub lost_entries: u64,
    /// The number of intact entries that follow damage. They are left out, because they build on the damaged ones.
    pub stranded_entries: u64,
}

pub(super) struct Replayed {
    pub(super) table: Table,
    pub(super) queues: Queues,
    pub(super) streams: OfflineStreams,
    pub(super) table_end: LogEnd,
    pub(super) queues_end: LogEnd,
    /// The latest membership of the table's group.
    pub(super) membership: Membership,
}

/// The progress of one group.
#[derive(Default)]
struct Position {
    snapshot: Option<LogId>,
    last: Option<LogId>,
    membership: Membership,
    changed_at_ms: u64,
    stranded_entries: u64,
}

impl Position {
    /// Moves on to an entry. Returns its command, if it has one that takes effect.
    fn advance(&mut self, entry: LogEntry) -> Result<Option<Bytes>, String> {
        let id = entry.log_id;
        if self.snapshot.is_some_and(|last| id.index <= last.index) {
            return Ok(None);
        }
        let next = self.next_index();
        if id.index != next && self.last.is_none() {
            return Err(format!("has entry {} where {next} is due", id.index));
        }
        if id.index != next || self.stranded_entries > 0 {
            self.stranded_entries += 1;
            return Ok(None);
        }
        self.last = Some(id);
        Ok(match entry.payload {
            EntryPayload::Normal(command) => {
                let counts = [0, id.leader_id.term].contains(&command.only_in_term);
                counts.then_some(command.entry)
            }
            EntryPayload::Membership(membership) => {
                self.membership = membership;
                None
            }
            EntryPayload::Blank => None,
        })
    }

    fn next_index(&self) -> u64 {
        self.last.map_or(0, |last| last.index + 1)
    }

    fn note_time(&mut self, at_ms: u64) {
        self.changed_at_ms = self.changed_at_ms.max(at_ms);
    }

    fn end(&self, dir: &Path, group: u32) -> Result<LogEnd, StoppedError> {
        let acknowledged = offline::acknowledged_end(dir, group).map_err(io_error(dir))?;
        if self.last.is_none() && acknowledged > 0 {
            return Err(StoppedError::Unreadable(format!(
                "{} has lost both the snapshot and the log of Raft group {group}",
                dir.display()
            )));
        }
        let last = self.last.unwrap_or(log_id(0, 0, 0));
        Ok(LogEnd {
            term: last.leader_id.term,
            index: last.index,
            changed_at_ms: self.changed_at_ms,
            stranded_entries: self.stranded_entries,
            lost_entries: acknowledged.saturating_sub(self.next_index()),
        })
    }
}

impl Effects for Position {
    fn queued(&mut self, _queue: &Queue, message: &Message, _options: Options<'_>) {
        self.note_time(message.at_ms);
    }
}

pub(super) fn run(dir: &Path, identity: &Identity) -> Result<Replayed, StoppedError> {
    let (mut table, mut in_table) = load::<Followers>(dir, TABLE_GROUP)?;
    let (mut state, mut in_queues): (State, _) = load::<Replica>(dir, QUEUES_GROUP)?;
    let streams = OfflineStreams::new(dir, state.queues());
    in_table.note_time(table.newest_ms());
    let owner = Owner {
        node_id: identity.node_id,
        disk_id: identity.disk_id.clone(),
    };
    let mut protocol = table.protocol_in_use();
    let replayed = offline::replay(dir, &owner, |group, entry, commit| {
        let index = entry.log_id.index;
        let applied = match group {
            TABLE_GROUP => in_table.advance(entry)?.map(|command| {
                let needed = apply(&mut table, &mut in_table, command, commit)?;
                protocol = protocol.max(needed);
                Ok(())
            }),
            QUEUES_GROUP => {
                let command = in_queues.advance(entry)?;
                command.map(|command| state.replay(command, &mut streams.capture(&mut in_queues)))
            }
            _ => return Err(format!("has a record of the unknown group {group}")),
        };
        let unreadable = |error| format!("has the unreadable entry {index} ({error})");
        applied.unwrap_or(Ok(())).map_err(unreadable)
    });
    if protocol > Spoken::OWN.newest {
        return Err(StoppedError::LaterVersion(dir.to_owned()));
    }
    replayed.map_err(|error| StoppedError::Unreadable(error.to_string()))?;
    let queues = state.into_queues();
    streams.finish(&queues);
    let latest = queues
        .segment_lists()
        .filter_map(|list| list.segments.back());
    latest.for_each(|segment| in_queues.note_time(segment.last_ms));
    let deliveries = queues.iter().flat_map(|(_, queue)| queue.after(0));
    deliveries.for_each(|delivery| in_queues.note_time(queues.message(delivery).at_ms));
    for spill in queues.iter().filter_map(|(_, queue)| queue.spill()) {
        let last = spill.tail_after(0).last();
        in_queues.note_time(last.map_or(spill.front_ms(), |it| queues.message(it).at_ms));
    }
    let table_end = in_table.end(dir, TABLE_GROUP)?;
    if in_table.last.is_none() {
        return Err(StoppedError::Unused(dir.to_owned()));
    }
    Ok(Replayed {
        table,
        queues,
        streams,
        table_end,
        queues_end: in_queues.end(dir, QUEUES_GROUP)?,
        membership: in_table.membership,
    })
}

/// Applies the command of the entry at `position` to the table. Returns the protocol version that it needs.
fn apply(
    table: &mut Table,
    position: &mut Position,
    command: Bytes,
    commit: Commit,
) -> io::Result<u32> {
    let mut entry = decode_entry(command, |_| None)?;
    let mut needed = 0;
    for op in entry.batches.iter_mut().flat_map(|batch| &mut batch.ops) {
        needed = needed.max(needed_for(op));
        // A leader without a majority goes on proposing. Those commands neither date the data nor end a session.
        match (&mut op.kind, commit) {
            (Some(Kind::Tick(tick)), Commit::Unconfirmed) => tick.now_ms = 0,
            (Some(Kind::ClaimSession(op)), _) => position.note_time(op.now_ms),
            (Some(Kind::SetRetained(op)), _) => {
                position.note_time(op.message.as_ref().map_or(0, |m| m.received_at_ms));
            }
            (Some(Kind::ReleaseSession(op)), Commit::Confirmed) => position.note_time(op.now_ms),
            (Some(Kind::NodeUp(op)), Commit::Confirmed) => position.note_time(op.now_ms),
            (Some(Kind::NodeDown(op)), Commit::Confirmed) => position.note_time(op.now_ms),
            _ => {}
        }
    }
    table.apply(position.next_index() - 1, &entry);
    Ok(needed)
}

/// The latest snapshot of a group, or an empty state.
fn load<M: Replicated>(dir: &Path, group: u32) -> Result<(M::Restored, Position), StoppedError>
where
    M::Restored: Default,
{
    let dir = dir.join(SNAPSHOT_DIR);
    let path = match snapshot::latest(&dir, group) {
        Ok(Some(path)) => path,
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(io_error(&dir)(error)),
        _ => return Ok(Default::default()),
    };
    let (meta, state) = snapshot::read::<M>(&path).map_err(|error| {
        let path = path.display();
        StoppedError::Unreadable(format!("the snapshot {path} cannot be read: {error}"))
    })?;
    let position = Position {
        snapshot: meta.last_log_id,
        last: meta.last_log_id,
        membership: meta.last_membership.membership().clone(),
        ..Position::default()
    };
    Ok((state, position))
}
