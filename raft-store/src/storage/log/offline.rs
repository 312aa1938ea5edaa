//! The logs of a node that does not run: reading them without a write, and creating logs that begin behind a snapshot.
//!
//! sled writes whenever it is opened, so reading leaves the votes and the purged indexes aside.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;

use super::disk::{FORMAT, LogDisk, RAFT_DIR, unusable};
use super::record::{self, Record};
use super::{LogOpenError, acked};
use crate::storage::segments::{self, Owner};
use crate::types::{LogEntry, LogId, Vote};

/// Whether the log records an entry as committed. A node learns of commits late, so its last entries are unconfirmed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Commit {
    Confirmed,
    Unconfirmed,
}

/// Passes the entries of all groups to `visit` in the order of the log, without those that a later leader has replaced.
/// Damaged entries are missing.
/// `visit` rejects an entry with a phrase that follows the name of the file.
pub(crate) fn replay(
    data_dir: &Path,
    owner: &Owner,
    mut visit: impl FnMut(u32, LogEntry, Commit) -> Result<(), String>,
) -> Result<(), LogOpenError> {
    let (mut truncations, mut committed) = (Vec::new(), BTreeMap::new());
    for_each_record(data_dir, owner, |number, group, record| {
        match record {
            Record::Truncated(since) => truncations.push((number, group, since)),
            Record::Committed(id) => _ = committed.insert(group, id.index),
            Record::Entry(_) => {}
        }
        Ok(())
    })?;
    for_each_record(data_dir, owner, |number, group, record| {
        let Record::Entry(entry) = record else {
            return Ok(());
        };
        let index = entry.log_id.index;
        let replaces =
            |&(at, of, since): &(u64, u32, u64)| at > number && of == group && since <= index;
        if truncations.iter().any(replaces) {
            return Ok(());
        }
        match committed.get(&group) >= Some(&index) {
            true => visit(group, entry, Commit::Confirmed),
            false => visit(group, entry, Commit::Unconfirmed),
        }
    })
}

/// `visit` gets the number of each record, its group, and the record.
fn for_each_record(
    data_dir: &Path,
    owner: &Owner,
    mut visit: impl FnMut(u64, u32, Record) -> Result<(), String>,
) -> Result<(), LogOpenError> {
    let (path, mut number) = (data_dir.join(RAFT_DIR), 0);
    let scanned = segments::scan(&path, FORMAT, owner, |mut rest| {
        while !rest.is_empty() {
            let (group, record, length) =
                record::read(rest).map_err(|damage| format!("has {damage}"))?;
            rest = &rest[length..];
            number += 1;
            visit(number, group, record)?;
        }
        Ok(())
    });
    scanned.map_err(|error| unusable(&path, error))
}

/// One more than the last index of the group that the node has acknowledged; 0 if that is unknown.
pub(crate) fn acknowledged_end(data_dir: &Path, group: u32) -> io::Result<u64> {
    let known = acked::peek(&data_dir.join(acked::file_name(group)))?;
    Ok(known.map_or(0, |known| known.next_index))
}

/// Creates logs without entries. Each group continues behind the given entry, which a snapshot must contain.
pub(crate) fn create(data_dir: &Path, owner: Owner, ends: &[(u32, LogId)]) -> io::Result<()> {
    let path = data_dir.join(RAFT_DIR);
    std::fs::create_dir(&path)?;
    let mut disk = LogDisk::create(&path, owner).map_err(io::Error::other)?;
    ends.iter().try_for_each(|(group, end)| {
        let vote = Vote::new(end.leader_id.term, end.leader_id.node_id);
        disk.take_state(*group, Some(vote), Some(*end))
    })
}

/// Creates logs with these entries, by group.
#[cfg(test)]
pub(crate) fn write_entries(
    data_dir: &Path,
    owner: Owner,
    groups: &[Vec<LogEntry>],
) -> io::Result<()> {
    let mut disk = LogDisk::create(&data_dir.join(RAFT_DIR), owner).map_err(io::Error::other)?;
    for (group, entries) in (0..).zip(groups) {
        for entry in entries {
            disk.stage_entry(group, entry);
            disk.commit()?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use openraft::EntryPayload;

    use super::*;
    use crate::types::log_id;

    fn id(term: u64, index: u64) -> LogId {
        log_id(term, 1, index)
    }

    #[test]
    fn replaced_entries_and_a_torn_write_are_left_out_and_unconfirmed_entries_are_not()
    -> Result<(), Box<dyn std::error::Error>> {
        let dir = tempfile::tempdir()?;
        let owner = Owner {
            node_id: 1,
            disk_id: "disk".into(),
        };
        let path = dir.path().join(RAFT_DIR);
        let mut disk = LogDisk::create(&path, owner.clone())?;
        let append = |disk: &mut LogDisk, group, log_id| {
            let payload = EntryPayload::Blank;
            disk.stage_entry(group, &LogEntry { log_id, payload });
            disk.commit().map(drop)
        };
        for (group, index) in [(0, 0), (0, 1), (0, 2), (1, 0), (1, 1)] {
            append(&mut disk, group, id(1, index))?;
        }
        disk.stage_committed(0, id(1, 0));
        disk.stage_truncation(0, 1, Some(id(1, 0)))?;
        append(&mut disk, 0, id(2, 1))?;
        append(&mut disk, 0, id(2, 2))?;
        drop(disk);
        let segment = segments::path_of(&path, 1);
        let mut bytes = std::fs::read(&segment)?;
        bytes.truncate(bytes.iter().rposition(|byte| *byte != 0).ok_or("empty")?);
        std::fs::write(&segment, &bytes)?;

        let mut seen = Vec::new();
        replay(dir.path(), &owner, |group, entry, commit| {
            seen.push((group, entry.log_id, commit));
            Ok(())
        })?;
        let expected = [
            (0, id(1, 0), Commit::Confirmed),
            (1, id(1, 0), Commit::Unconfirmed),
            (1, id(1, 1), Commit::Unconfirmed),
            (0, id(2, 1), Commit::Unconfirmed),
        ];
        assert_eq!(seen, expected);
        assert_eq!(std::fs::read(&segment)?, bytes);
        Ok(())
    }
}
